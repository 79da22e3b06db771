"""The store format is local to a member: --store-format, clusters of several formats, and the way back to earlier releases."""

import hashlib
import re
from pathlib import Path

import pytest
from harness.native import DELETE_RANGE, PUT, message, put_request
from harness.node import run
from harness.testbed import TIMEOUT, Node, Testbed, wait_for
from harness.values import (
    FORMAT_1, FORMAT_2, bytes_in_use, call, digest, history_hash, load, objects, restart, revision, snapshot_format, store_format,
    stored_digest)

from .procedures import assert_exits_with, ctl, database, disconnect, remove_database, save_snapshot, transfer_leadership

stopped_or_killed = pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])


class History:
    """Creates, updates and deletes large and small values, and knows what each of these steps has left."""

    def __init__(self) -> None:
        self.pairs: dict[bytes, bytes] = {}
        self.states: dict[int, tuple[int, str]] = {}

    def extend(self, node: Node) -> "History":
        seed = len(self.states)
        created = objects("pods", 40, seed) | objects("pages", 40, seed) | objects("events", 10, seed)
        load(node, created)
        self.pairs |= created
        self.record(node)
        keys = sorted(self.pairs)
        for key in keys[::3]:
            self.pairs[key] = self.pairs[key][::-1]
            call(node, PUT, put_request(key, self.pairs[key]))
        self.record(node)
        call(node, DELETE_RANGE, message(f1=keys[5], f2=keys[-20]))
        self.pairs = {key: self.pairs[key] for key in keys[:5] + keys[-20:]}
        self.record(node)
        return self

    def record(self, node: Node) -> None:
        self.states[revision(node)] = digest(self.pairs)

    def check(self, *nodes: Node) -> int:
        """Returns the hash on which the members agree."""
        hashes = {node: history_hash(node, max(self.states)) for node in nodes}
        assert len(set(hashes.values())) == 1, hashes
        for node in nodes:
            assert {at: stored_digest(node, at) for at in self.states} == self.states, node
        return hashes[nodes[0]]


def end(node: Node, is_killed: bool) -> None:
    if is_killed:
        node.kill()
    else:
        assert node.stop() == 0


def fingerprint(node: Node) -> tuple[list[Path], str]:
    """The names in the data directory, and a hash of the database's entries. The file's bytes change at every open."""
    done = run(node.program, "db", "export", database(node))
    assert done.returncode == 0 and "database=current" in done.stdout, done.stderr
    return sorted(node.data.rglob("*")), hashlib.sha256(done.stdout.encode()).hexdigest()


# The flag


@pytest.mark.parametrize(("value", "expected"), [("", 2), ("auto", 2), ("1", 1), ("2", 2)])
def test_new_directory_keeps_its_first_format(server: Node, value: str, expected: int) -> None:
    flags = [f"--store-format={value}"] if value else []
    assert store_format(server.start(*flags).ready()) == expected
    server.kill()
    assert store_format(server.start().ready()) == expected
    restart(server, *flags)
    assert store_format(server) == expected


def test_one_start_raises_the_format(server: Node) -> None:
    history = History().extend(server.start(FORMAT_1).ready())
    before = history.check(server)
    for flag, expected in (("--store-format=auto", 1), (FORMAT_2, 2), ("--store-format=auto", 2)):
        server.kill()
        assert store_format(server.start(flag).ready()) == expected
        assert history.check(server) == before
    history.extend(server).check(server)


@stopped_or_killed
def test_flag_cannot_lower_the_format(server: Node, is_killed: bool) -> None:
    history = History().extend(server.start().ready())
    end(server, is_killed)
    before = fingerprint(server)
    assert server.start(FORMAT_1).exit_status() == 1
    assert "has store format 2, which --store-format cannot lower" in server.output()
    assert fingerprint(server) == before
    history.check(server.start())
    assert store_format(server) == 2


def test_unknown_formats_are_rejected(testbed: Testbed, server: Node) -> None:
    snapshot, other = save_snapshot(testbed, server.start()), testbed.node()
    for value in ("0", "3", "-1", "two"):
        flag = f"--store-format={value}"
        assert_exits_with(other.start(flag), "--store-format is one of auto, 1, 2")
        done = run(testbed.program.with_name("needletailctl"), "snapshot", "restore", snapshot, f"--data-dir={other.data}", flag)
        assert done.returncode > 0 and "expected 1 or 2" in done.stderr
        assert not other.data.exists()


def test_replica_has_format_1(testbed: Testbed, server: Node, release_since_0_5_0: Path) -> None:
    replica = testbed.node().replicate(server.start().ready().url)
    replica.flags.clear()
    assert_exits_with(replica.start(FORMAT_2), "--store-format")
    replica.start().ready()
    history = History().extend(server)
    assert (store_format(server), store_format(replica)) == (2, 1)
    assert stored_digest(replica) == digest(history.pairs)
    replica.program = release_since_0_5_0
    restart(replica)
    assert {at: stored_digest(replica, at) for at in history.states} == history.states


