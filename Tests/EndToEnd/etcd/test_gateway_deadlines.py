"""The Grpc-Timeout header on the JSON gateway."""

import json
import os
import re
import signal
import socket
import subprocess
from typing import Any

import pytest
from harness.certificates import CA, LOOPBACK
from harness.launcher import Launcher
from harness.node import Node
from harness.testbed import STABLE_ELECTIONS, to_json, wait_for
from harness.web import metric, page
from harness.wire import Response, Wire, call, count_keys, post

SOON = "Grpc-Timeout: 200m"
EXCEEDED = "context deadline exceeded"


@pytest.fixture(scope="module")
def node(module_launcher: Launcher) -> Node:
    return module_launcher.node().start().ready()


def check_exceeded(response: Response) -> None:
    assert (response.status, response.json()) == (504, {"error": EXCEEDED, "message": EXCEEDED, "code": 4})


@pytest.mark.parametrize("path", ["lock/lock", "election/campaign"])
def test_waiter_leaves_the_queue(node: Node, path: str) -> None:
    name = path.encode()
    holder, waiter = (call(node, "lease/grant", TTL=600)["ID"] for _ in range(2))
    call(node, path, name=name, lease=holder)
    with Wire(node) as wire:
        check_exceeded(wire.request(post(path, {"name": name, "lease": waiter}, SOON)))
        wait_for("the waiter's key to be deleted", lambda: count_keys(node, name) == 1)
        call(node, "lease/revoke", ID=holder)
        # The canceled call's late result must not be taken for this one's.
        response = wire.request(post("kv/range", {"key": name, "range_end": name + b"\xff"}))
        assert (response.status, list(response.json())) == (200, ["header"])


def test_watch_ends_with_an_error_line(node: Node) -> None:
    with Wire(node) as wire:
        assert wire.request(post("watch", {"create_request": {"key": b"a"}}, "Grpc-Timeout: 2S")).status == 200
        assert json.loads(wire.chunk())["result"]["created"]
        assert json.loads(wire.chunk()) == {"error": {"grpc_code": 4, "http_code": 504, "message": EXCEEDED}}
        assert wire.chunk() == b""
        assert wire.request(post("kv/range", {"key": b"a"})).status == 200


@pytest.mark.parametrize("request_text", [
    post("election/observe", {"name": b"nobody"}, SOON),
    f"POST /v3/lease/keepalive HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n{SOON}\r\n\r\n",
    post("kv/put", {"key": b"a"}, SOON)[:-1],
], ids=["observe", "keepalive", "incomplete body"])
def test_call_without_a_response(node: Node, request_text: str) -> None:
    with Wire(node) as wire:
        check_exceeded(wire.request(request_text))


def test_unread_large_range_is_aborted(node: Node) -> None:
    for number in range(12):
        call(node, "kv/put", key=b"large/%d" % number, value=bytes(1 << 20))
    with Wire(node) as wire, Wire(node) as clock:
        wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
        assert wire.request(post("kv/range", {"key": b"large/", "range_end": b"large0"}, "Grpc-Timeout: 2S")).status == 200
        check_exceeded(clock.request(post("election/observe", {"name": b"nobody"}, "Grpc-Timeout: 2100m")))
        assert not wire.input.read().endswith(b"\r\n0\r\n\r\n")


def test_deadline_does_not_outlive_its_call(node: Node) -> None:
    call(node, "lock/lock", name=b"later")
    with Wire(node) as wire, Wire(node) as clock:
        wire.request(post("kv/range", {"key": b"a"}, SOON))
        wire.send(post("lock/lock", {"name": b"later"}))
        check_exceeded(clock.request(post("election/observe", {"name": b"nobody"}, "Grpc-Timeout: 400m")))
        oldest = call(node, "kv/range", key=b"later/", range_end=b"later0", sort_target="CREATE", sort_order="ASCEND")["kvs"][0]
        call(node, "lock/unlock", key=oldest["key"])
        assert wire.response().status == 200


@pytest.mark.parametrize(("value", "status"), [
    *((value, 200) for value in ["", "0S", "+60S", "1H", "1M", "123456789m", "9223372036854775807H"]),
    *((value, 504) for value in ["1n", "-1S"]),
    *((value, 400) for value in ["5", "S", "5x", "1s", "1.5S", "1 S", "9223372036854775808S"])])
def test_values_as_in_etcd(node: Node, value: str, status: int) -> None:
    key = os.urandom(8)
    with Wire(node) as wire:
        response = wire.request(post("kv/put", {"key": key}, f"Grpc-Timeout: {value}"))
    assert (response.status, count_keys(node, key)) == (status, status == 200)
    if status == 400:
        assert (response.json()["code"], response.json()["message"]) == (3, f"invalid grpc-timeout: {value}")


def test_call_that_waits_for_a_stream(launcher: Launcher) -> None:
    node = launcher.node().start("--max-concurrent-streams=1").ready()
    with Wire(node) as wire:
        with Wire(node) as watch:
            assert watch.request(post("watch", {"create_request": {"key": b"a"}})).status == 200
            check_exceeded(wire.request(post("kv/put", {"key": b"a"}, SOON)))
        assert "kvs" not in wire.request(post("kv/range", {"key": b"a"})).json()


def test_http_2(launcher: Launcher, ca: CA) -> None:
    node = launcher.node(scheme="https").start(*ca.issue("server", LOOPBACK).flags())
    node.tls = ca.client()
    assert node.ready().request("/v3/lock/lock", {"name": b"a"}) == 200
    done = subprocess.run(
        ["curl", "-sS", "--noproxy", "*", "--max-time", "60", "--cacert", ca.certificate, "--http2", "--header", SOON,
         "--write-out", " %{http_version} %{http_code}", "--data", to_json({"name": b"a"}), f"{node.url}/v3/lock/lock"],
        capture_output=True, text=True)
    assert done.stdout.endswith('"code":4} 2 504'), done


def test_calls_without_a_quorum(launcher: Launcher) -> None:
    nodes = [node.start(STABLE_ELECTIONS) for node in launcher.cluster()]
    survivor, *others = sorted((node.ready() for node in nodes), key=lambda node: metric(node.url, "etcd_server_is_leader"))
    for node in others:
        node.send_signal(signal.SIGSTOP)
    requests: dict[str, dict[str, Any]] = {
        "kv/put": {"key": b"a"}, "kv/range": {"key": b"a"}, "lease/grant": {"TTL": 60}, "lease/keepalive": {"ID": 1},
        "lease/timetolive": {"ID": 1}, "lock/lock": {"name": b"a"}}
    with Wire(survivor) as wire:
        for path, body in requests.items():
            check_exceeded(wire.request(post(path, body, SOON)))
        for node in others:
            node.send_signal(signal.SIGCONT)
        wait_for("a write", lambda: wire.request(post("kv/put", {"key": b"b"})).status == 200)
    # The expired put no longer counts as in flight.
    puts = r'grpc_server_{}_total\{{[^}}]*grpc_method="Put"[^}}]*\}} (\d+)'
    wait_for("every put to be counted", lambda: total(survivor, puts.format("started")) == total(survivor, puts.format("handled")))


def total(node: Node, pattern: str) -> int:
    values = re.findall(pattern, page(node.port, "/metrics"))
    assert values, pattern
    return sum(map(int, values))
