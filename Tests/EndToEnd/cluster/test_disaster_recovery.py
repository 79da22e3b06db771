"""A member validates recovered state before it serves it: a peer's copy, a restored snapshot, or a forced new cluster."""

import subprocess
from pathlib import Path

import pytest
from harness.procedures import assert_exits_with, disconnect, restore
from harness.testbed import HOST, NO_RECONFIG_CHECK, STABLE_ELECTION_TIMEOUT, TIMEOUT, Node, Testbed, during, wait_for

STALE_PEER = "but this member's log begins after entry"


def test_lost_database_is_not_replaced_by_stale_copy(testbed: Testbed) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, stale, other = testbed.bootstrap(3)
    damaged = testbed.add(leader, learner=True)
    # Only the learner still reaches the stale member. Its log begins at its first snapshot, which is newer.
    stale.relay.rejected = frozenset((leader.id, other.id))
    for node in (leader, other):
        node.relay.rejected = frozenset((stale.id,))
    wait_for(f"{stale} to lose its leader", lambda: stale.metric("etcd_server_has_leader") == 0)
    leader.fill(1)
    damaged.start()
    wait_for("the learner's snapshot", lambda: damaged.read_local(b"fill/1").value)
    leader.write(b"last")
    wait_for("the learner to catch up", lambda: damaged.read_local(b"last").value)
    assert damaged.stop() == 0
    Path(damaged.directory, "member", "db").unlink()

    # The member waits while only the stale peer is reachable, and then tries the others.
    disconnect(damaged, leader, other)
    damaged.start()
    damaged.wait_for_log(STALE_PEER)
    assert not damaged.read_local(b"last", timeout=0.2)

    damaged.relay.rejected = frozenset()
    for node in (leader, other):
        node.relay.rejected -= {damaged.id}
    leader.write(b"after")
    wait_for("the learner to recover or exit", lambda: not damaged.alive() or damaged.read_local(b"after").value)
    assert damaged.read_local(b"last", timeout=20).value == b"1"


@pytest.mark.parametrize("odd_starts", ["first", "last"])
def test_member_restored_from_other_snapshot_exits(testbed: Testbed, tools: Path, odd_starts: str) -> None:
    """All restored logs begin at the same entry, so Raft alone cannot tell that the data differs."""

    def snapshot(*arguments: str | Path) -> None:
        subprocess.run([tools / "needletailctl", "snapshot", *arguments], check=True, timeout=TIMEOUT)

    def assert_not_served(node: Node, value: bytes) -> None:
        assert node.call("kv/range", {"key": b"key"}, timeout=0.5).value != value, f"{node} served {value!r}"

    source = testbed.single().start()
    for value in ("old", "new"):
        source.write(b"key", value.encode())
        snapshot("save", testbed.folder / value, f"--endpoints=http://{HOST}:{source.port}", "--dial-timeout=60s")
    source.kill()
    first, second, odd = nodes = testbed.plan(3)
    for node in nodes:
        flags = [f"--name={node.name}", f"--data-dir={node.directory}", f"--initial-advertise-peer-urls={node.peer_url}"]
        snapshot("restore", testbed.folder / ("old" if node is odd else "new"), *flags, *node.bootstrap_flags)

    if odd_starts == "first":
        # These two are a majority, but neither can know yet which of them is the odd one.
        for node in (odd, first):
            node.start()
            assert node.wait_until_started()
        for _ in during(4 * testbed.election_timeout):
            assert_not_served(odd, b"old")
            assert_not_served(first, b"new")
        second.start()
    else:
        testbed.start([first, second])
        odd.start()

    def has_exited() -> bool:
        assert_not_served(odd, b"old")
        return not odd.alive()

    wait_for(f"{odd} to exit", has_exited)
    assert_exits_with(odd, "same snapshot")
    first.write(b"after")
    assert [node.read(b"key") for node in (first, second)] == [b"new", b"new"]

    Path(odd.directory, "member", "db").unlink()
    odd.start()
    # A rescue stays within the member's own history.
    assert_exits_with(odd, "same snapshot")

    restore(testbed, testbed.folder / "new", [odd])
    odd.start()
    assert odd.read(b"key") == b"new"


@pytest.mark.parametrize("voters", [1, 2])
def test_force_new_cluster_drops_learners(testbed: Testbed, voters: int) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    survivor, *others = testbed.bootstrap(voters)
    survivor.write(b"before")
    testbed.add(survivor, learner=True)
    assert survivor.stop() == 0
    for node in others:
        node.kill()

    # The second start shows that the new membership is durable.
    for flags in (["--force-new-cluster"], []):
        survivor.start(more=flags)
        survivor.write(b"after")
        assert [int(member["ID"]) for member in survivor.members()] == [survivor.id]
        assert survivor.read(b"before") == b"1"
        survivor.kill()


def test_force_new_cluster_rejects_removed_member(testbed: Testbed) -> None:
    # Only a leader is sure to apply its own removal, so it has to stay the leader.
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    testbed.flags.append(NO_RECONFIG_CHECK)
    removed, other = testbed.bootstrap(2)
    wait_for("the removal", lambda: removed.call("cluster/member/remove", {"ID": removed.id}) or not removed.alive())
    assert removed.wait(TIMEOUT) == 0
    other.kill()

    removed.start(more=["--force-new-cluster"])
    assert_exits_with(removed, "removed from its cluster")
