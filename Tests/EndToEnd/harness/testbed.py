"""Members that a pytest function starts, partitions and kills one by one.

`clusters.Cluster` starts all its members at once and expects them to stay healthy. Here each member has its own binary and
flags, and a failed request is a result instead of an exception.
"""

import base64
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from .clusters import Relay
from .ports import Ports
from .servers import Process
from .waiting import eventually

T = TypeVar("T")
HOST = "127.0.0.1"
PASSWORD = "password"
# Upper bound in seconds for anything that must happen. Only a failing test waits this long.
TIMEOUT = 120.0
# The default check rejects membership changes until the members have been connected for 5 s.
NO_RECONFIG_CHECK = "--strict-reconfig-check=false"
# In seconds, and as a flag: for tests that an election would fail. A busy machine does not stall a member this long.
STABLE_ELECTION_TIMEOUT = 3.0
STABLE_ELECTIONS = f"--election-timeout={STABLE_ELECTION_TIMEOUT * 1000:.0f}"


def wait_for(what: str, probe: Callable[[], T | None], seconds: float = TIMEOUT) -> T:
    """Polls until `probe` returns a true value, and returns that value."""
    result: T | None = eventually(probe, seconds, 0.03)
    if not result:
        raise AssertionError(f"waited {seconds:g} s for {what}; last result: {result!r}")
    return result


def during(seconds: float) -> Iterator[None]:
    """Paces a loop that checks that something does not happen. A slow machine shortens the check but cannot fail it."""
    end = time.monotonic() + seconds
    yield
    while time.monotonic() < end:
        time.sleep(0.05)
        yield


def to_json(body: dict[str, Any]) -> str:
    return json.dumps(body, default=lambda data: base64.b64encode(data).decode())


def copy_directory(source: Path, target: Path) -> None:
    """Copies a data directory without writing the zeros of its preallocated files."""
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


@dataclass
class Response:
    """The first message from the JSON gateway. It is true if the request succeeded. Status 0 means no response."""

    status: int
    body: dict[str, Any]

    def __bool__(self) -> bool:
        return self.status == 200 and "error" not in self.body

    @property
    def error(self) -> str:
        error = self.body.get("error", "")
        return str(error["message"] if isinstance(error, dict) else error)

    @property
    def value(self) -> bytes | None:
        pairs = self.body.get("kvs")
        return base64.b64decode(pairs[0].get("value", "")) if pairs else None


