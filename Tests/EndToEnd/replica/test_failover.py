"""The end of a connection or of one member is not the cluster's failure, and a replica's clients do not notice it."""

import os
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from harness import OK, UNAVAILABLE, free_port
from harness.calls import SCHEMA
from harness.certificates import CA
from harness.goaway import GoAwayProxy
from harness.grpc import Connection
from harness.node import run
from harness.testbed import TIMEOUT, Node, during, leader_first, wait_for
from replica.proxy import everything
from replica.testbed import (
    BRIEFLY, KEY, REQUIRES_LEADER, ReplicaTestbed, assert_same_keys, compact, current_revision, fill, frozen, grant, revision)
from replica.workload import Workload, renewed_lease

LEADERLESS_SECONDS = 5
NO_LEADER, DENIED = "etcdserver: no leader", "etcdserver: permission denied"


def start_cluster(testbed: ReplicaTestbed, members: list[Node]) -> list[Node]:
    """Returns the members with the leader last. KEY has the value `old`."""
    testbed.start(members)
    members[0].write(KEY, b"old")
    return leader_first(members)[::-1]


def follower_in_use(replica: Node, members: Sequence[Node]) -> Node:
    """The member to which the replica forwards. If that is the leader, another member takes over the leadership."""

    def attempt() -> Node | None:
        member_id = int(replica.write(b"forwarded").body["header"]["member_id"])
        [used] = [member for member in members if member.id == member_id]
        if not used.is_leader():
            return used
        used.call("maintenance/transfer-leadership", {"targetID": next(member.id for member in members if member is not used)})
        return None

    return wait_for("a follower in use", attempt)


def test_frozen_follower_disturbs_no_read_watch_or_lease(testbed: ReplicaTestbed) -> None:
    members = start_cluster(testbed, testbed.plan(3))
    replica = testbed.replica_of(*(member.url for member in members))
    watch = testbed.watch(replica, {"key": KEY}, requires_leader=True)
    with renewed_lease(replica), frozen(follower_in_use(replica, members)):
        # Longer than the lease's TTL, and than a replica can be without a probe.
        for _ in during(LEADERLESS_SECONDS + 1):
            assert replica.call("kv/range", {"key": KEY}, timeout=3).value == b"old"
        last = revision(replica.put(KEY, b"new"))
    assert [event["kv"]["value"] for event in watch.through(last)] == [b"new"]
    assert replica.copies() == 1


def test_each_address_of_a_name_is_an_endpoint(testbed: ReplicaTestbed) -> None:
    """The members' certificate has only the name, so TLS must not verify the address."""
    hosts, addresses = testbed.folder / "hosts", ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
    hosts.write_text("".join(f"{address} upstream.test\n" for address in addresses))
    wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-ec", 'mount --no-mtab --bind "$0" /etc/hosts; exec "$@"', str(hosts)]
    if (attempt := run(*wrapper, "true")).returncode:
        pytest.skip(f"cannot create a mount namespace: {attempt.stderr.strip()}")
    ca, port, members = CA(testbed.folder / "ca"), free_port(), testbed.plan(3)
    serving = ca.issue("upstream", "subjectAltName=DNS:upstream.test").flags()
    for member, address in zip(members, addresses):
        member.settings["listen-client-urls"] += f",https://{address}:{port}"
        member.flags += serving
    start_cluster(testbed, members)
    replica = testbed.plan_replica(0).replicate(f"https://upstream.test:{port}")
    # Without this variable, glibc may return only the first line that has the name.
    replica.start(f"--replica-trusted-ca-file={ca.certificate}", wrapper=wrapper, variables={"RESOLV_MULTI": "on"})
    with frozen(follower_in_use(replica, members)):
        assert replica.read(KEY) == b"old"
        replica.write(KEY, b"new")
    assert replica.copies() == 1


