"""Large responses are exact, whether the server sends them from the database's mapping, copies them or streams them."""

import random
import select
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from harness import (
    COMPACT, INVALID_ARGUMENT, LEASE_GRANT, RANGE, StatusError, eventually, fields, grpc, message, prefix_end, revision_of)
from harness.launcher import Launcher, launching
from harness.node import Node
from harness.reading import (
    GRPC, KIB, MIB, OUT_OF_RANGE, REACTORS, Connection, Model, Native, Request, each_protocol, each_reactor, get,
    random_values, start, successful)
from harness.users import DENIED, NOBODY, enable_users
from harness.web import metric

FRAME = 16_384
LARGEST = 3 * MIB // 2
# The limits apply to the record and to the message, which are some bytes longer than the value. So every size below a limit is tried.
SIZES = [*range(48 * KIB - 40, 48 * KIB + 2), *range(4 * FRAME - 80, 4 * FRAME + 2),
         *(frames * FRAME + offset for frames in (5, 16) for offset in (-1, 0, 1)), LARGEST]
# Each range exceeds 4 MiB, so it is streamed in chunks of 256 KiB. A large value makes a chunk exceed windows that admit 256 KiB.
RANGES = {b"few/": (3, LARGEST), b"many/": (1_500, 3_001)}
FLAGS = ("--reactors=1", f"--max-request-bytes={2 * MIB}")

Store = tuple[Node, Model]


class Windowed(GRPC):
    """Checks HTTP/2 flow control, and opens a window again only when the server has used all of it."""

    def __init__(self, node: Node, stream_window: int, connection_window: int) -> None:
        self.stream_size, self.connection_size = stream_window, connection_window
        self.used: dict[int, int] = {}
        # It replaces the greeting of the base class, because a connection's window cannot be made smaller afterwards.
        self.greeting = grpc.PREFACE + grpc.frame(grpc.SETTINGS, 0, 0, struct.pack(">HIHI", 1, 0, 4, stream_window))
        if connection_window > 65_535:
            self.greeting += grpc.frame(grpc.WINDOW_UPDATE, 0, 0, struct.pack(">I", connection_window - 65_535))
        super().__init__(node)

    def flush(self) -> None:
        if self.greeting:
            self.output, self.greeting = bytearray(self.greeting), b""
        super().flush()

    def take_data(self, flags: int, number: int, payload: bytes) -> None:
        assert len(payload) <= FRAME
        for stream, size in ((0, self.connection_size), (number, self.stream_size)):
            self.used[stream] = self.used.get(stream, 0) + len(payload)
            assert self.used[stream] <= size, f"the server exceeded the window of stream {stream}"
            if self.used[stream] == size:
                self.output += grpc.frame(grpc.WINDOW_UPDATE, 0, stream, struct.pack(">I", self.used.pop(stream)))
        super().take_data(flags, number, payload)


each_window = pytest.mark.parametrize("windows", [
    pytest.param((grpc.WINDOW, grpc.WINDOW), id="largest"), pytest.param((65_535, 65_535), id="default"),
    pytest.param((10_000, grpc.WINDOW), id="below-a-frame"), pytest.param((300_001, grpc.WINDOW), id="stream-runs-out"),
    pytest.param((grpc.WINDOW, 1_000_003), id="connection-runs-out")])


