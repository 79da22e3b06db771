"""Calls that share a gRPC connection. A call waits only for what its own client can end, and runs as soon as that has ended.

The client sends no frame that a test does not ask for, because any frame makes the server look at the waiting calls.
"""

import os
import random
import struct
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness import OK, RESOURCE_EXHAUSTED, grpc, wait_for
from harness.calls import SCHEMA, Message, call
from harness.clock import HOUR, Clock
from harness.frontends import BROKEN, OverGRPC, OverHTTP, wait_for_in_flight
from harness.grpc import Stream
from harness.launcher import Launcher, launching
from harness.node import Node
from harness.reading import KIB, MIB, Native, each_reactor, random_values, start
from harness.servers import LONG_REQUEST_TIMEOUT
from harness.testbed import during
from harness.web import metric
from replica.testbed import prefix

RANGE, RANGE_STREAM, PUT, SNAPSHOT = "KV.Range", "KV.RangeStream", "KV.Put", "Maintenance.Snapshot"
KEEP_ALIVE, WATCH = "Lease.LeaseKeepAlive", "Watch.Watch"
DEFAULT_WINDOW, VALUE_BYTES, LEASE = 65_535, 1_400_000, 7
# One value exceeds the 1 MiB that a connection may leave unread, and all four the 4 MiB up to which a Range needs no slot.
ONE_VALUE, ALL_VALUES = {"key": b"big/00000"}, prefix(b"big/")
SMALL = {"key": b"small", "value": b"value"}
BUDGET = 16 * MIB
# The server finds the budget exhausted after it has produced a chunk, and calls may leave 1 MiB and one response unread.
MEMORY_MAX = BUDGET + 2 * VALUE_BYTES + 2 * MIB
# Less than the 60 s after which the server resets an unread response, which would let the other calls run.
PATIENCE = 45


class Client(grpc.Connection):
    """Extends a stream's window only once `read` has been called for it."""

    def __init__(self, node: Node, window: int = DEFAULT_WINDOW, connection_window: int = grpc.WINDOW) -> None:
        super().__init__(node.port, timeout=PATIENCE, windows=(window, connection_window))
        self.is_connection_window_small = connection_window < grpc.WINDOW
        self.unread: dict[int, int] = {}
        # The server's settings are acknowledged before any test begins.
        self.begin(RANGE, {"key": b"absent"})
        self.wait(list(self.streams.values()))
        self.flush()

    def begin(self, method: str, request: Message, timeout_ms: int = 0) -> Stream:
        path, request_type, _, (is_client_stream, _) = SCHEMA.methods[method]
        headers = [("grpc-timeout", f"{timeout_ms}m")] if timeout_ms else []
        stream = self.start(path, SCHEMA.encode(request_type, request), not is_client_stream, headers)
        self.unread[stream.number] = 0
        return stream

    def blocked(self, method: str, request: Message, timeout_ms: int = 0) -> Stream:
        """Returns when the response has begun."""
        stream = self.begin(method, request, timeout_ms)
        while not self.unread[stream.number] and not stream.done:
            self.receive()
        return stream

    def read(self, stream: Stream) -> Stream:
        self.extend(stream.number, self.unread.pop(stream.number, 0))
        return stream

    def extend(self, number: int, size: int) -> None:
        if size:
            self.output += grpc.frame(grpc.WINDOW_UPDATE, 0, number, struct.pack(">I", size))

    def take_data(self, flags: int, number: int, payload: bytes) -> None:
        if self.is_connection_window_small:
            self.taken = 0
            self.extend(0, len(payload))
        if number in self.unread:
            self.unread[number] += len(payload)
        elif number in self.streams:
            self.extend(number, len(payload))
        super().take_data(flags, number, payload)

    def code(self, stream: Stream) -> int:
        self.wait([stream])
        return stream.code

    def is_waiting(self, stream: Stream) -> bool:
        for _ in during(0.1):
            self.receive(0.01)
        return stream.headers is None


def start_filled(launcher: Launcher, *flags: str, values: int = 4) -> Node:
    node = start(launcher, "--reactors=1", *LONG_REQUEST_TIMEOUT, *flags)
    with Native(node) as writer:
        writer.put_all(random_values(b"big/", values, VALUE_BYTES) | random_values(b"medium/", 1, 200 * KIB))
    with grpc.Connection(node.port) as connection:
        call(connection, "Lease.LeaseGrant", ID=LEASE, TTL=3_600)
    return node


@pytest.fixture(scope="module")
def nodes(tools: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[int, Node]]:
    """By their budgets."""
    with launching(tools, tmp_path_factory.mktemp("large")) as large, launching(tools, tmp_path_factory.mktemp("small")) as small:
        yield {size: start_filled(each, f"--max-client-buffer-bytes={size}") for size, each in ((256 * MIB, large), (BUDGET, small))}


def used(node: Node) -> Iterator[Node]:
    yield node
    wait_for_in_flight(node)
    wait_for("the budget to recover", lambda: memory(node) < BUDGET / 2)


