"""Responses stay exact when connections move between reactors, lists are paged, clients stall and data is on disk."""

import os
import random
import select
import signal
import ssl
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from harness import (
    COMPACT, DELETE_RANGE, OK, PREFACE, PUT, RANGE, WATCH, Client, Failure, StatusError, eventually, fields, grpc, message,
    prefix_end, put_request, read_varint, revision_of)
from harness.native import CREDENTIAL
from harness.users import Caller, enable_users
from launcher import Launcher, Node, make_certificates

KIB, MIB = 1 << 10, 1 << 20
OUT_OF_RANGE = 11
MOVING = ("--reactors=2", "--experimental-balancing=always")
PATHS = {RANGE: "/etcdserverpb.KV/Range", PUT: "/etcdserverpb.KV/Put"}

Request = tuple[int, bytes]
each_reactor = pytest.mark.parametrize("reactor", ["io_uring", "epoll"])


class Native(Client):
    def __init__(self, node: Node, token: str = "") -> None:
        super().__init__(node.port, preface=b"")
        if node.tls:
            self.socket = trusting(node).wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.socket.sendall(PREFACE)
        if token:
            self.call(CREDENTIAL, message(f1=token.encode()))

    def pipeline(self, requests: list[Request]) -> list[bytes]:
        """The responses, in the order of the requests."""
        streams = [self.send(*request) for request in requests]
        responses = {}
        for _ in streams:
            if (frame := self.receive()) is None:
                raise ConnectionError("the server closed the connection")
            if frame[3] != OK:
                raise StatusError(frame[3], frame[4].decode())
            responses[frame[2]] = frame[4]
        return [responses[stream] for stream in streams]

    def watch(self, key: bytes) -> Iterator[bytes]:
        """The responses of a watch. No other request may be in flight while one is awaited."""
        stream = self.send(WATCH, message(f1=message(f1=key)))
        while (frame := self.receive()) is not None:
            assert frame[2:4] == (stream, OK)
            yield frame[4]


class GRPC(grpc.Connection):
    def __init__(self, node: Node, token: str = "") -> None:
        super().__init__(node.port, context=trusting(node) if node.tls else None)
        self.headers = [("token", token)] if token else []

    def pipeline(self, requests: list[Request]) -> list[bytes]:
        streams = [self.start(PATHS[method], body, headers=self.headers) for method, body in requests]
        self.wait(streams)
        for stream in streams:
            if stream.code != OK:
                raise StatusError(stream.code, stream.message)
        return [stream.messages[0] for stream in streams]

    def watch(self, key: bytes) -> Iterator[bytes]:
        stream = self.start("/etcdserverpb.Watch/Watch", message(f1=message(f1=key)), end=False)
        while (response := self.wait_message(stream, timeout=30)) is not None:
            yield response


Connection = Native | GRPC
each_protocol = pytest.mark.parametrize("connect", [Native, GRPC])


def trusting(node: Node) -> ssl.SSLContext:
    """A context for one connection, because the gRPC client sets ALPN on it."""
    return ssl.create_default_context(cafile=node.settings["cert-file"].replace("server.pem", "ca.pem"))


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_certificates(tmp_path_factory.mktemp("certificates"))


def start(launcher: Launcher, *flags: str, certificates: Path | None = None) -> Node:
    node = launcher.node(scheme="https" if certificates else "http")
    if certificates:
        node.settings |= {"cert-file": str(certificates / "server.pem"), "key-file": str(certificates / "server.key")}
        node.tls = trusting(node)
    return node.start(*flags).ready()


