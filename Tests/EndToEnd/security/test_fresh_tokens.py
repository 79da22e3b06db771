"""A token is valid on every member as soon as Authenticate returns, also on streams."""

from collections.abc import Callable
from functools import partial

import pytest
from harness import native
from harness.grpc import Connection
from harness.native import Client, fields, message
from harness.testbed import TIMEOUT, Node, Testbed, wait_for
from harness.users import WRONG_TOKEN

LEASE = 7
NATIVE_KEEP_ALIVE = 10
REQUESTS = {"watch": message(f1=message(f1=b"key")), "keep-alive": message(f1=LEASE)}

# Each of these functions opens a stream and returns its error, which is empty if the first request was served.
OpenStream = Callable[[Node, str, str], str]


def error_in(stream: str, response: bytes) -> str:
    values = dict(fields(response))
    if stream == "watch" and (reason := values.get(6)):
        return repr(reason)
    # Field 3 is `created` of a watch, and the TTL of a keep-alive.
    return "" if values.get(3) else f"unexpected response: {values}"


def over_grpc(node: Node, stream: str, token: str) -> str:
    path = "/etcdserverpb.Watch/Watch" if stream == "watch" else "/etcdserverpb.Lease/LeaseKeepAlive"
    with Connection(node.port) as connection:
        call = connection.start(path, REQUESTS[stream], end=False, headers=[("token", token)])
        response = connection.wait_message(call, TIMEOUT)
        return (call.message or "no response") if response is None else error_in(stream, response)


def over_gateway(node: Node, stream: str, token: str) -> str:
    if stream == "watch":
        response = node.call("watch", {"create_request": {"key": b"key"}}, token)
    else:
        response = node.call("lease/keepalive", {"ID": LEASE}, token)
    error = response.error or str(response.body.get("cancel_reason", ""))
    return error or ("" if response.body.get("created") or response.body.get("TTL") else f"unexpected response: {response}")


def over_native(node: Node, stream: str, token: str) -> str:
    method = native.WATCH if stream == "watch" else NATIVE_KEEP_ALIVE
    with Client(node.port, timeout=TIMEOUT) as client:
        # The stream does not wait for the response to Credential, so the server has to hold it back.
        client.socket.sendall(
            client.frame(native.CREDENTIAL, 1, message(f1=token.encode()), flags=2) + client.frame(method, 2, REQUESTS[stream])
        )
        while frame := client.receive():
            _, _, number, status, body = frame
            if number == 2:
                return error_in(stream, body) if status == native.OK else str(body.decode())
        return "the server closed the connection"


@pytest.mark.parametrize("open_stream", [over_grpc, over_gateway, over_native], ids=["grpc", "gateway", "native"])
def test_lagging_follower_accepts_fresh_token(testbed: Testbed, open_stream: OpenStream) -> None:
    testbed.election_timeout = 1
    leader, follower, _ = testbed.bootstrap(3)
    leader.retry("lease/grant", {"ID": LEASE, "TTL": 3600}, done="already exists")
    leader.enable_auth()
    follower.read(b"key", leader.login("root"))
    # The other follower completes the quorum, so Authenticate returns before this one has the entry.
    follower.relay.delay = 0.15

    def is_served(stream: str) -> bool:
        error = open_stream(follower, stream, leader.login("root"))
        assert WRONG_TOKEN not in error, f"{stream} rejected a fresh token"
        # An election can cause other errors.
        return not error

    def is_rejected(stream: str, token: str) -> bool:
        error = open_stream(follower, stream, token)
        assert error, f"{stream} accepted the token {token}"
        return WRONG_TOKEN in error

    for stream in REQUESTS:
        for _ in range(3):
            wait_for(f"{stream} to be served", partial(is_served, stream))
        for token in ("malformed", leader.login("root").swapcase()):
            wait_for(f"{stream} to reject {token}", partial(is_rejected, stream, token))
