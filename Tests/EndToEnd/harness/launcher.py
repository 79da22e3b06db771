"""Starts Needletail or etcd with an exact command line, for tests of how a server starts or fails to start."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from .clock import Clock
from .node import DEFAULT_PEER_URL, Node, check_databases, run
from .servers import debian_etcd

FAST_ELECTIONS = ("--heartbeat-interval=50", "--election-timeout=500")


def etcd() -> str:
    program = debian_etcd()
    assert program, "etcd is not installed; run `make deps-test`"
    return program


def setting(source: str, name: str, value: str) -> tuple[list[str], dict[str, Any]]:
    """The arguments of `Node.start` that pass a setting as a flag, as an environment variable or in a file."""
    if source == "flag":
        return [f"--{name}={value}"], {}
    if source == "variable":
        return [], {"variables": {"ETCD_" + name.upper().replace("-", "_"): value}}
    return [], {"yaml": f"{name}: {value}\n"}


class Launcher:
    def __init__(self, programs: Path, root: Path, cleanup: ExitStack, clock: Clock | None = None) -> None:
        self.programs, self.root, self.cleanup, self.clock = programs, root, cleanup, clock
        self.nodes: list[Node] = []
        # The working directory of every process.
        self.directory = root / "work"
        self.directory.mkdir()

    def node(self, name: str = "a", scheme: str = "http", peer_scheme: str = "http") -> Node:
        """A single member that is not started; one that gets peers comes from `cluster`. Its output is stored outside `directory`."""
        node = Node(self.programs / "needletail", self.root, name, scheme=scheme, peer_scheme=peer_scheme)
        node.cwd, node.directory = self.directory, str(self.directory / f"{name}.data")
        if not self.nodes and peer_scheme == "http":
            node.peer_url = DEFAULT_PEER_URL
        node.settings["initial-cluster"] = f"{name}={node.peer_url}"
        if self.clock:
            node.variables |= self.clock.variables
        self.nodes.append(node)
        self.cleanup.callback(node.close)
        return node

    def cluster(self, names: str = "abc", peer_url: str = "http://127.0.0.1:{port}") -> list[Node]:
        """One member for each letter. It advertises `peer_url` and listens with the scheme of that URL."""
        nodes = [self.node(name, peer_scheme=peer_url.partition(":")[0]) for name in names]
        for node in nodes:
            node.peer_url = peer_url.format(port=node.peer_port)
        members = ",".join(f"{node.name}={node.peer_url}" for node in nodes)
        for node in nodes:
            node.settings["initial-cluster"] = members
        return nodes

    def replica(self, upstream: Sequence[Node], name: str = "replica", scheme: str = "http") -> Node:
        return self.node(name, scheme).replicate(*(member.url for member in upstream))

    def ctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return run(self.programs / "needletailctl", *arguments, cwd=self.directory)


@contextmanager
def launching(programs: Path, root: Path, clock: Clock | None = None) -> Iterator[Launcher]:
    """When the block ends, kills every server and checks its database."""
    with ExitStack() as cleanup:
        launcher = Launcher(programs, root, cleanup, clock)
        yield launcher
    check_databases(programs / "needletail", launcher.nodes)
