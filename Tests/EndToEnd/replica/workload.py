"""Concurrent clients of a replica and of its upstream, and the check that their history is linearizable.

Every response has a revision, and the upstream's events give the state at each revision. The check therefore needs no search.
"""

import bisect
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from harness.calls import Message
from harness.testbed import Node, wait_for
from replica.testbed import grant, revision

KEYS = [b"/w/%d" % number for number in range(3)]
LEASED = b"leased"


@contextmanager
def repeating(action: Callable[[], object], pause: float) -> Iterator[None]:
    """Runs the action in the background until the block ends."""
    is_done = threading.Event()

    def run() -> None:
        while not is_done.wait(pause):
            action()

    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(run)
        try:
            yield
        finally:
            is_done.set()
        result.result()


@contextmanager
def renewed_lease(node: Node, seconds: int = 5) -> Iterator[None]:
    """Renews a lease at a third of its TTL, as etcd's client does. It must still exist when the block ends."""
    lease = grant(node, seconds)
    node.write(LEASED, lease=lease)
    due = 0.0

    def renew() -> None:
        nonlocal due
        if time.monotonic() >= due and node.call("lease/keepalive", {"ID": lease}):
            due = time.monotonic() + seconds / 3

    with repeating(renew, 0.1):
        yield
        assert node.read(LEASED), "the lease has expired"


@dataclass(frozen=True)
class Operation:
    """A request that succeeded."""

    is_put: bool
    key: bytes
    value: bytes | None
    revision: int
    started: float
    ended: float


class Workload:
    """Two clients put through the replica, and two read there. A fifth puts at the members, so that a stale read would show."""

    def __init__(self, replica: Node, members: Sequence[Node], seed: int) -> None:
        self.replica, self.members, self.rng = replica, members, random.Random(seed)
        self.operations: list[Operation] = []
        self._numbers = itertools.count()
        self._puts = self._reads = 0

    @contextmanager
    def running(self) -> Iterator[None]:
        with (repeating(self._put_at_replica, 0.01), repeating(self._put_at_replica, 0.01), repeating(self._read, 0.005),
              repeating(self._read, 0.005), repeating(self._put_at_member, 0.01)):
            yield

    def wait_for_progress(self) -> None:
        puts, reads = self._puts, self._reads
        wait_for("puts and reads through the replica", lambda: self._puts >= puts + 5 and self._reads >= reads + 5)

    def _put_at_replica(self) -> None:
        if self._put(self.replica, timeout=20):
            self._puts += 1

    def _put_at_member(self) -> None:
        self._put(self.rng.choice(self.members), timeout=0.3)

    def _put(self, node: Node, timeout: float) -> bool:
        key, value, started = self.rng.choice(KEYS), b"%d" % next(self._numbers), time.monotonic()
        if response := node.put(key, value, timeout):
            self.operations.append(Operation(True, key, value, revision(response), started, time.monotonic()))
        return bool(response)

    def _read(self) -> None:
        key, started = self.rng.choice(KEYS), time.monotonic()
        if response := self.replica.call("kv/range", {"key": key}):
            self.operations.append(Operation(False, key, response.value, revision(response), started, time.monotonic()))
            self._reads += 1

    def assert_linearizable(self, events: list[Message]) -> None:
        """`events` are the upstream's, from before the first operation until after the last."""
        puts = {key: [(event["kv"]["mod_revision"], event["kv"]["value"]) for event in events if event["kv"]["key"] == key] for key in KEYS}
        values = [value for history in puts.values() for _, value in history]
        assert len(values) == len(set(values)), "a put was executed twice"
        by_end = sorted(self.operations, key=lambda operation: operation.ended)
        highest = [0, *itertools.accumulate((operation.revision for operation in by_end), max)]
        for operation in by_end:
            history = puts[operation.key]
            count = bisect.bisect_right(history, operation.revision, key=lambda put: put[0])
            written, value = history[count - 1] if count else (0, None)
            assert value == operation.value and (written == operation.revision or not operation.is_put), (operation, written, value)
            earlier = highest[bisect.bisect_left(by_end, operation.started, key=lambda other: other.ended)]
            assert operation.revision >= earlier + operation.is_put, f"{operation} began after a response with revision {earlier}"
