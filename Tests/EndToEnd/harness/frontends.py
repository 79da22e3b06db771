"""One interface for KV calls over gRPC, the native protocol and HTTP, and the server's counts of those calls.

A client reads only when its test tells it to, so it can also be slow or stop reading.
"""

# The harness's clients have no annotations.
# mypy: allow-untyped-calls

import json
import re
import socket
import struct
from abc import ABC, abstractmethod
from collections import Counter
from dataclasses import dataclass, field
from typing import Self

import pytest
from . import OK, PUT, RANGE, WATCH, grpc, wait_for
from .calls import SCHEMA, Message
from .node import Node
from .probes import END_OF_STREAM
from .reading import GRPC, KIB, MIB, Native
from .waiting import TIMEOUT
from .web import HOST, page
from .wire import post

CANCELED, DEADLINE_EXCEEDED, PERMISSION_DENIED = 1, 4, 7
# The code of a call whose stream was reset or whose connection was closed.
BROKEN = -1
CANCEL_FRAME = 15
FRAMES = {"KV.Range": RANGE, "KV.Put": PUT, "KV.Txn": 4, "Watch.Watch": WATCH, "KV.RangeStream": 7}
PATHS = {"KV.Range": "kv/range", "KV.Put": "kv/put", "KV.Txn": "kv/txn", "Watch.Watch": "watch"}


@dataclass
class Call:
    method: str
    number: int
    is_json: bool = False
    # None until the call has ended.
    code: int | None = None
    error: str = ""
    parts: list[bytes] = field(default_factory=list, repr=False)

    def messages(self) -> list[Message]:
        """The responses of a call that must have succeeded. A RangeStream's are unwrapped."""
        assert self.code == OK, self
        if self.is_json:
            return [json.loads(b"".join(self.parts))]
        decoded = [SCHEMA.decode(SCHEMA.methods[self.method][2], part) for part in self.parts]
        return [message.get("range_response", message) for message in decoded]

    def pairs(self) -> list[Message]:
        return [pair for message in self.messages() for pair in message.get("kvs", [])]


class Frontend(ABC):
    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected
        self.socket.settimeout(TIMEOUT)
        self.pending: dict[int, Call] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @abstractmethod
    def send(self, method: str, request: Message, timeout_ms: int = 0) -> Call: ...

    @abstractmethod
    def cancel(self, call: Call) -> None: ...

    @abstractmethod
    def _parse(self, data: bytes) -> None: ...

    def _end(self, call: Call, code: int, error: str = "") -> None:
        call.code, call.error = code, error
        del self.pending[call.number]

    def read(self, size: int = MIB) -> None:
        """Reads from the socket once."""
        try:
            data = self.socket.recv(size)
        except ConnectionError:
            data = b""
        if data:
            return self._parse(data)
        for call in list(self.pending.values()):
            self._end(call, BROKEN, "the server closed the connection")

    def wait(self, call: Call) -> Call:
        while call.code is None:
            self.read()
        return call

    def call(self, method: str, request: Message, timeout_ms: int = 0) -> Call:
        return self.wait(self.send(method, request, timeout_ms))

    def limit_buffer(self) -> None:
        """Keeps the kernel from growing the receive buffer until it holds a whole response."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 * KIB)

    def close(self) -> None:
        self.socket.close()

    def reset(self) -> None:
        """Unlike a close, this cannot be mistaken for a half-close, which gets a grace period."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()


class OverGRPC(Frontend):
    def __init__(self, node: Node, token: str = "") -> None:
        self.connection = GRPC(node, token)
        self.streams: dict[int, grpc.Stream] = {}
        super().__init__(self.connection.socket)
        # Acknowledges the server's settings.
        self.connection.receive()
        self.connection.flush()

    def send(self, method: str, request: Message, timeout_ms: int = 0) -> Call:
        path, request_type, _, (is_client_stream, _) = SCHEMA.methods[method]
        headers = self.connection.headers + ([("grpc-timeout", f"{timeout_ms}m")] if timeout_ms else [])
        stream = self.connection.start(path, SCHEMA.encode(request_type, request), not is_client_stream, headers)
        self.connection.flush()
        self.streams[stream.number] = stream
        return self.pending.setdefault(stream.number, Call(method, stream.number))

    def cancel(self, call: Call) -> None:
        self.connection.reset(self.streams.pop(call.number))
        self.connection.flush()
        self._end(call, CANCELED)

    def limit_windows(self, size: int) -> None:
        """Each stream gets this many bytes, and more only through `extend_windows`."""
        self.socket.sendall(grpc.frame(grpc.SETTINGS, 0, 0, struct.pack(">HI", 4, size)))

    def extend_windows(self, size: int) -> None:
        self.socket.sendall(b"".join(grpc.frame(grpc.WINDOW_UPDATE, 0, number, struct.pack(">I", size)) for number in self.pending))

    def _parse(self, data: bytes) -> None:
        self.connection.input += data
        self.connection.parse()
        for stream in [stream for stream in self.streams.values() if stream.done]:
            call = self.pending[stream.number]
            call.parts += self.streams.pop(stream.number).messages
            self._end(call, stream.code, stream.message)


