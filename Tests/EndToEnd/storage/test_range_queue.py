"""Large ranges share a reactor's slots through one bounded queue. A client that reads is delayed, not rejected."""

import resource
import select
import selectors
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from harness import OK, RESOURCE_EXHAUSTED, UNAVAILABLE, wait_for
from harness.calls import Message
from harness.clock import HOUR, Clock
from harness.frontends import (
    BROKEN, DEADLINE_EXCEEDED, FRONTENDS, PERMISSION_DENIED, Call, Connect, Counts, Frontend, OverGRPC, OverHTTP, OverNative,
    each_binary_frontend, each_frontend, wait_for_in_flight)
from harness.launcher import Launcher, launching
from harness.node import Node
from harness.reading import KIB, MIB, Native, each_reactor, random_values, start
from harness.servers import LONG_REQUEST_TIMEOUT
from harness.testbed import STABLE_ELECTION_TIMEOUT, TIMEOUT, Testbed, during
from harness.users import enable_users
from harness.web import metric
from replica.testbed import prefix, revision

SLOTS, SLOTS_PER_CONNECTION, PLACES_PER_CONNECTION = 64, 48, 1_024
# With a test's clock, the server checks the ranges at this interval. A response loses its slot after ten checks without a read.
CHECK_SECONDS, UNREAD_CHECKS = HOUR // 10, 10
RANGE, RANGE_STREAM = "KV.Range", "KV.RangeStream"
VALUE_BYTES = 10_000
# 5 MB, which exceeds the 4 MiB up to which a range needs no slot.
LIST, LIST_KEYS = prefix(b"m/a/"), 500
# Twice as much, so that the sockets of a client that does not read cannot hold it.
LONG_LIST, LONG_LIST_KEYS = prefix(b"m/"), 1_000
FLAGS = ("--reactors=1", "--bcrypt-cost=4", "--grpc-keepalive-interval=0")


def fill(node: Node) -> Node:
    with Native(node) as writer:
        writer.put_all(random_values(b"m/a/", LIST_KEYS, VALUE_BYTES) | random_values(b"m/b/", LONG_LIST_KEYS - LIST_KEYS, VALUE_BYTES))
    return node


def start_filled(launcher: Launcher, *flags: str) -> Node:
    return fill(start(launcher, *FLAGS, *LONG_REQUEST_TIMEOUT, *flags))


