"""A replica that has no events to compare after an outage compares its keys with the upstream's."""

import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from harness.calls import Message
from harness.goaway import GoAwayProxy
from harness.servers import environment
from harness.testbed import TIMEOUT, Node, during, wait_for
from replica.testbed import (
    BRIEFLY, KEY, Replica, ReplicaTestbed, assert_same_keys, commit, compact, current_revision, delete, fill, frozen, put, revision)

COMPARING = "comparing all keys with the upstream's"
# One transaction that a restore removes, and the one that replaces it.
DIFFERENCES: dict[str, tuple[list[Message], list[Message]]] = {
    "value": ([put(KEY, b"lost")], [put(KEY, b"kept")]),
    "last-key-only-at-the-replica": ([put(KEY), put(b"last")], [put(KEY)]),
    "last-key-only-at-the-upstream": ([put(KEY)], [put(KEY), put(b"last")]),
    "first-key-only-at-the-replica": ([put(KEY), put(b"\0")], [put(KEY)]),
    "no-key-at-the-upstream": ([put(KEY)], [delete({"key": KEY})]),
}
both_upstreams = pytest.mark.parametrize("kind", ["needletail", "etcd"])


def snapshot_command(testbed: ReplicaTestbed, node: Node, *arguments: str | Path) -> None:
    program = testbed.program.with_name("needletailctl") if node.program == testbed.program else "etcdctl"
    subprocess.run([program, f"--endpoints={node.url}", "--dial-timeout=60s", "--command-timeout=60s", "snapshot", *arguments],
                   env=environment() | {"ETCDCTL_API": "3"}, check=True, timeout=TIMEOUT)


def save(testbed: ReplicaTestbed, node: Node) -> Path:
    snapshot_command(testbed, node, "save", testbed.folder / "snapshot")
    return testbed.folder / "snapshot"


def restore(testbed: ReplicaTestbed, node: Node, file: Path, keeps_revisions: bool = True) -> None:
    """The cluster ID stays the same."""
    node.kill()
    shutil.rmtree(node.data)
    flags = [f"--name={node.name}", f"--data-dir={node.data}", f"--initial-advertise-peer-urls={node.peer_url}",
             f"--initial-cluster={node.name}={node.peer_url}"]
    if keeps_revisions and node.program == testbed.program:
        flags.append("--bump-revision=0")
    snapshot_command(testbed, node, "restore", file, *flags)
    node.start().read(KEY)


def end_with_deletion(node: Node) -> int:
    """Both histories end like this, so their last events are equal."""
    commit(node, put(b"lock"))
    return commit(node, delete({"key": b"lock"}))


def compact_at_both(replica: Replica, at: int) -> None:
    assert current_revision(replica) == at
    compact(replica, at)
    wait_for("the replica to compact", lambda: "compacted" in replica.call("kv/range", {"key": KEY, "revision": at - 1}).error)


def assert_copies_again(testbed: ReplicaTestbed, replica: Replica, upstream: Node) -> None:
    """Reconnects the replica. Its first read must already be right."""
    watch = testbed.watch(replica)
    replica.reconnect()
    assert_same_keys(replica, upstream)
    assert (watch.to_end(), replica.copies()) == ([], 2) and watch.compact_revision


@pytest.mark.parametrize(("kind", "name"), [*(("needletail", name) for name in DIFFERENCES), ("etcd", "value")])
def test_restore_is_detected_after_the_replica_has_compacted(testbed: ReplicaTestbed, kind: str, name: str) -> None:
    upstream, (lost, replacement) = testbed.upstream(kind), DIFFERENCES[name]
    file, replica = save(testbed, upstream), testbed.replica(upstream.port)
    commit(upstream, *lost)
    last = end_with_deletion(upstream)
    compact_at_both(replica, last)
    replica.disconnect()
    restore(testbed, upstream, file)
    commit(upstream, *replacement)
    assert end_with_deletion(upstream) == last
    assert_copies_again(testbed, replica, upstream)


@both_upstreams
def test_restore_is_detected_after_the_upstream_has_compacted(testbed: ReplicaTestbed, kind: str) -> None:
    upstream = testbed.upstream(kind)
    file, replica = save(testbed, upstream), testbed.replica(upstream.port)
    commit(upstream, put(KEY, b"lost"))
    last = end_with_deletion(upstream)
    assert current_revision(replica) == last
    replica.disconnect()
    restore(testbed, upstream, file)
    commit(upstream, put(KEY, b"kept"))
    compact(upstream, end_with_deletion(upstream))
    commit(upstream, put(b"later"))
    assert_copies_again(testbed, replica, upstream)