class OverNative(Frontend):
    def __init__(self, node: Node, token: str = "") -> None:
        self.client = Native(node, token)
        super().__init__(self.client.socket)
        if not token:
            self.client.receive(hello=True)

    def send(self, method: str, request: Message, timeout_ms: int = 0) -> Call:
        self.client.stream += 1
        body = SCHEMA.encode(SCHEMA.methods[method][1], request)
        self.socket.sendall(self.client.frame(FRAMES[method], self.client.stream, body, status=timeout_ms))
        return self.pending.setdefault(self.client.stream, Call(method, self.client.stream))

    def cancel(self, call: Call) -> None:
        self.socket.sendall(self.client.frame(CANCEL_FRAME, call.number))

    def _parse(self, data: bytes) -> None:
        self.client.input += data
        while frame := self.client.parse():
            _, flags, number, status, body = frame
            assert number in self.pending, f"a frame for no call: {frame[:4]} {body[:100]!r}"
            call = self.pending[number]
            if status == OK:
                call.parts.append(body)
            if flags & END_OF_STREAM:
                self._end(call, status, "" if status == OK else body.decode())


class OverHTTP(Frontend):
    def __init__(self, node: Node, token: str = "") -> None:
        super().__init__(socket.create_connection((HOST, node.port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.headers = [f"Authorization: {token}"] if token else []
        self.sent = 0
        self.input = bytearray()
        # The status line and headers of the response that is being read.
        self.head = b""

    def send(self, method: str, request: Message, timeout_ms: int = 0) -> Call:
        headers = self.headers + ([f"Grpc-Timeout: {timeout_ms}m"] if timeout_ms else [])
        self.socket.sendall(post(PATHS[method], request, *headers).encode())
        self.sent += 1
        return self.pending.setdefault(self.sent, Call(method, self.sent, is_json=True))

    def cancel(self, call: Call) -> None:
        """HTTP/1.1 can cancel a call only with its connection."""
        self.reset()

    def _parse(self, data: bytes) -> None:
        self.input += data
        while self.pending and self._parse_response(call := next(iter(self.pending.values()))):
            failure = {"code": OK, "error": ""} if self.head.startswith(b"HTTP/1.1 200") else json.loads(b"".join(call.parts))
            self.head = b""
            self._end(call, failure["code"], failure["error"])

    def _parse_response(self, call: Call) -> bool:
        """Consumes what has arrived. True if the response is complete."""
        if not self.head:
            if (end := self.input.find(b"\r\n\r\n")) < 0:
                return False
            self.head = self._take(0, end, 4)
        if length := re.search(rb"(?i)content-length: (\d+)", self.head):
            if len(self.input) >= int(length[1]):
                call.parts.append(self._take(0, int(length[1]), 0))
            return bool(call.parts)
        while (end := self.input.find(b"\r\n")) >= 0 and len(self.input) >= end + (size := int(self.input[:end], 16)) + 4:
            call.parts.append(self._take(end + 2, size, 2))
            if size == 0:
                return True
        return False

    def _take(self, start: int, size: int, trailing: int) -> bytes:
        taken = bytes(self.input[start : start + size])
        del self.input[: start + size + trailing]
        return taken


Connect = type[OverGRPC] | type[OverNative] | type[OverHTTP]
FRONTENDS: list[Connect] = [OverGRPC, OverNative, OverHTTP]
each_frontend = pytest.mark.parametrize("connect", FRONTENDS)
# HTTP/1.1 responds in the order of the requests, and has no RangeStream.
each_binary_frontend = pytest.mark.parametrize("connect", [OverGRPC, OverNative])


class Counts:
    """The call metrics of one scrape. Methods are named without their service."""

    def __init__(self, node: Node) -> None:
        self.started: Counter[str] = Counter()
        # By method and code.
        self.handled: Counter[tuple[str, str]] = Counter()
        for kind, text, value in re.findall(r"(?m)^grpc_server_(started|handled)_total{(.*)} (\S+)$", page(node.port, "/metrics")):
            labels = dict(re.findall(r'(\w+)="([^"]*)"', text))
            if kind == "started":
                self.started[labels["grpc_method"]] += int(float(value))
            else:
                self.handled[labels["grpc_method"], labels["grpc_code"]] += int(float(value))

    @property
    def in_flight(self) -> dict[str, int]:
        """Started minus handled, for the methods where they differ."""
        left = self.started.copy()
        for (method, _), count in self.handled.items():
            left[method] -= count
        return {method: count for method, count in left.items() if count}


def wait_for_in_flight(node: Node, **expected: int) -> None:
    """Waits until exactly these calls are started and not handled."""
    try:
        wait_for("the calls in flight", lambda: Counts(node).in_flight == expected, 60)
    except AssertionError:
        raise AssertionError(f"in flight: {Counts(node).in_flight}, expected {expected}") from None
