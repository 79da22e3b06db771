"""A replica forwards requests as a client would send them, and keeps the order that its own clients can rely on."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import OK, Client
from harness.calls import SCHEMA, Message
from harness.grpc import Connection
from harness.testbed import TIMEOUT, Node, wait_for
from harness.web import exchange
from replica.testbed import ReplicaTestbed, current_revision, grant, prefix

KEEP_ALIVE = "Lease.LeaseKeepAlive"
NATIVE_KEEP_ALIVE, END_OF_STREAM = 10, 2


def test_renewals_pass_etcds_grpc_proxy(testbed: ReplicaTestbed, needletail: Node) -> None:
    """That proxy cancels a keep-alive stream as soon as its client has ended the requests."""
    replica, lease = testbed.replica_of(testbed.etcd_proxy(needletail)), grant(needletail)
    responses = [replica.call("lease/keepalive", {"ID": lease}, timeout=60) for _ in range(3)]
    assert [response.body.get("TTL", response.error) for response in responses] == ["3600"] * 3


def request(lease: int) -> bytes:
    return SCHEMA.encode("LeaseKeepAliveRequest", {"ID": lease})


def renew_over_grpc(port: int, leases: list[int]) -> list[Message]:
    with Connection(port, TIMEOUT) as connection:
        stream = connection.start(SCHEMA.methods[KEEP_ALIVE][0], end=False)
        for lease in leases:
            connection.send(stream, request(lease))
        connection.half_close(stream)
        connection.wait([stream])
    assert stream.code == OK, stream.message
    return [SCHEMA.decode("LeaseKeepAliveResponse", body) for body in stream.messages]


def renew_over_http(port: int, leases: list[int]) -> list[Message]:
    with exchange(port, "/v3/lease/keepalive", "".join(json.dumps({"ID": lease}) for lease in leases)) as response:
        return [json.loads(response.readline())["result"] for _ in leases]


def renew_natively(port: int, leases: list[int]) -> list[Message]:
    with Client(port) as client:
        requests = [Client.frame(NATIVE_KEEP_ALIVE, 1, request(lease)) for lease in leases]
        client.socket.sendall(b"".join(requests) + Client.frame(NATIVE_KEEP_ALIVE, 1, flags=END_OF_STREAM))
        responses = []
        while not (frame := client.receive())[1] & END_OF_STREAM:
            responses.append(SCHEMA.decode("LeaseKeepAliveResponse", frame[4]))
    assert frame[3:] == (OK, b"")
    return responses


@pytest.mark.parametrize("renew", [renew_over_grpc, renew_over_http, renew_natively], ids=["grpc", "http", "native"])
def test_renewals_are_concurrent_and_their_responses_ordered(
    testbed: ReplicaTestbed, needletail: Node, renew: Callable[[int, list[int]], list[Message]],
) -> None:
    proxy = testbed.proxy(needletail)
    replica = testbed.replica(proxy.port)
    # The TTL of an unknown lease is 0.
    expected = [(grant(needletail, seconds), seconds) for seconds in range(3600, 3608)] + [(12345, 0)]
    leases = [lease for lease, _ in expected]
    other = grant(needletail)
    proxy.withhold(lambda method, response: method == KEEP_ALIVE and response["ID"] in leases[0:4:3])
    with ThreadPoolExecutor(1) as pool:
        responses = pool.submit(renew, replica.port, leases)
        wait_for("all renewals at the upstream", lambda: proxy.responses[KEEP_ALIVE] >= len(leases))
        # Another stream does not wait. Its response also shows that the replica has received the earlier ones.
        assert replica.retry("lease/keepalive", {"ID": other}).body["TTL"] == "3600"
        proxy.release()
        assert [(int(response["ID"]), int(response.get("TTL", 0))) for response in responses.result()] == expected


@pytest.mark.parametrize("kind", ["etcd", "needletail"])
def test_load_stores_the_last_line_of_a_repeated_key(testbed: ReplicaTestbed, tmp_path: Path, kind: str) -> None:
    upstream, file = testbed.upstream(kind), tmp_path / "pairs.jsonl"
    lines = [{"key": f"/load/{number}", "value": value} for number in range(100) for value in ("first", "second", "third")]
    file.write_text("".join(json.dumps(line) + "\n" for line in lines))
    replica = testbed.replica(upstream.port)
    watch = testbed.watch(upstream, prefix(b"/load/"))
    assert replica.ctl("load", str(file)) == f"loaded {len(lines)}\n"
    stored: dict[bytes, list[bytes]] = {}
    for event in watch.through(current_revision(upstream)):
        stored.setdefault(event["kv"]["key"], []).append(event["kv"]["value"])
    assert list(stored.values()) == [[b"first", b"second", b"third"]] * 100
