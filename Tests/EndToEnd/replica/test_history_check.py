"""A replica compares its recent history with the upstream's before it trusts a connection, and copies again after a restore."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from harness.calls import Message
from harness.testbed import Node, during, wait_for
from replica.mock import MockUpstream
from replica.proxy import watch_events
from replica.testbed import (
    BRIEFLY, KEY, Replica, ReplicaTestbed, assert_same_keys, back_up, change, commit, compact, current_revision, delete, grant, put,
    restore, revision)

RESTORED = "the upstream was restored from a backup"
# The operations of each revision.
History = list[list[Message]]
LOST, SAME = put(KEY, b"lost"), put(b"same")
# The history that a restore removes, and the one that replaces it. The upstream's event at the replica's last revision agrees
# with the replica's keys in each case.
RESTORES: dict[str, tuple[History, History]] = {
    "deletions-of-unknown-keys": ([[put(b"extra")], [LOST]], [[put(b"lock")], [delete({"key": b"lock"})]] * 3),
    "another-value-90-revisions-back": ([[LOST], *[[SAME]] * 90], [[put(KEY, b"new")], *[[SAME]] * 90]),
    "an-event-only-at-the-replica": ([[SAME, LOST]], [[SAME]]),
    "an-event-only-at-the-upstream": ([[SAME], [SAME]], [[SAME, delete({"key": KEY})], [SAME]]),
}


def write(node: Node, history: History) -> int:
    return [commit(node, *operations) for operations in history][-1]


def redirect(replica: Replica, upstream: Node) -> None:
    replica.disconnect()
    replica.relay.target = upstream.port
    replica.reconnect()


def clone(testbed: ReplicaTestbed, backup: Path) -> Node:
    """A second server with the cluster ID and the data of the backup."""
    node = testbed.node()
    restore(node, backup)
    return node


@pytest.mark.parametrize("name", RESTORES)
def test_restore_that_has_caught_up_is_detected(testbed: ReplicaTestbed, needletail: Node, name: str) -> None:
    lost, replacement = RESTORES[name]
    backup = back_up(needletail)
    replica = testbed.replica(needletail.port)
    last = write(needletail, lost)
    assert current_revision(replica) == last
    watch = testbed.watch(replica)
    replica.disconnect()
    restore(needletail, backup)
    base = write(needletail, replacement)
    assert base >= last
    with ThreadPoolExecutor(1) as pool:
        # This read waits for the connection's first probe.
        read = pool.submit(replica.read, KEY)
        replica.reconnect()
        assert read.result() == needletail.read(KEY)
    assert_same_keys(replica, needletail)
    assert (watch.to_end(), watch.compact_revision, replica.copies()) == ([], base + 1, 2)


def test_restarted_replica_serves_no_lost_data_before_the_comparison(testbed: ReplicaTestbed, needletail: Node) -> None:
    backup, proxy = back_up(needletail), testbed.proxy(needletail)
    replica = testbed.replica(proxy.port)
    last = write(replica, [[LOST], [SAME]])
    assert replica.stop() == 0
    restore(needletail, backup)
    assert write(needletail, [[put(KEY, b"new")], [SAME]]) == last
    proxy.withhold(watch_events)
    replica.start()
    wait_for("the events to compare", proxy.withheld)
    assert not replica.call("kv/range", {"key": KEY}, timeout=BRIEFLY)
    proxy.release()
    assert (replica.read(KEY), replica.copies()) == (b"new", 1)


def test_only_renewals_continue_before_the_comparison(testbed: ReplicaTestbed, needletail: Node) -> None:
    proxy = testbed.proxy(needletail)
    replica, lease = testbed.replica(proxy.port), grant(needletail)
    last = write(needletail, [[SAME]] * 3)
    assert current_revision(replica) == last
    replica.disconnect()
    proxy.withhold(watch_events)
    replica.reconnect()
    wait_for("the events to compare", proxy.withheld)
    with ThreadPoolExecutor(2) as pool:
        read, written = pool.submit(replica.read, KEY), pool.submit(replica.write, b"waiting")
        assert replica.retry("lease/keepalive", {"ID": lease}).body["TTL"] == "3600"
        for _ in during(BRIEFLY):
            assert not read.done() and not proxy.calls["KV.Put"]
        # The read's probe has succeeded, but confirms nothing yet.
        assert replica.metric("needletail_replica_lag_seconds") >= BRIEFLY
        proxy.release()
        assert (read.result(), revision(written.result())) == (b"old", last + 1)
    assert replica.copies() == 1


def test_one_low_probe_causes_a_copy_at_an_equal_revision(testbed: ReplicaTestbed, needletail: Node) -> None:
    """For a moment the address leads to an older copy of the cluster. Nobody writes to the cluster directly afterwards."""
    older = clone(testbed, back_up(needletail))
    replica = testbed.replica(needletail.port)
    last = revision(replica.write(KEY, b"new"))
    watches = [testbed.watch(replica), testbed.watch(replica, {"key": b"idle"}), testbed.watch(replica, start_revision=last + 1)]
    redirect(replica, older)
    replica.wait_for_log(RESTORED)
    redirect(replica, needletail)
    assert (replica.read(KEY), current_revision(replica), replica.copies()) == (b"new", last, 2)
    for watch in watches:
        assert (watch.to_end(), watch.compact_revision) == ([], last + 1)
    watch = testbed.watch(replica)
    assert [event["kv"]["value"] for event in watch.through(revision(replica.write(KEY, b"later")))] == [b"later"]
    assert replica.stop() == 0
    replica.start()
    assert (replica.read(KEY), replica.copies()) == (b"later", 0)


def test_copy_at_an_equal_revision_reaches_a_cascaded_replica(testbed: ReplicaTestbed, needletail: Node) -> None:
    """Only the cancellation of its open watch shows the second replica that the history has ended."""
    backup = back_up(needletail)
    older, rewritten = clone(testbed, backup), clone(testbed, backup)
    first = testbed.replica(needletail.port)
    second = testbed.replica(first.port)
    last = revision(second.write(KEY, b"lost"))
    assert revision(rewritten.write(KEY, b"new")) == last
    watch = testbed.watch(second)
    redirect(first, older)
    first.wait_for_log(RESTORED)
    redirect(first, rewritten)
    assert (watch.to_end(), watch.compact_revision) == ([], last + 1)
    assert_same_keys(second, rewritten)
    assert (first.copies(), second.copies()) == (2, 2)


def test_copy_at_an_equal_revision_reaches_a_cascaded_replica_that_was_disconnected(testbed: ReplicaTestbed, needletail: Node) -> None:
    backup = back_up(needletail)
    older, rewritten = clone(testbed, backup), clone(testbed, backup)
    first = testbed.replica(needletail.port)
    second = testbed.replica(first.port)
    assert revision(second.write(KEY, b"lost")) == revision(rewritten.write(KEY, b"new"))
    second.disconnect()
    redirect(first, older)
    first.wait_for_log(RESTORED)
    redirect(first, rewritten)
    assert first.read(KEY) == b"new"
    second.reconnect()
    assert second.read(KEY) == b"new"


def test_restore_behind_a_proxy_that_keeps_the_watch_open_is_detected(testbed: ReplicaTestbed, needletail: Node) -> None:
    """etcd's gRPC proxy resumes the watch at the restored member, which has caught up before it listens again."""
    rewritten = clone(testbed, back_up(needletail))
    replica = testbed.replica_of(testbed.etcd_proxy(needletail))
    assert revision(replica.write(KEY, b"lost")) == revision(rewritten.write(KEY, b"new"))
    needletail.kill()
    for _ in during(2):
        assert replica.read_local(KEY).value == b"lost"
    restore(needletail, back_up(rewritten))
    assert replica.read(KEY) == b"new"


