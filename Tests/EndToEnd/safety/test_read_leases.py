"""Linearizable reads under a leader's read lease, and while a cluster moves between this release and 0.6.0."""

import contextlib
import itertools
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.testbed import Node, Testbed, leader_first, wait_for

from .procedures import transfer_leadership

HELD = "needletail_read_lease_held"


@contextlib.contextmanager
def reading_after_writes(nodes: list[Node]) -> Iterator[Counter[str]]:
    """Raises a counter through each member in turn, and reads it at all members. Yields the outcomes of the reads."""
    outcomes: Counter[str] = Counter()
    stop = threading.Event()

    def run() -> None:
        acknowledged = 0
        for writer in itertools.cycle(nodes):
            if stop.is_set():
                return
            if response := writer.put(b"counter", timeout=2):
                acknowledged = int(response.body["header"]["revision"])
            for node in nodes if acknowledged else []:
                if response := node.call("kv/range", {"key": b"counter"}, timeout=2):
                    is_fresh = int(response.body["kvs"][0]["mod_revision"]) >= acknowledged
                    outcomes[node.name if is_fresh else "stale"] += 1

    with ThreadPoolExecutor() as pool:
        future = pool.submit(run)
        try:
            yield outcomes
        finally:
            stop.set()
        future.result()
    assert outcomes["stale"] == 0


def wait_until_all_read(nodes: list[Node], outcomes: Counter[str]) -> None:
    goals = {node.name: outcomes[node.name] + 3 for node in nodes}
    wait_for("reads at every member", lambda: all(outcomes[name] >= goal for name, goal in goals.items()))


@pytest.mark.parametrize(("count", "flags"), [(5, []), (3, ["--experimental-lease-reads"]), (5, ["--experimental-lease-reads"])])
def test_no_read_is_stale_during_upgrade_and_rollback(testbed: Testbed, release_0_6_0: Path, count: int, flags: list[str]) -> None:
    testbed.flags += flags
    nodes = testbed.bootstrap(count, release_0_6_0)
    with reading_after_writes(nodes) as outcomes:
        for program in (testbed.program, release_0_6_0):
            for number, node in enumerate(nodes):
                # A killed member leaves its promise in the term file.
                node.kill()
                node.program = program
                node.start()
                node.read(b"any")
                # The releases lead in turn.
                transfer_leadership(nodes[0 if number % 2 == 0 else -1], nodes)
                wait_until_all_read(nodes, outcomes)
            if flags and program == testbed.program:
                wait_for("a read lease", lambda: any(node.metric(HELD) == 1 for node in nodes))


def test_isolated_leader_with_a_longer_election_timeout_serves_no_stale_read(testbed: Testbed) -> None:
    testbed.flags.append("--read-leases=leader")
    _, other, slow = nodes = testbed.bootstrap(3)
    assert slow.stop() == 0
    slow.start("--election-timeout=50000")
    slow.write(b"key", b"old")

    def leads_with_lease() -> bool:
        transfer_leadership(slow, nodes)
        return slow.metric(HELD) == 1

    wait_for("a read lease", leads_with_lease)
    testbed.partition(slow)
    other.write(b"key", b"new")
    assert slow.metric(HELD) == 0
    assert not slow.call("kv/range", {"key": b"key"}, timeout=1)


def test_lease_needs_the_flag_on_a_quorum(testbed: Testbed) -> None:
    first, second, _ = nodes = testbed.bootstrap(3, flags=["--experimental-lease-reads", "--read-leases=none"])
    for node in (first, second):
        for _ in range(20):
            leader_first(nodes)[0].read(b"any")
        assert [member.metric(HELD) for member in nodes] == [0, 0, 0]
        assert node.stop() == 0
        node.start("--read-leases=leader").read(b"any")
        transfer_leadership(first, nodes)

    def leads_with_lease() -> bool:
        transfer_leadership(first, nodes)
        return first.metric(HELD) == 1

    wait_for("a read lease", leads_with_lease)
