"""The log and the metrics tell the causes of a slow read apart. Each stall lasts at least STALL, so no test races a timer."""

import base64
import http.client
import json
import re
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
from harness import DELETE_RANGE, PUT, RANGE, message, prefix_end, put_request
from harness.clock import Clock
from harness.node import PASSWORD, to_json
from harness.reading import GRPC, MIB, TXN, Native, each_protocol, get
from harness.slowdisk import preloaded
from harness.testbed import HOST, STABLE_ELECTION_TIMEOUT, wait_for

STALL = 0.5
JSON = "--log-format=json"
QUORUM, APPLY = "needletail_read_index_duration_seconds", "needletail_read_apply_wait_duration_seconds"
LIST = (RANGE, message(f1=b"pods/", f2=prefix_end(b"pods/")))


class Gateway:
    """Sends a request like the other protocols' clients, and reads the response later."""

    def __init__(self, node):
        self.socket = socket.create_connection((HOST, node.port), 60)

    def post(self, path, body):
        text = to_json(body)
        self.socket.sendall(f"POST /v3/{path} HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())

    def close(self):
        self.socket.close()


def address(client):
    return "%s:%d" % client.socket.getsockname()


def lines(node, text, **fields):
    entries = [json.loads(line) for line in node.output().splitlines(keepends=True) if line.endswith("\n")]
    return [entry for entry in entries if entry["msg"] == text and fields.items() <= entry.items()]


def logged(node, text="slow request", **fields):
    return wait_for(f"the line '{text}' with {fields}", lambda: lines(node, text, **fields))[-1]


@pytest.fixture
def cluster(testbed):
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    testbed.flags.append(JSON)
    return testbed


def fill(node, mib):
    with Native(node) as writer:
        writer.put_all({b"pods/%05d" % number: bytes(MIB // 16) for number in range(16 * mib)})


def allow_stalls(node):
    """Returns a context in which the node's apply thread stalls."""
    file = node.folder / f"{node.name}.stall"
    node.variables |= preloaded(node.folder, "slow-apply") | {"STALL_APPLY": str(file)}

    @contextmanager
    def stalled():
        file.touch()
        yield
        time.sleep(STALL)
        file.unlink()

    return stalled


# The causes. test_disk_waits.py has the disk.


@each_protocol
def test_slow_quorum(cluster, connect):
    nodes = cluster.bootstrap(3)
    for node in nodes:
        node.relay.delay = STALL / 2
    before = nodes[1].metric(f"{QUORUM}_sum")
    with closing(connect(nodes[1])) as client:
        client.pipeline([get(b"key")])
        line = logged(nodes[1], key="key", **{"from": address(client)})
    assert line["took_ms"] >= line["quorum_ms"] >= 1000 * STALL - 2
    assert "disk_ms" not in line and "send_ms" not in line
    assert nodes[1].metric(f"{QUORUM}_sum") >= before + STALL


@pytest.mark.parametrize("role", ["follower", "replica"])
def test_lagging_apply(cluster, role):
    leader, node, _ = cluster.bootstrap(3)
    if role == "replica":
        node = cluster.node().replicate(leader.url)
    else:
        assert node.stop() == 0
    stalled = allow_stalls(node)
    node.start().read(b"any")
    with ThreadPoolExecutor() as pool, stalled():
        leader.write(b"key")
        rounds = node.metric(f"{QUORUM}_count")
        read = pool.submit(node.read, b"key")
        wait_for("the confirmation", lambda: node.metric(f"{QUORUM}_count") > rounds)
    assert read.result() == b"1"
    assert logged(node, key="key")["apply_ms"] >= 1000 * STALL - 2
    assert node.metric(f"{APPLY}_sum") >= STALL
    assert logged(node, "apply took too long")["took_ms"] > 100


def test_large_range_of_another_client(server):
    server.start(JSON, "--warning-unary-request-duration=2ms").ready()
    fill(server, 16)
    with Native(server) as lister, Native(server) as victim:

        def is_named():
            lister.pipeline([LIST] * 3)
            return lines(server, "busiest clients", client1_from=address(lister))

        busiest = wait_for("the lister's name", is_named)[0]
        assert busiest["client1_key"] == "pods/" and busiest["client1_sent_bytes"] > 16 * MIB > busiest["client1_received_bytes"]
        line = logged(server, key="pods/", range_end="pods0", **{"from": address(lister)})
        assert line["answer_bytes"] > 16 * MIB

        # A get that arrives in one batch with scans queues behind them. No machine scans two million keys within the threshold.
        lister.put_all({b"jobs/%05d" % number: b"1" for number in range(20_000)})
        scan = (RANGE, message(f1=b"jobs/", f2=b"jobs0", f3=1, f5=2, f6=4))
        wait_for("a get that queues", lambda: victim.pipeline([scan] * 100 + [get(b"victim")]) and any(
            "queue_ms" in line for line in lines(server, "slow request", key="victim")))


def test_a_busy_reactor_is_not_taken_for_a_slow_quorum(cluster):
    cluster.flags.append("--warning-unary-request-duration=2ms")
    leader, follower, _ = cluster.bootstrap(3)
    with Native(leader) as writer:
        writer.put_all({b"pods/%05d" % number: b"1" for number in range(50_000)})
    follower.read(b"any")
    # A serializable range keeps the reactor from asking for the round of the get that precedes it.
    scan = (RANGE, message(f1=b"pods/", f2=b"pods0", f5=2, f6=3, f7=1))
    with Native(follower) as client:
        wait_for("a get that has mostly queued", lambda: client.pipeline([get(b"victim"), scan]) and any(
            line.get("queue_ms", 0) > 0.8 * line["took_ms"] for line in lines(follower, "slow request", key="victim")))


def test_flood_of_writes(server):
    stalled = allow_stalls(server)
    server.start(JSON).ready()
    with Native(server) as writer, Native(server) as reader:

        def is_named():
            # The consensus thread applies a few small writes itself.
            with stalled():
                streams = writer.submit([(PUT, put_request(b"flood/%03d" % number, bytes(10_000))) for number in range(200)])
            writer.collect(streams)
            reader.get(b"other")
            return lines(server, "busiest clients", client1_from=address(writer))

        busiest = wait_for("the writer's name", is_named)[0]
        assert busiest["client1_key"].startswith("flood/") and busiest["client1_received_bytes"] > 10 * busiest["client1_sent_bytes"]
    assert logged(server, "slow requests were not logged")["longest_ms"] >= 300


@pytest.mark.parametrize("connect", [Native, GRPC, Gateway])
def test_client_that_does_not_read_a_range(server, connect):
    server.start(JSON, "--metrics=extensive").ready()
    fill(server, 32)
    with closing(connect(server)) as client:
        if connect is Gateway:
            client.post("kv/range", {"key": b"pods/", "range_end": b"pods0"})
        else:
            streams = client.submit([LIST])
        # The server has sent all that it can once its counter stands still.
        sent = [0.0]
        wait_for("a full socket", lambda: sent.append(server.metric("needletail_sent_bytes_total")) or (
            sent[-1] > MIB and sent[-1] - sent[-2] < MIB / 4), pause=0.1)
        time.sleep(STALL)
        if connect is Gateway:
            while client.socket.recv(MIB):
                pass
        else:
            client.collect(streams)
        line = logged(server, key="pods/", **{"from": address(client)})
    assert line["send_ms"] >= 300
    handling_ms = 1000 * server.metric('grpc_server_handling_seconds_sum{grpc_method="Range".*}')
    assert handling_ms <= line["took_ms"] - line["send_ms"] + 2


@each_protocol
def test_client_that_never_reads_its_range(server, connect):
    server.start(JSON).ready()
    fill(server, 32)
    with closing(connect(server)) as client:
        client.submit([LIST])
        logged(server, "a client is not reading its range", key="pods/", **{"from": address(client)})


@each_protocol
def test_client_that_does_not_read_its_watch(server, connect):
    clock = Clock(server.folder)
    server.start(JSON, variables=clock.variables).ready()
    with closing(connect(server)) as client, Native(server) as writer:
        next(client.watch(b"key"))
        wait_for("a paused stream", lambda: writer.put(b"key", bytes(MIB)) and server.metric("needletail_watch_streams_paused"))

        def is_reported():
            # The socket may have taken more, and the pause then begins again.
            writer.put(b"key", bytes(MIB))
            clock.advance(4)
            return lines(server, "a client is not reading its watch stream")

        assert wait_for("the report", is_reported, pause=0.2)[0]["from"] == address(client)


# What a line says


@pytest.mark.parametrize("connect", [Native, GRPC, Gateway])
@pytest.mark.parametrize("method", ["Range", "Put"])
def test_a_client_that_has_left_is_named(cluster, connect, method):
    _, follower, _ = cluster.bootstrap(3)
    cluster.partition(follower)
    started = f'grpc_server_started_total{{grpc_method="{method}".*}}'
    before = follower.metric(started)
    with closing(connect(follower)) as client:
        if connect is Gateway:
            client.post(f"kv/{method.lower()}", {"key": b"abandoned"})
        else:
            client.submit([(RANGE if method == "Range" else PUT, message(f1=b"abandoned"))])
        wait_for("the request", lambda: follower.metric(started) > before)
        time.sleep(STALL)
        # After a reset, the kernel no longer knows the peer's address.
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        name = address(client)
    line = logged(follower, key="abandoned", method=f"etcdserverpb.KV/{method}", **{"from": name})
    assert method == "Put" or line["quorum_ms"] >= 1000 * STALL - 2


def test_each_kind_of_request_has_its_keys_and_its_user(server):
    server.start(JSON, "--log-level=debug").ready()
    server.enable_auth()
    guarded = message(f1=message(f1=1, f3=b"guard")) + message(f2=message(f2=put_request(b"a", b"1"))) + message(f3=message(f1=get(b"b")[1]))
    with Native(server, server.login("root")) as client:
        client.pipeline([
            (PUT, put_request(b"12345", b"1")), (DELETE_RANGE, message(f1=b"from", f2=b"to")), (TXN, guarded),
            (TXN, message(f2=message(f1=get(b"inside")[1]))), (RANGE, message(f1=b"k" * 70, f3=7))])
        who = {"from": address(client), "user": "root"}
    logged(server, "request stats", key="12345", method="etcdserverpb.KV/Put", request_bytes=10, **who)
    logged(server, "request stats", key="from", range_end="to", **who)
    logged(server, "request stats", key="guard", operations=2, **who)
    logged(server, "request stats", key="inside", operations=1, **who)
    logged(server, "request stats", key="k" * 64 + "…(70 bytes)", limit=7, revision=0, **who)


def test_a_request_without_a_valid_token_does_not_get_the_previous_user(server):
    server.start(JSON, "--log-level=debug").ready()
    server.enable_auth()
    with closing(http.client.HTTPConnection(HOST, server.port)) as connection:
        for key, token in ("own", server.login("root")), ("none", ""), ("own", server.login("root")), ("forged", "x.1"):
            connection.request("POST", "/v3/kv/range", to_json({"key": key.encode()}), {"Authorization": token} if token else {})
            connection.getresponse().read()
    assert [logged(server, "request stats", key=key).get("user") for key in ("own", "none", "forged")] == ["root", None, None]


@pytest.mark.parametrize("log_format", ["console", "json"])
def test_no_secret_is_logged_and_a_key_stays_in_its_field(server, log_format):
    server.start(f"--log-format={log_format}", "--log-level=debug").ready()
    server.enable_auth()
    token = server.login("root")
    key, value = b'a\n"b" took_ms=9 \\\xff\x1b[2J\xe2\x80\xa8', b"confidential"
    server.write(key, value, token=token)
    server.retry("kv/txn", {"compare": [{"key": key, "target": "VALUE", "value": value}]}, token)
    server.retry("auth/user/changepw", {"name": "root", "password": "another secret"}, token)
    server.wait_for_log("UserChangePassword")
    output = server.output()
    for secret in (value, PASSWORD.encode(), b"another secret", token.encode()):
        assert secret.decode() not in output and base64.b64encode(secret).decode() not in output
    field = r'"key":' if log_format == "json" else " key="
    keys = [json.loads(text) for text in re.findall(field + r'("(?:[^"\\]|\\.)*")', output)]
    assert keys == [r'a\x0a"b" took_ms=9 \x5c\xff\x1b[2J\xe2\x80\xa8'] * 2
    assert all(re.match(r'\{"level":|\d{4}-', line) for line in output.splitlines())


def test_the_log_is_bounded_under_a_flood_and_counts_what_it_omits(server):
    server.start(JSON, "--warning-unary-request-duration=1ns").ready()
    start = time.monotonic()
    with Native(server) as client:
        for _ in range(50):
            client.pipeline([get(b"key")] * 100)
        client.put(b"cause", b"1")
    seconds = time.monotonic() - start
    logged(server, key="cause")
    gets = len(lines(server, "slow request", key="key"))
    assert 10 <= gets <= 10 * (seconds + 2)
    wait_for("the count", lambda: gets + sum(line["suppressed"] for line in lines(server, "slow requests were not logged")) == 5_000)


def test_errors_of_the_kv_service_have_series_at_zero(server):
    server.start().ready()
    for method in ("Range", "Put", "DeleteRange", "Txn"):
        for code in ("Unknown", "FailedPrecondition", "ResourceExhausted", "Internal", "Unavailable", "DataLoss", "DeadlineExceeded"):
            assert server.metric(f'grpc_server_handled_total{{grpc_code="{code}",grpc_method="{method}",.*}}') == 0
