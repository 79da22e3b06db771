"""What RFC 9112 requires of an HTTP/1.1 server."""

import base64
import socket

import pytest
from harness.launcher import Launcher
from harness.node import Node
from harness.wire import Wire, call

BODY = '{"key":"YQ=="}'
RANGE = "POST /v3/kv/range HTTP/1.1\r\nHost: x\r\n"
VERSION = "GET /version HTTP/1.1\r\nHost: x\r\n"
CHUNKED = RANGE + "Transfer-Encoding: chunked\r\n\r\n"
LAST_CHUNK = f"{CHUNKED}e\r\n{BODY}\r\n0\r\n"

ACCEPTED = {
    "absolute target": "GET http://x:1/version?a=b HTTP/1.1\r\nHost: x\r\n\r\n",
    "absolute target with capitals and IPv6": "GET HTTP://[::1]:1/version HTTP/1.1\r\nHost: x\r\n\r\n",
    "asterisk target": "OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n",
    "absolute target without a path": "OPTIONS http://x HTTP/1.1\r\nHost: x\r\n\r\n",
    "empty lines first": "\r\n\n" + VERSION + "\r\n",
    "empty line after a body": f"{RANGE}Content-Length: 14\r\n\r\n{BODY}\r\n",
    "bare LF": "GET /version HTTP/1.1\nHost: x\n\n",
    "later minor version": "GET /version HTTP/1.2\r\nHost: x\r\n\r\n",
    "empty Host": "GET /version HTTP/1.1\r\nHost:\r\n\r\n",
    "white space around a value": f"{RANGE}Content-Length:\t14 \r\n\r\n{BODY}",
    "equal lengths": f"{RANGE}Content-Length: 14, 14\r\nContent-Length: 14\r\n\r\n{BODY}",
    "padded length": f"{RANGE}Content-Length: {14:030}\r\n\r\n{BODY}",
    "empty list elements": f"{RANGE}Transfer-Encoding: , Chunked\r\n\r\ne\r\n{BODY}\r\n0\r\n\r\n",
    "chunk extensions": f'{CHUNKED}E ; a="b;c";{"d" * 1000}\r\n{BODY}\r\n0;e\r\n\r\n',
    "padded chunk size": f"{CHUNKED}{14:020x}\r\n{BODY}\r\n000\r\n\r\n",
    "trailers": LAST_CHUNK + "A: b\r\nConnection: close\r\n\r\n",
    "unknown upgrade": VERSION + "Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
}

REJECTED = {
    "asterisk with GET": (400, "GET * HTTP/1.1\r\nHost: x\r\n\r\n"),
    "authority with GET": (400, "GET x:1 HTTP/1.1\r\nHost: x\r\n\r\n"),
    "CONNECT": (404, "CONNECT x:1 HTTP/1.1\r\nHost: x\r\n\r\n"),
    "CONNECT with a path": (400, "CONNECT /metrics HTTP/1.1\r\nHost: x\r\n\r\n"),
    "target without a host": (400, "GET http:///version HTTP/1.1\r\nHost: x\r\n\r\n"),
    "target with a user": (400, "GET http://a@x/version HTTP/1.1\r\nHost: x\r\n\r\n"),
    "space in the target": (400, "GET /a b HTTP/1.1\r\nHost: x\r\n\r\n"),
    "long target": (414, f"GET /{'a' * 20_000} HTTP/1.1\r\nHost: x\r\n\r\n"),
    "long header": (431, f"{VERSION}A: {'a' * 20_000}\r\n\r\n"),
    "other major version": (505, "GET /version HTTP/2.0\r\nHost: x\r\n\r\n"),
    "lower-case version": (400, "GET /version http/1.1\r\nHost: x\r\n\r\n"),
    "no Host": (400, "GET /version HTTP/1.1\r\n\r\n"),
    "absolute target without Host": (400, "GET http://x/version HTTP/1.1\r\n\r\n"),
    "two Hosts": (400, VERSION + "Host: x\r\n\r\n"),
    "space in Host": (400, "GET /version HTTP/1.1\r\nHost: a b\r\n\r\n"),
    "invalid port": (400, "GET /version HTTP/1.1\r\nHost: a:b\r\n\r\n"),
    "space before a colon": (400, VERSION + "A : b\r\n\r\n"),
    "space before the first header": (400, "GET /version HTTP/1.1\r\n Host: x\r\n\r\n"),
    "folded header": (400, VERSION + "A: b\r\n c\r\n\r\n"),
    "bare CR": (400, VERSION + "A: b\rc\r\n\r\n"),
    "NUL": (400, VERSION + "A: b\0c\r\n\r\n"),
    "differing lengths": (400, RANGE + "Content-Length: 1\r\nContent-Length: 2\r\n\r\n"),
    "differing lengths in a list": (400, RANGE + "Content-Length: 1, 2\r\n\r\n"),
    "signed length": (400, RANGE + "Content-Length: +1\r\n\r\n"),
    "overflowing length": (400, RANGE + f"Content-Length: {1 << 64}\r\n\r\n"),
    "length and chunks": (400, RANGE + "Content-Length: 0\r\nTransfer-Encoding: chunked\r\n\r\n"),
    "chunked is not last": (400, RANGE + "Transfer-Encoding: chunked, gzip\r\n\r\n"),
    "chunked twice": (400, RANGE + "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n"),
    "empty Transfer-Encoding": (400, RANGE + "Transfer-Encoding:\r\n\r\n"),
    "unknown coding": (501, RANGE + "Transfer-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n"),
    "chunks in HTTP/1.0": (400, CHUNKED.replace("1.1", "1.0")),
    "overflowing chunk size": (400, CHUNKED + "1" + "0" * 16 + "\r\n"),
    "text after a chunk size": (400, CHUNKED + "1 x\r\n"),
    "bare LF in a chunk line": (400, CHUNKED + "1;a\n"),
    "bare CR in a chunk line": (400, CHUNKED + "1;a\rb\r\n"),
    "two CRs after a chunk": (400, CHUNKED + "1\r\n{\r\r\n"),
    "endless chunk extensions": (400, CHUNKED + f"1;{'a' * 1000}\r\n \r\n" * 20),
    "malformed trailer": (400, LAST_CHUNK + "GET / HTTP/1.1\r\n\r\n"),
    "endless trailers": (400, LAST_CHUNK + "A: b\r\n" * 2000),
}


