"""An upstream that implements what a replica calls, and corrupts the responses that a test chooses.

It writes HTTP/2 frames itself, because a gRPC library sends neither a false length nor nothing at all. Its responses are
too small to need flow control.
"""

import contextlib
import socket
import threading
from collections.abc import Callable

import hpack
from harness.calls import SCHEMA, Message
from harness.goaway import frames
from harness.grpc import (
    ACK, DATA, END_HEADERS, END_STREAM, HEADERS, PING, PREFACE, RST_STREAM, SETTINGS, WINDOW_UPDATE, frame, literal)
from harness.testbed import HOST

CLUSTER_ID, DELETE = 0xC1, 1
METHODS = {path: (name, request) for name, (path, request, _, _) in SCHEMA.methods.items()}
# Turns a correct response into the bytes that are sent instead. With no bytes, the call also stays open.
Fault = Callable[[Message], bytes]


def framed(body: bytes) -> bytes:
    return b"\0" + len(body).to_bytes(4) + body


def encode(kind: str, response: Message) -> bytes:
    return framed(SCHEMA.encode(f"{kind}Response", response))


class Call:
    def __init__(self, peer: socket.socket, stream: int, path: str) -> None:
        self.peer, self.stream, self.path, self.input = peer, stream, path, b""
        self.has_headers = False

    def send(self, data: bytes, status: bytes | None = None) -> None:
        """A status ends the call."""
        output = b""
        if not self.has_headers:
            output += frame(HEADERS, END_HEADERS, self.stream, literal(b":status", b"200") + literal(b"content-type", b"application/grpc"))
        self.has_headers = True
        for at in range(0, len(data), 1 << 14):
            output += frame(DATA, 0, self.stream, data[at : at + (1 << 14)])
        if status is not None:
            output += frame(HEADERS, END_HEADERS | END_STREAM, self.stream, literal(b"grpc-status", status))
        with contextlib.suppress(OSError):
            self.peer.sendall(output)


class MockUpstream:
    def __init__(self) -> None:
        # Guards all state, and keeps the frames of different threads apart.
        self.lock = threading.RLock()
        # One event for each revision from 2 on.
        self.events: list[Message] = []
        self.watches: list[Call] = []
        self.term = 2
        # Each applies to the next response of its kind: Txn, Range, Put, or a Watch response with events.
        self.faults: dict[str, Fault] = {}
        self._peers: set[socket.socket] = set()
        self._silenced: set[socket.socket] = set()
        self._listener = socket.create_server((HOST, 0))
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        # Closing alone would not wake the thread that waits in accept().
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    @property
    def revision(self) -> int:
        return len(self.events) + 1

    def pairs(self, revision: int = 0) -> dict[bytes, Message]:
        latest = {event["kv"]["key"]: event["kv"] for event in self.events[: (revision or self.revision) - 1]}
        return dict(sorted(latest.items()))

    def put(self, key: bytes, value: bytes) -> None:
        with self.lock:
            revision = self.revision + 1
            old = self.pairs().get(key, {"create_revision": revision, "version": 0})
            pair = {"key": key, "create_revision": old["create_revision"], "mod_revision": revision, "version": old["version"] + 1}
            self.events.append({"kv": pair | {"value": value}})
            for watch in self.watches:
                self._respond(watch, "Watch", events=self.events[-1:])

    def silence(self) -> None:
        """The open connections stay open and send nothing more, as after a lost NAT entry. New ones work."""
        with self.lock:
            self._silenced |= self._peers

    def _header(self) -> Message:
        return {"cluster_id": CLUSTER_ID, "member_id": 1, "revision": self.revision, "raft_term": self.term}

    def _respond(self, call: Call, kind: str, **fields: object) -> None:
        response = {"header": self._header()} | fields
        fault = None if "created" in fields else self.faults.pop(kind, None)
        data = fault(response) if fault else encode(kind, response)
        if data and call.peer not in self._silenced:
            call.send(data, None if kind == "Watch" else b"0")

    def _execute(self, call: Call, body: bytes) -> None:
        name, request_type = METHODS[call.path]
        request = SCHEMA.decode(request_type, body)
        match name:
            case "KV.Txn":
                self._respond(call, "Txn", succeeded=True)
            case "KV.Put":
                self.put(request["key"], request.get("value", b""))
                self._respond(call, "Put")
            case "KV.Range" if "range_end" not in request:
                # The replica reads a single key only to find compactions, and there are none. Faults are meant for pages.
                call.send(encode("Range", {"header": self._header()}), b"0")
            case "KV.Range":
                found = [pair for key, pair in self.pairs(request.get("revision", 0)).items() if key >= request["key"]]
                page = found[: request.get("limit")]
                self._respond(call, "Range", kvs=page, more=len(page) < len(found), count=len(found))
            case "Watch.Watch" if "create_request" in request:
                self._respond(call, "Watch", created=True)
                if past := self.events[max(request["create_request"]["start_revision"] - 2, 0) :]:
                    self._respond(call, "Watch", events=past)
                self.watches.append(call)
            case _:
                call.send(b"", b"12")

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, peer: socket.socket) -> None:
        calls: dict[int, Call] = {}
        decoder = hpack.Decoder()
        with self.lock:
            self._peers.add(peer)
        with contextlib.suppress(OSError), peer, peer.makefile("rb") as source:
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            source.read(len(PREFACE))
            peer.sendall(frame(SETTINGS, 0, 0) + frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4)))
            for kind, flags, stream, payload in frames(source):
                with self.lock:
                    if peer in self._silenced:
                        continue
                    if kind in (SETTINGS, PING) and not flags & ACK:
                        peer.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
                    elif kind == HEADERS:
                        calls[stream] = Call(peer, stream, dict(decoder.decode(payload, raw=True))[b":path"].decode())
                    elif kind == RST_STREAM:
                        self.watches = [watch for watch in self.watches if watch is not calls.get(stream)]
                    elif kind == DATA:
                        self._receive(calls[stream], payload)
        with self.lock:
            self.watches = [watch for watch in self.watches if watch.peer is not peer]

    def _receive(self, call: Call, data: bytes) -> None:
        call.input += data
        while len(call.input) >= (end := 5 + int.from_bytes(call.input[1:5])):
            body, call.input = call.input[5:end], call.input[end:]
            self._execute(call, body)
