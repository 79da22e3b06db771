"""A replica has its upstream's keys, revisions and events, whatever happens to either of them or to the link."""

import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.testbed import Node, copy_directory, during, wait_for

from replica.testbed import (
    ALL, BRIEFLY, KEY, ReplicaTestbed, assert_same_keys, change, commit, compact, comparable, current_revision, delete, fill, grant,
    prefix, put, revision, writing)

# On a slow link, this value holds up the watch, so a probe returns a revision that the replica does not have yet.
LARGE, SLOW_RATE = b"x" * 400_000, 4 << 20
COMPACTED = "etcdserver: mvcc: required revision has been compacted"


@pytest.mark.smoke
def test_reads_writes_and_watches(testbed: ReplicaTestbed, needletail: Node) -> None:
    replica = testbed.replica(needletail.port)
    watch = testbed.watch(replica)
    assert replica.read(KEY) == b"old"
    needletail.write(KEY, b"direct")
    assert replica.read(KEY) == b"direct"
    last = revision(replica.write(KEY, b"forwarded"))
    assert replica.read_local(KEY, timeout=60).value == needletail.read(KEY) == b"forwarded"
    assert {event["kv"]["value"] for event in watch.through(last)} == {b"direct", b"forwarded"}
    assert replica.stop() == 0


