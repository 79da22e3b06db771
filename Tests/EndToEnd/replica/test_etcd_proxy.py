"""A replica behind etcd's gRPC proxy, which caches reads and merges watches."""

from harness.calls import call, start
from harness.grpc import Connection
from harness.testbed import TIMEOUT, Node, wait_for
from replica.testbed import ALL, KEY, ReplicaTestbed, Watch, assert_same_keys, compact, current_revision, revision, writing


def port_of(url: str) -> int:
    return int(url.rpartition(":")[2])


def test_compaction_that_bypasses_the_proxy_is_followed(testbed: ReplicaTestbed, needletail: Node) -> None:
    """The proxy has a response to the replica's read, and a watch of the lowest key that a later one would join."""
    url = testbed.etcd_proxy(needletail)
    replica = testbed.replica_of(url)
    connection = testbed.cleanup.enter_context(Connection(port_of(url), TIMEOUT))
    call(connection, "KV.Range", key=b"\0", revision=1, count_only=True)
    Watch(connection, {"key": b"\0", "start_revision": 1}, [])
    last = revision(needletail.write(KEY, b"new"))
    compact(needletail, last)
    wait_for("the compaction", lambda: "compacted" in replica.call("kv/range", {"key": KEY, "revision": last - 1}).error)
    assert replica.copies() == 1


def test_backlog_that_the_proxy_drops_causes_no_copy(testbed: ReplicaTestbed, etcd: Node) -> None:
    """After etcd's first 1,000 revisions, the proxy merges the replica's watch with the current one of another client."""
    url = testbed.etcd_proxy(etcd)
    replica = testbed.replica(port_of(url))
    first = current_revision(replica)
    replica.disconnect()
    with Connection(etcd.port) as connection:
        for _ in range(25):
            connection.wait([start(connection, "KV.Put", key=b"%d" % number) for number in range(100)])
    Watch(testbed.cleanup.enter_context(Connection(port_of(url), TIMEOUT)), ALL, [])
    replica.reconnect()
    wait_for("the first revisions", lambda: revision(replica.read_local(KEY)) > first)
    # Only a write reveals a gap.
    with writing(etcd):
        replica.read(KEY)
    assert_same_keys(replica, etcd)
    assert replica.copies() == 1
    testbed.assert_same_events(replica, etcd, first + 1)


def test_compacted_watch_of_another_client_causes_no_copy(testbed: ReplicaTestbed, etcd: Node) -> None:
    """An event makes the proxy merge the replica's watch with that one, before etcd cancels it."""
    url = testbed.etcd_proxy(etcd)
    replica = testbed.replica_of(url)
    compact(etcd, revision(replica.write(KEY, b"new")))
    with writing(etcd):
        for _ in range(3):
            replica.write(KEY)
            replica.write(KEY)
            with Connection(port_of(url), TIMEOUT) as connection:
                Watch(connection, ALL | {"start_revision": 1}, []).to_end()
    assert_same_keys(replica, etcd)
    assert replica.copies() == 1