def test_failover_resends_a_renewal_and_lets_a_write_finish(testbed: ReplicaTestbed, needletail: Node) -> None:
    slow, other = testbed.proxy(needletail), testbed.proxy(needletail)
    replica, lease = testbed.replica_of(slow.url, other.url), grant(needletail)
    slow.withhold(everything)
    with ThreadPoolExecutor(2) as pool:
        written = pool.submit(replica.put, KEY, b"once")
        wait_for("the write", lambda: "KV.Put" in slow.withheld())
        renewal = pool.submit(replica.call, "lease/keepalive", {"ID": lease})
        assert replica.read(KEY) == b"once"
        assert renewal.result().body["TTL"] == "3600"
        slow.release()
        assert revision(written.result()) == current_revision(needletail)
    assert slow.calls["KV.Put"] + other.calls["KV.Put"] == 1


def test_unanswered_renewal_is_sent_again_after_an_election(testbed: ReplicaTestbed) -> None:
    """etcd's followers keep waiting for a frozen leader to which they have forwarded a renewal."""
    follower, successor, leader = start_cluster(testbed, testbed.plan(3))
    proxy, lease = testbed.proxy(follower), grant(leader)
    replica = testbed.replica_of(proxy.url)
    proxy.withhold(lambda method, _: method == "Lease.LeaseKeepAlive")
    with ThreadPoolExecutor(1) as pool:
        renewal = pool.submit(replica.call, "lease/keepalive", {"ID": lease})
        wait_for("the renewal", proxy.withheld)
        leader.call("maintenance/transfer-leadership", {"targetID": successor.id})
        wait_for("a second renewal", lambda: proxy.calls["Lease.LeaseKeepAlive"] > 1)
        proxy.release()
        assert renewal.result().body["TTL"] == "3600"


def test_goaway_for_calls_opens_no_watch_and_fails_no_request(testbed: ReplicaTestbed, needletail: Node) -> None:
    counter = testbed.proxy(needletail)
    replica = testbed.replica_of(testbed.cleanup.enter_context(closing(GoAwayProxy(counter.port, limit=10))).url)
    watch, first = testbed.watch(replica), current_revision(replica)
    watches = counter.calls["Watch.Watch"]

    def put_and_read(number: int) -> None:
        key = b"%d" % number
        assert (response := replica.put(key, key)), response
        assert replica.call("kv/range", {"key": key}).value == key

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(put_and_read, range(100)))
    assert (current_revision(needletail), counter.calls["Watch.Watch"]) == (first + 100, watches)
    assert len(watch.through(first + 100)) == 100


@pytest.mark.parametrize("calls", [2, 3])
def test_base_copy_continues_after_goaway(testbed: ReplicaTestbed, needletail: Node, calls: int) -> None:
    """The copy has more pages than a connection serves calls, so a copy that started over would never end."""
    fill(needletail, b"/seed/", 3000)
    compact(needletail, current_revision(needletail))
    replica = testbed.replica_of(testbed.cleanup.enter_context(closing(GoAwayProxy(needletail.port, limit=calls))).url)
    assert_same_keys(replica, needletail)
    replica.write(KEY, b"new")
    assert (replica.read(KEY), replica.copies()) == (b"new", 1)


def test_denial_at_a_second_url_counts_only_if_the_first_fails(testbed: ReplicaTestbed, needletail: Node) -> None:
    """The second URL belongs to another cluster, which an error does not show."""
    foreign = testbed.upstream("needletail")
    foreign.enable_auth()
    slow, wrong = testbed.proxy(needletail), testbed.proxy(foreign)
    replica = testbed.replica_of(slow.url, wrong.url)
    watch = testbed.watch(replica)
    slow.withhold(everything)
    with ThreadPoolExecutor(1) as pool:
        read = pool.submit(replica.call, "kv/range", {"key": KEY})
        wait_for("a probe of the second URL", lambda: wrong.calls["KV.Txn"])
        for _ in during(BRIEFLY):
            assert replica.read_local(KEY, timeout=60).value == b"old"
        slow.release()
        assert read.result().value == b"old"
    assert watch.through(revision(replica.put(KEY, b"new"))) and not watch.is_over
    assert "denies access" not in replica.output()
    needletail.kill()
    wait_for("the denial", lambda: replica.read_local(KEY).error == DENIED)