@pytest.fixture(scope="module")
def node(module_launcher: Launcher) -> Node:
    return module_launcher.node().start().ready()


@pytest.mark.parametrize("name", ACCEPTED)
def test_accepted_request_keeps_the_connection(node: Node, name: str) -> None:
    with Wire(node) as wire:
        wire.send(ACCEPTED[name] * 2)
        assert [wire.response().status, wire.response().status] == [200, 200]
        wire.socket.shutdown(socket.SHUT_WR)
        assert wire.is_closed()


@pytest.mark.parametrize("name", REJECTED)
def test_rejected_request_closes_the_connection(node: Node, name: str) -> None:
    status, request = REJECTED[name]
    with Wire(node) as wire:
        assert wire.request(request + VERSION + "\r\n").status == status
        assert wire.is_closed()


def test_put_with_an_absolute_target(node: Node) -> None:
    body = '{"key":"Yg==","value":"MQ=="}'
    with Wire(node) as wire:
        assert wire.request(f"POST {node.url}/v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n{body}").status == 200
    assert base64.b64decode(call(node, "kv/range", key=b"b")["kvs"][0]["value"]) == b"1"


@pytest.mark.parametrize(("target", "host", "status"), [("good", "bad", 200), ("bad", "good", 421)])
def test_absolute_target_overrides_host(launcher: Launcher, target: str, host: str, status: int) -> None:
    with Wire(launcher.node().start("--host-whitelist=good,127.0.0.1").ready()) as wire:
        assert wire.request(f"GET http://{target}/version HTTP/1.1\r\nHost: {host}\r\n\r\n").status == status


@pytest.mark.parametrize("request_text", [
    "GET /version HTTP/1.0\r\n", VERSION + "Connection: TE, close\r\n", VERSION + "Connection: close\r\nConnection: keep-alive\r\n"])
def test_last_request(node: Node, request_text: str) -> None:
    with Wire(node) as wire:
        response = wire.request(request_text + "\r\n" + VERSION + "\r\n")
        assert (response.status, response.headers["Connection"]) == (200, "close")
        assert wire.is_closed()


def test_http_1_0_keeps_alive_and_gets_no_interim_response(node: Node) -> None:
    request = f"POST /v3/kv/range HTTP/1.0\r\nConnection: Keep-Alive\r\nExpect: 100-continue\r\nContent-Length: 14\r\n\r\n{BODY}"
    with Wire(node) as wire:
        for _ in range(2):
            response = wire.request(request)
            assert (response.status, response.headers["Connection"]) == (200, "keep-alive")