@pytest.fixture
def node(nodes: dict[int, Node]) -> Iterator[Node]:
    yield from used(nodes[256 * MIB])


@pytest.fixture
def small_node(nodes: dict[int, Node]) -> Iterator[Node]:
    yield from used(nodes[BUDGET])


def memory(node: Node) -> float:
    return metric(node.url, "needletail_client_buffer_bytes")


def exhaust_budget(node: Node, client: Client, count: int = 32) -> list[Stream]:
    """The requests are sent together, so the server gets them before it charges the connection."""
    streams = [client.begin(RANGE_STREAM, ONE_VALUE) for _ in range(count)]
    assert client.code(client.begin(PUT, SMALL)) == OK
    wait_for("an exhausted budget", lambda: memory(node) >= BUDGET)
    return streams


# Calls that wait for unread responses


def cancel(client: Client, stream: Stream) -> None:
    client.reset(stream)


def extend_window(client: Client, stream: Stream) -> None:
    client.extend(stream.number, MIB)


def raise_initial_window(client: Client, _: Stream) -> None:
    client.output += grpc.frame(grpc.SETTINGS, 0, 0, struct.pack(">HI", 4, MIB))


@pytest.mark.parametrize("release", [cancel, extend_window, raise_initial_window])
@pytest.mark.parametrize("is_put_first", [True, False])
def test_call_runs_once_unread_bytes_are_released(node: Node, release: Callable[[Client, Stream], None], is_put_first: bool) -> None:
    with Client(node) as client:
        unread = client.blocked(RANGE, ONE_VALUE)
        if is_put_first:
            put = client.begin(PUT, SMALL)
            assert client.is_waiting(put)
            release(client, unread)
        else:
            release(client, unread)
            put = client.begin(PUT, SMALL)
        assert client.code(put) == OK


def test_call_runs_after_the_deadline_of_an_unread_response(clocked_launcher: Launcher, clock: Clock) -> None:
    with Client(start_filled(clocked_launcher)) as client:
        unread = client.blocked(RANGE, ONE_VALUE, timeout_ms=HOUR * 1_000)
        put = client.begin(PUT, SMALL)
        assert client.is_waiting(put)
        clock.advance(HOUR)
        assert client.code(put) == OK
        assert (unread.code, unread.message) == (BROKEN, "reset with 8")


def test_small_range_streams_count_as_unread_responses(node: Node) -> None:
    """They take no slot, so nothing else bounds them."""
    with Client(node) as client:
        streams = [client.begin(RANGE_STREAM, prefix(b"medium/")) for _ in range(20)]
        assert client.is_waiting(streams[-1])
        assert [client.code(client.read(stream)) for stream in streams] == [OK] * 20


def test_call_runs_when_the_budget_recovers(small_node: Node) -> None:
    with Client(small_node) as client:
        client.blocked(RANGE, prefix(b"medium/"))
        with Client(small_node) as other:
            exhaust_budget(small_node, other)
            put = client.begin(PUT, SMALL)
            assert client.is_waiting(put)
        assert client.code(put) == OK


# Responses that hold a slot


@pytest.mark.parametrize(("method", "body", "count"), [
    (RANGE, ALL_VALUES, 1), (RANGE_STREAM, ALL_VALUES, 48), (RANGE_STREAM, ONE_VALUE, 1), (SNAPSHOT, {}, 4)],
    ids=["range", "all-slots", "last-chunk", "snapshots"])
def test_writes_and_renewals_run_beside_unread_streams(node: Node, method: str, body: Message, count: int) -> None:
    # With so small a window, the first parts of four snapshots exceed 1 MiB.
    with Client(node, window=64) as client:
        streams = [client.blocked(method, body) for _ in range(count)]
        assert client.code(client.read(client.begin(PUT, SMALL))) == OK
        assert client.wait_message(client.read(client.begin(KEEP_ALIVE, {"ID": LEASE})), PATIENCE)
        assert not any(stream.done for stream in streams)


@each_reactor
def test_call_overtakes_a_range_that_no_window_slows_down(launcher: Launcher, reactor: str) -> None:
    # The sockets hold only a small part of this range.
    node = start_filled(launcher, f"--reactor={reactor}", values=24)
    with OverGRPC(node) as client:
        client.limit_buffer()
        large = client.send(RANGE_STREAM, ALL_VALUES)
        while not client.streams[large.number].headers:
            client.read()
        small = client.send(RANGE, {"key": b"absent"})
        while small.code is None:
            client.read(64 * KIB)
        assert large.code is None and len(client.streams[large.number].messages) < 16


def test_ranges_stay_within_the_budget_and_complete_in_order(small_node: Node) -> None:
    with Client(small_node) as client:
        streams = exhaust_budget(small_node, client)
        for stream in streams:
            assert memory(small_node) <= MEMORY_MAX
            assert client.code(client.read(stream)) == OK


