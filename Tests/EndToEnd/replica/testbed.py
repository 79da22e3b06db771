"""Replicas and their upstreams, and ways to compare them."""

import itertools
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import launcher
from dropin.calls import SCHEMA, Message
from harness import prefix_end
from harness.grpc import Connection
from harness.ports import Ports
from harness.testbed import HOST, PASSWORD, TIMEOUT, Node, Response, Testbed, wait_for

KEY = b"key"
ALL: Message = {"key": b"\0", "range_end": b"\0"}
# How long a request that must not succeed is given. A slow machine weakens the check but cannot fail it.
BRIEFLY = 0.5


def prefix(start: bytes) -> Message:
    return {"key": start, "range_end": prefix_end(start)}


def put(key: bytes, value: bytes = b"1") -> Message:
    return {"request_put": {"key": key, "value": value}}


def delete(keys: Message) -> Message:
    return {"request_delete_range": keys}


def revision(response: Response) -> int:
    assert response, response.error
    return int(response.body["header"]["revision"])


def current_revision(node: Node) -> int:
    return revision(node.retry("kv/range", {"key": KEY}))


def commit(node: Node, *operations: Message) -> int:
    return revision(node.retry("kv/txn", {"success": operations}))


def fill(node: Node, start: bytes, count: int, value: bytes = b"1") -> None:
    # etcd accepts 128 operations in a transaction.
    for first in range(0, count, 100):
        commit(node, *(put(b"%s%05d" % (start, number), value) for number in range(first, min(first + 100, count))))


def compact(node: Node, at: int) -> None:
    node.retry("kv/compaction", {"revision": at, "physical": True}, done="compacted")


def grant(node: Node, seconds: int = 3600) -> int:
    return int(node.retry("lease/grant", {"TTL": seconds}).body["ID"])


def change(node: Node, number: int) -> None:
    """One request of a cycle under /w/ that has every shape of revision."""
    first, second, third = (b"/w/%02d" % ((7 * number + offset) % 30) for offset in (0, 11, 19))
    value = b"%d" % number
    match number % 8:
        case 0:
            commit(node, delete({"key": b"/w/missing"}))
        case 1:
            commit(node, put(first, value), delete({"key": second}), put(third, b""))
        case 2:
            # Only nested transactions can change a key twice in one revision.
            commit(node, {"request_txn": {"success": [put(first, value)]}}, {"request_txn": {"success": [delete({"key": first})]}})
        case 3:
            commit(node, delete(prefix(first[:-1])))
        case 4:
            lease = grant(node)
            for key in (first, second):
                node.write(key, value, lease)
            if number % 16 == 4:
                node.retry("lease/revoke", {"ID": lease}, done="not found")
        case _:
            node.write(first, value)


@contextmanager
def writing(node: Node) -> Iterator[None]:
    """Makes changes in the background."""
    is_done = threading.Event()

    def run() -> None:
        for number in itertools.takewhile(lambda _: not is_done.wait(0.005), itertools.count()):
            change(node, number)

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(run)
        try:
            yield
        finally:
            is_done.set()
        writer.result()


def comparable(response: Response) -> Message:
    """A response without the member ID and the term, which are a replica's own."""
    header = response.body.get("header", {})
    if not response:
        return {"error": response.error}
    return response.body | {"header": (header["cluster_id"], header["revision"])}


def assert_same_keys(replica: Node, upstream: Node) -> None:
    assert comparable(replica.read_all()) == comparable(upstream.read_all())


class Replica(Node):
    """Its `relay` leads to the upstream, and not to a peer port."""

    def disconnect(self) -> None:
        self.relay.cut(True)
        wait_for(f"{self} to lose its upstream", lambda: self.metric("needletail_replica_connected") == 0)

    def reconnect(self) -> None:
        self.relay.cut(False)

    def copies(self) -> float | None:
        """The number of base copies since the last start."""
        return self.metric("needletail_replica_copies_total")


class Watch:
    """One watch over gRPC. Its responses are read only when a test waits for them."""

    def __init__(self, connection: Connection, request: Message, token: str) -> None:
        self.connection = connection
        self.responses: list[Message] = []
        self.events: list[Message] = []
        self.is_over = False
        self.stream = connection.start(
            SCHEMA.methods["Watch.Watch"][0], SCHEMA.encode("WatchRequest", {"create_request": request}), end=False,
            headers=[("token", token)] if token else ())
        self._read()

    def _read(self) -> None:
        data = self.connection.wait_message(self.stream, TIMEOUT)
        assert data is not None or self.stream.done, f"the watch is silent after {self.responses[-1:]}"
        if data is not None:
            self.responses.append(SCHEMA.decode("WatchResponse", data))
            self.events += self.responses[-1].get("events", [])
        self.is_over = data is None or "canceled" in self.responses[-1]

    def through(self, last: int) -> list[Message]:
        """All events, once that revision has arrived or the watch has ended."""
        while not self.is_over and not (self.events and self.events[-1]["kv"]["mod_revision"] >= last):
            self._read()
        return self.events

    def to_end(self) -> list[Message]:
        """All events of a watch that the server must end."""
        while not self.is_over:
            self._read()
        return self.events

    @property
    def compact_revision(self) -> int:
        return int(self.responses[-1].get("compact_revision", 0))


class ReplicaTestbed(Testbed):
    def __init__(self, program: Path, folder: Path, ports: Ports) -> None:
        super().__init__(program, folder, ports)
        self.cleanup = ExitStack()

    def upstream(self, kind: str, *flags: str) -> Node:
        """Starts a single member of `etcd` or `needletail`, in which KEY has the value `old`."""
        [node] = self.plan(1, Path(launcher.etcd()) if kind == "etcd" else None)
        if kind == "etcd":
            node.flags.remove("--reactors=1")
        node.flags += flags
        node.start()
        node.write(KEY, b"old")
        return node

    def plan_replica(self, upstream_port: int, user: str = "") -> Replica:
        """A replica that is not started."""
        node = Replica(self.program, self.folder, f"r{len(self.nodes) + 1}", self.ports, self.flags)
        node.relay.target = upstream_port
        node.replicate(f"http://{HOST}:{node.relay.port}")
        if user:
            node.flags += login_flags(user, self.folder)
        self.nodes.append(node)
        return node

    def replica(self, upstream_port: int, user: str = "") -> Replica:
        """Starts a replica and waits until it has its base copy."""
        node = self.plan_replica(upstream_port, user)
        node.start()
        node.read(KEY, node.login(user) if user else "")
        return node

    def watch(self, node: Node, keys: Message = ALL, token: str = "", **options: Any) -> Watch:
        """Returns after the first response."""
        return Watch(self.cleanup.enter_context(Connection(node.port)), keys | options, token)

    def assert_same_events(self, replica: Node, upstream: Node, first: int) -> None:
        """Compares all events from that revision on, with their previous values."""
        last = current_revision(upstream)
        ours, theirs = (self.watch(node, start_revision=first, prev_kv=True).through(last) for node in (replica, upstream))
        assert theirs and ours == theirs


def login_flags(user: str, folder: Path) -> list[str]:
    file = folder / "password"
    file.write_text(PASSWORD + "\n")
    return [f"--replica-user={user}", f"--replica-password-file={file}"]
