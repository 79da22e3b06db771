"""The JSON gateway over WebSocket, from the `websockets` library, from Chromium and frame by frame."""

import base64
import contextlib
import json
import ssl
import os
import socket
import threading
from typing import Any

import pytest
from harness.browser import Browser, program
from harness.certificates import CA, LOOPBACK
from harness.launcher import Launcher
from harness.node import Node
from harness.reading import KIB, MIB
from harness.testbed import TIMEOUT, to_json, wait_for
from harness.users import enable_users
from harness.web import metric
from storage.test_waiting_reads import anonymous_memory
from websockets.sync.client import ClientConnection, connect

from harness.wire import BINARY, CLOSE, CONTINUATION, FIN, PING, PONG, TEXT, Wire, call, count_keys, frame, message

WATCHERS = "etcd_debugging_mvcc_watcher_total"


@pytest.fixture(scope="module")
def node(module_launcher: Launcher) -> Node:
    return module_launcher.node().start().ready()


def open_socket(node: Node, path: str, **options: Any) -> ClientConnection:
    url = f"{node.url.replace('http', 'ws')}/v3/{path}"
    return connect(url, ssl=node.tls, proxy=None, max_size=None, open_timeout=TIMEOUT, ping_interval=None, **options)


def receive(client: ClientConnection) -> dict[str, Any]:
    text = client.recv(TIMEOUT)
    assert isinstance(text, str) and not text.endswith("\n")
    return json.loads(text)


def ask(client: ClientConnection, **request: Any) -> dict[str, Any]:
    client.send(to_json(request))
    return receive(client)


def unary(node: Node, path: str, request: dict[str, Any], **options: Any) -> dict[str, Any]:
    with open_socket(node, path, **options) as client:
        response = ask(client, **request)
        assert (list(client), client.close_code) == ([], 1000)
        return response


# Calls


@pytest.mark.smoke
def test_watch(node: Node) -> None:
    with open_socket(node, "watch") as client:
        sizes = {1: 1, 2: 1_000, 3: 100_000}
        for number in sizes:
            assert ask(client, create_request={"key": b"watch%d" % number, "watch_id": number})["result"]["created"]
        for number, size in sizes.items():
            revision = call(node, "kv/put", key=b"watch%d" % number, value=b"x" * size)["header"]["revision"]
            result = receive(client)["result"]
            assert (int(result["watch_id"]), base64.b64decode(result["events"][0]["kv"]["value"])) == (number, b"x" * size)
        assert ask(client, progress_request={})["result"]["header"]["revision"] == revision
        assert ask(client, cancel_request={"watch_id": 1})["result"]["canceled"]
        assert client.ping().wait(TIMEOUT)
    assert client.close_code == 1000
    wait_for("the watches to end", lambda: metric(node.url, WATCHERS) == 0)


def test_keepalive(node: Node) -> None:
    lease = call(node, "lease/grant", TTL=600)["ID"]
    with open_socket(node, "lease/keepalive") as client:
        assert [ask(client, ID=lease)["result"]["TTL"] for _ in range(3)] == ["600"] * 3


@pytest.mark.parametrize("is_websocket", [True, False], ids=["websocket", "post"])
def test_more_renewals_than_the_server_buffers(node: Node, is_websocket: bool) -> None:
    count, request = 2_000, to_json({"ID": call(node, "lease/grant", TTL=600)["ID"]}).ljust(200).encode()
    head = f"POST /v3/lease/keepalive HTTP/1.1\r\nHost: x\r\nContent-Length: {count * len(request)}\r\n\r\n".encode()
    with Wire(node) as wire:
        if is_websocket:
            wire.upgrade("lease/keepalive")
        data = frame(FIN | TEXT, request) * count if is_websocket else head + request * count
        threading.Thread(target=wire.send, args=[data]).start()
        assert is_websocket or wire.response().status == 200
        for _ in range(count):
            assert (wire.message() if is_websocket else json.loads(wire.chunk()))["result"]["TTL"] == "600"


def test_unary_calls(node: Node) -> None:
    value = os.urandom(200 * KIB)
    assert "header" in unary(node, "kv/put", {"key": b"unary", "value": value})
    assert base64.b64decode(unary(node, "kv/range?method=GET", {"key": b"unary"})["kvs"][0]["value"]) == value
    assert unary(node, "kv/range", {})["message"] == "etcdserver: key is not provided"


