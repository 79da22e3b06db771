"""What depends on the etcd release that a gRPC client names in `client-api-version`."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import hpack
import pytest
from harness import UNAVAILABLE, wait_for
from harness.calls import SCHEMA
from harness.frontends import Counts, OverHTTP, OverNative
from harness.grpc import Connection
from harness.launcher import Launcher
from harness.node import Node
from harness.testbed import Testbed

FAILED_PRECONDITION = 9
NOT_FOR_LEARNERS = "etcdserver: rpc not supported for learner"
REQUESTS = {"KV.Range": {"key": b"key"}, "KV.RangeStream": {"key": b"key"}, "KV.Put": {"key": b"key"},
            "Watch.Watch": {"create_request": {"key": b"key"}}, "Lease.LeaseKeepAlive": {"ID": 1}}


class Client(Connection):
    """Uses HPACK's dynamic table, so a repeated header block has only references and the server does not decode it."""

    def __init__(self, node: Node) -> None:
        super().__init__(node.port)
        self.encoder = hpack.Encoder()

    def status(self, method: str, *versions: str) -> tuple[int, str]:
        path, request_type, _, _ = SCHEMA.methods[method]
        fields = [(":method", "POST"), (":scheme", "http"), (":path", path), ("content-type", "application/grpc")]
        self.paths = {path: self.encoder.encode(fields + [("client-api-version", version) for version in versions])}
        return self.call(path, SCHEMA.encode(request_type, REQUESTS[method]))[:2]


@pytest.fixture(scope="module")
def members(tools: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    """A learner and its leader."""
    with Testbed(tools / "needletail", tmp_path_factory.mktemp("versions") / "cluster") as testbed:
        [leader] = testbed.bootstrap(1)
        node = testbed.add(leader, learner=True).start()
        wait_for("the learner", lambda: node.call("kv/put", {"key": b"key"}).error == NOT_FOR_LEARNERS)
        yield [node, leader]


@pytest.fixture
def learner(members: list[Node]) -> Node:
    return members[0]


@pytest.mark.parametrize("method", REQUESTS)
def test_learner_uses_the_code_of_the_clients_release(learner: Node, method: str) -> None:
    older = [(), ("3.4",), ("3.5",), ("3.5.30",), ("3.5", "3.6"), ("",), ("3",), ("3.",), ("2.9",), ("latest",), ("9" * 40,)]
    newer = [("3.6",), ("3.7.1",), ("3.10",), ("3.99",), ("3." + "9" * 40,), ("4.0",), ("3.6", "3.5")]
    codes = dict.fromkeys(older, UNAVAILABLE) | dict.fromkeys(newer, FAILED_PRECONDITION)
    with Client(learner) as client:
        for versions in [*(versions for versions in codes for _ in range(3)), *[("3.5",), ("3.6",), ()] * 3]:
            assert client.status(method, *versions) == (codes[versions], NOT_FOR_LEARNERS), versions


def test_replica_passes_over_a_learner(launcher: Launcher, members: list[Node]) -> None:
    replica = launcher.replica(members).start().ready()
    replica.write(b"through the replica")
    assert replica.read(b"through the replica") == b"1"


def test_metrics_count_the_code_that_was_sent(learner: Node) -> None:
    before = Counts(learner)
    with Client(learner) as client:
        client.status("KV.Put", "3.5")
        client.status("Watch.Watch", "3.5")
    assert Counts(learner).handled - before.handled == {("Put", "Unavailable"): 1, ("Watch", "Unavailable"): 1}


@pytest.mark.parametrize("connect", [OverNative, OverHTTP])
def test_other_protocols_use_failed_precondition(learner: Node, connect: type[OverNative] | type[OverHTTP]) -> None:
    with connect(learner) as client:
        rejected = client.call("KV.Put", {"key": b"key"})
    assert (rejected.code, rejected.error) == (FAILED_PRECONDITION, NOT_FOR_LEARNERS)


def test_requests_are_counted_by_type_and_release(learner: Node) -> None:
    def counts() -> Counter[tuple[str, str]]:
        series = re.findall(r'(?m)^etcd_server_client_requests_total{client_api_version="(.*)",type="(.*)"} (\d+)$', learner.page("/metrics"))
        return Counter({(version, kind): int(count) for version, kind, count in series})

    before = counts()
    with Client(learner) as client:
        for version in ["3.5"] * 4 + ["3.6.2", "3.13", "3.14", "4.1", 'x"']:
            client.status("KV.Range", version)
        client.status("KV.Put")
        client.status("Watch.Watch", "3.5")
    assert counts() - before == {
        ("3.5", "unary"): 4, ("3.6", "unary"): 1, ("3.13", "unary"): 1, ("later", "unary"): 2, ("unknown", "unary"): 2, ("3.5", "stream"): 1}