@pytest.mark.parametrize("kind", ["etcd", "needletail"])
def test_equal_under_writes(testbed: ReplicaTestbed, kind: str) -> None:
    upstream = testbed.upstream(kind)
    fill(upstream, b"/seed/", 700)
    commit(upstream, put(b"\0"), put(b"\x7f\0"), put(b"empty", b""), put(b"large", LARGE), put(b"long" * 1000))
    upstream.write(b"\xff\xff", b"\xff\0", grant(upstream))
    compact(upstream, current_revision(upstream))
    with writing(upstream):
        replica = testbed.replica(upstream.port)
        first, seen = current_revision(replica), set()

        def has_compared_enough() -> bool:
            local = replica.retry("kv/range", prefix(b"/w/") | {"serializable": True})
            assert local.body.get("kvs") == upstream.retry("kv/range", prefix(b"/w/") | {"revision": revision(local)}).body.get("kvs")
            seen.add(revision(local))
            return len(seen) >= 15

        wait_for("fifteen revisions", has_compared_enough)
    last = current_revision(upstream)
    assert_same_keys(replica, upstream)
    for options in [
        {"limit": 7}, {"count_only": True}, {"keys_only": True, "min_mod_revision": first},
        {"sort_target": "KEY", "sort_order": "DESCEND", "limit": 5},
        *({"revision": at, "keys_only": True} for at in (1, first, (first + last) // 2, last - 1, last + 1)),
    ]:
        ours, theirs = (comparable(node.retry("kv/range", ALL | options, done="mvcc")) for node in (replica, upstream))
        assert ours == theirs, options
    testbed.assert_same_events(replica, upstream, first + 1)


def test_linearizable_reads_wait_for_the_watch(testbed: ReplicaTestbed, etcd: Node) -> None:
    replica = testbed.replica(etcd.port)
    replica.relay.rate = SLOW_RATE
    for value in (b"range", b"txn") * 2:
        commit(etcd, put(b"large", LARGE), put(KEY, value))
        if value == b"range":
            assert replica.read(KEY) == value
        else:
            assert replica.retry("kv/txn", {"compare": [{"key": KEY, "target": "VALUE", "value": value}]}).body.get("succeeded")
    before = replica.relay.bytes_carried
    assert replica.read(b"large") == LARGE
    assert replica.relay.bytes_carried - before < len(LARGE), "the value came from the upstream"


def test_writes_are_visible_when_acknowledged(testbed: ReplicaTestbed, etcd: Node) -> None:
    replica = testbed.replica(etcd.port)
    replica.relay.rate = SLOW_RATE
    never = [{"key": KEY, "target": "VALUE", "value": b"never"}]
    for path, body, value in [
        ("kv/put", {"key": KEY, "value": b"put"}, b"put"),
        ("kv/deleterange", {"key": KEY}, None),
        ("kv/txn", {"compare": never, "success": [put(KEY, b"success")], "failure": [put(KEY, b"failure")]}, b"failure"),
    ]:
        etcd.write(b"large", LARGE)
        written = revision(replica.retry(path, body))
        local = replica.read_local(KEY, timeout=60)
        assert (local.value, revision(local), current_revision(etcd)) == (value, written, written)
    previous = etcd.retry("kv/range", {"key": KEY}).body["kvs"]
    assert [replica.retry("kv/put", {"key": KEY, "prev_kv": True}).body["prev_kv"]] == previous
    rejected = replica.retry("kv/put", {"key": KEY, "lease": 12345}, done="not found")
    assert (rejected.status, rejected.error) == (404, "etcdserver: requested lease not found")


def test_without_the_upstream(testbed: ReplicaTestbed, etcd: Node) -> None:
    """All checks share one outage, because the timeouts take seconds."""
    replica, restarted = testbed.replica(etcd.port), testbed.replica(etcd.port)
    assert replica.metric("needletail_replica_connected") == 1
    assert restarted.stop() == 0
    restarted.relay.cut(True)
    restarted.start()
    replica.disconnect()
    etcd.write(KEY, b"new")
    with ThreadPoolExecutor() as pool:
        for response in pool.map(lambda path: replica.call(path, {"key": KEY}, timeout=60), ["kv/range", "kv/put"]):
            assert response.status == 503, response
    assert replica.read_local(KEY, timeout=60).value == b"old"
    assert wait_for("the restarted replica to serve", lambda: restarted.read_local(KEY)).value == b"old"
    wait_for("no leader", lambda: replica.metric("etcd_server_has_leader") == 0)
    lag = wait_for("a lag", lambda: (seconds := replica.metric("needletail_replica_lag_seconds") or 0) >= 5 and seconds)
    pages = {"/livez": 200, "/health?serializable=true": 200, "/readyz": 503, "/health": 503}
    with ThreadPoolExecutor(len(pages)) as pool:
        assert dict(zip(pages, pool.map(lambda path: replica.get(path)[0], pages))) == pages
    for node in (replica, restarted):
        node.reconnect()
    # The failed put would have emptied the value.
    assert replica.read(KEY) == restarted.read(KEY) == etcd.read(KEY) == b"new"
    wait_for("readiness", lambda: replica.get("/readyz")[0] == 200)
    wait_for("a lower lag", lambda: replica.metric("needletail_replica_lag_seconds") < lag)
    assert (replica.metric("needletail_replica_connected"), replica.copies(), restarted.copies()) == (1, 1, 0)


def test_killed_replica_resumes_without_a_copy(testbed: ReplicaTestbed, etcd: Node) -> None:
    replica = testbed.replica(etcd.port)
    first = current_revision(replica)
    with writing(etcd):
        for _ in range(3):
            wanted = current_revision(replica) + 10
            wait_for("ten more revisions", lambda wanted=wanted: current_revision(replica) >= wanted)
            replica.kill()
            replica.start()
            served = revision(wait_for("a serializable read", lambda: replica.read_local(KEY)))
            # A replica that has no probe after 5 s may serve its checkpoint.
            assert served >= wanted or time.monotonic() - replica.started >= 5
    assert_same_keys(replica, etcd)
    testbed.assert_same_events(replica, etcd, first + 1)
    assert replica.log().count("installed a base copy") == 1


def test_compaction_to_revision_0_is_followed(testbed: ReplicaTestbed, etcd: Node) -> None:
    """It removes nothing, but etcd then rejects a transaction that reads at a negative revision."""
    replica = testbed.replica(etcd.port)
    negative = {"success": [{"request_range": {"key": KEY, "revision": -1}}]}
    assert not replica.call("kv/txn", negative).error
    assert not replica.call("kv/compaction", {"revision": 0}).error
    for node in (replica, etcd):
        assert "compacted" in node.call("kv/txn", negative).error


def test_upstream_compacts_beyond_the_replica(testbed: ReplicaTestbed, etcd: Node) -> None:
    fill(etcd, b"/seed/", 300, b"x" * 2000)
    replica = testbed.replica(etcd.port)
    earlier = testbed.watch(replica)
    replica.disconnect()
    commit(etcd, delete(prefix(b"/seed/001")))
    etcd.write(KEY, b"missed")
    base = commit(etcd, put(KEY, b"new"), delete({"key": b"/seed/00000"}))
    compact(etcd, base)
    replica.relay.rate = SLOW_RATE // 4
    replica.reconnect()

    def has_copied() -> bool:
        value = replica.read_local(KEY, timeout=60).value
        assert value in (b"old", b"new")
        return value == b"new"

    wait_for("the second copy", has_copied)
    assert_same_keys(replica, etcd)
    assert replica.copies() == 2
    # The copy has no events, so its own revision counts as compacted for a watch.
    for watch in (earlier, testbed.watch(replica, start_revision=base)):
        assert (watch.to_end(), watch.compact_revision) == ([], base + 1)
    etcd.write(KEY, b"later")
    last = revision(etcd.write(KEY, b"last"))
    # Without previous values, because etcd's compaction may have removed them.
    ours, theirs = (testbed.watch(node, start_revision=base + 1).through(last) for node in (replica, etcd))
    assert len(ours) >= 2 and ours == theirs
    compact(etcd, last)
    wait_for("the compaction", lambda: replica.call("kv/range", {"key": KEY, "revision": last - 1}).error == COMPACTED)
    assert replica.retry("kv/range", {"key": KEY, "revision": last}).value == b"last"


def test_deletion_at_the_compacted_revision(testbed: ReplicaTestbed, etcd: Node) -> None:
    """Old releases of etcd omit this deletion from a watch that starts at the next revision that the replica needs."""
    replica = testbed.replica(etcd.port)
    replica.disconnect()
    compact(etcd, commit(etcd, delete({"key": KEY})))
    etcd.write(b"other")
    replica.reconnect()
    assert_same_keys(replica, etcd)


def test_watchers_share_one_watch_and_survive_a_disconnection(testbed: ReplicaTestbed, etcd: Node) -> None:
    fill(etcd, b"/w/many/", 1200)
    replica = testbed.replica(etcd.port)
    watches = [testbed.watch(replica, prefix(b"/w/"), prev_kv=True) for _ in range(8)]
    # The second is that of a check for compactions.
    assert etcd.metric("etcd_debugging_mvcc_watcher_total") <= 2
    direct = testbed.watch(etcd, prefix(b"/w/"), prev_kv=True)
    for number in range(48):
        if number == 16:
            replica.disconnect()
        elif number == 32:
            replica.reconnect()
        change(etcd, number)
    last = commit(etcd, delete(prefix(b"/w/many/")))
    assert len(direct.through(last)) > 1200
    for watch in watches:
        assert watch.through(last) == direct.events
        batches = [{event["kv"]["mod_revision"] for event in response.get("events", [])} for response in watch.responses]
        assert sum(map(len, batches)) == len(set().union(*batches)), "a revision was split"


def test_another_cluster_at_the_same_address(testbed: ReplicaTestbed, etcd: Node) -> None:
    """Both clusters begin with the same history, so only the ID tells them apart."""
    replica, other = testbed.replica(etcd.port), testbed.upstream("etcd")
    last = revision(other.write(KEY, b"foreign"))
    replica.disconnect()
    replica.relay.target = other.port
    replica.reconnect()
    replica.wait_for_log("the upstream is unavailable", "cluster ID mismatch")
    assert not replica.put(b"stray", timeout=BRIEFLY)
    assert not replica.call("kv/range", {"key": KEY}, timeout=BRIEFLY)
    assert replica.read_local(KEY, timeout=60).value == b"old"
    assert current_revision(other) == last
    # The ID must also survive a restart.
    replica.kill()
    replica.start()
    replica.wait_for_log("cluster ID mismatch")
    replica.relay.target = etcd.port
    etcd.write(KEY, b"new")
    assert_same_keys(replica, etcd)


def test_restored_upstream(testbed: ReplicaTestbed, etcd: Node) -> None:
    backup = testbed.folder / "backup"
    etcd.kill()
    copy_directory(Path(etcd.directory), backup)
    etcd.start()
    etcd.write(KEY, b"lost")
    # The replica's history then begins after the difference.
    compact(etcd, revision(etcd.write(b"same")))
    replica = testbed.replica(etcd.port)
    last = revision(replica.write(b"same"))
    etcd.kill()
    shutil.rmtree(etcd.directory)
    backup.rename(etcd.directory)
    etcd.start()
    replica.wait_for_log("the upstream was restored from a backup", "delete its data directory")
    assert not replica.call("kv/range", {"key": KEY}, timeout=BRIEFLY)
    assert replica.read_local(KEY, timeout=60).value == b"lost"
    assert replica.stop() == 0
    # The revision and all events that the replica can compare now equal its own, so only its saved state shows the restore.
    etcd.write(KEY, b"rewritten")
    etcd.write(b"same")
    assert revision(etcd.write(b"same")) == last
    # A start that takes no copy must keep that state, although the revisions are equal.
    replica.relay.cut(True)
    assert replica.start().wait_until_started()
    replica.kill()
    replica.reconnect()
    replica.start()
    assert (replica.read(KEY), replica.copies()) == (b"rewritten", 1)
    assert_same_keys(replica, etcd)
    assert replica.stop() == 0
    replica.start()
    etcd.write(b"higher")
    assert_same_keys(replica, etcd)
    assert replica.copies() == 0


def test_cascade(testbed: ReplicaTestbed, etcd: Node) -> None:
    base = current_revision(etcd)
    compact(etcd, base)
    first = testbed.replica(etcd.port)
    second = testbed.replica(first.port)
    # Both are at their base copy, for whose revision the first has no events. That must not make the second copy again.
    for _ in during(1):
        assert second.read(KEY) == b"old"
    assert second.copies() == 1
    assert second.stop() == 0
    second.start()
    for _ in during(0.3):
        assert second.read(KEY) == b"old"
    assert second.copies() == 0
    for number in range(16):
        change(second if number % 3 else etcd, number)
        assert_same_keys(second, etcd)
    testbed.assert_same_events(second, etcd, base + 1)
    # A new base copy of the first leaves a gap that the second must notice.
    first.disconnect()
    etcd.write(KEY, b"missed")
    compact(etcd, commit(etcd, delete({"key": KEY})))
    first.reconnect()
    assert_same_keys(second, etcd)


def test_first_start_waits_for_the_upstream(testbed: ReplicaTestbed) -> None:
    """An empty upstream is at revision 1, which has no events."""
    upstream = testbed.single()
    replica = testbed.plan_replica(upstream.port)
    replica.start()
    replica.wait_for_log("the upstream is unavailable")
    assert replica.get("/livez")[0] == 0
    upstream.start()
    assert_same_keys(replica, upstream)
    replica.write(KEY)
    testbed.assert_same_events(replica, upstream, 1)


def test_next_endpoint_takes_over(testbed: ReplicaTestbed, needletail: Node) -> None:
    replica = testbed.plan_replica(needletail.port)
    urls = [f"http://127.0.0.1:{port}" for port in (replica.relay.port, needletail.port)]
    replica.start(more=[f"--replica-of={','.join(urls)}"])
    assert replica.read(KEY) == b"old"
    replica.wait_for_log("connected to the upstream", urls[0])
    replica.relay.cut(True)
    replica.wait_for_log("connected to the upstream", urls[1])
    replica.write(KEY, b"new")
    assert_same_keys(replica, needletail)
