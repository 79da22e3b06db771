"""The number of gRPC streams on a connection is limited by memory, and a stream beyond the limit gets an error."""

from harness import OK, RESOURCE_EXHAUSTED
from harness.calls import call, start, watch_response
from harness.grpc import Connection, Stream
from harness.launcher import Launcher
from harness.testbed import TIMEOUT, wait_for

BATCH = 500
SMALL_BUDGET = ("--max-client-buffer-bytes=1048576", "--max-watch-buffer-bytes=1048576")


def open_watches(connection: Connection, keys: list[bytes]) -> list[Stream]:
    """Opens a stream for each key, and waits until each has a watch or has ended."""
    assert len(connection.streams) + len(keys) <= connection.max_streams, "a gRPC library would wait without an error"
    streams = [start(connection, "Watch.Watch", create_request={"key": key}) for key in keys]
    for stream in streams:
        assert connection.wait_message(stream, TIMEOUT) or stream.done, f"no response on stream {stream.number}"
    return streams


def event_keys(connection: Connection, watch: Stream) -> list[bytes]:
    return [event["kv"]["key"] for event in watch_response(connection, watch).get("events", [])]


def test_ten_thousand_watch_streams(launcher: Launcher) -> None:
    keys = [b"key%d" % (number % 100) for number in range(10_000)]
    with Connection(launcher.node().start().ready().port) as connection:
        call(connection, "KV.Range", key=b"key")
        watches = [watch for at in range(0, len(keys), BATCH) for watch in open_watches(connection, keys[at : at + BATCH])]
        assert not {(watch.code, watch.message) for watch in watches if watch.done}
        for key in set(keys):
            call(connection, "KV.Put", key=key)
        for key, watch in zip(keys, watches, strict=True):
            assert event_keys(connection, watch) == [key]


def test_stream_beyond_the_memory_budget_gets_an_error(launcher: Launcher) -> None:
    node = launcher.node().start(*SMALL_BUDGET).ready()
    with Connection(node.port) as connection, Connection(node.port) as other:
        call(connection, "KV.Range", key=b"key")
        streams: list[Stream] = []
        while not any(stream.done for stream in streams[-BATCH:]):
            assert len(streams) < 50_000, "the budget does not limit the streams"
            streams += open_watches(connection, [b"key"] * BATCH)
        watches = [stream for stream in streams if not stream.done]
        assert {stream.code for stream in streams if stream.done} == {RESOURCE_EXHAUSTED}
        assert watches

        call(other, "KV.Put", key=b"key")
        for watch in watches:
            assert event_keys(connection, watch) == [b"key"]
            connection.reset(watch)

        wait_for("a call after the watches ended", lambda: connection.call("/etcdserverpb.KV/Range", b"\x0a\x01k")[0] == OK)
        (watch,) = open_watches(connection, [b"next"])
        call(connection, "KV.Put", key=b"next")
        assert event_keys(connection, watch) == [b"next"]


def test_configured_limit_is_advertised(launcher: Launcher) -> None:
    with Connection(launcher.node().start("--max-concurrent-streams=7").ready().port) as connection:
        call(connection, "KV.Range", key=b"key")
        assert connection.max_streams == 7
