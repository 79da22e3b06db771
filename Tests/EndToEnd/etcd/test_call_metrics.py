"""Every call is timed from its arrival and counted once as handled, whatever its protocol or outcome."""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness import OK, wait_for
from harness.frontends import FRONTENDS, Connect, Counts, OverGRPC, each_frontend, wait_for_in_flight
from harness.testbed import Node, Testbed, leader_first

KEY = {"key": b"key"}
# Without a quorum, the first two wait for ReadIndex and the third for its commit.
REQUESTS = {"KV.Range": KEY, "KV.Txn": {"success": [{"request_range": KEY}]}, "KV.Put": KEY}


@pytest.fixture(scope="module")
def cluster(tools: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Testbed]:
    with Testbed(tools / "needletail", tmp_path_factory.mktemp("calls") / "members") as testbed:
        testbed.flags.append("--metrics=extensive")
        testbed.bootstrap(3)
        yield testbed


@pytest.fixture
def follower(cluster: Testbed) -> Iterator[Node]:
    node = leader_first(cluster.nodes)[-1]
    node.read(b"any")
    yield node
    cluster.heal()
    wait_for_in_flight(node)


def handling(node: Node, part: str) -> float:
    return node.metric(rf'grpc_server_handling_seconds_{part}{{.*grpc_method="Range".*}}') or 0


def handled_since(node: Node, before: Counts) -> dict[tuple[str, str], int]:
    wait_for_in_flight(node)
    return dict(Counts(node).handled - before.handled)


@each_frontend
def test_handling_time_includes_the_wait_for_a_quorum(cluster: Testbed, follower: Node, connect: Connect) -> None:
    delay = 0.1
    count, seconds = handling(follower, "count"), handling(follower, "sum")
    for node in cluster.nodes:
        node.relay.delay = delay
    with connect(follower) as client:
        began, attempts = time.monotonic(), 1
        # An election fails the reads that wait.
        while client.call("KV.Range", KEY).code != OK and attempts < 10:
            attempts += 1
    wait_for("the call to be timed", lambda: handling(follower, "count") == count + attempts)
    assert 2 * delay <= handling(follower, "sum") - seconds <= time.monotonic() - began


def test_call_abandoned_at_its_deadline_is_deadline_exceeded(cluster: Testbed, follower: Node) -> None:
    timeout_ms = 300
    cluster.isolate(follower)
    before = Counts(follower)
    with ExitStack() as stack:
        sent = [
            (client := stack.enter_context(connect(follower)), client.send(method, request, timeout_ms), ending)
            for connect in FRONTENDS for method, request in REQUESTS.items() for ending in ("cancel", "reset")]
        wait_for("the calls to start", lambda: (Counts(follower).started - before.started).total() == len(sent))
        # A client's timer starts before the server's, so it gives up slightly early.
        time.sleep(0.9 * timeout_ms / 1000)
        for client, call, ending in sent:
            client.cancel(call) if ending == "cancel" else client.reset()
        time.sleep(0.2 * timeout_ms / 1000)
        cluster.heal()
        assert handled_since(follower, before) == {(method, "DeadlineExceeded"): 2 * len(FRONTENDS) for method in ("Range", "Txn", "Put")}


def test_call_abandoned_early_is_canceled(cluster: Testbed, follower: Node) -> None:
    # The deadline precedes the server's own timeout, and the member has no quorum until then.
    timeout_ms = 5_000
    cluster.isolate(follower)
    before = Counts(follower)
    with ExitStack() as stack, OverGRPC(follower) as staying:
        calls = [staying.send(method, request, timeout_ms) for method, request in REQUESTS.items()]
        leaving = [(stack.enter_context(connect(follower)), method) for connect in FRONTENDS for method in REQUESTS]
        for client, method in leaving:
            client.send(method, REQUESTS[method], timeout_ms)
        wait_for_in_flight(follower, Range=4, Txn=4, Put=4)
        for call in calls:
            staying.cancel(call)
        for client, _ in leaving:
            client.reset()
        assert handled_since(follower, before) == {(method, "Canceled"): 4 for method in ("Range", "Txn", "Put")}


def test_started_equals_handled_after_a_lost_quorum(cluster: Testbed) -> None:
    """The leader and a follower get calls that end in every way, including the server's own timeout."""
    nodes = leader_first(cluster.nodes)[:2]
    requests = REQUESTS | {"Watch.Watch": {"create_request": KEY}}
    endings = ("wait", "deadline", "cancel", "close", "reset")
    before = [Counts(node) for node in nodes]
    with ExitStack() as stack:
        stack.callback(cluster.heal)
        for node in cluster.nodes:
            node.relay.cut(True)
        wait_for("the links to close", lambda: not any(node.relay.pairs for node in cluster.nodes))
        sent = [
            (client := stack.enter_context(connect(node)), client.send(method, request, 200 if ending == "deadline" else 0), ending)
            for node in nodes for connect in FRONTENDS for method, request in requests.items() for ending in endings]
        expected = {method.partition(".")[2]: len(FRONTENDS) * len(endings) for method in requests}
        wait_for("the calls to start", lambda: all(Counts(node).started - old.started == expected for node, old in zip(nodes, before)))
        for client, call, ending in sent:
            if ending == "cancel":
                client.cancel(call)
            elif ending == "close":
                client.close()
            elif ending == "reset" or call.method == "Watch.Watch":
                client.reset()
        for client, call, ending in sent:
            if ending in ("wait", "deadline") and call.method in REQUESTS:
                assert client.wait(call).code != OK
        for node, old in zip(nodes, before):
            assert not [method for method, code in handled_since(node, old) if code == "OK" and method != "Watch"]
    # A late commit or ReadIndex response must not count a call again.
    for node in nodes:
        node.write(b"after")
        node.read(b"after")
        wait_for_in_flight(node)