@both_upstreams
def test_restore_is_detected_by_a_restarted_replica_at_its_base_copy(testbed: ReplicaTestbed, kind: str) -> None:
    upstream = testbed.upstream(kind)
    file = save(testbed, upstream)
    commit(upstream, put(KEY, b"lost"))
    compact(upstream, base := end_with_deletion(upstream))
    replica = testbed.replica(upstream.port)
    assert replica.stop() == 0
    restore(testbed, upstream, file)
    commit(upstream, put(KEY, b"kept"))
    assert end_with_deletion(upstream) == base
    commit(upstream, put(b"later"))
    assert (replica.start().read(KEY), replica.copies()) == (b"kept", 1)
    assert_same_keys(replica, upstream)


def test_default_restore_causes_a_copy(testbed: ReplicaTestbed, needletail: Node) -> None:
    """The upstream no longer has the replica's revision. Without the bump it would be behind, and the replica would wait."""
    file, replica = save(testbed, needletail), testbed.replica(needletail.port)
    replica.write(KEY, b"lost")
    replica.disconnect()
    restore(testbed, needletail, file, keeps_revisions=False)
    assert_copies_again(testbed, replica, needletail)


@both_upstreams
def test_outages_of_an_idle_compacted_upstream_cost_no_copy(testbed: ReplicaTestbed, kind: str) -> None:
    upstream = testbed.upstream(kind)
    replica = testbed.replica(upstream.port)
    last = end_with_deletion(upstream)
    compact_at_both(replica, last)
    watch = testbed.watch(replica)

    def assert_compared(earlier: int) -> None:
        assert_same_keys(replica, upstream)
        assert replica.output().count(COMPARING) > earlier

    earlier = replica.output().count(COMPARING)
    with frozen(upstream):
        wait_for("the outage", lambda: (replica.metric("needletail_replica_lag_seconds") or 0) > 2)
    assert_compared(earlier)

    earlier = replica.output().count(COMPARING)
    upstream.kill()
    upstream.start()
    assert_compared(earlier)
    assert replica.copies() == 1

    compact_at_both(replica, last := end_with_deletion(upstream))
    assert len(watch.through(last)) == 2 and not watch.is_over
    assert replica.stop() == 0
    replica.start()
    assert_compared(0)
    commit(upstream, put(KEY, b"new"))
    testbed.assert_same_events(replica, upstream, last + 1)
    assert replica.copies() == 0


def test_reads_and_writes_wait_for_the_last_page(testbed: ReplicaTestbed, needletail: Node) -> None:
    def last_page(method: str, response: Message) -> bool:
        return method == "KV.Range" and any(pair["key"] == b"last" for pair in response.get("kvs", []))

    fill(needletail, b"/many/", 3000, bytes(400))
    file, proxy = save(testbed, needletail), testbed.proxy(needletail)
    compact(needletail, base := commit(needletail, put(b"last", b"lost")))
    replica = testbed.replica(proxy.port)
    replica.disconnect()
    restore(testbed, needletail, file)
    assert commit(needletail, put(b"last", b"kept")) == base
    proxy.withhold(last_page)
    replica.reconnect()
    with ThreadPoolExecutor(2) as pool:
        read, written = pool.submit(replica.read, b"last"), pool.submit(replica.write, b"waiting")
        wait_for("the last page", lambda: proxy.withheld() or read.done())
        for _ in during(BRIEFLY):
            assert not read.done() and not proxy.calls["KV.Put"]
        assert replica.read_local(b"last", timeout=TIMEOUT).value == b"lost"
        proxy.release()
        assert read.result() == b"kept" and revision(written.result()) > base
    assert replica.copies() == 2


@pytest.mark.parametrize("calls", [2, 3])
def test_comparison_continues_after_goaway(testbed: ReplicaTestbed, needletail: Node, calls: int) -> None:
    """It has more pages than a connection serves calls, so a comparison that started over would never end."""
    fill(needletail, b"/seed/", 3000)
    compact(needletail, current_revision(needletail))
    replica = testbed.replica(needletail.port)
    assert replica.stop() == 0
    commit(needletail, put(b"missed"))
    replica.replicate(testbed.cleanup.enter_context(closing(GoAwayProxy(needletail.port, limit=calls))).url).start()
    replica.write(KEY, b"new")
    assert (replica.read(KEY), replica.copies()) == (b"new", 0) and COMPARING in replica.output()
