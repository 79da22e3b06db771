"""Linearizable reads under read leases, and while a cluster moves between this release and the previous one."""

import contextlib
import itertools
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.procedures import add_learner, restart_as, transfer_leadership
from harness.testbed import Node, Testbed, leader_first, wait_for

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


@pytest.mark.parametrize(("count", "flags"), [(5, []), (3, ["--read-leases=leader"]), (5, ["--read-leases=leader"])])
def test_no_read_is_stale_during_upgrade_and_rollback(testbed: Testbed, previous_release: Path, count: int, flags: list[str]) -> None:
    testbed.flags += flags
    nodes = testbed.bootstrap(count, previous_release)
    with reading_after_writes(nodes) as outcomes:
        for program in (testbed.program, previous_release):
            for number, node in enumerate(nodes):
                # A killed member leaves its promise in the term file.
                restart_as(program, node, is_killed=True)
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
    first, second, _ = nodes = testbed.bootstrap(3, flags=["--read-leases=none"])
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


# Leases at followers and learners


def get_lease(node: Node, key: bytes = b"key", token: str = "") -> None:
    wait_for(f"a read lease at {node}", lambda: node.call("kv/range", {"key": key}, token) and node.metric(HELD) == 1)


def test_holder_denies_a_read_after_the_revocation_has_returned(testbed: Testbed) -> None:
    leader, *followers = testbed.bootstrap(3, flags=["--read-leases=all"])
    leader.add_user("reader")
    leader.enable_auth()
    root = leader.login("root")
    for _ in range(10):
        leader.retry("auth/role/grant", {"name": "reader", "perm": {"permType": "READ", "key": b"key"}}, root)
        token = leader.login("reader")
        for follower in followers:
            get_lease(follower, token=token)
        leader.retry("auth/role/revoke", {"role": "reader", "key": b"key"}, root, done="not granted")
        assert not any(follower.call("kv/range", {"key": b"key"}, token) for follower in followers)


def test_write_outwaits_a_holder_that_is_cut_off(testbed: Testbed) -> None:
    nodes = testbed.bootstrap(3, flags=["--read-leases=all"])
    leader, _, holder = leader_first(nodes)
    leader.write(b"key", b"old")
    get_lease(holder)
    testbed.partition(holder)
    leader.write(b"key", b"new")
    assert holder.metric(HELD) == 0
    assert not holder.call("kv/range", {"key": b"key"}, timeout=1)
    testbed.heal()
    assert holder.read(b"key") == b"new"
    get_lease(holder)


@pytest.mark.parametrize("mode", ["leader", "all"])
def test_only_a_learner_with_all_serves_linearizable_reads(testbed: Testbed, mode: str) -> None:
    (voter,) = testbed.bootstrap(1)
    learner = add_learner(testbed, voter).start(f"--read-leases={mode}")
    wait_for("the learner", lambda: learner.read_local(b"key"))
    get = {"success": [{"request_range": {"key": b"key"}}]}
    for value in (b"%d" % number for number in range(20)):
        voter.write(b"key", value)
        if mode == "all":
            assert learner.read(b"key") == value
            assert learner.retry("kv/txn", get).body["succeeded"]
        else:
            assert "not supported for learner" in learner.call("kv/range", {"key": b"key"}).error
            assert "not supported for learner" in learner.call("kv/txn", get).error
    assert "not supported for learner" in learner.put(b"key").error
    assert "not supported for learner" in learner.call("kv/txn", {"success": [{"request_put": {"key": b"key"}}]}).error
