"""gRPC requests and responses as dictionaries."""

from typing import Any

from . import OK, UNAVAILABLE
from .grpc import Connection, Stream
from .protobuf import Schema
from .testbed import TIMEOUT, wait_for

Message = dict[str, Any]
SCHEMA = Schema()


def start(connection: Connection, method: str, **request: Any) -> Stream:
    """Queues a call such as `KV.Put`. A streaming call stays open."""
    path, request_type, _, (is_client_stream, _) = SCHEMA.methods[method]
    stream: Stream = connection.start(path, SCHEMA.encode(request_type, request), end=not is_client_stream)
    return stream


def call(connection: Connection, method: str, **request: Any) -> Message:
    """A unary call that must succeed. It is repeated while the member is unavailable, as during an election."""

    def attempt() -> Stream | None:
        stream = start(connection, method, **request)
        connection.wait([stream])
        return None if stream.code == UNAVAILABLE else stream

    stream = wait_for(f"a response to {method}", attempt)
    assert stream.code == OK, f"{method}: {stream.code} {stream.message}"
    return dict(SCHEMA.decode(SCHEMA.methods[method][2], stream.messages[0]))


def request_progress(connection: Connection, watch: Stream) -> None:
    connection.send(watch, SCHEMA.encode("WatchRequest", {"progress_request": {}}))


def watch_response(connection: Connection, watch: Stream) -> Message:
    data = connection.wait_message(watch, TIMEOUT)
    assert data is not None, f"no response on stream {watch.number}; status {watch.code}: {watch.message}"
    return dict(SCHEMA.decode("WatchResponse", data))