def test_rescued_member_has_format_1_unless_the_flag_raises_it(testbed: Testbed) -> None:
    leader, damaged, _ = nodes = testbed.bootstrap(3)
    history = History().extend(leader)
    for flags, expected in (([], 1), ([FORMAT_2], 2)):
        remove_database(damaged)
        damaged.start(*flags).wait_for_log("applied snapshot")
        history.check(*nodes)
        assert store_format(damaged) == expected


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


def test_snapshots_pass_in_every_direction(testbed: Testbed, release_since_0_5_0: Path) -> None:
    testbed.flags.append("--snapshot-catchup-entries=5")
    old, copying, linking = nodes = testbed.plan(3)
    old.program = release_since_0_5_0
    copying.flags.append(FORMAT_1)
    testbed.start(nodes)
    copying.flags.remove(FORMAT_1)
    history = History().extend(linking)
    old_format = store_format(old)

    # Each member passes on what it has just received.
    for source, receiver in ((linking, old), (old, copying), (copying, linking), (linking, copying), (copying, old), (old, linking)):
        (third,) = set(nodes) - {source, receiver}
        install_snapshot(testbed, history, source, receiver, third)
        history.check(*nodes)
        assert [store_format(node) for node in nodes] == [old_format, 1, 2]
        assert bytes_in_use(linking) < 0.9 * bytes_in_use(copying), "the installed rows are not links"

    history.extend(linking)
    history.states = dict(list(history.states.items())[-4:])
    old.retry("kv/compaction", {"revision": min(history.states), "physical": True}, done="compacted")
    linking.kill()
    linking.start()
    history.check(*nodes)
    assert store_format(linking) == 2


# Earlier releases


@stopped_or_killed
def test_upgrade_without_the_flag_can_be_rolled_back(server: Node, release_since_0_5_0: Path, is_killed: bool) -> None:
    history = History().extend(server.start(program=str(release_since_0_5_0)).ready())
    old_format = store_format(server) or 1
    end(server, is_killed)
    before = history.extend(server.start().ready()).check(server)
    assert store_format(server) == old_format
    end(server, is_killed)
    assert history.check(server.start(program=str(release_since_0_5_0))) == before
    history.extend(server).check(server)


@pytest.mark.release
@stopped_or_killed
@pytest.mark.parametrize("members", [1, 3])
def test_old_release_rejects_format_2(testbed: Testbed, release_0_5_0: Path, members: int, is_killed: bool) -> None:
    """In a cluster, it must not take the file for corrupt and begin a rescue."""
    *_, node = nodes = testbed.bootstrap(members)
    history = History().extend(node)
    end(node, is_killed)
    before = fingerprint(node)
    assert node.start(program=str(release_0_5_0)).wait(TIMEOUT) == 1
    assert "the store has MVCC format 2, which this version cannot read" in node.output()
    assert fingerprint(node) == before
    node.start()
    history.check(*nodes)
    assert store_format(node) == 2
    assert "fetching a snapshot" not in node.output()


@stopped_or_killed
@pytest.mark.parametrize("members", [1, 3])
def test_downgrade(testbed: Testbed, release_since_0_5_0: Path, members: int, is_killed: bool) -> None:
    """A killed member has links in its checkpoint, and later changes in its WAL."""
    *_, node = nodes = testbed.bootstrap(members)
    history = History().extend(node)
    restart(node)
    before = history.extend(node).check(*nodes)
    end(node, is_killed)

    backup, converted = testbed.folder / "backup", testbed.folder / "converted"
    for arguments in (("backup", database(node), backup, *(["--allow-incomplete"] if is_killed else [])), ("restore", backup, converted)):
        done = run(testbed.program, "db", *arguments)
        assert done.returncode == 0, done.stderr
    assert snapshot_format(backup.read_bytes()) == 1
    converted.replace(database(node))

    node.start(program=str(release_since_0_5_0))
    assert history.check(*nodes) == before
    assert "fetching a snapshot" not in node.output()
    history.extend(node)
    restart(node)
    history.check(*nodes)
    assert store_format(node) == 1


def test_old_release_opens_a_restore_into_format_1(testbed: Testbed, server: Node, release_since_0_5_0: Path) -> None:
    history, old = History().extend(server.start().ready()), testbed.node(release_since_0_5_0)
    flags = [f"--{name}={old.settings[name]}" for name in ("name", "data-dir", "initial-advertise-peer-urls")]
    ctl(testbed, "snapshot", "restore", save_snapshot(testbed, server), FORMAT_1, "--bump-revision=0", *flags)
    history.check(server, old.start())