class Model:
    """The encoded key-value pairs that the server must return. Every key is written once."""

    def __init__(self) -> None:
        self.pairs: dict[bytes, bytes] = {}

    def record(self, key: bytes, value: bytes, response: bytes) -> None:
        revision = revision_of(response)
        self.pairs[key] = message(f2=message(f1=key, f2=revision, f3=revision, f4=1, f5=value))

    def put(self, connection: Connection, values: dict[bytes, bytes]) -> None:
        items = list(values.items())
        for at in range(0, len(items), 100):
            group = items[at : at + 100]
            for item, response in zip(group, connection.pipeline([(PUT, put_request(*item)) for item in group])):
                self.record(*item, response)

    def check(self, response: bytes, keys: list[bytes], limit: int | None = None) -> None:
        """`keys` are all keys of the range. Everything after the response's header is compared."""
        more = message(f3=1) if limit and len(keys) > limit else b""
        expected = b"".join(self.pairs[key] for key in keys[:limit]) + more + message(f4=len(keys))
        length, at = read_varint(response, 1)
        # pytest would take minutes to print the difference of two large values.
        is_equal = response[at + length :] == expected
        assert is_equal, f"from {keys[0]!r}: {len(response) - at - length} bytes ending in {response[-8:]!r}, expected {len(expected)}"


def random_values(prefix: bytes, count: int, size: int) -> dict[bytes, bytes]:
    return {b"%s%05d" % (prefix, number): random.randbytes(size) for number in range(count)}


def get(key: bytes) -> Request:
    return RANGE, message(f1=key)


def pages(prefix: bytes, keys: list[bytes], limit: int, revision: int = 0) -> Iterator[tuple[Request, list[bytes]]]:
    """Each page's request and the keys that remain. Like Kubernetes, it continues from the last key and a zero byte."""
    for at in range(0, len(keys), limit):
        yield (RANGE, message(f1=keys[at - 1] + b"\0" if at else prefix, f2=prefix_end(prefix), f3=limit, f4=revision)), keys[at:]


# Moves between reactors


def moves(node: Node) -> int:
    scheme = "https" if node.tls else "http"
    with urllib.request.urlopen(f"{scheme}://127.0.0.1:{node.port}/metrics", timeout=20, context=node.tls) as page:
        return next(int(line.split()[1]) for line in page if line.startswith(b"needletail_connections_moved_total"))


def check_mixed_load(node: Node, connection: Connection) -> None:
    model = Model()
    # Together they exceed 4 MiB, so their range is streamed.
    values = random_values(b"m/large/", 5, MIB) | random_values(b"m/medium/", 8, 64 * KIB) | random_values(b"m/small/", 30, 100)
    model.put(connection, values)
    everything = (RANGE, message(f1=b"m/", f2=b"m0"))
    for turn in range(4):
        keys = random.Random(turn).sample(list(values), len(values))
        written = random_values(b"mw/%d/" % turn, 3, 100)
        requests = [*map(get, keys), everything, *((PUT, put_request(*item)) for item in written.items())]
        order = random.Random(turn).sample(requests, len(requests))
        responses = dict(zip(order, connection.pipeline(order)))
        for key in keys:
            model.check(responses[get(key)], [key])
        model.check(responses[everything], sorted(values))
        for key, value in written.items():
            model.record(key, value, responses[PUT, put_request(key, value)])
            model.check(connection.pipeline([get(key)])[0], [key])
    assert moves(node) > 0


@each_reactor
@each_protocol
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_moved_connection_gets_exact_responses(
    launcher: Launcher, certificates: Path, reactor: str, connect: type[Connection], tls: bool
) -> None:
    node = start(launcher, *MOVING, f"--reactor={reactor}", certificates=certificates if tls else None)
    assert eventually(lambda: f"transport={reactor}" in node.output())
    with closing(connect(node)) as connection:
        check_mixed_load(node, connection)


@each_protocol
def test_moved_connection_keeps_its_user(launcher: Launcher, connect: type[Connection]) -> None:
    node = start(launcher, *MOVING, "--bcrypt-cost=4")
    _, alice = enable_users(node.port)
    with closing(connect(node, alice.token)) as connection:
        check_mixed_load(node, connection)
        for _ in range(10):
            with pytest.raises(StatusError, match="permission denied"):
                connection.pipeline([get(b"z")])


def test_connection_stays_without_balancing(launcher: Launcher) -> None:
    node = start(launcher, "--reactors=2", "--experimental-balancing=never")
    with Native(node) as connection:
        for _ in range(20):
            connection.pipeline([get(b"missing")])
        assert moves(node) == 0