def test_range_runs_while_another_client_exhausts_the_budget(small_node: Node) -> None:
    with Client(small_node) as other, Client(small_node) as client:
        exhaust_budget(small_node, other)
        first, second = client.blocked(RANGE, ALL_VALUES), client.read(client.begin(RANGE_STREAM, ONE_VALUE))
        assert client.is_waiting(second)
        client.reset(first)
        assert client.code(second) == OK


def test_ranges_that_wait_for_memory_lose_their_slots_to_other_clients(small_node: Node) -> None:
    with Client(small_node) as first, Client(small_node) as second, Client(small_node) as client:
        for holder in (first, second):
            exhaust_budget(small_node, holder)
        assert client.code(client.read(client.begin(RANGE, ALL_VALUES))) == OK


# Everything at once

# A method, its request, and whether its response holds a slot or has a limit of its own.
KINDS = [
    *[(PUT, SMALL, False), (RANGE, {"key": b"small"}, False), (KEEP_ALIVE, {"ID": LEASE}, False)] * 2,
    (WATCH, {"create_request": ALL_VALUES | {"start_revision": 1}}, True),
    (RANGE, ONE_VALUE, False),
    (RANGE_STREAM, prefix(b"medium/"), False),
    (RANGE, ALL_VALUES, True),
    *[(RANGE_STREAM, ONE_VALUE, True)] * 8,
]


class Round:
    """Random calls, each with a fate. The client reads it, cancels it, lets it expire, or leaves it unread until the end."""

    def __init__(self, client: Client, chance: random.Random) -> None:
        self.client = client
        self.fates: dict[Stream, tuple[str, str]] = {}
        # Only these are sure to end while other streams are unread, because they never wait for memory.
        self.small: list[Stream] = []
        kinds = [*chance.choices(KINDS, k=chance.choice([3, 6, 45])), (SNAPSHOT, {}, True)]
        chance.shuffle(kinds)
        for method, request, may_stay_unread in kinds:
            fate = chance.choice(["read", "read", "cancel at once", "cancel", "cancel", "expire"] + ["keep"] * 9 * may_stay_unread)
            stream = client.begin(method, request, chance.randint(1, 200) if fate == "expire" else 0)
            self.fates[stream] = (method, fate)
            if fate == "cancel at once":
                client.reset(stream)
            elif fate == "read":
                client.read(stream)
                self.small += [stream] * (method in (PUT, KEEP_ALIVE) or request.get("key") == b"small")
            if chance.random() < 0.2:
                client.flush()

    def run_until_ended(self, streams: list[Stream]) -> None:
        while True:
            for stream, (method, fate) in self.fates.items():
                is_satisfied = method in (WATCH, KEEP_ALIVE) and stream.messages
                if is_satisfied or (fate == "cancel" and stream.headers):
                    self.client.reset(stream)
            if not (left := [self.fates[stream] for stream in streams if stream.number in self.client.streams]):
                return self.client.flush()
            assert self.client.receive(PATIENCE), f"these calls hang: {left}"

    def finish(self, chance: random.Random) -> None:
        for stream, (method, fate) in self.fates.items():
            if fate == "keep" and chance.random() < 0.8:
                self.client.reset(stream)
            elif fate == "keep":
                self.fates[self.client.read(stream)] = (method, "read")
        self.run_until_ended(list(self.fates))
        for stream, (method, fate) in self.fates.items():
            # A snapshot that is canceled before its first part keeps its slot for a while.
            if fate == "read" and (method, stream.code) != (SNAPSHOT, RESOURCE_EXHAUSTED):
                assert stream.code in (OK, None) and stream.messages, (method, stream.code, stream.message)


FIRST_SEED = int(os.environ.get("NEEDLETAIL_SEED", 1))


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + 3 * int(os.environ.get("NEEDLETAIL_SEEDS", 1))))
def test_every_call_of_a_random_mix_ends(small_node: Node, seed: int) -> None:
    chance = random.Random(seed)
    window, connection_window = chance.choice([16 * KIB, DEFAULT_WINDOW]), chance.choice([DEFAULT_WINDOW, grpc.WINDOW])
    with Client(small_node, window, connection_window) as client:
        for _ in range(6):
            calls = Round(client, chance)
            calls.run_until_ended(calls.small)
            assert memory(small_node) <= MEMORY_MAX
            calls.finish(chance)


# The log


def test_deadline_during_a_large_response_is_logged_at_debug_level(clocked_launcher: Launcher, clock: Clock) -> None:
    node = start_filled(clocked_launcher, "--log-level=debug", values=8)
    with OverHTTP(node) as client:
        client.limit_buffer()
        client.send(RANGE, ALL_VALUES, HOUR * 1_000)
        wait_for("the response to begin", lambda: client.socket.recv(1))
        clock.advance(HOUR)
        wait_for_in_flight(node)
    lines = wait_for("the log", lambda: [line.lower() for line in node.output().splitlines() if "a range response was aborted" in line])
    assert len(lines) == 1 and "debug" in lines[0], lines