def read_with_leader(node: Node) -> tuple[int, str]:
    with Connection(node.port, TIMEOUT) as connection:
        return connection.call(SCHEMA.methods["KV.Range"][0], SCHEMA.encode("RangeRequest", {"key": KEY}), [REQUIRES_LEADER])[:2]


def test_no_leader_is_reported_5_s_after_the_last_probe_or_the_start(testbed: ReplicaTestbed, needletail: Node) -> None:
    urls = [testbed.proxy(needletail).url for _ in range(4)]
    running, restarted = testbed.replica_of(*urls), testbed.replica_of(*urls)
    assert restarted.stop() == 0
    watch = testbed.watch(running, requires_leader=True)
    probed = time.monotonic()
    running.read(KEY)
    with frozen(needletail), ThreadPoolExecutor(1) as pool:
        started = time.monotonic()
        assert restarted.start().wait_until_started()
        waiting = pool.submit(lambda: (read_with_leader(restarted), time.monotonic()))
        assert (watch.to_end(), watch.stream.code, watch.stream.message) == ([], UNAVAILABLE, NO_LEADER)
        # The upper bound shows that the wait is not repeated for each endpoint.
        assert probed + LEADERLESS_SECONDS <= time.monotonic() < started + 2 * LEADERLESS_SECONDS
        assert (read_with_leader(running), running.metric("etcd_server_has_leader")) == ((UNAVAILABLE, NO_LEADER), 0)
        status, ended = waiting.result()
        assert status == (UNAVAILABLE, NO_LEADER) and ended >= started + LEADERLESS_SECONDS
        running.wait_for_log("the upstream is unavailable", "no response for 5 s")
    wait_for("a leader", lambda: read_with_leader(running)[0] == OK)


def test_requests_that_require_a_leader_wait_after_a_start(testbed: ReplicaTestbed, needletail: Node) -> None:
    proxy = testbed.proxy(needletail)
    replica = testbed.replica(proxy.port)
    assert replica.stop() == 0
    proxy.withhold(everything)
    assert replica.start().wait_until_started()
    with ThreadPoolExecutor(3) as pool:
        read, health = pool.submit(read_with_leader, replica), pool.submit(replica.request, "/health")
        watch = pool.submit(testbed.watch, replica, requires_leader=True)
        for _ in during(BRIEFLY):
            assert not read.done() and not health.done()
        proxy.release()
        assert (read.result(), health.result()) == ((OK, ""), 200)
        assert not watch.result().is_over and watch.result().through(revision(replica.write(KEY)))


@pytest.mark.parametrize("rounds, frozen_seconds", [(1, 0), pytest.param(5, 8, marks=pytest.mark.soak)], ids=["once", "long"])
@pytest.mark.parametrize("kind", ["etcd", "needletail"])
def test_rolling_restart_and_frozen_follower_disturb_no_client(
    testbed: ReplicaTestbed, kind: str, rounds: int, frozen_seconds: int,
) -> None:
    """The members restart in the order of the replica's endpoints, so each of them is in use when it stops."""
    seed = int(os.environ.get("NEEDLETAIL_SEED", 1))
    print(f"NEEDLETAIL_SEED={seed}")
    members = start_cluster(testbed, testbed.plan_upstream(kind, 3))
    replica = testbed.replica_of(*(member.url for member in members))
    first, watch = current_revision(replica), testbed.watch(replica, requires_leader=True)
    workload = Workload(replica, members, seed)
    with renewed_lease(replica), workload.running():
        for _ in range(rounds):
            for member in members:
                workload.wait_for_progress()
                member.stop()
                workload.wait_for_progress()
                member.start().read(KEY)
            with frozen(follower_in_use(replica, members)):
                for _ in during(frozen_seconds):
                    workload.wait_for_progress()
            workload.wait_for_progress()
    last = revision(replica.write(KEY))
    # A put whose client has timed out can still follow.
    ours, theirs = ([event for event in one.through(last) if event["kv"]["mod_revision"] <= last]
                    for one in (watch, testbed.watch(members[0], start_revision=first + 1)))
    assert not watch.is_over, (watch.stream.message, watch.responses[-1])
    assert ours == theirs
    workload.assert_linearizable(theirs)
    assert replica.copies() == 1