@each_reactor
@each_protocol
def test_watch_keeps_its_events(launcher: Launcher, reactor: str, connect: type[Connection]) -> None:
    node = start(launcher, *MOVING, f"--reactor={reactor}")
    with closing(connect(node)) as watcher, Native(node) as writer:
        watcher.pipeline([get(b"key")])
        responses = watcher.watch(b"key")
        assert dict(fields(next(responses)))[3], "created"
        for number in range(30):
            # Each request marks the connection for a move.
            watcher.pipeline([get(b"key")])
            value = b"%d" % number
            revision = writer.put(b"key", value)
            (event,) = (dict(fields(body)) for field, body in fields(next(responses)) if field == 11)
            pair = dict(fields(event[2]))
            assert (pair[3], pair[5]) == (revision, value)


@each_reactor
def test_sigterm_during_moves(launcher: Launcher, reactor: str) -> None:
    node = start(launcher, *MOVING, f"--reactor={reactor}")
    values = random_values(b"medium", 2, 64 * KIB) | random_values(b"small", 2, 100)
    with Native(node) as writer:
        writer.put_all(values)
    rounds = [0] * 4

    def load(index: int) -> None:
        with suppress(OSError, Failure, StatusError), closing((Native, GRPC)[index % 2](node)) as connection:
            while True:
                connection.pipeline([*map(get, values), (PUT, put_request(b"other", b"1"))])
                rounds[index] += 1

    threads = [threading.Thread(target=load, args=(index,), daemon=True) for index in range(len(rounds))]
    for thread in threads:
        thread.start()
    assert eventually(lambda: min(rounds) >= 10)
    assert node.process.stop(signal.SIGTERM) == 0, node.output()
    for thread in threads:
        thread.join()


# Lists at a past revision