@pytest.mark.parametrize("kind", ["etcd", "needletail"])
def test_compaction_is_not_taken_for_a_restore(testbed: ReplicaTestbed, kind: str) -> None:
    upstream = testbed.upstream(kind)
    replica = testbed.replica(upstream.port)
    watch = testbed.watch(replica)

    def compact_while_disconnected(at: int) -> None:
        assert_same_keys(replica, upstream)
        replica.disconnect()
        compact(upstream, at)
        replica.reconnect()
        assert_same_keys(replica, upstream)
        assert replica.copies() == 1

    for number in range(16):
        change(upstream, number)
    compact_while_disconnected(current_revision(upstream) - 10)
    # A compaction can remove the deletions of its own revision, and then no event is left to compare.
    compact_while_disconnected(commit(upstream, SAME, delete({"key": KEY})))
    compact_while_disconnected(commit(upstream, delete({"key": b"same"})))
    last = revision(replica.write(KEY))
    assert watch.through(last) and not watch.is_over


def test_comparison_is_limited_in_bytes(testbed: ReplicaTestbed, needletail: Node) -> None:
    replica = testbed.replica(needletail.port)
    write(replica, [[put(KEY, bytes(100_000))]] * 20)
    replica.disconnect()
    before = replica.relay.bytes_carried
    replica.reconnect()
    replica.write(b"other")
    # 256 KiB, and the revision that crosses this limit.
    assert 100_000 < replica.relay.bytes_carried - before < 400_000
    assert replica.copies() == 1


def test_lower_term_is_not_taken_for_a_restore(testbed: ReplicaTestbed) -> None:
    """An etcd member that has caught up by snapshot reports its old term."""
    with closing(MockUpstream()) as mock:
        mock.term = 5
        replica = testbed.replica(mock.port)
        watch = testbed.watch(replica)
        for mock.term in (4, 3):
            replica.write(KEY, b"%d" % mock.term)
            replica.disconnect()
            replica.reconnect()
        replica.write(KEY, b"last")
        assert (watch.through(mock.revision), replica.copies()) == (mock.events, 1)