@pytest.fixture(scope="module")
def shared_node(tools: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """No test advances its clock, so no response loses its slot."""
    folder = tmp_path_factory.mktemp("queue")
    with launching(tools, folder, Clock(folder)) as launcher:
        yield start_filled(launcher)


@pytest.fixture
def node(shared_node: Node) -> Iterator[Node]:
    """A slot that one test leaks fails the next one that holds all slots."""
    yield shared_node
    wait_for_in_flight(shared_node)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as created:
        yield created


def is_readable(client: Frontend) -> bool:
    poll = select.poll()
    poll.register(client.socket, select.POLLIN)
    return bool(poll.poll(0))


def is_pending(client: Frontend, call: Call) -> bool:
    while call.code is None and is_readable(client):
        client.read()
    return call.code is None


@contextmanager
def repeating(action: Callable[[], None], pause: float) -> Iterator[None]:
    """Repeats the action in a thread."""
    is_done = threading.Event()

    def run() -> None:
        while not is_done.wait(pause):
            action()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            is_done.set()
            running.result()


@contextmanager
def holding_slots(node: Node, count: int = SLOTS, token: str = "") -> Iterator[Callable[[], None]]:
    """Holds slots with gRPC ranges that are not read. None may lose its slot. The result reads a little of each."""
    with ExitStack() as stack:
        # One connection cannot take all slots.
        holders = [stack.enter_context(OverGRPC(node, token)) for _ in range(16)]
        for holder in holders:
            holder.limit_windows(KIB)
        calls = [holders[number % len(holders)].send(RANGE, LONG_LIST) for number in range(count)]
        streams = [stream for holder in holders for stream in holder.streams.values()]

        def read_a_little() -> None:
            for holder in holders:
                holder.extend_windows(KIB)
                while holder.pending and is_readable(holder):
                    holder.read()

        def have_begun() -> bool:
            read_a_little()
            return all(stream.headers for stream in streams)

        wait_for(f"{count} responses to begin", have_begun)
        assert not [call for call in calls if call.code is not None]
        yield read_a_little
        read_a_little()
        assert not [call for call in calls if call.code is not None]


def check_ranges(node: Node, clock: Clock) -> Counts:
    """Makes the server check its ranges once. The response to a later request shows that its only reactor has done so."""
    clock.advance(CHECK_SECONDS)
    return Counts(node)


def queue_on_each_frontend(node: Node, stack: ExitStack, token: str = "") -> list[tuple[Frontend, Call]]:
    """All slots must be held."""
    clients = [stack.enter_context(connect(node, token)) for connect in FRONTENDS]
    queued: list[tuple[Frontend, Call]] = [(client, client.send(RANGE, LIST)) for client in clients]
    wait_for_in_flight(node, Range=SLOTS + len(queued))
    return queued


def list_at_once(node: Node, connect: Connect, connections: int, each: int = 1) -> Counter[str]:
    """Counts the outcomes. The responses are compared as bytes, because decoding would keep the clients from reading."""
    with connect(node) as client:
        alone = client.call(RANGE, LIST)
    assert len(alone.pairs()) == LIST_KEYS
    expected = b"".join(alone.parts)
    outcomes: Counter[str] = Counter()
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        for client in [stack.enter_context(connect(node)) for _ in range(connections)]:
            client.limit_buffer()
            selector.register(client.socket, selectors.EVENT_READ, client)
        # The server finds all requests at once, and cannot blame a client that is still sending for not reading.
        node.send_signal(signal.SIGSTOP)
        try:
            for key in selector.get_map().values():
                for _ in range(each):
                    key.data.send(RANGE, LIST)
        finally:
            node.send_signal(signal.SIGCONT)
        longest = 0.0
        while selector.get_map():
            ready = selector.select(TIMEOUT)
            assert ready, f"the server stalled after {outcomes}"
            began = time.monotonic()
            for key, _ in ready:
                calls = list(key.data.pending.values())
                key.data.read()
                outcomes.update(
                    call.error or ("complete" if b"".join(call.parts) == expected else "wrong") for call in calls if call.code is not None)
                if not key.data.pending:
                    selector.unregister(key.fileobj)
            longest = max(longest, time.monotonic() - began)
    # The server aborts a response that is unread for 2 s. After a failure, this shows whether the clients were that slow.
    print(f"reading each ready socket once took up to {longest:.1f} s")
    return outcomes


# Waiting for a slot


@each_frontend
def test_herd_larger_than_the_slots_completes(node: Node, connect: Connect) -> None:
    assert list_at_once(node, connect, SLOTS + 16) == {"complete": SLOTS + 16}


def test_grpc_connection_with_more_ranges_than_its_slots_completes(node: Node) -> None:
    assert list_at_once(node, OverGRPC, 1, SLOTS_PER_CONNECTION + 8) == {"complete": SLOTS_PER_CONNECTION + 8}


@each_frontend
def test_small_range_is_served_while_all_slots_are_held(node: Node, connect: Connect) -> None:
    with holding_slots(node), connect(node) as client:
        for limit in (1, 5, 300):
            assert len(client.call(RANGE, LIST | {"limit": limit}).pairs()) == limit
        assert len(client.call(RANGE, LIST | {"keys_only": True}).pairs()) == LIST_KEYS


def test_long_scan_with_a_small_response_is_served_while_all_slots_are_held(node: Node, stack: ExitStack) -> None:
    keys = 40_000
    with Native(node) as writer:
        writer.put_all(random_values(b"scan/", keys, 1))
    with holding_slots(node):
        for connect in FRONTENDS:
            # The filter rejects every key.
            call = stack.enter_context(connect(node)).call(RANGE, prefix(b"scan/") | {"max_mod_revision": 1})
            assert (call.code, call.pairs()) == (OK, [])


@each_binary_frontend
@pytest.mark.parametrize("method", [RANGE, RANGE_STREAM])
def test_small_range_overtakes_a_waiting_one_on_its_connection(node: Node, connect: Connect, method: str) -> None:
    with connect(node) as client:
        with holding_slots(node):
            large = client.send(method, LIST)
            for limit in (1, 5, 300):
                assert len(client.call(method, LIST | {"limit": limit}).pairs()) == limit
            assert is_pending(client, large)
        assert len(client.wait(large).pairs()) == LIST_KEYS


def test_http_requests_pipelined_behind_a_waiting_range_follow_it(node: Node) -> None:
    with OverHTTP(node) as client:
        with holding_slots(node):
            calls = [client.send(RANGE, LIST)]
            wait_for_in_flight(node, Range=SLOTS + 1)
            calls += [client.send(RANGE, LIST | {"limit": limit}) for limit in (1, 0, 2)]
            assert all(is_pending(client, calls[0]) for _ in during(0.1))
        assert [len(client.wait(call).pairs()) for call in calls] == [LIST_KEYS, 1, LIST_KEYS, 2]


def test_connections_take_turns(node: Node) -> None:
    with holding_slots(node, SLOTS - 1), OverGRPC(node) as greedy, OverNative(node) as other:
        with holding_slots(node, 1):
            first, *rest = (greedy.send(RANGE, LONG_LIST) for _ in range(4))
            wait_for_in_flight(node, Range=SLOTS + 4)
            greedy.limit_buffer()
            late = other.send(RANGE, LIST)
            wait_for_in_flight(node, Range=SLOTS + 5)
        # In order of arrival, `late` would run only after the unread `rest` had lost the one free slot.
        assert [greedy.wait(first).code, other.wait(late).code, *(greedy.wait(call).code for call in rest)] == [OK] * 5


@each_binary_frontend
def test_full_queue_rejects_a_request_without_waiting(node: Node, connect: Connect) -> None:
    # A request takes another place for each KiB.
    request, fitting = LIST | {"range_end": LIST["range_end"] + bytes(15 * KIB)}, PLACES_PER_CONNECTION // 16
    with holding_slots(node), connect(node) as client, connect(node) as other:
        *_, last = (client.send(RANGE, request) for _ in range(fitting + 1))
        assert client.wait(last).code == RESOURCE_EXHAUSTED and "too many large ranges" in last.error
        # One connection cannot fill the queue for others.
        other.send(RANGE, LIST)
        wait_for_in_flight(node, Range=SLOTS + fitting + 1)


def test_full_reactor_rejects_requests_of_every_frontend(node: Node, stack: ExitStack) -> None:
    request, fitting = LIST | {"range_end": LIST["range_end"] + bytes((PLACES_PER_CONNECTION - 1) * KIB)}, 16
    with holding_slots(node):
        for _ in range(fitting):
            stack.enter_context(OverNative(node)).send(RANGE, request)
        wait_for_in_flight(node, Range=SLOTS + fitting)
        for connect in FRONTENDS:
            client = stack.enter_context(connect(node))
            rejected = client.call(RANGE, LIST)
            assert rejected.code == RESOURCE_EXHAUSTED and "too many large ranges" in rejected.error
            assert len(client.call(RANGE, LIST | {"limit": 1}).pairs()) == 1


# Losing a slot


def test_unread_responses_lose_their_slots_to_waiting_requests(clocked_launcher: Launcher, clock: Clock, stack: ExitStack) -> None:
    node = start_filled(clocked_launcher)
    windowless = OverGRPC(node)
    windowless.limit_windows(KIB)
    clients = [*((connect(node), RANGE) for connect in FRONTENDS), (windowless, RANGE)]
    clients += [(connect(node), RANGE_STREAM) for connect in (OverGRPC, OverNative)]
    for client, _ in clients:
        stack.enter_context(client).limit_buffer()
    unread = [(client, client.send(method, LONG_LIST)) for client, method in clients]
    wait_for_in_flight(node, Range=4, RangeStream=2)
    with holding_slots(node, SLOTS - len(unread)) as read_a_little, OverGRPC(node) as waiter:
        waiter.limit_windows(KIB)
        for _ in unread:
            waiter.send(RANGE, LONG_LIST)
        wait_for_in_flight(node, Range=SLOTS + 4, RangeStream=2)

        def have_lost_their_slots() -> bool:
            read_a_little()
            waiter.extend_windows(KIB)
            while is_readable(waiter):
                waiter.read()
            return check_ranges(node, clock).in_flight == {"Range": SLOTS}

        wait_for("the unread responses to lose their slots", have_lost_their_slots)
    for client, call in unread:
        assert client.wait(call).code in (BROKEN, RESOURCE_EXHAUSTED)


def test_slow_readers_keep_their_slots(clocked_launcher: Launcher, clock: Clock, stack: ExitStack) -> None:
    node = start_filled(clocked_launcher)
    readers = [stack.enter_context(connect(node)) for connect in FRONTENDS]
    with holding_slots(node, SLOTS - len(readers)) as read_a_little, OverNative(node) as waiter:
        for reader in readers:
            reader.limit_buffer()
        calls = [reader.send(RANGE, LONG_LIST) for reader in readers]
        wait_for_in_flight(node, Range=SLOTS)
        waiting = waiter.send(RANGE, LIST)
        wait_for_in_flight(node, Range=SLOTS + 1)
        for _ in range(2 * UNREAD_CHECKS):
            read_a_little()
            for reader in readers:
                reader.read(64 * KIB)
            check_ranges(node, clock)
        assert is_pending(waiter, waiting)
        for reader, call in zip(readers, calls):
            assert len(reader.wait(call).pairs()) == LONG_LIST_KEYS
        assert len(waiter.wait(waiting).pairs()) == LIST_KEYS


# Leaving the queue


@each_binary_frontend
def test_canceled_request_leaves_the_queue(node: Node, connect: Connect) -> None:
    with connect(node) as client:
        with holding_slots(node):
            before = Counts(node)
            canceled, kept = client.send(RANGE, LIST), client.send(RANGE, LIST)
            wait_for_in_flight(node, Range=SLOTS + 2)
            client.cancel(canceled)
            wait_for_in_flight(node, Range=SLOTS + 1)
            assert Counts(node).handled - before.handled == {("Range", "Canceled"): 1}
        assert len(client.wait(kept).pairs()) == LIST_KEYS


@each_frontend
def test_expired_request_leaves_the_queue(clocked_launcher: Launcher, clock: Clock, connect: Connect) -> None:
    node = start_filled(clocked_launcher)
    with connect(node) as client:
        with holding_slots(node):
            before = Counts(node)
            expiring = client.send(RANGE, LIST, timeout_ms=HOUR * 1_000)
            wait_for_in_flight(node, Range=SLOTS + 1)
            clock.advance(HOUR)
            assert client.wait(expiring).code == DEADLINE_EXCEEDED
            wait_for_in_flight(node, Range=SLOTS)
            assert Counts(node).handled - before.handled == {("Range", "DeadlineExceeded"): 1}
        assert len(client.call(RANGE, LIST).pairs()) == LIST_KEYS


# A close takes the 5 s that a half-closed connection is given.
@pytest.mark.parametrize("disconnect", [Frontend.reset, pytest.param(Frontend.close, marks=pytest.mark.soak)])
def test_disconnected_request_leaves_the_queue(node: Node, stack: ExitStack, disconnect: Callable[[Frontend], None]) -> None:
    with holding_slots(node):
        before = Counts(node)
        for client, _ in queue_on_each_frontend(node, stack):
            disconnect(client)
        wait_for_in_flight(node, Range=SLOTS)
        assert Counts(node).handled - before.handled == {("Range", "Canceled"): len(FRONTENDS)}


@each_reactor
def test_shutdown_fails_waiting_ranges(clocked_launcher: Launcher, stack: ExitStack, reactor: str) -> None:
    node = start_filled(clocked_launcher, f"--reactor={reactor}", "--stop-timeout=60000")
    with holding_slots(node):
        queued = queue_on_each_frontend(node, stack)
        node.send_signal(signal.SIGTERM)
        assert [client.wait(call).code for client, call in queued] == [UNAVAILABLE] * len(queued)
    stack.close()
    assert node.wait() == 0


# After the wait


def test_range_that_waited_on_a_follower_sees_an_earlier_write(
    tools: Path, tmp_path: Path, clock: Clock, stack: ExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in clock.variables.items():
        monkeypatch.setenv(name, value)
    testbed = stack.enter_context(Testbed(tools / "needletail", tmp_path / "members"))
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    leader, follower, _ = testbed.bootstrap(3)
    fill(leader)
    with holding_slots(follower):
        # The slots become free before the follower has the write.
        follower.relay.delay = 0.5
        written = revision(leader.write(b"m/a/new"))
        queued = queue_on_each_frontend(follower, stack)
    for client, call in queued:
        assert int(client.wait(call).pairs()[-1]["mod_revision"]) == written
    with holding_slots(follower):
        # This time the ranges wait for the leader and then for a slot.
        follower.relay.delay = 0
        written = revision(leader.write(b"m/a/new"))
        queued = queue_on_each_frontend(follower, stack)
        follower.read(b"any")
        assert all(is_pending(client, call) for client, call in queued)
    for client, call in queued:
        assert int(client.wait(call).pairs()[-1]["mod_revision"]) == written


def test_range_that_waited_is_authorized_when_it_runs(clocked_launcher: Launcher, stack: ExitStack) -> None:
    node = start_filled(clocked_launcher)
    root, alice = enable_users(node.port)
    with holding_slots(node, token=root.token):
        queued = queue_on_each_frontend(node, stack, alice.token)
    assert [len(client.wait(call).pairs()) for client, call in queued] == [LIST_KEYS] * len(queued)
    with holding_slots(node, token=root.token):
        queued = queue_on_each_frontend(node, stack, alice.token)
        root.do("auth/role/revoke", role="alice", key=b"m", range_end=b"n")
    assert [client.wait(call).code for client, call in queued] == [PERMISSION_DENIED] * len(queued)
    wait_for_in_flight(node)


# The end of a RangeStream


@each_binary_frontend
@pytest.mark.parametrize("options", [{}, {"sort_order": 2}], ids=["ascending", "descending"])
def test_message_with_the_last_pair_has_header_more_and_count(node: Node, connect: Connect, options: Message) -> None:
    with connect(node) as client:
        # A chunk of 256 KiB is full with its 27th pair.
        for limit in (1, 26, 27, 28, 53, 54, 55, LIST_KEYS - 1, LIST_KEYS):
            request = LIST | options | {"limit": limit}
            [whole], streamed = client.call(RANGE, request).messages(), client.call(RANGE_STREAM, request)
            *earlier, last = streamed.messages()
            assert all(list(message) == ["kvs"] for message in earlier) and "kvs" in last
            assert (last["header"], last.get("more", False), last["count"]) == (whole["header"], limit < LIST_KEYS, LIST_KEYS)
            # pytest would take minutes to print the difference.
            is_equal = streamed.pairs() == whole["kvs"]
            assert is_equal, f"limit {limit}"


# At full scale


@pytest.fixture
def many_descriptors() -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 4_096)), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.soak
@each_reactor
def test_700_waiting_ranges_of_one_native_connection_complete(clocked_launcher: Launcher, reactor: str) -> None:
    """They are more than half of the deferred responses that a connection may have, above which it stays paused."""
    node = start_filled(clocked_launcher, f"--reactor={reactor}")
    with OverNative(node) as client:
        expected = client.call(RANGE, LIST).parts
        with holding_slots(node):
            calls = [client.send(RANGE, LIST) for _ in range(700)]
            wait_for_in_flight(node, Range=SLOTS + len(calls))
        for call in calls:
            is_complete = client.wait(call).parts == expected
            assert is_complete, call
            call.parts.clear()