def test_pages_at_a_past_revision_have_exact_counts(launcher: Launcher) -> None:
    node = start(launcher, "--reactors=2")
    with Native(node) as writer, Native(node) as first, closing(GRPC(node)) as second:
        model = Model()
        model.put(writer, random_values(b"pods/", 200, 100))
        keys = sorted(model.pairs)
        early = writer.put(b"other", b"1")
        writer.call(DELETE_RANGE, message(f1=keys[150], f2=keys[170]))
        late = writer.put(b"other", b"2")
        lists = {early: keys, late: keys[:150] + keys[170:]}

        def check(revision: int, limit: int) -> None:
            for number, (request, rest) in enumerate(pages(b"pods/", lists[revision], limit, revision)):
                writer.put(rest[-1], b"overwritten")
                writer.put(rest[0] + b"/new", b"created")
                writer.call(DELETE_RANGE, message(f1=rest[len(rest) // 2]))
                if (revision, limit, number) == (late, 7, 10):
                    writer.call(COMPACT, message(f1=late, f2=1))
                model.check((first, second)[number % 2].pipeline([request])[0], rest, limit)

        # The same pages at two revisions have different counts, and different limits share some first keys.
        for revision, limit in ((early, 20), (late, 20), (early, 30), (late, 7)):
            check(revision, limit)
        writer.call(COMPACT, message(f1=late + 1))
        for revision, listed in lists.items():
            for number, (request, _) in enumerate(pages(b"pods/", listed, 20, revision)):
                with pytest.raises(StatusError) as error:
                    (first, second)[number % 2].pipeline([request])
                assert (error.value.code, error.value.text) == (OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")


# Polling


@each_reactor
def test_polling_server_sleeps_when_idle(launcher: Launcher, reactor: str) -> None:
    node = start(launcher, "--busy-poll=50us", f"--reactor={reactor}")
    with Native(node) as client:
        client.put(b"key", b"value")
        assert all(client.get(b"key") == b"value" for _ in range(500))

        def idle_cpu_seconds() -> float:
            before = node.process.cpu_seconds()
            time.sleep(1)
            return node.process.cpu_seconds() - before

        # Background work, such as a checkpoint, can fall into one interval.
        assert eventually(lambda: idle_cpu_seconds() < 0.1, seconds=10)
        assert client.get(b"key") == b"value"


@pytest.mark.parametrize(("value", "error"), [
    ("1001us", "--busy-poll takes a duration from 0 to 1ms"), ("-1us", "--busy-poll takes a duration from 0 to 1ms"),
    ("50", 'invalid value "50" for flag -busy-poll')])
def test_invalid_polling_time_is_rejected(launcher: Launcher, value: str, error: str) -> None:
    node = launcher.node().start(f"--busy-poll={value}")
    assert node.exit_status() not in (None, 0)
    assert error in node.output()


# Clients that do not read


@each_reactor
def test_stalled_clients_do_not_block_others(launcher: Launcher, reactor: str) -> None:
    node = start(launcher, "--reactors=1", f"--reactor={reactor}")
    with ExitStack() as stack:
        # A reactor's pool has fewer buffers than there are stalled clients.
        other, *stalled = (stack.enter_context(Native(node)) for _ in range(7))
        model = Model()
        model.put(other, random_values(b"large", 7, MIB))
        own, *keys = model.pairs
        for client, key in zip(stalled, keys):
            client.health()
            for _ in range(24):
                client.send(*get(key))
            assert select.select([client.socket], [], [], 30)[0]
        for response in other.pipeline([get(own)] * 8):
            model.check(response, [own])
        other.put(b"small", b"1")
        for client, key in zip(stalled, keys):
            for _ in range(24):
                frame = client.receive()
                assert frame and frame[3] == OK
                model.check(frame[4], [key])


# Data on disk

MEMORY = 96 * MIB


@pytest.fixture
def cgroup(tmp_path: Path) -> Iterator[Path]:
    if subprocess.check_output(["stat", "-f", "-c", "%T", tmp_path], text=True).strip() == "tmpfs":
        pytest.skip("tmpfs has no disk")
    is_unified = Path("/sys/fs/cgroup/cgroup.controllers").exists()
    group = Path("/sys/fs/cgroup" if is_unified else "/sys/fs/cgroup/memory") / f"needletail-test-{os.getpid()}"
    with ExitStack() as cleanup:
        try:
            group.mkdir()
            cleanup.callback(group.rmdir)
            (group / ("memory.max" if is_unified else "memory.limit_in_bytes")).write_text(str(MEMORY))
        except OSError as error:
            pytest.skip(f"cannot create a cgroup: {error}")
        yield group


def evict(directory: Path) -> None:
    for path in filter(Path.is_file, directory.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


# The cgroup comes first, so that it is removed after the launcher has killed the server.
@pytest.fixture
def cold_store(cgroup: Path, launcher: Launcher) -> tuple[Node, Model, int]:
    """A server whose store is larger than its memory and not cached, the stored pairs, and a past revision that has them all."""
    node = start(launcher)
    model = Model()
    with Native(node) as writer:
        model.put(writer, random_values(b"pods/", MEMORY // 30_000, 30_000))
        past = writer.put(b"other", b"1")
        writer.put(b"other", b"2")
    assert node.process.stop() == 0
    evict(node.data)
    wrapper = launcher.root / "limited"
    wrapper.write_text(f"#!/bin/sh\necho $$ > '{cgroup}/cgroup.procs' && exec '{launcher.programs}/needletail' \"$@\"\n")
    wrapper.chmod(0o755)
    return node.start(program=str(wrapper)).ready(), model, past


def test_cold_store_sorts_a_range_over_http(cold_store: tuple[Node, Model, int]) -> None:
    """The JSON gateway streams only ranges in key order, so a sorted range must not become a stream there."""
    node, _, _ = cold_store
    response = Caller(node.port).do("kv/range", key=b"pods/005", range_end=b"pods/006", sort_target="MOD", limit=2, keys_only=True)
    assert (len(response["kvs"]), int(response["count"])) == (2, 100)


def test_cold_store_returns_exact_pages(cold_store: tuple[Node, Model, int]) -> None:
    node, model, past = cold_store
    with Native(node) as first, closing(GRPC(node)) as second:
        # A page is below 4 MiB, so only waiting for the disk makes it a stream.
        for revision in (0, past):
            for number, (request, rest) in enumerate(pages(b"pods/", sorted(model.pairs), 100, revision)):
                model.check((first, second)[number % 2].pipeline([request])[0], rest, 100)
    counters = dict(line.split(": ") for line in Path(f"/proc/{node.process.pid}/io").read_text().splitlines())
    assert int(counters["read_bytes"]) > MEMORY // 2
