"""The first commit raises a store to format 2. The previous release also writes format 1, and installs the same snapshots."""

import re
import shutil
from pathlib import Path

import pytest
from harness.native import DELETE_RANGE, message
from harness.node import run
from harness.procedures import assert_exits_with, ctl, disconnect, remove_database, roll_back, save_snapshot, transfer_leadership
from harness.testbed import Node, Testbed, wait_for
from harness.values import (
    END, FORMAT_1, START, History, bytes_in_use, call, digest, restart, snapshot_format, store_format, stored_digest)

stopped_or_killed = pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])


def end(node: Node, is_killed: bool) -> None:
    if is_killed:
        node.kill()
    else:
        assert node.stop() == 0


def test_flag_is_gone(testbed: Testbed, server: Node) -> None:
    """Ignoring it would raise the format of a store that its operator wants to keep."""
    snapshot, other = save_snapshot(testbed, server.start()), testbed.node()
    assert_exits_with(other.start(FORMAT_1), "store-format")
    done = run(testbed.program.with_name("needletailctl"), "snapshot", "restore", snapshot, f"--data-dir={other.data}", FORMAT_1)
    assert done.returncode > 0 and "store-format" in done.stderr
    assert not other.data.exists()


def test_rescued_member_has_format_2(testbed: Testbed) -> None:
    leader, damaged, _ = nodes = testbed.bootstrap(3)
    history = History().extend(leader)
    remove_database(damaged)
    damaged.start().wait_for_log("applied snapshot")
    history.check(*nodes)
    assert store_format(damaged) == 2
    assert bytes_in_use(damaged) <= 1.1 * bytes_in_use(leader), "the installed rows are not links"


# Clusters of several formats


def install_snapshot(testbed: Testbed, history: History, source: Node, receiver: Node, third: Node) -> None:
    assert receiver.stop() == 0
    history.extend(source)
    # After a restart, a member has only its last entries for others.
    restart(source)
    disconnect(receiver, third)
    transfer_leadership(source, [source, third])
    receiver.start()

    def is_installed() -> bool:
        receiver.assert_running()
        # A busy machine can cause an election at any time.
        if third.is_leader():
            third.call("maintenance/transfer-leadership", {"targetID": source.id})
        return "applied snapshot" in receiver.output()

    wait_for(f"{receiver} to install the snapshot of {source}", is_installed)
    senders = re.findall(r"fetching a snapshot from a peer.*remote-peer-id\W+(\w+)", receiver.output())
    assert {int(sender, 16) for sender in senders} == {source.id}
    testbed.heal()


@pytest.mark.parametrize("old_format", [1, 2], ids=["format-1", "format-2"])
def test_snapshots_pass_in_every_direction(testbed: Testbed, previous_release: Path, old_format: int) -> None:
    testbed.flags.append("--snapshot-catchup-entries=5")
    old, raised, linking = nodes = testbed.plan(3)
    for node in (old, raised):
        node.program = previous_release
    old.flags.append(f"--store-format={old_format}")
    raised.flags.append(FORMAT_1)
    testbed.start(nodes)
    history = History().extend(raised)
    raised.flags.remove(FORMAT_1)
    raised.program = testbed.program
    restart(raised)

    # Each member passes on what it has just received. The first sends rows of both forms.
    for source, receiver in ((raised, old), (old, linking), (linking, old), (old, raised)):
        (third,) = set(nodes) - {source, receiver}
        install_snapshot(testbed, history, source, receiver, third)
        history.check(*nodes)
        assert [store_format(node) for node in nodes] == [old_format, 2, 2]
        if old_format == 1:
            assert bytes_in_use(linking) < 0.9 * bytes_in_use(old), "the installed rows are not links"

    history.extend(linking)
    history.states = dict(list(history.states.items())[-4:])
    old.retry("kv/compaction", {"revision": min(history.states), "physical": True}, done="compacted")
    linking.kill()
    linking.start()
    history.check(*nodes)
    assert store_format(linking) == 2


# The previous release


@stopped_or_killed
@pytest.mark.parametrize("has_checkpoint", [False, True], ids=["at-once", "after-a-checkpoint"])
def test_upgrade_can_be_rolled_back(server: Node, previous_release: Path, is_killed: bool, has_checkpoint: bool) -> None:
    """Until the first checkpoint, the raised format is only in memory."""
    history = History().extend(server.start(FORMAT_1, program=str(previous_release)).ready())
    before = history.check(server)
    assert store_format(server) == 1
    end(server, is_killed)
    assert history.check(server.start()) == before
    if has_checkpoint:
        history.extend(server)
        restart(server)
        assert store_format(server) == 2
    before = history.extend(server).check(server)
    end(server, is_killed)
    roll_back(server)
    assert history.check(server.start(program=str(previous_release))) == before
    history.extend(server).check(server)


@stopped_or_killed
def test_upgraded_replica_keeps_its_data(testbed: Testbed, server: Node, previous_release: Path, is_killed: bool) -> None:
    replica = testbed.node().replicate(server.start().ready().url)
    replica.flags.clear()
    replica.start(program=str(previous_release)).ready()
    # A new replica writes this file after its first checkpoint.
    wait_for("the accepted identity", (replica.data / "member/access").exists)
    history = History().extend(server)
    assert stored_digest(replica) == digest(history.pairs)
    assert store_format(replica) == 1
    end(replica, is_killed)

    replica.start().ready()
    history.extend(server)
    assert {at: stored_digest(replica, at) for at in history.states} == history.states
    assert replica.metric("needletail_replica_copies_total") == 0
    restart(replica)
    assert store_format(replica) == 2
    used = bytes_in_use(replica)
    call(server, DELETE_RANGE, message(f1=START, f2=END))
    assert stored_digest(replica) == digest({})
    assert bytes_in_use(replica) <= 1.1 * used

    # The way back is a reset.
    end(replica, is_killed)
    history.pairs.clear()
    history.extend(server)
    shutil.rmtree(replica.data)
    assert stored_digest(replica.start(program=str(previous_release)).ready()) == digest(history.pairs)


@stopped_or_killed
@pytest.mark.parametrize("members", [1, 3])
def test_downgrade(testbed: Testbed, previous_release: Path, members: int, is_killed: bool) -> None:
    """A killed member has links in its checkpoint, and later changes in its WAL."""
    *_, node = nodes = testbed.bootstrap(members)
    history = History().extend(node)
    restart(node)
    before = history.extend(node).check(*nodes)
    end(node, is_killed)
    assert snapshot_format(roll_back(node).read_bytes()) == 1

    node.start(program=str(previous_release))
    assert history.check(*nodes) == before
    assert "fetching a snapshot" not in node.output()
    history.extend(node)
    restart(node)
    history.check(*nodes)
    assert store_format(node) == 1


def test_restore_can_be_rolled_back(testbed: Testbed, server: Node, previous_release: Path) -> None:
    history, old = History().extend(server.start().ready()), testbed.node()
    flags = [f"--{name}={old.settings[name]}" for name in ("name", "data-dir", "initial-advertise-peer-urls")]
    ctl(testbed, "snapshot", "restore", save_snapshot(testbed, server), "--bump-revision=0", *flags)
    roll_back(old)
    history.check(server, old.start(program=str(previous_release)))
