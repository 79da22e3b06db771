"""Requests and leases while a member has no quorum."""

import contextlib
import json
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPResponse

import pytest
from harness.calls import SCHEMA
from harness.grpc import Connection
from harness.native import OK, UNAVAILABLE, Client, message
from harness.testbed import STABLE_ELECTION_TIMEOUT, TIMEOUT, Node, Testbed, during, leader_first, wait_for
from harness.users import Caller
from harness.wire import Wire

TXN, END_OF_STREAM = 4, 2
REQUIRE_LEADER = {"Grpc-Metadata-Hasleader": "true"}
NO_LEADER = "etcdserver: no leader"
WATCH = {"create_request": {"key": b"key"}}


def test_expired_write_is_dropped(testbed: Testbed) -> None:
    """A write that timed out before it reached any log must not overwrite a later one."""
    leader, follower, _ = testbed.bootstrap(3)
    testbed.isolate(follower)
    expired = follower.put(b"key", b"old", timeout=TIMEOUT)
    assert expired.status and not expired, f"expected an error from the server: {expired}"
    leader.write(b"key", b"new")

    testbed.heal()
    # The follower proposes in order, so the expired write would be applied before this one.
    follower.write(b"barrier")
    assert leader.read(b"key") == b"new"


def test_expired_reads_release_memory(testbed: Testbed) -> None:
    """Waiting reads may hold 64 MiB per reactor. Expired reads must not count against that limit."""
    _, follower, _ = testbed.bootstrap(3)
    transaction = message(f2=message(f1=message(f1=b"k" * 4000))) * 100
    with Client(follower.port, timeout=TIMEOUT) as client:

        def status(deadline_ms: int) -> int:
            client.stream += 1
            client.socket.sendall(client.frame(TXN, client.stream, transaction, END_OF_STREAM, deadline_ms))
            return int(client.receive()[3])

        wait_for("a read-only transaction", lambda: status(0) == OK)
        testbed.isolate(follower)
        for _ in range((80 << 20) // len(transaction)):
            assert status(2) != OK

    testbed.heal()
    follower.write(b"key")
    assert wait_for("a linearizable read", lambda: follower.call("kv/range", {"key": b"key"})).value == b"1"


def test_renewed_lease_survives_quorum_loss(testbed: Testbed) -> None:
    """The lease runs out while its renewals wait for a quorum and the leader has not stepped down yet."""
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    ttl = 6
    nodes = testbed.bootstrap(3)
    for lease in range(1, 6):
        leader, *followers = leader_first(nodes)
        granted = time.monotonic()
        leader.retry("lease/grant", {"ID": lease, "TTL": ttl}, done="already exists")
        is_attached = leader.call("kv/put", {"key": b"lock", "value": b"1", "lease": lease})
        # The leader keeps its role for at least one election timeout. The lease must run out within that time.
        time.sleep(max(0, granted + ttl - 2 - time.monotonic()))
        signal_all(followers, signal.SIGSTOP)
        # The leader's only reactor reads this renewal before the later request for its role.
        first_renewal = Caller(leader.port).send("lease/keepalive", {"ID": lease})
        if is_attached and leader.is_leader() and time.monotonic() < granted + ttl - 0.5:
            break
        first_renewal.close()
        # The machine was too slow: the lease may have expired with a quorum, which is correct.
        signal_all(followers, signal.SIGCONT)
    else:
        pytest.fail("could not pause the followers before the lease expired")

    with contextlib.closing(first_renewal), ThreadPoolExecutor(64) as pool:
        is_over = False

        def renew() -> None:
            while not is_over:
                pool.submit(leader.call, "lease/keepalive", {"ID": lease})
                time.sleep(0.25)

        pool.submit(renew)
        try:
            wait_for("the leader to step down", lambda: time.monotonic() > granted + ttl + 1 and not leader.is_leader())
            signal_all(followers, signal.SIGCONT)
            leader.write(b"barrier")
            for _ in during(1):
                assert leader.read(b"lock") == b"1", "the lease was revoked although its holder kept renewing it"
        finally:
            is_over = True


def signal_all(nodes: list[Node], number: signal.Signals) -> None:
    for node in nodes:
        node.send_signal(number)


def test_gateway_rejects_requests_that_require_a_leader(testbed: Testbed) -> None:
    leader, follower, _ = testbed.bootstrap(3)
    requests = {"kv/range": {"key": b"key"}, "kv/put": {"key": b"key"}, "watch": WATCH}

    def error(path: str) -> str:
        # The client gives up before the request timeout, so a request that waited for a leader has no response.
        return follower.call(path, requests[path], timeout=4, **REQUIRE_LEADER).error

    testbed.isolate(follower)
    for path in requests:
        wait_for(f"{path} to be rejected", lambda path=path: error(path) == NO_LEADER)
    assert follower.call("watch", WATCH), "a watch without the header needs no leader"

    testbed.heal()
    follower.write(b"barrier")
    assert leader.read(b"key") is None, "a rejected write took effect"
    for path in requests:
        wait_for(f"{path} to be served", lambda path=path: not error(path))


@contextlib.contextmanager
def open_watch(node: Node, **headers: str) -> Iterator[HTTPResponse]:
    with contextlib.closing(Caller(node.port).send("watch", WATCH, **headers)) as connection:
        response = connection.getresponse()
        assert json.loads(response.readline())["result"]["created"]
        yield response


def test_gateway_ends_watch_that_requires_a_leader(testbed: Testbed) -> None:
    testbed.election_timeout = 1
    leader, follower, _ = testbed.bootstrap(3)
    with open_watch(follower, **REQUIRE_LEADER) as requiring, open_watch(follower) as plain:
        partitioned = time.monotonic()
        testbed.partition(follower)
        assert json.loads(requiring.readline())["error"]["message"] == NO_LEADER
        # A slow machine only makes this longer. Noticing the loss of the leader takes another election timeout.
        assert time.monotonic() - partitioned >= 3 * testbed.election_timeout, "an ordinary election would end the watch"
        assert not requiring.read().strip()

        leader.write(b"key")
        testbed.heal()
        assert json.loads(plain.readline())["result"]["events"]


def test_stream_without_a_message_ends_without_a_leader(testbed: Testbed) -> None:
    _, follower, _ = testbed.bootstrap(3)
    paths = [path for path, _, _, directions in SCHEMA.methods.values() if any(directions)]
    with Connection(follower.port) as connection, contextlib.ExitStack() as stack:
        requiring = [connection.start(path, end=False, headers=[("hasleader", "true")]) for path in paths]
        plain = connection.start("/etcdserverpb.Watch/Watch", end=False)
        connection.flush()
        sockets = {path: stack.enter_context(Wire(follower)) for path in ("watch", "election/observe", "maintenance/snapshot")}
        for path, wire in sockets.items():
            assert wire.handshake(path, Grpc_Metadata_Hasleader="true").status == 101
        posts = [stack.enter_context(Wire(follower)) for _ in range(2)]
        for wire, coding in zip(posts, ("", "Content-Encoding: gzip\r\n")):
            wire.send(f"POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\nGrpc-Metadata-Hasleader: true\r\n{coding}\r\n")

        testbed.isolate(follower)
        connection.wait(requiring)
        assert {(stream.code, stream.message) for stream in requiring} == {(UNAVAILABLE, NO_LEADER)}
        assert {wire.message()["message"] for wire in sockets.values()} == {NO_LEADER}
        assert {wire.response().json()["message"] for wire in posts} == {NO_LEADER}
        late = connection.start("/etcdserverpb.Lease/LeaseKeepAlive", end=False, headers=[("hasleader", "true")])
        connection.wait([late])
        assert (late.code, late.message) == (UNAVAILABLE, NO_LEADER) and not plain.done


def test_gateway_streams_large_range_after_read_index(testbed: Testbed) -> None:
    """In a cluster the request first waits for a ReadIndex round, and its response then takes many chunks."""
    nodes = testbed.bootstrap(3)
    nodes[0].fill(2)
    for number in range(10):
        nodes[0].write(b"small/%d" % number)
    for node in nodes:
        assert len(node.read_all().body["kvs"]) == 14
