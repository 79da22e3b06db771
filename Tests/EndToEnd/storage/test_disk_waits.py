"""Reads that wait for the disk off their reactor. The tests stall the disk threads, so none depends on timing."""

import base64
import json
import re
import shutil
import time
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest
from harness import DELETE_RANGE, RANGE, StatusError, fields, message, put_request, revision_of
from harness.grpc import WINDOW_UPDATE, frame
from harness.launcher import launching
from harness.reading import GRPC, MIB, PATHS, TXN, Model, Native, each_protocol, get, random_values, start, successful
from harness.slowdisk import slow_disk
from harness.users import DENIED, TOO_MANY, Caller, enable_users, first_message
from harness.waiting import wait_for
from harness.web import metric
from storage.test_disk_reads import evict, require_disk

CANCEL = 15
CANCELED, DEADLINE_EXCEEDED = 1, 4
KEYS = 12_000
FLAGS = ["--reactors=1", "--experimental-scrub-rate=0", "--experimental-warm-cache=false", "--bcrypt-cost=4", "--enable-v2"]
# A waiting get times out after 5 s and two election timeouts.
PATIENT = ["--election-timeout=50000"]


def key(number):
    return b"m/%05d" % number


def span(first, count, **options):
    return RANGE, message(f1=key(first), f2=key(first + count), **options)


def transaction(*requests):
    return TXN, b"".join(message(f2=message(f1=body)) for _, body in requests)


def v2(node, method, name, body=None):
    connection = HTTPConnection("127.0.0.1", node.port, timeout=60)
    connection.request(method, f"/v2/keys/{name}", body, {"Content-Type": "application/x-www-form-urlencoded"})
    return connection


def without_header(response):
    return [field for field in fields(response) if field[0] != 1]


READS = {
    "get": get(key(5000)),
    "large-value": get(b"m-large/00003"),
    "range": span(5000, 10),
    "descending": span(5000, 900, f3=20, f5=2),
    "sorted": span(5000, 50, f3=5, f5=1, f6=4),
    "filtered": span(5000, 50, f10=5030),
    "keys-only": span(5000, 10, f8=1),
    "count": span(5000, 3000, f9=1),
    "past-get": (RANGE, message(f1=key(5000), f4=6000)),
    "past-range": span(5000, 3000, f3=10, f4=6000),
    "large-range": span(1000, 9000),
    "gets": transaction(*(get(key(number)) for number in range(100, KEYS, 500))),
    "comparison": (TXN, message(f1=message(f1=1, f3=key(5000))) + transaction(span(7000, 10))[1]),
    "large-transaction": transaction(span(1000, 9000)),
}


@pytest.fixture(scope="module")
def written(programs, tmp_path_factory):
    """A stopped member, its keys, and its responses to READS from memory."""
    root = tmp_path_factory.mktemp("waits")
    require_disk(root)
    with launching(programs, root) as launcher:
        node, model = start(launcher, *FLAGS), Model()
        for number in range(200):
            first_message(v2(node, "PUT", number, "value=" + "v" * 1000))
        with Native(node) as connection:
            model.put(connection, random_values(b"m/", KEYS, 1000) | random_values(b"m-large/", 8, 300_000) | {b"m-hot": b"1"})
            responses = dict(zip(READS, connection.pipeline(list(READS.values()))))
        assert node.stop() == 0
        yield node, model, responses, slow_disk(root)


class Cold:
    """A running copy of the member, of whose keys only `m-hot` is cached."""

    def __init__(self, written, launcher, **variables):
        original, self.model, self.responses, preload = written
        self.node = node = launcher.node()
        shutil.copytree(original.data, node.data)
        node.settings = original.settings | {"data-dir": str(node.data), "listen-client-urls": node.url, "advertise-client-urls": node.url}
        evict(node.data)
        self.stall = node.folder / "stall"
        node.start(*FLAGS, *PATIENT, variables=preload | {"STALL": str(self.stall)} | variables).ready()

    def metric(self, name):
        return metric(self.node.url, f"needletail_disk_{name}")

    def await_waiting(self, count):
        wait_for(f"{count} waiting reads", lambda: self.metric("waiting_reads") == count)

    @contextmanager
    def stalled(self):
        self.stall.touch()
        yield
        self.stall.unlink()



