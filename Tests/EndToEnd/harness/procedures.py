"""What an operator does to a cluster, and what the tests of these procedures observe."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from .node import run
from .released import is_old, previous_server
from .testbed import HOST, TIMEOUT, Node, Testbed, during, initial_cluster, leader_first, wait_for

FORCE = "--force-new-cluster"
ALLOW_INCOMPLETE = "--allow-incomplete"
NO_BUMP = "--bump-revision=0"


def ctl(testbed: Testbed, *arguments: str | Path) -> str:
    done = run(testbed.program.with_name("needletailctl"), *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def endpoint_flags(node: Node) -> list[str]:
    return [f"--endpoints=http://{HOST}:{node.port}", "--dial-timeout=60s", "--command-timeout=60s"]


def assert_exits_with(node: Node, error: str) -> None:
    status = node.wait(TIMEOUT)
    assert status is not None and status > 0, f"{node} exited with status {status}"
    assert error in node.output()


def assert_keep_running(testbed: Testbed, nodes: Sequence[Node]) -> None:
    """Watches the members for long enough that their peers dial them several times."""
    for _ in during(4 * testbed.election_timeout):
        assert not [node for node in nodes if not node.alive()], "members have exited"


# Members


def add_learner(testbed: Testbed, through: Node) -> Node:
    """Unlike `Testbed.add`, this involves no other member, so those may be partitioned or belong to another history."""
    node = testbed.node(through.program)
    through.retry("cluster/member/add", {"peerURLs": [node.peer_url], "isLearner": True}, done="already exists")
    ids = {member["peerURLs"][0]: int(member["ID"]) for member in through.members()}
    node.id = ids[node.peer_url]
    others = [other for other in testbed.nodes if other.peer_url in ids and other not in (through, node)]
    # The new member asks the members for its ID in this order.
    node.bootstrap_flags = [initial_cluster([through, *others, node]), "--initial-cluster-state=existing"]
    return node


def add_voter(testbed: Testbed, through: Node) -> Node:
    node = add_learner(testbed, through)
    node.start()
    through.promote(node)
    node.read(b"any")
    return node


def grow_from_one(testbed: Testbed) -> list[Node]:
    """Builds three voters as kubeadm does. The flags of the first name no other member."""
    (first,) = testbed.bootstrap(1)
    return [first, add_voter(testbed, first), add_voter(testbed, first)]


def transfer_leadership(leader: Node, nodes: list[Node], token: str = "") -> None:
    def transfer() -> bool:
        leader_first(nodes)[0].call("maintenance/transfer-leadership", {"targetID": leader.id}, token)
        return leader.is_leader()

    wait_for(f"{leader} to lead", transfer)


def disconnect(node: Node, *others: Node) -> None:
    """Cuts only the links between `node` and each of the others, until `Testbed.heal`."""
    for other in others:
        node.relay.rejected |= {other.id}
        other.relay.rejected |= {node.id}


def write_everywhere(nodes: Sequence[Node], key: bytes, value: bytes = b"1") -> None:
    nodes[0].write(key, value)
    assert [node.read(key) for node in nodes] == [value] * len(nodes)


# Histories


def history_id(node: Node) -> int:
    """The ID in the member's history file, or 0. The log names only an ID that was agreed while the member ran."""
    file = Path(node.directory, "member", "history")
    return int.from_bytes(file.read_bytes()[8:16], "little") if file.exists() else 0


def agreed_history(nodes: Sequence[Node], other_than: int = 0) -> int:
    wait_for("every member to store a history ID", lambda: all(history_id(node) not in (0, other_than) for node in nodes))
    ids = {history_id(node) for node in nodes}
    assert len(ids) == 1, "the members disagree on their history"
    return ids.pop()


# Snapshots


def save_snapshot(testbed: Testbed, node: Node) -> Path:
    file = testbed.folder / "saved.snapshot"
    node.read(b"any")
    ctl(testbed, "snapshot", "save", file, *endpoint_flags(node))
    return file


def restore(testbed: Testbed, file: Path, nodes: Sequence[Node], *more: str) -> None:
    """Replaces the members' data directories, and leaves the members stopped. The cluster and member IDs repeat."""
    for node in nodes:
        if node.was_started:
            wipe(node)
        flags = [f"--name={node.name}", f"--data-dir={node.directory}", f"--initial-advertise-peer-urls={node.peer_url}"]
        ctl(testbed, "snapshot", "restore", file, *flags, *node.bootstrap_flags, *more)


def back_up(
    testbed: Testbed, node: Node, name: str = "offline.snapshot", flags: Sequence[str] = ()
) -> tuple[subprocess.CompletedProcess[str], Path]:
    """Runs `db backup` on a stopped member."""
    file = testbed.folder / name
    return run(testbed.program, "db", "backup", node.directory, file, *flags), file


def read_from_snapshot(testbed: Testbed, file: Path, key: bytes) -> bytes | None:
    (node,) = testbed.plan(1)
    restore(testbed, file, [node])
    node.start()
    value = node.read(key)
    node.kill()
    return value


# Releases


def roll_back(node: Node) -> Path:
    """The steps of docs/upgrading.md for a stopped member. Returns the snapshot that its database has passed through."""
    snapshot, restored = node.folder / f"{node.name}-rollback.snapshot", database(node).with_name("db.new")
    saved = run(node.program, "db", "backup", node.data, snapshot, ALLOW_INCOMPLETE)
    assert saved.returncode == 0, saved.stderr
    loaded = run(previous_server(), "db", "restore", snapshot, restored)
    assert loaded.returncode == 0, loaded.stderr
    restored.replace(database(node))
    return snapshot


def restart_as(program: Path, node: Node, is_killed: bool = False) -> None:
    """Upgrades the member, rolls it back, or only restarts it."""
    if is_killed:
        node.kill()
    else:
        assert node.stop() == 0
    if program == previous_server() and not is_old(database(node)):
        roll_back(node)
    node.program = program
    node.start()
    node.read(b"any")


# Lost files


def wipe(node: Node) -> None:
    node.kill()
    shutil.rmtree(node.directory)


def database(node: Node) -> Path:
    return Path(node.directory, "member", "db")


def remove_database(node: Node) -> None:
    assert node.stop() == 0
    database(node).unlink()


def start_slow_rescue(testbed: Testbed, node: Node) -> None:
    """Removes the member's database, and returns while it fetches a peer's. That takes two minutes, or until `Testbed.heal`."""
    node.fill(8)
    for member in testbed.nodes:
        member.read(b"any")
    remove_database(node)
    for member in testbed.nodes:
        member.relay.rate = 64 << 10
    before = testbed.bytes_carried()
    node.start()
    wait_for("the transfer", lambda: not node.alive() or testbed.bytes_carried() > before + 100_000)
    assert node.alive()
