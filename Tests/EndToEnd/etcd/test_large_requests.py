"""Large requests and responses that etcd serves."""

import base64
import collections
import hashlib
import random

import pytest
from harness import INVALID_ARGUMENT, OK, Client, put_request
from harness.calls import call
from harness.grpc import Connection
from harness.launcher import Launcher
from harness.node import Node
from harness.testbed import TIMEOUT
from harness.users import Caller

MIB = 1 << 20
PUT = "/etcdserverpb.KV/Put"
LIMIT = f"--max-request-bytes={32 * MIB}"


def stored_digest(node: Node, key: bytes) -> bytes:
    """Tests compare digests, because pytest would print the values."""
    with Connection(node.port) as connection:
        return hashlib.sha256(call(connection, "KV.Range", key=key)["kvs"][0]["value"]).digest()


def test_30_mib_value_is_replicated_and_recovered(launcher: Launcher) -> None:
    flags, value = (LIMIT, "--election-timeout=5000"), random.Random(1).randbytes(30 * MIB)
    nodes = [node.start(*flags) for node in launcher.cluster("ab")]
    statuses = [Caller(node.ready().port).do("maintenance/status") for node in nodes]
    # The follower forwards the request, so the value crosses the peer link in both directions.
    follower = next(node for node, status in zip(nodes, statuses, strict=True) if status["leader"] != status["header"]["member_id"])
    with Connection(follower.port) as connection:
        call(connection, "KV.Put", key=b"key", value=value)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start(*flags)
    for node in nodes:
        assert stored_digest(node.ready(), b"key") == hashlib.sha256(value).digest()


def test_limit_above_10_mib_warns_and_applies_to_every_frontend(launcher: Launcher) -> None:
    node, value = launcher.node().start(f"--max-request-bytes={18 * MIB}").ready(), random.Random(2).randbytes(17 * MIB)
    assert "request" in "".join(line for line in node.output().splitlines() if "warn" in line.lower())
    Caller(node.port).do("kv/put", key=b"gateway", value=value)
    with Client(node.port, timeout=TIMEOUT) as client:
        client.put(b"native", value)
    for key in (b"gateway", b"native"):
        assert stored_digest(node, key) == hashlib.sha256(value).digest()
    with Connection(node.port) as connection:
        outcome = connection.call(PUT, put_request(b"key", bytes(18 * MIB)))[:2]
        assert outcome == (INVALID_ARGUMENT, "etcdserver: request is too large")


@pytest.mark.parametrize(("count", "size", "flags"), [
    (40, MIB, []), (200, 150_000, []), (4, 9 * MIB, [f"--max-request-bytes={10 * MIB}"]),
], ids=["40x1MiB", "200x150kB", "4x9MiB"])
def test_concurrent_puts_on_one_connection(launcher: Launcher, count: int, size: int, flags: list[str]) -> None:
    """Together the incomplete requests exceed 16 MiB. The server must slow them down instead of rejecting them."""
    with Connection(launcher.node().start(*flags).ready().port) as connection:
        puts = connection.start_interleaved(PUT, [put_request(b"k%d" % number, bytes(size)) for number in range(count)])
        connection.wait(puts)
        assert collections.Counter((put.code, put.message) for put in puts) == {(OK, ""): count}
        assert call(connection, "KV.Range", key=b"k", range_end=b"l", count_only=True)["count"] == count


def test_large_sorted_range_through_the_gateway(launcher: Launcher) -> None:
    """The gateway sends a response above 4 MiB in chunks."""
    node = launcher.node().start().ready()
    written = [b"k%02d" % (number * 7 % 24) for number in range(24)]
    with Connection(node.port) as connection:
        for number, key in enumerate(written):
            call(connection, "KV.Put", key=key, value=bytes([100 - number]) * (256 << 10))
    for options, expected in [
        ({"sort_target": "MOD", "sort_order": "ASCEND"}, written),
        ({"sort_target": "CREATE", "sort_order": "DESCEND", "limit": 20}, written[::-1][:20]),
        ({"sort_target": "VALUE"}, written[::-1]),
        ({"sort_target": "KEY", "sort_order": "DESCEND"}, sorted(written, reverse=True)),
    ]:
        response = Caller(node.port).do("kv/range", key=b"k", range_end=b"l", **options)
        keys = [base64.b64decode(pair["key"]) for pair in response["kvs"]]
        assert keys == expected, options
        assert (response["count"], response.get("more", False)) == ("24", "limit" in options)
