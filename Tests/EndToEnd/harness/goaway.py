"""An HTTP/2 proxy that sends GOAWAY after a number of requests on each connection, as nginx does."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from typing import BinaryIO

from .grpc import DATA, END_STREAM, FRAME, GOAWAY, HEADERS, PREFACE, RST_STREAM, WINDOW_UPDATE, frame


def frames(source: BinaryIO) -> Iterator[tuple[int, int, int, bytes]]:
    """The type, flags, stream and payload of each frame."""
    while len(header := source.read(FRAME.size)) == FRAME.size:
        high, low, kind, flags, stream = FRAME.unpack(header)
        yield kind, flags, stream, source.read(high << 16 | low)


class Session:
    """One client's connection. It is shut down when the last accepted request has finished."""

    def __init__(self, client: socket.socket, server: socket.socket, limit: int) -> None:
        self.client, self.server = client, server
        # Requests are counted, because a client skips the ID of one that it cancels before sending it.
        self.limit = limit
        self.accepted: list[int] = []
        self.finished: set[int] = set()
        self.lock = threading.Lock()
        # The server's SETTINGS must be the first frame.
        self.has_settings = threading.Event()

    def respond(self, data: bytes) -> None:
        with self.lock:
            self.client.sendall(data)

    def forward_requests(self, source: BinaryIO) -> None:
        for kind, flags, stream, payload in frames(source):
            if kind == HEADERS and len(self.accepted) < self.limit:
                self.accepted.append(stream)
                if len(self.accepted) == self.limit:
                    self.has_settings.wait()
                    self.respond(frame(GOAWAY, 0, 0, stream.to_bytes(4) + bytes(4)))
            if stream == 0 or stream in self.accepted:
                self.server.sendall(frame(kind, flags, stream, payload))
            elif kind == DATA and payload:
                self.respond(frame(WINDOW_UPDATE, 0, 0, len(payload).to_bytes(4)))

    def forward_responses(self) -> None:
        with contextlib.suppress(OSError), self.server.makefile("rb") as source:
            for kind, flags, stream, payload in frames(source):
                self.respond(frame(kind, flags, stream, payload))
                self.has_settings.set()
                if kind == RST_STREAM or kind == HEADERS and flags & END_STREAM:
                    self.finished.add(stream)
                if len(self.finished) == self.limit:
                    break
            self.client.shutdown(socket.SHUT_WR)
        self.has_settings.set()


class GoAwayProxy:
    def __init__(self, target: int, limit: int) -> None:
        self.target, self.limit = target, limit
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self.listener.accept()[0]], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, client.makefile("rb") as source:
            if source.read(len(PREFACE)) != PREFACE:
                return
            with socket.create_connection(("127.0.0.1", self.target)) as server:
                for side in (client, server):
                    side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                server.sendall(PREFACE)
                session = Session(client, server, self.limit)
                threading.Thread(target=session.forward_responses, daemon=True).start()
                try:
                    session.forward_requests(source)
                finally:
                    server.shutdown(socket.SHUT_RDWR)
