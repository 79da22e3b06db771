"""What the tests of reads share: pipelining clients of both protocols, and a model of the exact responses."""

# The methods that the clients inherit from the harness have no annotations.
# mypy: allow-untyped-calls

import random
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from . import OK, PREFACE, PUT, RANGE, WATCH, Client, StatusError, grpc, message, prefix_end, put_request, read_varint, revision_of
from .launcher import Launcher
from .native import CREDENTIAL
from .node import Node
from .uring import NO_IO_URING, has_io_uring

KIB, MIB = 1 << 10, 1 << 20
OUT_OF_RANGE = 11
TXN = 4
PATHS = {RANGE: "/etcdserverpb.KV/Range", PUT: "/etcdserverpb.KV/Put", TXN: "/etcdserverpb.KV/Txn"}

Request = tuple[int, bytes]
Outcome = bytes | StatusError
REACTORS = [pytest.param("io_uring", marks=pytest.mark.skipif(not has_io_uring(), reason=NO_IO_URING)), "epoll"]
each_reactor = pytest.mark.parametrize("reactor", REACTORS)


def successful(outcome: Outcome) -> bytes:
    if isinstance(outcome, StatusError):
        raise outcome
    return outcome


class Native(Client):
    def __init__(self, node: Node, token: str = "") -> None:
        super().__init__(node.port, preface=b"")
        if node.tls:
            self.socket = trusting(node).wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.socket.sendall(PREFACE)
        if token:
            self.call(CREDENTIAL, message(f1=token.encode()))

    def submit(self, requests: list[Request]) -> list[int]:
        """One write, so that the server finds the requests in one batch."""
        streams = [self.stream + 1 + index for index in range(len(requests))]
        self.stream += len(requests)
        self.socket.sendall(b"".join(self.frame(method, stream, body) for stream, (method, body) in zip(streams, requests)))
        return streams

    def collect(self, streams: list[int]) -> list[Outcome]:
        outcomes = {}
        for _ in streams:
            if (frame := self.receive()) is None:
                raise ConnectionError("the server closed the connection")
            outcomes[frame[2]] = frame[4] if frame[3] == OK else StatusError(frame[3], frame[4].decode())
        return [outcomes[stream] for stream in streams]

    def pipeline(self, requests: list[Request]) -> list[bytes]:
        """The responses, in the order of the requests."""
        return [*map(successful, self.collect(self.submit(requests)))]

    def watch(self, key: bytes) -> Iterator[bytes]:
        """The responses of a watch. No other request may be in flight while one is awaited."""
        stream = self.send(WATCH, message(f1=message(f1=key)))
        while (frame := self.receive()) is not None:
            assert frame[2:4] == (stream, OK)
            yield frame[4]


class GRPC(grpc.Connection):
    def __init__(self, node: Node, token: str = "", **options: Any) -> None:
        super().__init__(node.port, context=trusting(node) if node.tls else None, **options)
        self.headers = [("token", token)] if token else []

    def submit(self, requests: list[Request]) -> list[Any]:
        streams = [self.start(PATHS[method], body, headers=self.headers) for method, body in requests]
        self.flush()
        return streams

    def collect(self, streams: list[Any]) -> list[Outcome]:
        self.wait(streams)
        return [stream.messages[0] if stream.code == OK else StatusError(stream.code, stream.message) for stream in streams]

    def pipeline(self, requests: list[Request]) -> list[bytes]:
        return [*map(successful, self.collect(self.submit(requests)))]

    def watch(self, key: bytes) -> Iterator[bytes]:
        stream = self.start("/etcdserverpb.Watch/Watch", message(f1=message(f1=key)), end=False)
        while (response := self.wait_message(stream, timeout=30)) is not None:
            yield response


Connection = Native | GRPC
each_protocol = pytest.mark.parametrize("connect", [Native, GRPC])


def trusting(node: Node) -> ssl.SSLContext:
    """A context for one connection, because the gRPC client sets ALPN on it."""
    return ssl.create_default_context(cafile=node.settings["cert-file"].replace("server.pem", "ca.pem"))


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

    def record(self, key: bytes, value: bytes, response: bytes, lease: int = 0) -> None:
        revision = revision_of(response)
        pair = message(f1=key, f2=revision, f3=revision, f4=1, f5=value)
        self.pairs[key] = message(f2=pair + (message(f6=lease) if lease else b""))

    def put(self, connection: Connection, values: dict[bytes, bytes], lease: int = 0) -> None:
        items = list(values.items())
        for at in range(0, len(items), 100):
            group = items[at : at + 100]
            requests = [(PUT, put_request(*item) + (message(f3=lease) if lease else b"")) for item in group]
            for item, response in zip(group, connection.pipeline(requests)):
                self.record(*item, response, lease)

    def check(self, response: bytes, keys: list[bytes], limit: int | None = None) -> None:
        """`keys` are all keys of the range. Everything after the response's header is compared."""
        more = message(f3=1) if limit and len(keys) > limit else b""
        expected = b"".join(self.pairs[key] for key in keys[:limit]) + more + (message(f4=len(keys)) if keys else b"")
        length, at = read_varint(response, 1)
        # pytest would take minutes to print the difference of two large values.
        is_equal = response[at + length :] == expected
        assert is_equal, f"from {keys[:1]}: {len(response) - at - length} bytes ending in {response[-8:]!r}, expected {len(expected)}"

    def check_gets(self, connection: Connection, keys: list[bytes]) -> None:
        for key, response in zip(keys, connection.pipeline([*map(get, keys)])):
            self.check(response, [key])


def random_values(prefix: bytes, count: int, size: int) -> dict[bytes, bytes]:
    return {b"%s%05d" % (prefix, number): random.randbytes(size) for number in range(count)}


def get(key: bytes) -> Request:
    return RANGE, message(f1=key)


def pages(prefix: bytes, keys: list[bytes], limit: int, revision: int = 0) -> Iterator[tuple[Request, list[bytes]]]:
    """Each page's request and the keys that remain. Like Kubernetes, it continues from the last key and a zero byte."""
    for at in range(0, len(keys), limit):
        yield (RANGE, message(f1=keys[at - 1] + b"\0" if at else prefix, f2=prefix_end(prefix), f3=limit, f4=revision)), keys[at:]