@pytest.fixture(scope="module", params=REACTORS)
def store(request: pytest.FixtureRequest, programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    with launching(programs, tmp_path_factory.mktemp("large")) as launcher:
        node, model = start(launcher, *FLAGS, f"--reactor={request.param}"), Model()
        assert eventually(lambda: f"transport={request.param}" in node.output())
        with Native(node) as writer:
            granted = dict(fields(writer.call(LEASE_GRANT, message(f1=3_600))))[2]
            for name, lease in ((b"plain", 0), (b"leased", granted)):
                model.put(writer, {b"sized/%s/%d" % (name, size): random.randbytes(size) for size in SIZES}, lease)
            for prefix, (count, size) in RANGES.items():
                model.put(writer, random_values(prefix, count, size))
        yield node, model


def keys_under(model: Model, prefix: bytes) -> list[bytes]:
    return sorted(key for key in model.pairs if key.startswith(prefix))


def everything_under(prefix: bytes) -> Request:
    return RANGE, message(f1=prefix, f2=prefix_end(prefix))


def check_every_size(model: Model, connection: Connection) -> None:
    # The server copies values once the socket is full, so only lone gets are sure to be sent by reference.
    for key in keys_under(model, b"sized/"):
        model.check_gets(connection, [key])


def check_mixed_pipelines(model: Model, connection: Connection) -> None:
    # Each request has the keys of its response, or the code of its error.
    Case = tuple[Request, list[bytes] | int]
    large: list[Case] = [(get(key), [key]) for key in keys_under(model, b"sized/")]
    streamed: Case = (everything_under(b"few/"), keys_under(model, b"few/"))
    small: list[Case] = [
        (get(b"many/00007"), [b"many/00007"]), (get(b"missing"), []), (get(b""), INVALID_ARGUMENT),
        ((RANGE, message(f1=b"few/00000", f4=1 << 40)), OUT_OF_RANGE)]
    draw = random.Random(1)
    # The short pipelines put each kind of response between two references. The long one fills the socket.
    pipelines = [[draw.choice(large), case, draw.choice(large)] for case in (*small, streamed)]
    # It stays below the limit on concurrent HTTP/2 streams.
    mixed = [*draw.sample(large, 80), *small * 4, (get(b"few/00001"), [b"few/00001"]), streamed]
    for cases in (*pipelines, draw.sample(mixed, len(mixed))):
        outcomes = connection.collect(connection.submit([request for request, _ in cases]))
        for (_, expected), outcome in zip(cases, outcomes):
            if isinstance(expected, int):
                assert isinstance(outcome, StatusError) and outcome.code == expected
            else:
                model.check(successful(outcome), expected)


def test_native_gets_are_exact(store: Store) -> None:
    node, model = store
    with Native(node) as connection:
        check_every_size(model, connection)
        check_mixed_pipelines(model, connection)


@each_window
def test_grpc_gets_are_exact(store: Store, windows: tuple[int, int]) -> None:
    node, model = store
    with closing(Windowed(node, *windows)) as connection:
        check_every_size(model, connection)
        check_mixed_pipelines(model, connection)


@each_window
def test_streamed_grpc_ranges_are_exact(store: Store, windows: tuple[int, int]) -> None:
    node, model = store
    with closing(Windowed(node, *windows)) as connection:
        # Together, they compete for the connection's window.
        for prefixes in (*([prefix] for prefix in RANGES), list(RANGES)):
            for prefix, response in zip(prefixes, connection.pipeline([*map(everything_under, prefixes)])):
                assert len(response) > 4 * MIB
                model.check(response, keys_under(model, prefix))


@each_protocol
def test_large_value_needs_permission(launcher: Launcher, connect: type[Connection]) -> None:
    node, model = start(launcher, "--bcrypt-cost=4"), Model()
    with Native(node) as writer:
        model.put(writer, {key: random.randbytes(64 * KIB) for key in (b"mine", b"secret")})
    _, alice = enable_users(node.port)
    with closing(connect(node)) as anonymous, pytest.raises(StatusError, match=NOBODY):
        anonymous.pipeline([get(b"secret")])
    with closing(connect(node, alice.token)) as connection:
        # A denial discards the response that was begun, and must leave the references before it intact.
        for keys in ([b"secret"], [b"mine", b"secret", b"mine"], [b"secret", b"mine"]):
            for key, outcome in zip(keys, connection.collect(connection.submit([*map(get, keys)]))):
                if key == b"mine":
                    model.check(successful(outcome), [key])
                else:
                    assert isinstance(outcome, StatusError) and outcome.text == DENIED


# Clients that read slowly or not at all


def stall(connection: Connection, requests: list[Request]) -> list:
    """Submits the requests and returns their streams when the first response has begun to arrive."""
    # A fixed size keeps the kernel from growing the buffer until it holds all responses.
    connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 * KIB)
    # The second round trip takes what remains of the server's greeting.
    for _ in range(2):
        connection.pipeline([get(b"missing")])
    streams = connection.submit(requests)
    assert select.select([connection.socket], [], [], 30)[0]
    return streams


@each_reactor
@each_protocol
def test_slow_client_gets_whole_values(launcher: Launcher, reactor: str, connect: type[Connection]) -> None:
    # Frequent checkpoints let the server reuse the pages of a compacted value soon.
    node = start(launcher, *FLAGS, f"--reactor={reactor}", "--checkpoint-mib=1")
    with Native(node) as writer, closing(connect(node)) as reader:
        values = {}

        def overwrite() -> int:
            value = random.randbytes(LARGEST)
            revision = writer.put(b"key", value)
            values[revision] = value
            writer.call(COMPACT, message(f1=revision, f2=1))
            return revision

        first = overwrite()
        streams = stall(reader, [get(b"key")] * 12)
        for _ in range(6):
            overwrite()
            reader.input += reader.socket.recv(20_000)
        responses = [*map(successful, reader.collect(streams))]
    for response in responses:
        pair = dict(fields(dict(fields(response))[2]))
        is_whole = pair[5] == values[revision_of(response)]
        assert is_whole, f"the value at revision {revision_of(response)}"
    # Otherwise the socket took all responses before the first overwrite.
    assert revision_of(responses[0]) == first < revision_of(responses[-1])


@each_reactor
def test_stalled_gets_hold_no_pin(launcher: Launcher, reactor: str) -> None:
    node = start(launcher, *FLAGS, f"--reactor={reactor}")
    with ExitStack() as stack:
        writer, lister, *getters = (stack.enter_context(closing(connect(node))) for connect in (Native, Native, Native, GRPC))
        model = Model()
        model.put(writer, random_values(b"large/", 8, LARGEST))
        keys = list(model.pairs)
        streams = [stall(getter, [*map(get, keys)]) for getter in getters]
        # The gauge is sampled. A streamed range does hold a pin, so the gauge's fall proves a sample after the write.
        stall(lister, [everything_under(b"large/")])
        writer.put(b"other", b"1")
        assert eventually(lambda: metric(node.url, "needletail_readers_holding_back") > 0)
        lister.close()
        assert eventually(lambda: metric(node.url, "needletail_readers_holding_back") == 0)
        # The pins did not go because the server dropped the clients.
        for getter, submitted in zip(getters, streams):
            for key, outcome in zip(keys, getter.collect(submitted)):
                model.check(successful(outcome), [key])
