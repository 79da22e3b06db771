"""The start of a replica does not disturb its clients. test_local_reads.py covers the readers of its files."""

from pathlib import Path

import pytest
from harness.released import expected, pairs_at, unpack
from harness.testbed import Node, during, wait_for

from replica.proxy import watch_events
from replica.testbed import (
    BRIEFLY, FIRST_COPY_DISTANCE, KEY, Replica, ReplicaTestbed, advance, assert_same_keys, change, commit, compact, current_revision,
    delete, grant, prefix, revision, wait_until_accepted)

# A restarted replica that has no probe for this long serves the data that it has.
STARTUP_SECONDS = 5


def assert_history_begins_after(testbed: ReplicaTestbed, replica: Node, upstream: Node, base: int) -> None:
    """A base copy has no events, so its own revision counts as compacted for a watch."""
    watch = testbed.watch(replica, start_revision=base)
    assert (watch.to_end(), watch.compact_revision) == ([], base + 1)
    last = revision(upstream.write(KEY, b"last"))
    ours, theirs = (testbed.watch(node, start_revision=base + 1).through(last) for node in (replica, upstream))
    assert ours == theirs


def test_new_replica_serves_watches_from_recent_revisions(testbed: ReplicaTestbed, needletail: Node) -> None:
    """Many clients read, and then watch from the revision in the response. Others resume a watch of another server."""
    last = advance(needletail, FIRST_COPY_DISTANCE + 200)
    replica = testbed.replica(needletail.port)
    assert current_revision(replica) == last
    for first in (last, last - 500):
        testbed.assert_same_events(replica, needletail, first)
    assert_history_begins_after(testbed, replica, needletail, last - FIRST_COPY_DISTANCE)
    assert replica.copies() == 1


@pytest.mark.parametrize("kind", ["etcd", "needletail"])
def test_first_copy_is_at_the_compacted_revision(testbed: ReplicaTestbed, kind: str) -> None:
    upstream = testbed.upstream(kind)
    for number in range(24):
        change(upstream, number)
    base = current_revision(upstream) - 10
    compact(upstream, base)
    replica = testbed.replica(upstream.port)
    assert_same_keys(replica, upstream)
    assert_history_begins_after(testbed, replica, upstream, base)
    assert replica.copies() == 1


def test_new_cascaded_replica_has_history_too(testbed: ReplicaTestbed, needletail: Node) -> None:
    """Both would choose the same revision, for which the first has no events."""
    last = advance(needletail, FIRST_COPY_DISTANCE + 10)
    second = testbed.replica(testbed.replica(needletail.port).port)
    assert_history_begins_after(testbed, second, needletail, last - FIRST_COPY_DISTANCE + 1)
    assert second.copies() == 1


def test_restarted_replica_renews_leases_before_the_comparison(testbed: ReplicaTestbed, needletail: Node) -> None:
    proxy, lease = testbed.proxy(needletail), grant(needletail)
    replica = testbed.replica(proxy.port)
    replica.kill()
    proxy.withhold(watch_events)
    replica.start()
    wait_for("a renewal", lambda: replica.call("lease/keepalive", {"ID": lease}).body.get("TTL"))
    assert replica.copies() == 0


def test_later_copy_is_at_the_probes_revision(testbed: ReplicaTestbed, needletail: Node) -> None:
    replica = testbed.replica(needletail.port)
    replica.disconnect()
    compact(needletail, advance(needletail, 5))
    last = advance(needletail, 5)
    replica.reconnect()
    assert_same_keys(replica, needletail)
    assert_history_begins_after(testbed, replica, needletail, last)


def test_new_replica_serves_nothing_before_the_probes_revision_even_after_a_kill(testbed: ReplicaTestbed, needletail: Node) -> None:
    """The base copy has a value that was overwritten before the replica existed."""
    compact(needletail, current_revision(needletail))
    needletail.write(KEY, b"new")
    proxy = testbed.proxy(needletail)
    proxy.withhold(watch_events)
    replica = testbed.plan_replica(proxy.port).start()
    replica.wait_for_log("installed a base copy")
    wait_for("the events after the copy", proxy.withheld)
    assert not replica.read_local(KEY, timeout=BRIEFLY)
    assert not (replica.data / "member/access").exists()
    replica.kill()
    replica.relay.cut(True)
    assert replica.start().wait_until_started()
    for _ in during(STARTUP_SECONDS + BRIEFLY):
        assert not replica.read_local(KEY, timeout=BRIEFLY)
    proxy.release()
    replica.reconnect()
    assert wait_for("a serializable read", lambda: replica.read_local(KEY)).value == b"new"
    assert replica.copies() == 0


def test_new_replica_is_accepted_only_with_a_checkpoint_at_the_probes_revision(testbed: ReplicaTestbed, needletail: Node) -> None:
    """`member/access` lets a restarted replica serve its checkpoint without a probe."""
    last = advance(needletail, 10)
    replica = testbed.plan_replica(needletail.port).start()
    wait_until_accepted(replica)
    replica.kill()
    replica.relay.cut(True)
    assert replica.start().wait_until_started()
    assert replica.metric("etcd_debugging_mvcc_current_revision") == last


def assert_resumes(testbed: ReplicaTestbed, replica: Replica, upstream: Node, base: int) -> None:
    assert_same_keys(replica, upstream)
    replica.write(KEY, b"new")
    commit(replica, delete(prefix(b"large/")))
    testbed.assert_same_events(replica, upstream, base + 1)
    assert replica.copies() == 0


@pytest.mark.parametrize("changes", [0, 16], ids=["at-its-base-copy", "with-history"])
def test_directory_of_the_previous_release_starts_without_a_copy(
    testbed: ReplicaTestbed, needletail: Node, previous_release: Path, changes: int
) -> None:
    advance(needletail, 5)
    needletail.write(b"large/1", bytes(range(256)) * 20)
    replica = testbed.plan_replica(needletail.port).start(program=str(previous_release))
    base = current_revision(replica)
    for number in range(changes):
        change(replica, number)
    assert replica.stop() == 0
    assert_resumes(testbed, replica.start(), needletail, base)


@pytest.mark.parametrize("name", ["replica-at-its-base-copy", "replica-with-history"])
@pytest.mark.parametrize("version", ["0.4.0", "0.5.0", "0.6.0"])
def test_stored_directory_starts_without_a_copy(testbed: ReplicaTestbed, version: str, name: str) -> None:
    upstream, stored = testbed.single(), expected(version, name)
    replica = testbed.plan_replica(upstream.port)
    unpack(version, "upstream", upstream.data)
    unpack(version, name, replica.data)
    upstream.start().ready()
    assert pairs_at(replica.start()) == stored["pairs"]
    assert_resumes(testbed, replica, upstream, stored["base"])