class Node(Process):
    """One member. It keeps its ports across restarts, and its peers reach it through a relay."""

    def __init__(self, program: Path, folder: Path, name: str, ports: Ports, flags: Sequence[str]) -> None:
        super().__init__(str(folder / f"{name}.log"))
        self.program, self.name, self.flags = program, name, list(flags)
        self.directory = str(folder / name)
        self.port, self.peer_port = ports.reserve(), ports.reserve()
        self.relay = Relay(self.peer_port)
        self.peer_url = f"http://{HOST}:{self.relay.port}"
        self.bootstrap_flags: list[str] = []
        self.id = 0
        self.was_started = False

    def __repr__(self) -> str:
        return self.name

    def start(self, wrapper: Sequence[str] = (), more: Sequence[str] = (), pass_fds: Sequence[int] = ()) -> None:
        url = f"http://{HOST}:{self.port}"
        command = [*wrapper, str(self.program), f"--name={self.name}", f"--data-dir={self.directory}"]
        command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        command += [f"--listen-peer-urls=http://{HOST}:{self.peer_port}"]
        command += [f"--initial-advertise-peer-urls={self.peer_url}"]
        self.launch([*command, *self.bootstrap_flags, *self.flags, *more], pass_fds=pass_fds)
        self.was_started = True

    def send_signal(self, number: signal.Signals) -> None:
        self.process.send_signal(number)
        if number == signal.SIGSTOP and self.process.returncode is None:
            # On a busy machine, the member's other threads keep serving until the thread that got the signal is scheduled.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def call(self, path: str, body: dict[str, Any] | None = None, token: str = "", timeout: float = 20, **headers: str) -> Response:
        """POST /v3/PATH. Bytes in the body are sent as base64."""
        headers |= {"Authorization": token} if token else {}
        try:
            with contextlib.closing(http.client.HTTPConnection(HOST, self.port, timeout=timeout)) as connection:
                connection.request("POST", f"/v3/{path}", to_json(body or {}).encode(), headers)
                response = connection.getresponse()
                message = json.loads(response.readline())
                return Response(response.status, message.get("result", message))
        except (OSError, ValueError, http.client.HTTPException) as error:
            return Response(0, {"error": f"no response: {error!r}"})

    def retry(self, path: str, body: dict[str, Any] | None = None, token: str = "", done: str = "") -> Response:
        """Repeats a request until it succeeds, because a busy machine can cause an election at any time.

        `done` is the error that shows that an earlier attempt took effect although it timed out.
        """
        end = time.monotonic() + TIMEOUT
        while not (response := self.call(path, body, token)) and not (done and done in response.error):
            assert self.alive(), f"{self.name} exited with status {self.process.returncode}:\n{self.output()[-1500:]}"
            assert time.monotonic() < end, f"{path} on {self.name} failed for {TIMEOUT:g} s: {response.error}"
            time.sleep(0.03)
        return response

    def put(self, key: bytes, value: bytes = b"1", timeout: float = 20) -> Response:
        """One attempt."""
        return self.call("kv/put", {"key": key, "value": value}, timeout=timeout)

    def write(self, key: bytes, value: bytes = b"1", lease: int = 0, token: str = "") -> Response:
        """A put that is repeated until it is acknowledged."""
        return self.retry("kv/put", {"key": key, "value": value, "lease": lease}, token)

    def read(self, key: bytes, token: str = "") -> bytes | None:
        """A linearizable read that is repeated until it succeeds."""
        return self.retry("kv/range", {"key": key}, token).value

    def read_local(self, key: bytes, token: str = "", timeout: float = 2) -> Response:
        """One attempt at a serializable read."""
        return self.call("kv/range", {"key": key, "serializable": True}, token, timeout)

    def read_all(self, token: str = "") -> Response:
        return self.retry("kv/range", {"key": b"\0", "range_end": b"\0"}, token)

    def fill(self, mib: int) -> None:
        """Writes incompressible values, so that a snapshot is at least this large."""
        for number in range(2 * mib):
            self.write(b"fill/%d" % number, os.urandom(512 << 10))

    def members(self, token: str = "") -> list[dict[str, Any]]:
        return list(self.retry("cluster/member/list", {"linearizable": True}, token).body["members"])

    def promote(self, learner: "Node", token: str = "") -> None:
        def is_voter() -> bool:
            # An error does not tell a learner that lags from one that an earlier attempt has promoted.
            self.call("cluster/member/promote", {"ID": learner.id}, token)
            return any(int(member["ID"]) == learner.id and not member.get("isLearner") for member in self.members(token))

        wait_for(f"the promotion of {learner}", is_voter)

    def login(self, user: str) -> str:
        return str(self.retry("auth/authenticate", {"name": user, "password": PASSWORD}).body["token"])

    def add_user(self, name: str) -> None:
        """Adds a user with a role of the same name."""
        self.retry("auth/user/add", {"name": name, "password": PASSWORD}, done="already exists")
        self.retry("auth/role/add", {"name": name}, done="already exists")
        self.retry("auth/user/grant", {"user": name, "role": name})

    def enable_auth(self) -> None:
        self.add_user("root")
        self.retry("auth/enable", done="user name is empty")

    def get(self, path: str) -> tuple[int, str]:
        """The status and body of a GET. Status 0 means no response."""
        try:
            with contextlib.closing(http.client.HTTPConnection(HOST, self.port, timeout=20)) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()
        except (OSError, http.client.HTTPException):
            return 0, ""

    def page(self, path: str) -> str:
        """The body of a GET; empty if there is no response."""
        return self.get(path)[1]

    def metric(self, pattern: str) -> float | None:
        """The value of the first series that matches. Metrics need neither credentials nor a quorum."""
        found = re.search(rf"^{pattern} (\S+)$", self.page("/metrics"), re.MULTILINE)
        return float(found[1]) if found else None

    def is_leader(self) -> bool:
        return self.metric("etcd_server_is_leader") == 1

    def is_connected_to(self, peer: "Node") -> bool:
        return self.metric(rf'etcd_network_active_peers{{.*Remote="{peer.id:x}".*}}') == 1

    def wait_until_started(self) -> bool:
        """Waits until the member serves its client port (true) or exits (false)."""
        wait_for(f"{self.name} to listen or exit", lambda: not self.alive() or self.page("/version"))
        return bool(self.alive())


