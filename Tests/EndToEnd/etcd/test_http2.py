"""With TLS, the server prefers HTTP/2 and serves both gRPC and the HTTP endpoints over it."""

import base64
import json
import random
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import hpack
import pytest
from harness import wait_for
from harness.calls import call, start
from harness.certificates import CA, LOOPBACK
from harness.grpc import END_HEADERS, END_STREAM, HEADERS, RST_STREAM, WINDOW, Connection, Stream, frame
from harness.launcher import Launcher
from harness.node import Node
from harness.testbed import to_json

HTTP_VERSIONS = {"2": "--http2", "1.1": "--http1.1"}


@pytest.fixture(scope="module")
def node(module_launcher: Launcher, module_ca: CA) -> Node:
    started = module_launcher.node(scheme="https").start(*module_ca.issue("server", LOOPBACK).flags())
    started.tls = module_ca.client()
    return started.ready()


class Curl:
    def __init__(self, node: Node, ca: CA, version: str) -> None:
        self.url, self.version = node.url, version
        self.command = ["curl", "-sS", "--noproxy", "*", "--max-time", "60", "--cacert", str(ca.certificate), HTTP_VERSIONS[version]]

    def fetch(self, path: str, body: dict[str, Any] | None = None) -> tuple[int, str]:
        options = ["--write-out", "\n%{http_version} %{http_code}", *([] if body is None else ["--data-binary", "@-"])]
        done = subprocess.run([*self.command, *options, self.url + path], input=to_json(body or {}), capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        text, _, summary = done.stdout.rpartition("\n")
        version, status = summary.split()
        assert version == self.version
        return int(status), text

    def call(self, path: str, **body: Any) -> dict[str, Any]:
        status, text = self.fetch(f"/v3/{path}", body)
        assert status == 200, text
        return json.loads(text)


@pytest.fixture(params=HTTP_VERSIONS)
def curl(request: pytest.FixtureRequest, node: Node, module_ca: CA) -> Curl:
    return Curl(node, module_ca, request.param)


@pytest.mark.parametrize(("offered", "selected"), [
    (["h2", "http/1.1"], "h2"), (["http/1.1", "h2"], "h2"), (["grpc-exp", "h2"], "h2"), (["http/1.1"], "http/1.1")], ids=str)
def test_alpn(node: Node, module_ca: CA, offered: list[str], selected: str) -> None:
    context = module_ca.client()
    context.set_alpn_protocols(offered)
    with context.wrap_socket(socket.create_connection(("127.0.0.1", node.port), 60), server_hostname="127.0.0.1") as secure:
        assert secure.selected_alpn_protocol() == selected


@pytest.mark.smoke
def test_grpc_client_that_offers_both_protocols(node: Node, module_ca: CA) -> None:
    with Connection(node.port, context=module_ca.client(), protocols=["h2", "http/1.1"]) as connection:
        assert call(connection, "KV.Put", key=b"grpc")["header"]["revision"] > 1


@pytest.mark.parametrize(("path", "text"), [
    ("/health", '"health":"true"'), ("/version", '"etcdserver":'), ("/metrics", "\netcd_server_has_leader 1\n"),
    ("/readyz", "ok"), ("/readyz?verbose", "[+]linearizable_read ok")], ids=lambda value: value if value[0] == "/" else "")
def test_page(curl: Curl, path: str, text: str) -> None:
    status, body = curl.fetch(path)
    assert status == 200 and text in body


def test_errors(curl: Curl) -> None:
    assert curl.fetch("/no-such-page")[0] == 404
    assert curl.fetch("/v3/kv/no-such-call", {})[0] == 404
    status, body = curl.fetch("/v3/kv/put", {})
    assert (status, json.loads(body)["message"]) == (400, "etcdserver: key is not provided")


@pytest.mark.parametrize(("path", "size", "status"), [
    ("/v3/kv/no-such-call", 200_000, 404), ("/version", 200_000, 405), ("/v3//kv/put", 200_000, 301), ("/v3/kv/put", 4 << 20, 400)])
def test_curl_gets_an_early_response(node: Node, module_ca: CA, path: str, size: int, status: int) -> None:
    """The body exceeds the stream's window, so the response precedes the end of the request."""
    assert Curl(node, module_ca, "2").fetch(path, {"value": bytes(size)})[0] == status


def test_bodies_over_the_memory_budget_get_429_and_are_not_applied(launcher: Launcher, module_ca: CA, tmp_path: Path) -> None:
    node = launcher.node(scheme="https").start(*module_ca.issue("small", LOOPBACK).flags(), f"--max-client-buffer-bytes={16 << 20}")
    node.tls = module_ca.client()
    curl = Curl(node.ready(), module_ca, "2")
    (tmp_path / "body").write_text(to_json({"key": b"k", "value": bytes(300_000)}))
    with ExitStack() as stack:
        # Each of these incomplete requests takes a buffer of 2 MiB.
        for _ in range(8):
            stalled = module_ca.client().wrap_socket(socket.create_connection(("127.0.0.1", node.port), 60), server_hostname="127.0.0.1")
            stack.enter_context(stalled).sendall(b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 2000000\r\n\r\n" + bytes(1_100_000))
        wait_for("the budget to be exhausted", lambda: "\nneedletail_client_buffer_exhausted_total 1\n" in curl.fetch("/metrics")[1])
        options = ["--parallel", "--data-binary", "@body", "--output", "response#1", "--write-out", "%{http_code}\n"]
        statuses = subprocess.check_output([*curl.command, *options, f"{curl.url}/v3/kv/put?[1-20]"], cwd=tmp_path, text=True).split()
    assert set(statuses) - {"200"} == {"429"}
    assert int(curl.call("kv/range", key=b"absent")["header"]["revision"]) == 1 + statuses.count("200")


class ResetRecorder(Connection):
    """`Connection` ignores a reset that follows a complete response."""

    resets = 0

    def take_frame(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        self.resets += kind == RST_STREAM
        super().take_frame(kind, flags, number, payload)

    def request(self, method: str, path: str, length: int = 0) -> Stream:
        """Sends only the headers, and waits for the whole response."""
        fields = [(":method", method), (":scheme", "https"), (":path", path), (":authority", "localhost"), ("content-length", str(length))]
        stream = self.streams[self.next] = Stream(self.next, self.stream_window)
        self.next += 2
        self.output += frame(HEADERS, END_HEADERS | (0 if length else END_STREAM), stream.number, hpack.Encoder().encode(fields))
        self.wait([stream])
        return stream


@pytest.mark.parametrize("body", [b"{}", b"{"], ids=["whole", "cut-short"])
def test_body_after_the_response_is_discarded(node: Node, module_ca: CA, body: bytes) -> None:
    """curl 7.88 drops a response that a reset follows. It also ends its body early when it receives an error."""
    with ResetRecorder(node.port, context=module_ca.client()) as connection:
        # More than the limit of concurrent requests, which shows that each stream closes.
        for _ in range(260):
            stream = connection.request("POST", "/v3/kv/no-such-call", length=2)
            assert (stream.headers[":status"], connection.resets) == ("404", 0)
            connection.send_data(stream, body, end=True)
        assert (connection.request("GET", "/version").headers[":status"], connection.resets) == ("200", 0)


@pytest.mark.parametrize(("count", "size"), [(1, 5), (5, 1 << 20)], ids=["small", "large"])
def test_gateway_put_and_range(curl: Curl, count: int, size: int) -> None:
    """A large put exceeds the initial flow control window. A large range is sent in chunks."""
    prefix = f"{curl.version}/{size}/".encode()
    values = [random.Random(number).randbytes(size) for number in range(count)]
    for number, value in enumerate(values):
        curl.call("kv/put", key=prefix + b"%d" % number, value=value)
    pairs = curl.call("kv/range", key=prefix, range_end=prefix + b"\xff")["kvs"]
    assert [base64.b64decode(pair["value"]) == value for pair, value in zip(pairs, values, strict=True)] == [True] * count


@pytest.mark.smoke
def test_gateway_watch(curl: Curl) -> None:
    key = f"watched/{curl.version}".encode()
    options = ["--no-buffer", "--include", "--data", to_json({"create_request": {"key": key}}), curl.url + "/v3/watch"]
    with subprocess.Popen([*curl.command, *options], stdout=subprocess.PIPE, text=True) as watch:
        try:
            assert watch.stdout.readline().split()[:2] == [f"HTTP/{curl.version}", "200"]
            results = (json.loads(line)["result"] for line in watch.stdout if line.startswith("{"))
            assert next(results)["created"]
            # Each event must arrive while the response is still open.
            for value in (b"first", b"second"):
                curl.call("kv/put", key=key, value=value)
                assert [base64.b64decode(event["kv"]["value"]) for event in next(results)["events"]] == [value]
        finally:
            watch.kill()
    assert curl.fetch("/health")[0] == 200


def test_unread_gateway_responses_delay_no_other_call(node: Node, module_ca: CA) -> None:
    def post(path: str, **body: Any) -> Stream:
        fields = [(":method", "POST"), (":scheme", "https"), (":path", f"/v3/{path}"), (":authority", "localhost")]
        connection.paths = {path: hpack.Encoder().encode(fields)}
        stream = connection.start(path, end=False)
        connection.send_data(stream, to_json(body).encode(), end=True)
        return stream

    with Connection(node.port, context=module_ca.client(), windows=(1_000, WINDOW)) as connection:
        for number in range(4):
            call(connection, "KV.Put", key=b"unread/%d" % number, value=bytes(1_400_000))
        # The harness would parse JSON as gRPC messages.
        connection.take_data = lambda flags, number, _: flags & END_STREAM and connection.finish(number, 0, "")
        unread = [post("kv/range", key=b"unread/0"), post("kv/range", key=b"unread/", range_end=b"unread0")]
        while not all(stream.headers for stream in unread):
            connection.receive()
        puts = [post("kv/put", key=b"key"), start(connection, "KV.Put", key=b"key")]
        connection.wait(puts)
        assert [(put.headers[":status"], put.code) for put in puts] == [("200", 0)] * 2


def test_limit_of_http_requests_is_announced(node: Node, module_ca: CA) -> None:
    """Without the setting, Go's client sends all requests on one connection. It retries those that are refused."""
    fields = [(":method", "POST"), (":scheme", "https"), (":path", "/v3/kv/put"), (":authority", "localhost")]
    block = hpack.Encoder().encode(fields)
    with Connection(node.port, context=module_ca.client()) as connection:
        streams = [Stream(2 * index + 1, 0) for index in range(251)]
        for stream in streams:
            connection.streams[stream.number] = stream
            connection.output += frame(HEADERS, END_HEADERS, stream.number, block)
        connection.wait(streams[-1:])
        assert (connection.max_streams, streams[-1].message) == (250, "reset with 7")
        assert not any(stream.done for stream in streams[:-1])
