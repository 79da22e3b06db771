"""A small client of the native protocol, written from docs/reference/protocol.md and not from the Swift code."""

import socket
import struct
from collections.abc import Iterator

from .protobuf import read_varint, varint

OK, INVALID_ARGUMENT, RESOURCE_EXHAUSTED, UNIMPLEMENTED, UNAVAILABLE = 0, 3, 8, 12, 14
HELLO, RANGE, PUT, DELETE_RANGE, COMPACT, WATCH, STATUS, HEALTH = 0, 1, 2, 3, 5, 6, 16, 17
LEASE_GRANT, LEASE_REVOKE, LEASE_TIME_TO_LIVE = 8, 9, 11
CREDENTIAL = 14
ALARM, HASH, HASH_KV = 19, 20, 21
ANSWER = 1
PREFACE = b"NEEDLE\0\x01"
HEADER = struct.Struct("<IHHII")


class Failure(Exception):
    """Something the script cannot go on without."""


class StatusError(Exception):
    """An answer that is an error."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"status {code}: {text}")
        self.code = code
        self.text = text


# Messages


def message(**fields: int | bytes) -> bytes:
    """Fields named f1, f2 …: bytes are length-delimited, integers varints."""
    out = bytearray()
    for name, value in fields.items():
        number = int(name[1:])
        if isinstance(value, bytes):
            out += varint(number << 3 | 2) + varint(len(value)) + value
        else:
            out += varint(number << 3) + varint(value)
    return bytes(out)


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """(number, value) of a message; integers for varints, bytes for the rest."""
    at = 0
    while at < len(data):
        tag, at = read_varint(data, at)
        if tag & 7 == 0:
            value, at = read_varint(data, at)
        elif tag & 7 == 2:
            length, at = read_varint(data, at)
            value = data[at : at + length]
            at += length
        else:
            raise Failure(f"unexpected wire type {tag & 7}")
        yield tag >> 3, value


def revision_of(answer: bytes) -> int:
    """The revision in the header of any of etcd's answers."""
    for number, value in fields(answer):
        if number == 1:
            return dict(fields(value)).get(3, 0)
    return 0


def put_request(key: bytes, value: bytes) -> bytes:
    return message(f1=key, f2=value)


def prefix_end(prefix: bytes) -> bytes:
    """The first key behind all keys with the prefix; etcd's "\\0" when there is none."""
    out = bytearray(prefix)
    while out and out[-1] == 0xFF:
        out.pop()
    if not out:
        return b"\0"
    out[-1] += 1
    return bytes(out)


# Connections


class Client:
    """One connection. `send` and `receive` for what tests want to see raw, `call` for one request at a time."""

    def __init__(self, port, preface=PREFACE, timeout=90, address="127.0.0.1"):
        self.socket = socket.create_connection((address, port), timeout=timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = bytearray()
        self.stream = 0
        if preface:
            self.socket.sendall(preface)

    def close(self):
        self.socket.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    @staticmethod
    def frame(method, stream, body=b"", flags=0, status=0):
        return HEADER.pack(len(body), method, flags, stream, status) + body

    def send(self, method, body=b"", flags=0):
        self.stream += 1
        self.socket.sendall(self.frame(method, self.stream, body, flags))
        return self.stream

    def parse(self):
        """The first whole frame received so far: (method, flags, stream, status, body)."""
        if len(self.input) < HEADER.size:
            return None
        length, method, flags, stream, status = HEADER.unpack_from(self.input)
        end = HEADER.size + length
        if len(self.input) < end:
            return None
        body = bytes(self.input[HEADER.size : end])
        del self.input[:end]
        return method, flags, stream, status, body

    def receive(self, hello=False):
        """The next frame, or None when the server closed the connection. Hello frames are for those who ask."""
        while True:
            frame = self.parse()
            if frame and (hello or frame[0] != HELLO or frame[3] != OK):
                return frame
            if frame:
                continue
            try:
                data = self.socket.recv(1 << 18)
            except (ConnectionResetError, BrokenPipeError):
                return None
            if not data:
                return None
            self.input += data

    def call(self, method, body=b""):
        stream = self.send(method, body)
        while True:
            frame = self.receive()
            if frame is None:
                raise ConnectionError("the server closed the connection")
            _, flags, answered, status, answer = frame
            if answered not in (stream, 0):
                raise Failure(f"an answer on stream {answered}, expected {stream}")
            if not flags & ANSWER:
                raise Failure("a frame without the answer flag")
            if status != OK:
                raise StatusError(status, answer.decode("utf-8", "replace"))
            return answer

    def health(self):
        self.call(HEALTH)

    def put(self, key, value):
        return revision_of(self.call(PUT, put_request(key, value)))

    def put_all(self, records: dict[bytes, bytes]) -> None:
        """Puts, a hundred on their way at a time."""
        pairs = list(records.items())
        for at in range(0, len(pairs), 100):
            some = pairs[at : at + 100]
            for pair in some:
                self.send(PUT, put_request(*pair))
            for _ in some:
                frame = self.receive()
                if frame is None or frame[3] != OK:
                    raise Failure(f"a put was answered with {frame}")

    def get(self, key):
        pairs = self.range_page(key, b"", 0)[0]
        return pairs[0][1] if pairs else None

    def range_page(self, key, end, limit):
        """([(key, value, mod revision)], more, count)"""
        body = message(f1=key)
        if end:
            body += message(f2=end)
        if limit:
            body += message(f3=limit)
        pairs, more, count = [], 0, 0
        for number, value in fields(self.call(RANGE, body)):
            if number == 2:
                pair = dict(fields(value))
                pairs.append((pair.get(1, b""), pair.get(5, b""), pair.get(3, 0)))
            elif number == 3:
                more = value
            elif number == 4:
                count = value
        return pairs, bool(more), count

    def range_all(self, prefix, page=2000):
        """Everything with the prefix, a page at a time."""
        key, end = prefix or b"\0", prefix_end(prefix)
        while True:
            pairs, more, _ = self.range_page(key, end, page)
            yield from pairs
            if not more:
                return
            key = pairs[-1][0] + b"\0"
