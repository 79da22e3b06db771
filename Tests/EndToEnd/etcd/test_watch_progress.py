"""The guarantees on which kube-apiserver relies to serve consistent lists from its cache."""

import contextlib
import itertools
import time
from collections.abc import Iterator
from typing import Any

import pytest
from harness import eventually
from harness.calls import SCHEMA, call, request_progress, start
from harness.grpc import Connection, Stream
from harness.launcher import FAST_ELECTIONS, Launcher
from harness.node import Node
from harness.testbed import TIMEOUT

WATCHED = {"key": b"watched/", "range_end": b"watched0"}
# Each live watch must get this many progress responses between events, or the test would prove nothing.
PROGRESS_RESPONSES = 40
ROUNDS = 60


@pytest.fixture(scope="module")
def nodes(module_launcher: Launcher) -> list[Node]:
    flags = [*FAST_ELECTIONS, "--experimental-watch-progress-notify-interval=100ms"]
    return [node.ready() for node in [node.start(*flags) for node in module_launcher.cluster()]]


@pytest.fixture
def connections(nodes: list[Node]) -> Iterator[list[Connection]]:
    """One connection to the leader and one to each follower."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(Connection(node.port)) for node in nodes]


class Watch:
    """A watch that checks the order of its responses."""

    def __init__(self, connection: Connection, **request: Any) -> None:
        self.connection = connection
        self.stream = start(connection, "Watch.Watch", create_request=request)
        self.events: list[int] = []
        self.progress = 0
        # The number of events that had arrived at each progress response.
        self.progress_positions: set[int] = set()

    def read(self) -> None:
        while self.stream.messages:
            response = SCHEMA.decode("WatchResponse", self.stream.messages.popleft())
            assert not response.get("canceled"), response
            for event in response.get("events", []):
                revision = event["kv"]["mod_revision"]
                assert revision > self.progress, f"progress to revision {self.progress} overtook the event of {revision}"
                self.events.append(revision)
            if "events" not in response and "created" not in response:
                revision = response["header"]["revision"]
                assert revision >= max([self.progress, *self.events[-1:]]), "progress went backwards"
                self.progress = revision
                self.progress_positions.add(len(self.events))

    def wait_for_progress(self, revision: int, requests: bool = True) -> None:
        """A member may ignore a progress request while a watch is catching up, so the request is repeated."""

        def has_progress() -> bool:
            if requests:
                request_progress(self.connection, self.stream)
            self.connection.receive(0.05)
            self.read()
            return self.progress >= revision

        assert eventually(has_progress, TIMEOUT, 0), f"no progress to revision {revision}"


def write_round(number: int, live: list[Watch]) -> None:
    """Sends puts and progress requests to all members at once. A put may fail, because an election is always possible."""
    puts: list[tuple[Connection, Stream]] = []
    for member, watch in enumerate(live):
        for index in range(6):
            key = b"%s/%d/%d/%d" % (b"watched" if index % 3 else b"other", number, member, index)
            puts.append((watch.connection, start(watch.connection, "KV.Put", key=key, value=bytes(1000))))
            request_progress(watch.connection, watch.stream)
        watch.connection.flush()
    for connection, put in puts:
        connection.wait([put])
        for watch in live:
            request_progress(watch.connection, watch.stream)
            watch.connection.flush()
    for watch in live:
        watch.read()


@pytest.mark.smoke
def test_progress_never_overtakes_an_event(connections: list[Connection]) -> None:
    first = call(connections[0], "KV.Range", key=b"any")["header"]["revision"] + 1
    request = WATCHED | {"start_revision": first, "progress_notify": True}
    live, late = [Watch(connection, **request) for connection in connections], []
    deadline = time.monotonic() + TIMEOUT
    for number in itertools.count():
        if number >= ROUNDS and all(len(watch.progress_positions) >= PROGRESS_RESPONSES for watch in live):
            break
        assert number < ROUNDS or time.monotonic() < deadline, "too few progress responses"
        if number in (ROUNDS // 2, ROUNDS - 2):
            # These watches are behind when their progress requests arrive.
            late += [Watch(connection, **request) for connection in connections]
        for watch in late:
            request_progress(watch.connection, watch.stream)
        write_round(number, live)

    final = call(connections[0], "KV.Range", keys_only=True, **WATCHED)
    last = final["header"]["revision"]
    for watch in live + late:
        watch.wait_for_progress(last)
        assert [revision for revision in watch.events if revision <= last] == sorted(pair["mod_revision"] for pair in final["kvs"])


@pytest.mark.parametrize("start_at", ["now", "current-revision", "next-revision"])
@pytest.mark.parametrize("trigger", ["request", "interval"])
def test_watch_without_events_gets_progress(connections: list[Connection], trigger: str, start_at: str) -> None:
    for connection in connections:
        current = call(connection, "KV.Put", key=b"other")["header"]["revision"]
        start_revision = {"now": 0, "current-revision": current, "next-revision": current + 1}[start_at]
        watch = Watch(connection, key=b"quiet", start_revision=start_revision, progress_notify=trigger == "interval")
        revision = call(connection, "KV.Put", key=b"other")["header"]["revision"]
        watch.wait_for_progress(revision, requests=trigger == "request")
        assert not watch.events