@pytest.fixture
def cold(written, launcher):
    cold = Cold(written, launcher)
    yield cold
    cold.stall.unlink(missing_ok=True)
    cold.await_waiting(0)
    assert cold.node.stop() == 0, cold.node.output()


@each_protocol
@pytest.mark.parametrize("name", READS)
def test_a_cold_read_waits_alone(cold, connect, name):
    with closing(connect(cold.node)) as connection:
        cold.model.check_gets(connection, [b"m-hot"])
        waits = cold.metric("waits_total")
        with cold.stalled():
            streams = connection.submit([READS[name]])
            cold.await_waiting(1)
            cold.model.check_gets(connection, [b"m-hot"])
        is_equal = without_header(successful(connection.collect(streams)[0])) == without_header(cold.responses[name])
    assert is_equal
    assert cold.metric("wait_duration_seconds_count") >= cold.metric("waits_total") == waits + 1
    assert cold.metric("wait_duration_seconds_sum") > 0


@each_protocol
@pytest.mark.parametrize("name", ["get", "large-range", "large-transaction"])
def test_the_log_names_the_wait_for_the_disk(cold, connect, name):
    with closing(connect(cold.node)) as connection:
        with cold.stalled():
            streams = connection.submit([READS[name]])
            cold.await_waiting(1)
            time.sleep(0.4)
        connection.collect(streams)
    line = wait_for("the line", lambda: re.search(r"slow request .* disk_ms=(\d+) .* key=m/0[15]000 .*", cold.node.output()))
    assert int(line[1]) >= 398 and "quorum_ms" not in line[0]


def test_reads_end_although_their_pages_never_stay(written, launcher):
    cold = Cold(written, launcher, EVICT="1")
    for connect in Native, GRPC:
        with closing(connect(cold.node)) as connection:
            responses = zip([*READS] * 2, connection.pipeline([*READS.values()] * 2))
            assert not [name for name, response in responses if without_header(response) != without_header(cold.responses[name])]
    pairs = Caller(cold.node.port).do("kv/range", key=key(0), range_end=key(300), sort_target="MOD", sort_order="DESCEND")["kvs"]
    assert [base64.b64decode(pair["key"]) for pair in pairs] == [*map(key, reversed(range(300)))]
    assert len(first_message(v2(cold.node, "GET", ""))["node"]["nodes"]) == 200
    assert base64.b64decode(Caller(cold.node.port).do("election/leader", name=b"m")["kv"]["key"]) == key(0)


def test_an_empty_range_has_no_list_of_pairs_in_json(written, launcher):
    caller = Caller(Cold(written, launcher, EVICT="1").node.port)
    assert "kvs" not in caller.do("kv/range", key=key(0), range_end=key(KEYS), min_mod_revision=10 * KEYS)


def test_many_transactions_succeed_although_their_pages_never_stay(written, launcher):
    with Native(Cold(written, launcher, EVICT="1").node) as connection:
        assert len(set(connection.pipeline([transaction(span(0, 6000, f8=1, f10=5990))] * 150))) == 1


def test_pipelined_large_ranges_are_loaded_once(written, launcher):
    cold = Cold(written, launcher, EVICT="1")
    with Native(cold.node) as connection:
        before = cold.metric("waits_total")
        connection.pipeline([span(0, 6000)] * 12)
    assert cold.metric("waits_total") - before == 12


def test_a_client_may_read_its_streams_in_their_order(written, launcher):
    with closing(GRPC(Cold(written, launcher, EVICT="1").node, windows=(65_535, 65_535))) as connection:
        connection.output += frame(WINDOW_UPDATE, 0, 0, (64 * MIB).to_bytes(4, "big"))
        for stream in [connection.start("/etcdserverpb.KV/RangeStream", span(200 * number, 200)[1]) for number in range(30)]:
            connection.output += frame(WINDOW_UPDATE, 0, stream.number, MIB.to_bytes(4, "big"))
            connection.wait([stream])
            assert sum(map(len, stream.messages)) > 200_000


def test_reads_over_http_wait(cold):
    caller = Caller(cold.node.port)
    with cold.stalled():
        calls = [
            caller.send("kv/range", {"key": key(1000), "range_end": key(9000)}),
            caller.send("kv/txn", {"success": [{"request_range": {"key": key(11_000)}}]}),
            caller.send("election/leader", {"name": b"m-large"}),
            v2(cold.node, "GET", 150),
        ]
        cold.await_waiting(4)
    pairs, txn, leader, node = map(first_message, calls)
    assert len(pairs["kvs"]) == 8000 and txn["responses"][0]["response_range"]["count"] == "1"
    assert base64.b64decode(leader["kv"]["key"]) == b"m-large/00000" and node["node"]["value"] == "v" * 1000


