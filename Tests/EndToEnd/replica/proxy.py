"""An HTTP/2 proxy that withholds the gRPC responses that a test chooses, while the other streams of their connection continue."""

import contextlib
import socket
import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

import hpack
from harness.calls import SCHEMA, Message
from harness.goaway import frames
from harness.grpc import DATA, HEADERS, PREFACE, frame, literal
from harness.testbed import HOST

METHODS = {path: (name, response) for name, (path, _, response, _) in SCHEMA.methods.items()}
FRAME_BYTES = 1 << 14
# Takes a method such as `KV.Put` and one of its responses.
Selector = Callable[[str, Message], bool]


def watch_events(method: str, response: Message) -> bool:
    return method == "Watch.Watch" and "events" in response


def everything(_method: str, _response: Message) -> bool:
    return True


@dataclass
class Stream:
    client: socket.socket
    number: int
    method: str
    response_type: str
    input: bytes = b""
    # The frames from the first withheld response on.
    withheld: list[bytes] = field(default_factory=list)


class WithholdingProxy:
    def __init__(self, target: int) -> None:
        self.target = target
        # By method: the calls that clients have started, and the responses that have arrived from the server.
        self.calls: Counter[str] = Counter()
        self.responses: Counter[str] = Counter()
        # Guards all state, and keeps the frames of different threads apart.
        self._lock = threading.Lock()
        self._selector: Selector | None = None
        self._waiting: list[Stream] = []
        self._listener = socket.create_server((HOST, 0))
        self.port: int = self._listener.getsockname()[1]
        self.url = f"http://{HOST}:{self.port}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        # Closing alone would not wake the thread that waits in accept().
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def withhold(self, selector: Selector) -> None:
        """A selected response also holds up the rest of its stream."""
        self._selector = selector

    def withheld(self) -> set[str]:
        """The methods that have a withheld response."""
        with self._lock:
            return {stream.method for stream in self._waiting}

    def release(self) -> None:
        with self._lock:
            for stream in self._waiting:
                with contextlib.suppress(OSError):
                    stream.client.sendall(b"".join(stream.withheld))
                stream.withheld.clear()
            self._selector, self._waiting = None, []

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._forward_requests, args=[self._listener.accept()[0]], daemon=True).start()

    def _forward_requests(self, client: socket.socket) -> None:
        streams: dict[int, Stream] = {}
        decoder = hpack.Decoder()
        with contextlib.suppress(OSError), client, client.makefile("rb") as source, socket.create_connection((HOST, self.target)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            server.sendall(source.read(len(PREFACE)))
            threading.Thread(target=self._forward_responses, args=[server, client, streams], daemon=True).start()
            try:
                for kind, flags, number, payload in frames(source):
                    if kind == HEADERS:
                        streams[number] = Stream(client, number, *METHODS[dict(decoder.decode(payload, raw=True))[b":path"].decode()])
                        with self._lock:
                            self.calls[streams[number].method] += 1
                    server.sendall(frame(kind, flags, number, payload))
            finally:
                server.shutdown(socket.SHUT_RDWR)

    def _forward_responses(self, server: socket.socket, client: socket.socket, streams: dict[int, Stream]) -> None:
        decoder = hpack.Decoder()
        with contextlib.suppress(OSError), server.makefile("rb") as source:
            for kind, flags, number, payload in frames(source):
                if kind == HEADERS:
                    # Without references to the dynamic table, a header block can overtake another.
                    payload = b"".join(literal(name, value) for name, value in decoder.decode(payload, raw=True))
                with self._lock:
                    if kind == DATA:
                        self._receive(streams[number], payload)
                    elif number in streams and streams[number].withheld:
                        streams[number].withheld.append(frame(kind, flags, number, payload))
                    else:
                        client.sendall(frame(kind, flags, number, payload))
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)

    def _receive(self, stream: Stream, data: bytes) -> None:
        stream.input += data
        while len(stream.input) >= (end := 5 + int.from_bytes(stream.input[1:5])):
            whole, stream.input = stream.input[:end], stream.input[end:]
            output = b"".join(frame(DATA, 0, stream.number, whole[at : at + FRAME_BYTES]) for at in range(0, end, FRAME_BYTES))
            self.responses[stream.method] += 1
            if stream.withheld:
                stream.withheld.append(output)
            elif self._selector and self._selector(stream.method, SCHEMA.decode(stream.response_type, whole[5:])):
                stream.withheld.append(output)
                self._waiting.append(stream)
            else:
                stream.client.sendall(output)