@pytest.mark.soak
@pytest.mark.alone
@pytest.mark.usefixtures("many_descriptors")
@each_frontend
@pytest.mark.parametrize("reactors", [1, 4])
def test_1000_clients_list_within_the_memory_budget(launcher: Launcher, connect: Connect, reactors: int) -> None:
    budget = 64 * MIB
    node = start_filled(launcher, f"--max-client-buffer-bytes={budget}", f"--reactors={reactors}")
    counted, resident = [0.0], [node.memory("RssAnon")]
    began = time.monotonic()
    with (repeating(lambda: counted.append(metric(node.url, "needletail_client_buffer_bytes")), 0.02),
          repeating(lambda: resident.append(node.memory("RssAnon")), 0.02)):
        outcomes = list_at_once(node, connect, 1_000)
    # This also counts the peaks between two samples.
    exhausted = metric(node.url, "needletail_client_buffer_exhausted_total")
    print(f"\n{connect.__name__}, {reactors} reactors: {time.monotonic() - began:.1f} s; client memory up to {max(counted) / MIB:.0f} MiB, "
          f"exhausted {exhausted:.0f} times; RssAnon from {resident[0] // MIB} up to {max(resident) // MIB} MiB")
    assert outcomes == {"complete": 1_000}
    assert max(counted) <= budget and exhausted == 0


@pytest.mark.soak
@pytest.mark.alone
@each_frontend
def test_list_finishes_beside_200_clients_that_never_read(launcher: Launcher, stack: ExitStack, connect: Connect) -> None:
    node = start_filled(launcher)
    before = Counts(node).started["Range"]
    for _ in range(200):
        stack.enter_context(connect(node)).send(RANGE, LONG_LIST)
    began = time.monotonic()
    wait_for("the requests to arrive", lambda: Counts(node).started["Range"] == before + 200)
    with connect(node) as client:
        call = client.call(RANGE, LIST)
    print(f"\n{connect.__name__}: the list took {time.monotonic() - began:.1f} s")
    assert len(call.pairs()) == LIST_KEYS