def test_a_waiting_read_sees_one_later_snapshot(cold):
    with Native(cold.node) as reader, Native(cold.node) as writer:
        with cold.stalled():
            streams = reader.submit([transaction(get(b"m-hot"), get(key(5000)))])
            cold.await_waiting(1)
            written = writer.call(TXN, b"".join(message(f2=message(f2=put_request(one, b"changed"))) for one in (b"m-hot", key(5000))))
        response = successful(reader.collect(streams)[0])
    assert response.count(b"changed") == 2 and revision_of(response) == revision_of(written)


def test_a_large_range_keeps_its_snapshot_while_it_waits(cold):
    with closing(GRPC(cold.node, windows=(65_535, 65_535))) as reader, Native(cold.node) as writer:
        streams = reader.submit([READS["large-range"]])
        while not streams[0].data:
            reader.receive()
        with cold.stalled():
            writer.call(DELETE_RANGE, span(0, KEYS)[1])
            for number in 0, streams[0].number:
                reader.output += frame(WINDOW_UPDATE, 0, number, (64 * MIB).to_bytes(4, "big"))
            wait_for("a waiting step", lambda: not reader.receive(0.01) and cold.metric("waiting_reads") == 1)
        cold.model.check(successful(reader.collect(streams)[0]), [*map(key, range(1000, 10_000))])


@each_protocol
def test_a_waiting_read_is_authorized_when_it_runs(cold, connect):
    root, alice = enable_users(cold.node.port)
    with closing(connect(cold.node, alice.token)) as connection:
        with cold.stalled():
            assert connection.collect(connection.submit([get(b"z")]))[0].text == DENIED
            streams = connection.submit([READS[name] for name in ("get", "range", "gets", "large-range")])
            cold.await_waiting(4)
            root.do("auth/user/revoke", name="alice", role="alice")
        assert [outcome.text for outcome in connection.collect(streams)] == [DENIED] * 4


def test_a_waiting_read_ends_at_its_deadline(cold):
    with Native(cold.node) as native, closing(GRPC(cold.node)) as grpc, cold.stalled():
        for method, body in READS["get"], READS["gets"], READS["large-range"]:
            native.socket.sendall(native.frame(method, 1, body, status=50))
            assert native.collect([1])[0].code == DEADLINE_EXCEEDED
            assert grpc.collect([grpc.start(PATHS[method], body, headers=[("grpc-timeout", "50m")])])[0].code == DEADLINE_EXCEEDED
        call = Caller(cold.node.port).send("kv/range", {"key": key(5000)}, **{"Grpc-Timeout": "50m"})
        assert json.load(call.getresponse())["code"] == DEADLINE_EXCEEDED


@pytest.mark.parametrize("connect, closes", [(Native, False), (GRPC, False), (GRPC, True)])
def test_canceled_reads_leave_the_queue(cold, connect, closes):
    with closing(connect(cold.node)) as connection, cold.stalled():
        streams = connection.submit([READS["range"]] * 100)
        cold.await_waiting(100)
        if closes:
            connection.close()
        elif connect is Native:
            connection.socket.sendall(b"".join(connection.frame(CANCEL, stream) for stream in streams))
            assert {outcome.code for outcome in connection.collect(streams)} == {CANCELED}
        else:
            for stream in streams:
                connection.reset(stream)
            connection.flush()
        # These are with the threads, of which one connection gets three quarters.
        cold.await_waiting(48)


def test_a_connection_cannot_fill_the_queue(cold):
    large = RANGE, message(f1=key(5000), f2=key(5001) + bytes(MIB))
    with Native(cold.node) as flooder, Native(cold.node) as other:
        with cold.stalled():
            streams = flooder.submit([large] * 20)
            assert [outcome.text for outcome in flooder.collect(streams[16:])] == [TOO_MANY] * 4
            own = other.submit([large])
            cold.await_waiting(17)
        assert not any(isinstance(outcome, StatusError) for outcome in flooder.collect(streams[:16]) + other.collect(own))
