"""HTTP/1.1 and WebSocket on a plain socket, for what a client library would not send."""

import base64
import http.client
import json
import os
import socket
from dataclasses import dataclass
from typing import Any

from .node import Node
from .testbed import TIMEOUT, to_json

CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10
FIN = 0x80


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> dict[str, Any]:
        return dict(json.loads(self.body))


def post(path: str, body: dict[str, Any], *headers: str) -> str:
    text = to_json(body)
    return "\r\n".join([f"POST /v3/{path} HTTP/1.1", "Host: x", f"Content-Length: {len(text)}", *headers, "", text])


def frame(first: int, payload: bytes = b"") -> bytes:
    """A masked frame. `first` holds FIN, the reserved bits and the opcode."""
    size, mask = len(payload), os.urandom(4)
    length = bytes([0x80 | size]) if size < 126 else b"\xfe" + size.to_bytes(2) if size < 1 << 16 else b"\xff" + size.to_bytes(8)
    masked = int.from_bytes(payload) ^ int.from_bytes((mask * (size // 4 + 1))[:size])
    return bytes([first]) + length + mask + masked.to_bytes(size)


def message(**fields: Any) -> bytes:
    return frame(FIN | TEXT, to_json(fields).encode())


class Wire:
    def __init__(self, node: Node) -> None:
        self.socket = socket.create_connection(("127.0.0.1", node.port), timeout=TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def __enter__(self) -> "Wire":
        return self

    def __exit__(self, *_: object) -> None:
        self.input.close()
        self.socket.close()

    def send(self, data: str | bytes) -> None:
        self.socket.sendall(data.encode("latin-1") if isinstance(data, str) else data)

    def response(self) -> Response:
        """A chunked body is left to `chunk`."""
        status = int(self.input.readline().split()[1])
        headers = http.client.parse_headers(self.input)
        return Response(status, headers, self.input.read(int(headers.get("Content-Length", 0))))

    def request(self, data: str) -> Response:
        self.send(data)
        return self.response()

    def chunk(self) -> bytes:
        return self.input.read(int(self.input.readline(), 16) + 2)[:-2]

    def is_closed(self) -> bool:
        """Waits for the next byte or the end."""
        return self.input.read(1) == b""

    def handshake(self, path: str, method: str = "GET", **changes: str) -> Response:
        """Underscores in the names of headers stand for hyphens, and an empty value omits the header."""
        headers = {"Host": "localhost", "Connection": "keep-alive, Upgrade", "Upgrade": "WebSocket", "Sec_WebSocket_Version": "13",
                   "Sec_WebSocket_Key": base64.b64encode(os.urandom(16)).decode()} | changes
        lines = [f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items() if value]
        return self.request(f"{method} /v3/{path} HTTP/1.1\r\n{''.join(lines)}\r\n")

    def upgrade(self, path: str) -> "Wire":
        assert self.handshake(path).status == 101
        return self

    def frame(self) -> tuple[int, bytes]:
        first, size = self.input.read(2)
        assert size < 0x80, "a server's frame must not be masked"
        return first, self.input.read(size if size < 126 else int.from_bytes(self.input.read(2 if size == 126 else 8)))

    def message(self) -> dict[str, Any]:
        first, payload = self.frame()
        assert first == FIN | TEXT, payload
        return dict(json.loads(payload))

    def close_code(self) -> int:
        """The next frame must be a Close frame, and the last."""
        first, payload = self.frame()
        assert first == FIN | CLOSE and self.is_closed(), payload
        return int.from_bytes(payload[:2])


def call(node: Node, path: str, **body: Any) -> dict[str, Any]:
    with Wire(node) as wire:
        response = wire.request(post(path, body))
        assert response.status == 200, response.body
        return response.json()


def count_keys(node: Node, prefix: bytes) -> int:
    return int(call(node, "kv/range", key=prefix, range_end=prefix + b"\xff", count_only=True).get("count", 0))
