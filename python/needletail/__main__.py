"""The command line: python -m needletail."""

import argparse
import os
import signal
import sys

from ._convert import convert
from ._errors import Error


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m needletail")
    command = parser.add_subparsers(dest="command", required=True).add_parser(
        "convert", help="convert an LMDB database",
        description="Copy an LMDB database, with its named databases, to a new Needletail database. Needs py-lmdb. "
                    "The new file appears only when it is complete, and never replaces another.")
    command.add_argument("old", metavar="OLD", help="an LMDB directory, or the file of an environment with subdir=False")
    command.add_argument("new", metavar="NEW", help="the directory for data.ntdb, or the new file if OLD is a file")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    # An exception removes the partial file.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        file, entries = convert(arguments.old, arguments.new)
    except (Error, OSError) as error:
        print(f"needletail convert: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    # print() may reject a path that is not UTF-8.
    sys.stdout.buffer.write(b"%s: %d entries converted\n" % (os.fsencode(file), entries))
    return 0


if __name__ == "__main__":
    sys.exit(main())