def test_large_range_and_snapshot(launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    for number in range(5):
        call(node, "kv/put", key=b"%d" % number, value=os.urandom(MIB))
    assert len(unary(node, "kv/range", {"key": b"\0", "range_end": b"\0"})["kvs"]) == 5
    with open_socket(node, "maintenance/snapshot") as client:
        client.send("")
        file = launcher.root / "snapshot"
        file.write_bytes(b"".join(base64.b64decode(json.loads(text)["result"].get("blob", "")) for text in client))
    assert file.stat().st_size > 5 * MIB


def test_observe(node: Node) -> None:
    leader = call(node, "election/campaign", name=b"observed", value=b"1")["leader"]
    with open_socket(node, "election/observe") as client:
        assert base64.b64decode(ask(client, name=b"observed")["result"]["kv"]["value"]) == b"1"
        call(node, "election/proclaim", leader=leader, value=b"2")
        assert base64.b64decode(receive(client)["result"]["kv"]["value"]) == b"2"


def test_waiting_lock_responds_to_pings_and_is_canceled_by_close(node: Node) -> None:
    call(node, "lock/lock", name=b"lock")
    with open_socket(node, "lock/lock") as client:
        client.send(to_json({"name": b"lock"}))
        wait_for("the waiter's key", lambda: count_keys(node, b"lock/") == 2)
        assert client.ping().wait(TIMEOUT)
    assert client.close_code == 1000
    wait_for("the waiter's key to be deleted", lambda: count_keys(node, b"lock/") == 1)


def test_calls_wait_for_max_concurrent_streams(launcher: Launcher) -> None:
    node = launcher.node().start("--max-concurrent-streams=1").ready()
    with open_socket(node, "watch") as first:
        assert ask(first, create_request={"key": b"a"})["result"]["created"]
        with open_socket(node, "kv/put") as canceled:
            canceled.send(to_json({"key": b"a"}))
        with open_socket(node, "watch") as second:
            second.send(to_json({"create_request": {"key": b"a"}}))
            assert second.ping().wait(TIMEOUT)
            with pytest.raises(TimeoutError):
                second.recv(0)
            first.close()
            assert receive(second)["result"]["created"]
    assert count_keys(node, b"a") == 0


def test_malformed_json_ends_a_stream(node: Node) -> None:
    with Wire(node).upgrade("watch") as wire:
        wire.send(message(create_request={"key": b"a"}))
        assert wire.message()["result"]["created"]
        wire.send(frame(FIN | TEXT, b"x"))
        assert (wire.message()["error"]["grpc_code"], wire.close_code()) == (2, 1000)


def test_shutdown(launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    with Wire(node).upgrade("watch") as stream, Wire(node).upgrade("kv/range") as idle:
        node.process.terminate()
        for wire in (stream, idle):
            assert (wire.message()["code"], wire.close_code()) == (14, 1001)
    assert node.wait() == 0


def test_tls(launcher: Launcher, ca: CA) -> None:
    node = launcher.node(scheme="https").start(*ca.issue("server", LOOPBACK).flags())
    # This client reads in one thread while another writes. With TLS 1.3, whose session tickets arrive at that moment, about one
    # request in 300 then gets no response. A client with one thread is not affected.
    node.tls = ca.client(version=ssl.TLSVersion.TLSv1_2)
    with open_socket(node.ready(), "watch") as client:
        assert ask(client, create_request={"key": b"a"})["result"]["created"]
        unary(node, "kv/put", {"key": b"a", "value": b"x" * 100_000})
        assert len(base64.b64decode(receive(client)["result"]["events"][0]["kv"]["value"])) == 100_000


# Frames


def test_fragments_with_control_frames_between_them(node: Node) -> None:
    text = '{"é":0,"create_request":{"key":"YQ=="}}'.encode()
    # The first fragment ends inside a character.
    data = frame(TEXT, text[:3]) + frame(FIN | PING, b"ping") + frame(CONTINUATION) + frame(FIN | PONG) + frame(FIN, text[3:])
    with Wire(node).upgrade("watch") as wire:
        for byte in data:
            wire.send(bytes([byte]))
        assert wire.frame() == (FIN | PONG, b"ping")
        assert wire.message()["result"]["created"]


def test_messages_form_one_sequence_of_json_values(node: Node) -> None:
    with Wire(node).upgrade("lease/keepalive") as wire:
        wire.send(frame(FIN | BINARY, b'{"ID":1}{"ID":') + frame(FIN | TEXT) + frame(FIN | TEXT, b"2}"))
        assert [wire.message()["result"]["ID"] for _ in range(2)] == ["1", "2"]


CLOSING = {
    "close": (4000, frame(FIN | CLOSE, (4000).to_bytes(2) + b"reason")),
    "close without a code": (1000, frame(FIN | CLOSE)),
    "half a code": (1002, frame(FIN | CLOSE, b"\3")),
    "reserved code": (1002, frame(FIN | CLOSE, (1005).to_bytes(2))),
    "invalid reason": (1007, frame(FIN | CLOSE, (1000).to_bytes(2) + b"\xff")),
    "unmasked": (1002, b"\x81\2{}"),
    "reserved bit": (1002, frame(FIN | 0x40 | TEXT, b"{}")),
    "unknown opcode": (1002, frame(FIN | 3)),
    "fragmented ping": (1002, frame(PING)),
    "long ping": (1002, frame(FIN | PING, b"x" * 126)),
    "continuation first": (1002, frame(FIN | CONTINUATION)),
    "message inside a message": (1002, frame(TEXT) + frame(FIN | TEXT)),
    "negative length": (1002, b"\x81\xff" + b"\xff" * 12),
    "surrogate": (1007, frame(FIN | TEXT, b"\xed\xa0\x80")),
    "truncated character": (1007, frame(FIN | TEXT, b"\xc3")),
    "large frame": (1009, b"\x81\xff\x7f" + b"\xff" * 11),
}


@pytest.mark.parametrize("path", ["watch", "kv/put"])
@pytest.mark.parametrize("name", CLOSING)
def test_close_code(node: Node, name: str, path: str) -> None:
    code, data = CLOSING[name]
    with Wire(node).upgrade(path) as wire:
        wire.send(data)
        assert wire.close_code() == code


def test_size_limit_counts_all_fragments(node: Node) -> None:
    with Wire(node).upgrade("lease/keepalive") as wire:
        start = frame(TEXT, b'{"ID":1}'.ljust(64 * KIB))
        wire.send(start + frame(FIN))
        assert "result" in wire.message()
        wire.send(start + frame(FIN, b" "))
        assert wire.close_code() == 1009


def test_truncated_frame(node: Node) -> None:
    with Wire(node).upgrade("kv/put") as wire:
        wire.send(message(key=b"truncated")[:-1])
        wire.socket.shutdown(socket.SHUT_WR)
        assert wire.close_code() == 1002


# Access


@pytest.mark.parametrize(("status", "changes"), [
    (400, {"Sec_WebSocket_Version": "8"}), (400, {"Sec_WebSocket_Key": ""}), (400, {"Sec_WebSocket_Key": "YQ=="}),
    (400, {"Content_Length": "1"}), (405, {"method": "POST"})])
def test_invalid_handshake(node: Node, status: int, changes: dict[str, str]) -> None:
    with Wire(node) as wire:
        response = wire.handshake("watch", **changes)
        assert (response.status, response.headers["Sec-WebSocket-Version"]) == (status, "13")


def test_origins_and_hosts(launcher: Launcher) -> None:
    node = launcher.node().start("--cors=http://good", "--host-whitelist=localhost,127.0.0.1").ready()
    for status, path, headers in [
        (101, "watch", {}), (101, "watch", {"Origin": "http://good"}), (101, "watch", {"Origin": "http://localhost"}),
        (403, "watch", {"Origin": "http://bad"}), (403, "kv/put", {"Origin": "null"}), (421, "watch", {"Host": "bad"}),
        (404, "unknown", {}),
    ]:
        with Wire(node) as wire:
            assert wire.handshake(path, **headers).status == status, headers


@pytest.mark.parametrize("cors", ["*", "http://app"])
def test_tokens(launcher: Launcher, cors: str) -> None:
    node = launcher.node().start("--bcrypt-cost=4", f"--cors={cors}").ready()
    root, alice = enable_users(node.port)

    def error_code(**options: Any) -> int | None:
        return unary(node, "kv/range", {"key": b"secret"}, **options).get("code")

    cookie = {"Cookie": f"a=b; token={root.token}"}
    assert error_code() == 3
    assert error_code(subprotocols=["Bearer", root.token]) is None
    assert error_code(subprotocols=["Bearer", alice.token]) == 7
    assert error_code(subprotocols=["Bearer", "wrong"]) == 16
    assert error_code(additional_headers={"Authorization": root.token}) is None
    assert error_code(additional_headers=cookie) is None
    assert error_code(additional_headers=cookie, origin=node.url) is None
    assert error_code(additional_headers=cookie, origin="http://app") == (3 if cors == "*" else None)
    for user in (root, alice):
        with open_socket(node, "watch", subprotocols=["Bearer", user.token]) as client:
            assert client.subprotocol == "Bearer"
            assert ask(client, create_request={"key": b"secret"})["result"].get("canceled", False) == (user is alice)


# Clients that do not read


def test_unread_events_are_bounded(launcher: Launcher) -> None:
    node = launcher.node().start("--reactors=1").ready()
    with Wire(node).upgrade("watch") as wire:
        count, puts = 64, 16
        wire.send(message(create_request={"key": b"a"}) * count)
        assert all(wire.message()["result"]["created"] for _ in range(count))
        before = anonymous_memory(node)
        # 85 MiB of responses.
        for _ in range(puts):
            call(node, "kv/put", key=b"a", value=b"x" * 64 * KIB)
        assert anonymous_memory(node) - before < 32 * MIB
        events = 0
        while events < count * puts:
            events += len(wire.message()["result"]["events"])


def send_pings_until_blocked(wire: Wire) -> None:
    wire.socket.settimeout(1)
    with pytest.raises(TimeoutError):
        for _ in range(1_000):
            wire.send(frame(FIN | PING, b"x" * 125) * 1_000)


def test_unread_pongs_stop_the_reading(node: Node) -> None:
    with Wire(node).upgrade("watch") as wire:
        send_pings_until_blocked(wire)


@pytest.mark.soak
def test_stalled_clients_are_disconnected(launcher: Launcher) -> None:
    """It waits for the timeout of 60 s."""
    node = launcher.node().start().ready()
    with contextlib.ExitStack() as stack:
        idle, deaf, partial = (stack.enter_context(Wire(node).upgrade("watch")) for _ in range(3))
        for wire in (idle, deaf):
            wire.send(message(create_request={"key": b"a"}))
            assert wire.message()["result"]["created"]
        send_pings_until_blocked(deaf)
        partial.send(frame(TEXT, b"{"))
        assert partial.close_code() == 1008
        wait_for("the stalled watch to end", lambda: metric(node.url, WATCHERS) == 1)
        call(node, "kv/put", key=b"a")
        assert idle.message()["result"]["events"]


# Chromium

WATCH_IN_PAGE = """new Promise(resolve => {
  const seen = [], open = path => new WebSocket(`ws://127.0.0.1:%d/v3/${path}`, ["Bearer", "%s"]);
  const watch = open("watch");
  watch.onopen = () => watch.send(JSON.stringify({create_request: {key: btoa("page")}}));
  watch.onclose = event => resolve([...seen, event.code, event.wasClean]);
  watch.onmessage = event => {
    const result = JSON.parse(event.data).result;
    if (result.events) {
      seen.push(atob(result.events[0].kv.value).length);
      return watch.close(1000);
    }
    const put = open("kv/put");
    put.onopen = () => put.send(JSON.stringify({key: btoa("page"), value: btoa("x".repeat(200000))}));
  };
})"""


def test_chromium(launcher: Launcher) -> None:
    path = program()
    assert path, "Chromium is not installed; run `make deps-test`"
    node = launcher.node()
    # The same server under two other names provides the pages.
    allowed, other = (f"http://{name}.localhost:{node.port}" for name in ("allowed", "other"))
    root, _ = enable_users(node.start("--bcrypt-cost=4", f"--cors={allowed}").ready().port)
    with Browser(path) as browser:
        for origin, expected in ((allowed, [200_000, 1000, True]), (other, [1006, False])):
            browser.open(origin + "/version")
            assert browser.run("location.origin") == origin
            assert browser.run(WATCH_IN_PAGE % (node.port, root.token)) == expected
