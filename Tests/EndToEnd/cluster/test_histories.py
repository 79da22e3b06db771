"""Cluster and member IDs repeat after a wipe, a restore or --force-new-cluster. Members of two such histories never mix."""

import pytest
from harness.procedures import (
    FORCE,
    add_learner,
    add_voter,
    agreed_history,
    assert_exits_with,
    assert_keep_running,
    back_up,
    disconnect,
    grow_from_one,
    read_from_snapshot,
    restore,
    save_snapshot,
    transfer_leadership,
    wipe,
    write_everywhere,
)
from harness.testbed import NO_RECONFIG_CHECK, Node, Testbed, during, leader_first, wait_for

SUPERSEDED = "this data directory has never been in a cluster"


def assert_separate(testbed: Testbed, ours: list[Node], theirs: list[Node]) -> None:
    """Both groups keep running and acknowledge writes, and neither receives the other's."""
    assert_keep_running(testbed, ours + theirs)
    write_everywhere(ours, b"ours")
    write_everywhere(theirs, b"theirs")
    assert not [node for node in ours if node.read(b"theirs")]
    assert not [node for node in theirs if node.read(b"ours")]


@pytest.mark.smoke
def test_wiped_first_member_stops(testbed: Testbed) -> None:
    """Its flags describe a single-member cluster with the ID of the real one."""
    first, *others = nodes = grow_from_one(testbed)
    write_everywhere(nodes, b"before")
    wipe(first)
    first.start()

    assert_exits_with(first, SUPERSEDED)
    write_everywhere(others, b"after")
    assert others[0].read(b"before") == b"1"


def supersede(testbed: Testbed) -> list[Node]:
    """Returns a grown cluster whose first member was wiped, has acknowledged a write alone, and has stopped."""
    first, *_ = nodes = grow_from_one(testbed)
    wipe(first)
    testbed.partition(first)
    first.start()
    first.write(b"stray")
    testbed.heal()
    assert_exits_with(first, SUPERSEDED)
    return nodes


def test_backup_of_superseded_member_has_its_writes(testbed: Testbed) -> None:
    """The member's last message advises this."""
    first, *_ = supersede(testbed)
    done, file = back_up(testbed, first)
    assert done.returncode == 0, done.stderr
    assert read_from_snapshot(testbed, file, b"stray") == b"1", done.stderr


def test_superseded_member_starts_only_when_forced(testbed: Testbed) -> None:
    first, *others = supersede(testbed)
    # No peer can tell it again.
    testbed.partition(first)
    first.start()
    assert_exits_with(first, SUPERSEDED)
    assert "listening for client requests" not in first.output()

    testbed.heal()
    # The second start shows that the decision is durable.
    for flags in ([FORCE], []):
        first.start(more=flags)
        assert first.read(b"stray") == b"1"
        assert_separate(testbed, [first], others)
        first.kill()


def test_forced_cluster_ignores_leader_that_it_never_knew(testbed: Testbed) -> None:
    """The survivor cannot ban a member that joined while it was partitioned."""
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, other, survivor = testbed.bootstrap(3)
    disconnect(survivor, leader, other)
    stranger = add_learner(testbed, leader)
    disconnect(survivor, stranger)
    stranger.start()
    leader.promote(stranger)
    old = [leader, other, stranger]
    # Both histories get entries of the next term at the same indexes, so Raft takes their logs for equal.
    transfer_leadership(other, old)
    for _ in range(30):
        other.write(b"key", b"old")
    transfer_leadership(stranger, old)
    stranger.write(b"key", b"old")

    survivor.kill()
    survivor.start(more=[FORCE])
    # A single voter rejects all strangers anyway.
    new = [survivor, add_voter(testbed, survivor)]
    write_everywhere(new, b"key", b"new")

    survivor.relay.rejected -= {stranger.id}
    stranger.relay.rejected = frozenset()

    def is_rejected() -> bool:
        assert survivor.read_local(b"key").value != b"old", "the old leader has replaced an acknowledged write"
        return f"a peer rejected this member remote-peer-id={survivor.id:x}" in stranger.output()

    wait_for(f"{survivor} to reject {stranger}", is_rejected)
    assert_separate(testbed, new, old)
    assert [node.read(b"key") for node in new] == [b"new", b"new"]


def test_forcing_one_member_leaves_the_others_running(testbed: Testbed) -> None:
    """The forced member has removed the other two, but that removal is not part of their history."""
    *healthy, forced = nodes = testbed.bootstrap(3)
    before = agreed_history(nodes)
    assert forced.stop() == 0
    forced.start(more=[FORCE])
    agreed_history([forced], other_than=before)

    for node in healthy:
        node.wait_for_log("different histories")
    assert_separate(testbed, [forced], healthy)
    assert agreed_history(healthy) == before


def test_restored_cluster_outlives_old_learner(testbed: Testbed) -> None:
    """The learner knows the restored members' IDs with other disks, and rejects them as wiped."""
    voters = testbed.bootstrap(3)
    write_everywhere(voters, b"saved")
    learner = add_learner(testbed, voters[0])
    learner.start()
    wait_for("the learner to catch up", lambda: learner.read_local(b"saved").value)
    restore(testbed, save_snapshot(testbed, voters[0]), voters)

    for node in voters:
        node.start()
    write_everywhere(voters, b"after")
    assert_keep_running(testbed, voters)
    assert voters[0].read(b"saved") == b"1"
    assert not learner.read_local(b"after").value


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_second_restore_ignores_voter_of_the_first(testbed: Testbed, role: str) -> None:
    """Both restores use the same file, so the data does not tell the two histories apart."""
    nodes = testbed.bootstrap(3)
    nodes[0].write(b"key", b"saved")
    file = save_snapshot(testbed, nodes[0])
    original = agreed_history(nodes)
    restore(testbed, file, nodes)
    testbed.start(nodes)
    write_everywhere(nodes, b"key", b"abandoned")
    abandoned = agreed_history(nodes, other_than=original)

    old = leader_first(nodes)[0 if role == "leader" else 1]
    restored = [node for node in nodes if node is not old]
    restore(testbed, file, restored)
    # Alone, this member could only form a quorum with the old voter.
    restored[0].start()
    for _ in during(4 * testbed.election_timeout):
        assert restored[0].read_local(b"key", timeout=0.2).value != b"abandoned"
        assert not old.put(b"mixed", timeout=0.2)
    restored[1].start()
    write_everywhere(restored, b"after")
    assert_keep_running(testbed, restored)
    assert [node.read(b"key") for node in restored] == [b"saved", b"saved"]
    assert not old.read_local(b"after").value

    restore(testbed, file, [old])
    old.start()
    assert (old.read(b"key"), old.read(b"after")) == (b"saved", b"1")
    assert agreed_history(nodes, other_than=abandoned) != original
