"""Members that a pytest function starts, partitions and kills one by one.

`clusters.Cluster` starts all its members at once and expects them to stay healthy. Here each member has its own binary and
flags, and a failed request is a result instead of an exception.
"""

import shutil
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Self

from .node import DEFAULT_PEER_URL, PASSWORD, Node, Response, check_databases, to_json
from .waiting import TIMEOUT, wait_for
from .web import HOST

__all__ = [
    "HOST", "NO_RECONFIG_CHECK", "PASSWORD", "STABLE_ELECTIONS", "STABLE_ELECTION_TIMEOUT", "TIMEOUT", "Node", "Response", "Testbed",
    "copy_directory", "during", "initial_cluster", "leader_first", "to_json", "wait_for",
]

# The default check rejects membership changes until the members have been connected for 5 s.
NO_RECONFIG_CHECK = "--strict-reconfig-check=false"
# In seconds, and as a flag: for tests that an election would fail. A busy machine does not stall a member this long.
STABLE_ELECTION_TIMEOUT = 3.0
STABLE_ELECTIONS = f"--election-timeout={STABLE_ELECTION_TIMEOUT * 1000:.0f}"


def during(seconds: float) -> Iterator[None]:
    """Paces a loop that checks that something does not happen. A slow machine shortens the check but cannot fail it."""
    end = time.monotonic() + seconds
    yield
    while time.monotonic() < end:
        time.sleep(0.05)
        yield


def copy_directory(source: Path, target: Path) -> None:
    """Copies a data directory without writing the zeros of its preallocated files."""
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


class Testbed:
    """The members of one test. Closing it kills them, checks their databases and removes their data."""

    __test__ = False  # pytest would collect the class because of its name.

    def __init__(self, program: Path, folder: Path) -> None:
        self.program, self.folder = program, folder
        self.nodes: list[Node] = []
        self.flags = ["--reactors=1", "--bcrypt-cost=4"]
        self.election_timeout = 0.5
        folder.mkdir(parents=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.close()
            if node.was_started:
                # pytest shows this only for a test that fails.
                print(f"--- {self.folder.name}, {node.name} ---\n{node.log()[-3000:]}")
        check_databases(self.program, self.nodes)
        shutil.rmtree(self.folder)

    def node(self, program: Path | None = None) -> Node:
        """A member that is not started. Without bootstrap flags it is a single-member cluster."""
        timeout_ms = round(self.election_timeout * 1000)
        flags = [*self.flags, f"--election-timeout={timeout_ms}", f"--heartbeat-interval={timeout_ms // 10}"]
        node = Node(program or self.program, self.folder, f"m{len(self.nodes) + 1}", flags)
        node.peer_url = f"http://{HOST}:{node.relay.port}"
        self.nodes.append(node)
        return node

    def single(self) -> Node:
        """A single member that is not started, and never gets a peer."""
        node = self.node()
        if all(other.peer_url != DEFAULT_PEER_URL for other in self.nodes):
            node.peer_url = DEFAULT_PEER_URL
        return node

    def plan(self, count: int, program: Path | None = None) -> list[Node]:
        """The members of a new cluster, not started."""
        nodes = [self.node(program) for _ in range(count)]
        for node in nodes:
            node.bootstrap_flags = [initial_cluster(nodes)]
        return nodes

    def start(self, nodes: Sequence[Node], *flags: str) -> None:
        """Starts a quorum of a planned cluster and waits until each of these members has published its client URLs.

        The flags apply to this start only.
        """
        for node in nodes:
            node.start(*flags)
        names = {node.name for node in nodes}
        wait_for("published members", lambda: names <= {m["name"] for m in nodes[0].members() if m.get("clientURLs")})
        self._learn_ids(nodes[0].members())
        for node in nodes:
            node.read(b"any")

    def bootstrap(self, count: int, program: Path | None = None, flags: Sequence[str] = ()) -> list[Node]:
        """Starts a cluster and returns its members, the leader first."""
        nodes = self.plan(count, program)
        self.start(nodes, *flags)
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