class Testbed:
    """The members of one test. Closing it kills them and removes their data."""

    __test__ = False  # pytest would collect the class because of its name.

    def __init__(self, program: Path, folder: Path, ports: Ports) -> None:
        self.program, self.folder, self.ports = program, folder, ports
        self.nodes: list[Node] = []
        self.flags = ["--reactors=1", "--bcrypt-cost=4"]
        self.election_timeout = 0.5
        folder.mkdir(parents=True)

    def __enter__(self) -> "Testbed":
        return self

    def __exit__(self, *_: object) -> None:
        started = [node for node in self.nodes if node.was_started]
        for node in started:
            node.kill()
        for node in self.nodes:
            node.relay.close()
        logs = {node: node.log() for node in started}
        shutil.rmtree(self.folder)
        for node, log in logs.items():
            # pytest shows this only for a test that fails.
            print(f"--- {self.folder.name}, {node.name} ---\n{log[-3000:]}")

    def node(self, program: Path | None = None) -> Node:
        """A member that is not started. Without bootstrap flags it is a single-member cluster."""
        timeout_ms = round(self.election_timeout * 1000)
        flags = [*self.flags, f"--election-timeout={timeout_ms}", f"--heartbeat-interval={timeout_ms // 10}"]
        self.nodes.append(Node(program or self.program, self.folder, f"m{len(self.nodes) + 1}", self.ports, flags))
        return self.nodes[-1]

    def plan(self, count: int, program: Path | None = None) -> list[Node]:
        """The members of a new cluster, not started."""
        nodes = [self.node(program) for _ in range(count)]
        for node in nodes:
            node.bootstrap_flags = [initial_cluster(nodes)]
        return nodes

    def start(self, nodes: Sequence[Node]) -> None:
        """Starts a quorum of a planned cluster and waits until each of these members has published its client URLs."""
        for node in nodes:
            node.start()
        names = {node.name for node in nodes}
        wait_for("published members", lambda: names <= {m["name"] for m in nodes[0].members() if m.get("clientURLs")})
        self._learn_ids(nodes[0].members())
        for node in nodes:
            node.read(b"any")

    def bootstrap(self, count: int, program: Path | None = None) -> list[Node]:
        """Starts a cluster and returns its members, the leader first."""
        nodes = self.plan(count, program)
        self.start(nodes)
        return leader_first(nodes)

    def add(self, through: Node, learner: bool = False, token: str = "") -> Node:
        """Adds a member to the configuration without starting it."""
        node = self.node()
        through.retry("cluster/member/add", {"peerURLs": [node.peer_url], "isLearner": learner}, token, "already exists")
        self._learn_ids(through.members(token))
        current = [other for other in self.nodes if other.id]
        # The new member may ask any member for its ID, so all must have applied the change.
        for other in current:
            if other.was_started and other.alive():
                other.read(b"any", token)
        node.bootstrap_flags = [initial_cluster(current), "--initial-cluster-state=existing"]
        return node

    def _learn_ids(self, members: list[dict[str, Any]]) -> None:
        ids = {member["peerURLs"][0]: int(member["ID"]) for member in members}
        for node in self.nodes:
            node.id = ids.get(node.peer_url, node.id)

    def bytes_carried(self) -> int:
        """All peer traffic so far."""
        return sum(node.relay.bytes_carried for node in self.nodes)

    def start_slow_join(self, joiner: Node) -> None:
        """Starts a new member and returns during its snapshot transfer, which takes 4 s per MiB until `heal`."""
        for node in self.nodes:
            node.relay.rate = 256 << 10
        before = self.bytes_carried()
        joiner.start()
        wait_for(
            "the snapshot transfer", lambda: "fetching a snapshot" in joiner.output() and self.bytes_carried() > before + 100_000
        )

    def partition(self, node: Node) -> None:
        """Disconnects the member from all others in both directions. Its clients still reach it."""
        node.relay.cut(True)
        for other in self.nodes:
            # A joiner that does not know its ID yet sends 0.
            other.relay.rejected = frozenset((node.id, 0))

    def isolate(self, node: Node) -> None:
        """Partitions a running member and waits until it has no leader."""
        self.partition(node)
        wait_for(f"{node.name} to lose its leader", lambda: node.metric("etcd_server_has_leader") == 0)

    def heal(self) -> None:
        for node in self.nodes:
            node.relay.cut(False)
            node.relay.rejected, node.relay.rate, node.relay.delay = frozenset(), 0, 0


def initial_cluster(nodes: Sequence[Node]) -> str:
    return "--initial-cluster=" + ",".join(f"{node.name}={node.peer_url}" for node in nodes)


def leader_first(nodes: Sequence[Node]) -> list[Node]:
    leader = wait_for("a leader", lambda: next((node for node in nodes if node.is_leader()), None))
    return [leader, *(node for node in nodes if node is not leader)]
