"""Kills a starting member just before its n-th durable step: a system call that changes or syncs its data directory.

strace's own `when=` counts each system call in each thread separately, so it cannot select the n-th step of a process with
several threads. Here strace delays every step and reports it through a pipe, and the reader counts and kills. On a busy machine
the kill can hit a later step, which is an equally valid crash.

NEEDLETAIL_KILL_STRIDE kills at the first, the last and every n-th durable step (default: 7; 1 is every step).
"""

import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator

from .testbed import TIMEOUT, Node, wait_for

# "?" ignores a call that the architecture does not have.
CALLS = (
    "?mkdir,mkdirat,?rename,?renameat,renameat2,?unlink,unlinkat,?symlink,symlinkat,?link,linkat,"
    "fallocate,ftruncate,write,pwrite64,pwritev,pwritev2,fsync,fdatasync"
)
DELAY_MICROSECONDS = 3000
# A start has about 60 steps. The limit ends a loop over a member that writes without ever becoming ready.
STEPS_MAX = 300
# Odd, so that a sample does not always hit the same call of a repeated write and sync.
STRIDE = int(os.environ.get("NEEDLETAIL_KILL_STRIDE") or 7)
# A loop over every step is split into this many tests, which can run in parallel.
SHARDS = 3


class Steps:
    """The numbers of the durable steps for one test. How many exist is unknown until the test reports one as not reached."""

    def __init__(self, ascending: Iterable[int], finds_last: bool) -> None:
        self._ascending, self._finds_last = ascending, finds_last
        self._unreached = 0

    def not_reached(self, step: int) -> None:
        self._unreached = step

    def __iter__(self) -> Iterator[int]:
        reached = 0
        for step in self._ascending:
            yield step
            if step == self._unreached:
                break
            reached = step
        # The bisection kills at the last step and at some just before it.
        while self._finds_last and self._unreached - reached > 1:
            step = (reached + self._unreached) // 2
            yield step
            if step != self._unreached:
                reached = step


def kill_at_step(node: Node, step: int, is_done: Callable[[], object]) -> str | None:
    """Starts the member and kills it at `step`, counted from 1. Returns that system call.

    Returns None if `is_done` became true first: the start has fewer steps. The member is dead in both cases.
    """
    assert step <= STEPS_MAX, f"{node.name} did not finish its start in {STEPS_MAX} steps"
    reader, writer = os.pipe()
    # -D keeps the member as the direct child, so that waiting for it also waits for its file locks.
    strace = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-y", "-s0", "-o", f"/dev/fd/{writer}", "-e", f"trace={CALLS}"]
    strace += ["-e", "signal=none", "-e", f"inject={CALLS}:delay_enter={DELAY_MICROSECONDS}"]
    try:
        # strace cannot see writes that go through io_uring.
        node.start("--wal-io=pwritev2", wrapper=strace, pass_fds=[writer])
    finally:
        os.close(writer)
    # strace prints the arguments on entry and completes the line on return, so the pattern must not need the line's end.
    pattern = re.compile(rf'^\d+ +(\w+\(.*?{re.escape(node.directory)}(?:/[^">\n]*)?[">])', re.MULTILINE)
    process = node.process
    steps: list[str] = []

    def count() -> None:
        with open(reader, "rb", buffering=0) as trace:
            line = ""
            completed: list[str] = []
            while data := trace.read(1 << 16):
                lines, _, line = (line + data.decode(errors="replace")).rpartition("\n")
                completed += pattern.findall(lines)
                steps[:] = completed + pattern.findall(line)
                if len(steps) >= step:
                    process.kill()

    counter = threading.Thread(target=count, daemon=True)
    counter.start()
    try:
        wait_for(f"step {step} of {node.name}", lambda: not node.alive() or is_done())
        was_running = node.alive()
    finally:
        node.kill()
        counter.join(TIMEOUT)
    if len(steps) >= step:
        return steps[step - 1].replace(node.directory, ".")
    assert was_running, f"{node.name} exited before step {step}:\n{node.output()[-1500:]}"
    assert steps, "strace reported no step"
    return None
