"""What makes a script a test: its arguments, its checks, and a last line that counts them."""

import argparse
import contextlib
import os
import random
import shutil
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from typing import NoReturn

from . import crashes
from .native import Failure, StatusError
from .servers import Process, Programs, debian_etcd, new_crashes, pip_etcd, remove_all

NAME = os.path.basename(sys.argv[0])


class Report:
    """Counts checks, and says how each one went."""

    def __init__(self) -> None:
        self.passed = self.failed = self.skipped = 0
        # Of what passes nothing is said.
        self.quiet = False
        self.is_timed = False

    def in_time(self, condition: bool) -> bool:
        """A condition on speed. It counts only with --timed, because scripts otherwise share the machine."""
        return condition or not self.is_timed

    def check(self, condition: object, name: str, detail: object = "") -> bool:
        if condition:
            self.passed += 1
            if not self.quiet:
                print(f"  ok    {name}", flush=True)
        else:
            self.failed += 1
            print(f"  FAIL  {name}", flush=True)
            for line in str(detail).strip().splitlines()[-30:]:
                print(f"        {line}", flush=True)
        return bool(condition)

    def skip(self, name: str, reason: str) -> None:
        self.skipped += 1
        print(f"  skip  {name}: {reason}", flush=True)

    @contextlib.contextmanager
    def part(self, name: str) -> Iterator[None]:
        """Many small checks: those that pass are told in one line."""
        quiet, passed, failed = self.quiet, self.passed, self.failed
        self.quiet = True
        try:
            yield
        finally:
            self.quiet = quiet
            passed, failed = self.passed - passed, self.failed - failed
            print(f"  {'FAIL' if failed else 'ok  '}  {name}: {passed} right, {failed} wrong", flush=True)

    def close(self) -> NoReturn:
        """Prints the summary line that test_scripts.py checks, and exits."""
        skipped = f", {self.skipped} skipped" if self.skipped else ""
        print(f"{self.passed} passed, {self.failed} failed{skipped}", flush=True)
        sys.exit(1 if self.failed or not self.passed + self.skipped else 0)


# A whole script that cannot run here


def skip_script(reason: str) -> NoReturn:
    print(f"{NAME}: skipped: {reason}")
    print("0 passed, 0 failed, 1 skipped")
    sys.exit(0)


@contextlib.contextmanager
def optional_packages() -> Iterator[None]:
    """For imports that need packages: without them the script is skipped."""
    try:
        yield
    except ModuleNotFoundError as missing:
        skip_script(f"there is no Python package {missing.name} ({sys.executable}); `make deps-test` installs it")


# Arguments

Arguments = Callable[[argparse.ArgumentParser], None]


def add_seed(parser: argparse.ArgumentParser) -> None:
    """Scripts make the same random choices each time, so that the verdict is the same, unless others are asked for."""
    parser.add_argument(
        "--seed",
        type=int,
        default=int(os.environ.get("NEEDLETAIL_SEED", "1")),
        help="random choices (NEEDLETAIL_SEED, else 1)",
    )


def add_server(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--server", default=".build/release/needletail", help="what is tested; debian and pip are etcds"
    )


def add_peer(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--peer", default="debian", help="the etcd beside it: debian, pip, none or a path")


def find_program(name: str) -> str | None:
    """The program that --server or --peer names."""
    return {"debian": debian_etcd, "pip": pip_etcd, "none": lambda: None}.get(name, lambda: name)()


def find_programs(options: argparse.Namespace, is_peer_needed: bool = True) -> None:
    """Puts paths in the place of names; without an etcd that is needed the script is skipped."""
    for name in ("server", "peer"):
        given = getattr(options, name, None)
        if given is None:
            continue
        found = find_program(given)
        if found is None and (name == "server" or is_peer_needed):
            skip_script(f"{given}'s etcd is not installed; `make deps-test` installs it")
        setattr(options, name, found)


# The run


def spacious_memory_directory() -> str | None:
    """A tmpfs with space for the WALs of several concurrent scripts, if there is one."""
    if not os.access("/dev/shm", os.W_OK):
        return None
    with open("/proc/meminfo", encoding="ascii") as file:
        available = next(int(line.split()[1]) << 10 for line in file if line.startswith("MemAvailable:"))
    return "/dev/shm" if min(available, shutil.disk_usage("/dev/shm").free) >= 8 << 30 else None


def execute(title: str, options: argparse.Namespace, run: Callable[[Report, str], None], in_memory: bool = False) -> NoReturn:
    """Runs the checks in a temporary folder, ends what still runs, prints the closing line and exits."""
    report = Report()
    report.is_timed = options.timed
    parent = spacious_memory_directory() if in_memory and not options.timed else None
    folder = tempfile.mkdtemp(prefix="needletail-test-", dir=parent)
    Process.log_folder = os.path.join(folder, "logs")
    os.mkdir(Process.log_folder)
    crashes.record_in(os.path.join(Process.log_folder, "crashes"))
    print(f"{NAME}: {title} (seed {options.seed})", flush=True)
    try:
        run(report, folder)
    except Exception as error:
        expected = isinstance(error, (Failure, OSError, StatusError, subprocess.TimeoutExpired)) and str(error)
        report.check(False, f"runs to its end (seed {options.seed})", error if expected else traceback.format_exc())
    finally:
        remove_all()
        if crashed := new_crashes():
            report.check(False, "no process crashes")
            print(crashed, flush=True)
        if options.keep or report.failed:
            print(f"  kept: {folder}")
        else:
            shutil.rmtree(folder, ignore_errors=True)
    report.close()


def parse(title: str, arguments: Arguments) -> argparse.Namespace:
    """The script's own arguments, and those that all have."""
    text = sys.modules["__main__"].__doc__ or title
    parser = argparse.ArgumentParser(description=text, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments(parser)
    add_seed(parser)
    parser.add_argument("--keep", action="store_true", help="keep the temporary folder")
    parser.add_argument("--timed", action="store_true", help="also check durations and rates, on disk; needs an idle machine")
    return parser.parse_args()


def main(title: str, run: Callable, arguments: Arguments = lambda parser: None, in_memory: bool = False) -> NoReturn:
    """A script on Needletail's programs: `run(report, programs, folder, options, rng)`.

    `in_memory` prefers a tmpfs. Every new server writes its WAL segments in full, and a disk that other scripts saturate
    delays WAL writes enough to depose leaders.
    """

    def all_arguments(parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--programs", default=".build/release", help="folder of needletail and needletailctl")
        arguments(parser)

    options = parse(title, all_arguments)
    execute(
        title,
        options,
        lambda report, folder: run(report, Programs(options.programs), folder, options, random.Random(options.seed)),
        in_memory,
    )


def main_beside_etcd(title: str, run: Callable, arguments: Arguments, is_peer_needed: bool = True) -> NoReturn:
    """A script on a server, and on an etcd if it takes one (`add_peer`): `run(report, options, folder, rng)`."""
    options = parse(title, arguments)
    find_programs(options, is_peer_needed)
    execute(title, options, lambda report, folder: run(report, options, folder, random.Random(options.seed)))
