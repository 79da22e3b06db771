"""The command line: python -m needletail."""

import argparse
import os
import signal
import sys

from ._errors import Error
from ._files import LMDB_FILE
from ._run import leave_path, run


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m needletail")
    commands = parser.add_subparsers(dest="command", required=True)
    runner = commands.add_parser(
        "run", help="run a program for py-lmdb with Needletail",
        usage="%(prog)s (SCRIPT | -m MODULE | -c CODE) [ARGUMENT ...]",
        description="Run a Python program, without editing it, so that `import lmdb` returns Needletail. That also holds in the Python "
                    "processes that it starts. SCRIPT is a file, or a Python command on PATH. New directories get the file data.mdb, "
                    "in Needletail's format. Convert existing LMDB databases first.")
    converter = commands.add_parser(
        "convert", help="convert an LMDB database",
        description="Copy an LMDB database, with its named databases, to a new Needletail database. Needs py-lmdb. "
                    "The new file appears only when it is complete, and never replaces another.")
    converter.add_argument("old", metavar="OLD", help="an LMDB directory, or the file of an environment with subdir=False")
    converter.add_argument("new", metavar="NEW", help="the directory for data.ntdb, or the new file if OLD is a file")
    converter.add_argument("--for-run", action="store_true",
                           help="write what programs under `run` expect: the file name data.mdb, and a key for each named database "
                                "in the main one. NEW must differ from OLD")
    converter.add_argument("--compress", action="store_true",
                           help="compress the values of every database, except those with dupsort and those whose values are all empty")
    # argparse would interpret the options of the program.
    if sys.argv[1:2] == ["run"] and (program := sys.argv[2:]) and program[0] not in ("-h", "--help"):
        if program[0].startswith("-") and not program[0].startswith(("-m", "-c")):
            runner.error(f"unknown option {program[0]}; put Python's own options before -m needletail")
        return argparse.Namespace(command="run", program=program)
    arguments = parser.parse_args()
    if arguments.command == "run":
        runner.error("name a script or a module")
    return arguments


def convert_command(arguments: argparse.Namespace) -> None:
    from ._convert import convert

    is_under_run = leave_path()
    is_name_free = not os.path.lexists(os.path.join(arguments.new, LMDB_FILE))
    # An exception removes the partial file.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    for_run = arguments.for_run or (is_under_run and is_name_free)
    file, entries = convert(arguments.old, arguments.new, for_run, arguments.compress)
    # print() may reject a path that is not UTF-8.
    sys.stdout.buffer.write(b"%s: %d entries converted\n" % (os.fsencode(file), entries))


def main() -> int:
    arguments = parse_arguments()
    try:
        if arguments.command == "run":
            run(arguments.program)
        convert_command(arguments)
    except (Error, OSError) as error:
        print(f"needletail {arguments.command}: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    return 0


if __name__ == "__main__":
    sys.exit(main())
