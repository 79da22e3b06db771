"""An upstream that breaks the protocol once. The replica logs that, serves no wrong data, and recovers."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from harness import message
from harness.calls import SCHEMA, Message, call
from harness.grpc import Connection
from harness.testbed import wait_for
from replica.mock import CLUSTER_ID, DELETE, Fault, MockUpstream, encode, framed
from replica.testbed import ALL, FIRST_COPY_DISTANCE, KEY, Replica, ReplicaTestbed

COPYING, UNAVAILABLE = "taking a base copy of the upstream", "the upstream is unavailable"
# A length prefix just above the replica's limit, and the beginning of such a message.
OVERSIZED = b"\0" + ((256 << 20) + 1).to_bytes(4) + bytes(100)
# A field that is longer than its message.
TRUNCATED = b"\x0a\x7fx"


@pytest.fixture
def mock() -> Iterator[MockUpstream]:
    with closing(MockUpstream()) as upstream:
        upstream.put(b"first", b"1")
        upstream.put(KEY, b"old")
        yield upstream


@pytest.fixture
def replica(testbed: ReplicaTestbed, mock: MockUpstream) -> Replica:
    started = testbed.replica(mock.port)
    wait_for("the replica's watch", lambda: mock.watches)
    return started


def assert_recovers(replica: Replica, mock: MockUpstream) -> None:
    with Connection(replica.port) as connection:
        response = call(connection, "KV.Range", **ALL)
    assert (response["kvs"], response["header"]["revision"]) == (list(mock.pairs().values()), mock.revision)
    assert not mock.faults, "the fault was not sent"


def wrong_event(type: int = 0, header: Message | None = None, **fields: Any) -> Fault:
    """The event gets a wrong value too, which would show if the replica applied it."""

    def fault(response: Message) -> bytes:
        pair = response["events"][0]["kv"] | {"value": b"wrong"} | fields
        return encode("Watch", {"header": response["header"] | (header or {}), "events": [{"type": type, "kv": pair}]})

    return fault


def with_field(number: int, value: bytes) -> Fault:
    """A valid header, and then this field."""
    return lambda response: framed(message(f1=SCHEMA.encode("ResponseHeader", response["header"]), **{f"f{number}": value}))


WATCH_FAULTS: dict[str, tuple[Fault, str, str]] = {
    "gap": (lambda _: b"", "resuming the watch after a gap", "expected"),
    "old-revision": (wrong_event(mod_revision=2), COPYING, "sent revision 2 after 3"),
    "skipped-version": (wrong_event(version=3), COPYING, "does not follow"),
    "deletion-of-a-missing-key": (wrong_event(DELETE, key=b"missing"), COPYING, "does not exist"),
    "malformed-event": (with_field(11, TRUNCATED), COPYING, "malformed"),
    "malformed-response": (lambda _: framed(TRUNCATED), UNAVAILABLE, "malformed"),
    "oversized": (lambda _: OVERSIZED, COPYING, "too large"),
    "another-cluster": (wrong_event(header={"cluster_id": CLUSTER_ID + 1}), UNAVAILABLE, "cluster ID mismatch"),
}


@pytest.mark.parametrize("name", WATCH_FAULTS)
def test_watch_response(testbed: ReplicaTestbed, mock: MockUpstream, replica: Replica, name: str) -> None:
    fault, *logged = WATCH_FAULTS[name]
    watch = testbed.watch(replica)
    with mock.lock:
        mock.faults["Watch"] = fault
        mock.put(KEY, b"new")
        mock.put(b"last", b"1")
    replica.wait_for_log(*logged)
    assert_recovers(replica, mock)
    if COPYING in logged:
        assert (watch.to_end(), watch.compact_revision) == ([], mock.revision + 1)
    else:
        assert watch.through(mock.revision) == mock.events[-2:]


def test_gap_that_the_next_watch_has_too_causes_a_copy(testbed: ReplicaTestbed, mock: MockUpstream, replica: Replica) -> None:
    def omit_revision(response: Message) -> bytes:
        events = [event for event in response["events"] if event["kv"]["mod_revision"] != 4]
        if response["events"][0]["kv"]["mod_revision"] >= 4:
            mock.faults["Watch"] = omit_revision
        return encode("Watch", response | {"events": events})

    watch = testbed.watch(replica)
    with mock.lock:
        mock.faults["Watch"] = omit_revision
        mock.put(KEY, b"new")
        mock.put(b"last", b"1")
    replica.wait_for_log(COPYING, "sent revision 5 after 3")
    assert_recovers(replica, mock)
    assert (watch.to_end(), watch.compact_revision) == ([], mock.revision + 1)


def test_stored_revision_differs_after_a_reconnection(mock: MockUpstream, replica: Replica) -> None:
    """This is the only sign of a restore whose lower revision no probe has seen."""
    replica.disconnect()
    mock.events[-1]["kv"]["value"] = b"rewritten"
    mock.put(b"last", b"1")
    replica.reconnect()
    replica.wait_for_log("the upstream was restored from a backup", "revision 3 differs")
    replica.wait_for_log(COPYING, "was restored")
    assert_recovers(replica, mock)


def wrong_page(**fields: Any) -> Fault:
    return lambda page: encode("Range", page | {"kvs": [pair | {"value": b"wrong"} | fields for pair in page["kvs"]]})


PAGE_FAULTS: dict[str, tuple[Fault, str]] = {
    "duplicate-key": (wrong_page(key=KEY), "not in order"),
    "future-key": (wrong_page(mod_revision=99), "newer than revision"),
    "endless": (lambda page: encode("Range", page | {"kvs": [], "more": True}), "no progress"),
    "malformed": (with_field(2, TRUNCATED), "malformed"),
    # The replica asks for a smaller page, which is not worth a line.
    "oversized": (lambda _: OVERSIZED, "installed a base copy"),
}


@pytest.mark.parametrize("name", PAGE_FAULTS)
def test_page_of_the_base_copy(testbed: ReplicaTestbed, mock: MockUpstream, name: str) -> None:
    # The first base copy then has both keys of the fixture.
    for _ in range(FIRST_COPY_DISTANCE):
        mock.put(b"later", b"1")
    mock.faults["Range"], logged = PAGE_FAULTS[name]
    replica = testbed.plan_replica(mock.port)
    replica.start()
    assert wait_for("a serializable read", lambda: replica.read_local(KEY)).value == b"old"
    replica.wait_for_log(logged)
    assert_recovers(replica, mock)


PROBE_FAULTS: dict[str, tuple[Fault, str]] = {
    "malformed": (lambda _: framed(TRUNCATED), "malformed"),
    "no-header": (lambda _: framed(b""), "malformed"),
    "negative-revision": (lambda response: encode("Txn", {"header": response["header"] | {"revision": -1}}), "malformed"),
    "another-cluster": (lambda response: encode("Txn", {"header": response["header"] | {"cluster_id": 1}}), "cluster ID mismatch"),
}


@pytest.mark.parametrize("name", PROBE_FAULTS)
def test_probe_response(mock: MockUpstream, replica: Replica, name: str) -> None:
    with mock.lock:
        mock.faults["Txn"], logged = PROBE_FAULTS[name]
        mock.put(KEY, b"new")
    replica.wait_for_log(UNAVAILABLE, logged)
    assert_recovers(replica, mock)
    assert replica.copies() == 1


@pytest.mark.soak
def test_silent_watch_makes_no_read_stale(mock: MockUpstream, replica: Replica) -> None:
    """Probes still succeed, and show that an event is due."""
    mock.faults["Watch"] = lambda _: b""
    mock.put(KEY, b"new")
    assert replica.read(KEY) == b"new"
    replica.wait_for_log("the upstream is slow")
    assert replica.copies() == 1


@pytest.mark.soak
def test_backlog_that_never_arrives_is_copied(mock: MockUpstream, replica: Replica) -> None:
    """etcd sends nothing while it reads a large backlog, and begins again for each new watch."""

    def withhold(_: Message) -> bytes:
        if replica.copies() == 1:
            mock.faults["Watch"] = withhold
        return b""

    mock.faults["Watch"] = withhold
    mock.put(KEY, b"new")
    assert replica.read(KEY) == b"new"
    replica.wait_for_log(COPYING, "the watch makes no progress")


def test_write_without_a_response_is_not_sent_again(mock: MockUpstream, replica: Replica) -> None:
    def fall_silent(_: Message) -> bytes:
        mock.silence()
        return b""

    mock.faults["Put"] = fall_silent
    assert replica.put(KEY, b"once", timeout=60).status == 503
    # An overdue probe causes new connections, even to the only URL.
    replica.wait_for_log("the upstream is slow")
    replica.write(b"last")
    assert_recovers(replica, mock)
    assert [event["kv"]["value"] for event in mock.events].count(b"once") == 1
