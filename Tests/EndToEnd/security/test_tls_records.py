"""A client may negotiate TLS records shorter than 16 KiB (RFC 6066, section 4)."""

import base64
import random
import subprocess

import pytest
from harness.certificates import CA, LOOPBACK
from harness.launcher import Launcher
from harness.node import Node
from harness.testbed import to_json

VALUE = random.Random(1).randbytes(300_000)


@pytest.fixture(scope="module")
def node(module_launcher: Launcher, module_ca: CA) -> Node:
    started = module_launcher.node(scheme="https").start(*module_ca.issue("server", LOOPBACK).flags())
    started.tls = module_ca.client()
    assert started.ready().request("/v3/kv/put", {"key": b"key", "value": VALUE}) == 200
    return started


@pytest.mark.parametrize("version", ["-tls1_2", "-tls1_3"])
@pytest.mark.parametrize("record_bytes", [512, 1024])
def test_large_response_in_short_records(node: Node, version: str, record_bytes: int) -> None:
    body = to_json({"key": b"key"})
    request = f"POST /v3/kv/range HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    command = ["openssl", "s_client", "-quiet", "-connect", f"127.0.0.1:{node.port}", version, "-maxfraglen", str(record_bytes)]
    response = subprocess.run(command, input=request.encode(), capture_output=True, timeout=60).stdout
    is_complete = base64.b64encode(VALUE) in response
    assert is_complete, f"the connection closed after {len(response)} bytes"
