"""Decides what a crash is, and keeps a record of each until its test ends.

A crash is a file and not an exception, because a thread, a retry loop or a forked process could lose an exception.
`Process` records the crashes of its program. Swift's backtracer records those of all other descendants, such as the servers
that a shell or the benchmark starts.
"""

import os
import re
import signal
from pathlib import Path

from .waiting import eventually

SIGNALS = (signal.SIGILL, signal.SIGTRAP, signal.SIGSEGV, signal.SIGBUS, signal.SIGABRT)
# The backtracer delays the exit, so a test may kill the process first. After a signal that another process has sent,
# the process even continues. The backtracer's first line is written at once.
LAST_WORDS = re.compile(
    rf"(\*\*\* Signal ({'|'.join(str(number.value) for number in SIGNALS)}):|Fatal error|Assertion failed|Precondition failed).*")

_directory: Path | None = None
# Processes whose crash is expected or has been reported.
_settled: set[int] = set()


def record_in(directory: str) -> None:
    """Applies to the processes that start from now on."""
    global _directory
    _directory = Path(directory)
    _directory.mkdir(exist_ok=True)
    # Looking up symbols takes many seconds, and a process that is killed meanwhile leaves no file.
    settings = os.environ.get("SWIFT_BACKTRACE") or "symbolicate=off,threads=crashed"
    os.environ["SWIFT_BACKTRACE"] = f"{settings},output-to={directory}"


def expect(pid: int) -> None:
    """Allows this process to crash."""
    _settled.add(pid)


def wait_for_backtrace(pid: int) -> None:
    """A backtracer never exits if its process is killed first."""

    def is_done() -> bool:
        try:
            children = [child for file in Path(f"/proc/{pid}/task").glob("*/children") for child in file.read_text().split()]
            return all(Path(f"/proc/{child}/comm").read_text() != "swift-backtrace\n" for child in children)
        except OSError:
            return True

    # The crash is recorded even without its backtrace.
    eventually(is_done)


def cause(status: int | None, output: str) -> str | None:
    """None if the process has not crashed. `status` is None while it runs."""
    for number in SIGNALS:
        # A shell reports its child's signal as 128 plus the number.
        if status in (-number, 128 + number):
            return number.name
    found = LAST_WORDS.search(output)
    return found[0] if found else None


def examine(name: str, pid: int, status: int | None, output: str) -> None:
    """Records the process if it has crashed."""
    if _directory and (reason := cause(status, output)):
        wait_for_backtrace(pid)
        # The backtracer names its files PROGRAM-PID-TIME.log.
        (_directory / f"harness-{pid}-0.log").write_text(f"{reason}\n{name} ends with:\n{output[-3000:]}")


def take() -> str:
    """Describes the unexpected crashes that were recorded since the last call. Empty if there were none."""
    records = {file: int(file.name.split("-")[-2]) for file in sorted(_directory.iterdir())} if _directory else {}
    new = [f"process {pid} crashed: {file.read_text(errors='replace')}" for file, pid in records.items() if pid not in _settled]
    _settled.update(records.values())
    return "\n".join(new)
