"""Replicas and their upstreams, and ways to compare them."""

import itertools
import shutil
import signal
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

from harness import free_port, launcher
from harness import Client, Process, prefix_end
from harness.calls import SCHEMA, Message
from harness.grpc import Connection
from harness.testbed import HOST, PASSWORD, TIMEOUT, Node, Response, Testbed, copy_directory, wait_for
from replica.proxy import WithholdingProxy

KEY = b"key"
ALL: Message = {"key": b"\0", "range_end": b"\0"}
# How long a request that must not succeed is given. A slow machine weakens the check but cannot fail it.
BRIEFLY = 0.5
# A replica takes its first base copy this many revisions back.
FIRST_COPY_DISTANCE = 1000
REQUIRES_LEADER = ("hasleader", "true")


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


def advance(member: Node, revisions: int) -> int:
    """Adds this many revisions to a Needletail member, and returns the last."""
    with Client(member.port) as client:
        client.put_all({b"/advance/%05d" % number: b"1" for number in range(revisions)})
    return current_revision(member)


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


@contextmanager
def frozen(node: Node) -> Iterator[None]:
    """The kernel still accepts connections to the stopped process."""
    node.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.send_signal(signal.SIGCONT)


def back_up(member: Node) -> Path:
    """Restarts the member, and returns a copy of its data directory."""
    backup = member.folder / f"{member.name}.backup"
    member.kill()
    copy_directory(member.data, backup)
    member.start()
    member.read(KEY)
    return backup


def restore(member: Node, backup: Path) -> None:
    """Starts the member from a copy of a data directory, which keeps the cluster ID."""
    if member.was_started:
        member.kill()
        shutil.rmtree(member.data)
    copy_directory(backup, member.data)
    member.start()
    member.read(KEY)


def comparable(response: Response) -> Message:
    """A response without the member ID and the term, which are a replica's own."""
    header = response.body.get("header", {})
    if not response:
        return {"error": response.error}
    return response.body | {"header": (header["cluster_id"], header["revision"])}


def assert_same_keys(replica: Node, upstream: Node) -> None:
    assert comparable(replica.read_all()) == comparable(upstream.read_all())


def wait_until_accepted(replica: Node) -> None:
    """A new replica writes this file after a checkpoint, and may serve before that."""
    wait_for("the accepted identity", (replica.data / "member/access").exists, pause=0.002)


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

    def __init__(self, connection: Connection, request: Message, headers: Sequence[tuple[str, str]]) -> None:
        self.connection = connection
        self.responses: list[Message] = []
        self.events: list[Message] = []
        self.is_over = False
        self.stream = connection.start(
            SCHEMA.methods["Watch.Watch"][0], SCHEMA.encode("WatchRequest", {"create_request": request}), end=False, headers=headers)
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
    def __init__(self, program: Path, folder: Path) -> None:
        super().__init__(program, folder)
        self.cleanup = ExitStack()

    def upstream(self, kind: str, *flags: str) -> Node:
        """Starts a single member of `etcd` or `needletail`, in which KEY has the value `old`."""
        node = self.plan_upstream(kind, 1)[0] if kind == "etcd" else self.single()
        node.flags += flags
        node.start()
        node.write(KEY, b"old")
        return node

    def plan_upstream(self, kind: str, count: int) -> list[Node]:
        """The members of a new cluster of `etcd` or `needletail`, not started."""
        nodes = self.plan(count, Path(launcher.etcd()) if kind == "etcd" else None)
        for node in nodes if kind == "etcd" else ():
            node.flags.remove("--reactors=1")
        return nodes

    def proxy(self, upstream: Node) -> WithholdingProxy:
        return self.cleanup.enter_context(closing(WithholdingProxy(upstream.port)))

    def etcd_proxy(self, upstream: Node) -> str:
        """Starts etcd's gRPC proxy, and returns its URL."""
        address, proxy = f"{HOST}:{free_port()}", Process(str(self.folder / "proxy.log"))
        proxy.launch([launcher.etcd(), "grpc-proxy", "start", f"--endpoints={upstream.url}", f"--listen-addr={address}",
                      f"--advertise-client-url={address}"], cwd=self.folder)
        self.cleanup.callback(proxy.kill)
        return f"http://{address}"

    def plan_replica(self, upstream_port: int, user: str = "") -> Replica:
        """A replica that is not started."""
        node = Replica(self.program, self.folder, f"r{len(self.nodes) + 1}", self.flags)
        node.relay.target = upstream_port
        node.replicate(f"http://{HOST}:{node.relay.port}")
        if user:
            node.flags += login_flags(user, self.folder)
        self.nodes.append(node)
        return node

    def replica(self, upstream_port: int, user: str = "") -> Replica:
        """Starts a replica and waits until it serves, and would also do so after a restart without its upstream."""
        node = self.plan_replica(upstream_port, user)
        node.start()
        node.read(KEY, node.login(user) if user else "")
        wait_until_accepted(node)
        return node

    def replica_of(self, *urls: str) -> Replica:
        """Like `replica`, but without the relay."""
        node = self.plan_replica(0).replicate(*urls).start()
        node.read(KEY)
        wait_until_accepted(node)
        return node

    def watch(self, node: Node, keys: Message = ALL, token: str = "", requires_leader: bool = False, **options: Any) -> Watch:
        """Returns after the first response."""
        headers = ([("token", token)] if token else []) + ([REQUIRES_LEADER] if requires_leader else [])
        return Watch(self.cleanup.enter_context(Connection(node.port)), keys | options, headers)

    def assert_same_events(self, replica: Node, upstream: Node, first: int) -> None:
        """Compares all events from that revision on, with their previous values."""
        last = current_revision(upstream)
        ours, theirs = (self.watch(node, start_revision=first, prev_kv=True).through(last) for node in (replica, upstream))
        assert theirs and ours == theirs


def login_flags(user: str, folder: Path) -> list[str]:
    file = folder / "password"
    file.write_text(PASSWORD + "\n")
    return [f"--replica-user={user}", f"--replica-password-file={file}"]
