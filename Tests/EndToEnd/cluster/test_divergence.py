"""Members compare their hashes by default. One that differs from a quorum stops serving keys, and nothing else stops."""

import json
import struct
from pathlib import Path
from typing import Any

import pytest
from harness.calls import SCHEMA, start, watch_response
from harness.grpc import Connection
from harness.node import run
from harness.procedures import (
    ALLOW_INCOMPLETE, FORCE, NO_BUMP, back_up, ctl, database, disconnect, endpoint_flags, read_from_snapshot, remove_database, restore,
    save_snapshot, transfer_leadership, write_everywhere)
from harness.testbed import Node, Testbed, during, leader_first, wait_for

KEY = b"key"
CORRUPT = "etcdserver: corrupt cluster"
DIFFERENCE = "the data of other members differs"
NO_CHECK = "--corrupt-check-time=0"
# The values that KEY has had in each snapshot.
HISTORIES = {
    "right": [b"first", b"right"], "wrong": [b"first", b"wrong"], "third": [b"first", b"third"],
    "wrong-past": [b"other", b"right"], "short": [b"first"], "long": [b"first", b"right", b"extra"],
}
REQUESTS_FOR_KEYS: list[tuple[str, dict[str, Any]]] = [
    ("kv/range", {"key": KEY}), ("kv/range", {"key": KEY, "serializable": True}), ("kv/put", {"key": KEY}),
    ("kv/deleterange", {"key": KEY}), ("kv/compaction", {"revision": 2}), ("kv/txn", {"success": [{"request_range": {"key": KEY}}]}),
    ("kv/txn", {"success": [{"request_put": {"key": KEY}}]}), ("lock/lock", {"name": b"lock"}), ("lock/unlock", {"key": KEY}),
    ("election/campaign", {"name": b"election"}), ("election/leader", {"name": b"election"}), ("election/observe", {"name": b"election"}),
]
OTHER_REQUESTS: list[tuple[str, dict[str, Any]]] = [
    ("maintenance/status", {}), ("maintenance/hash", {}), ("maintenance/hashkv", {}), ("maintenance/alarm", {}),
    ("cluster/member/list", {}), ("auth/user/list", {}), ("lease/grant", {"TTL": 3600}),
]
SERVING = b"\x08\x01"


@pytest.fixture(scope="module")
def snapshots(tools: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("snapshots")
    for name, values in HISTORIES.items():
        with Testbed(tools / "needletail", folder / "source") as testbed:
            node = testbed.single().start().ready()
            for value in values:
                assert node.put(KEY, value, timeout=120)
            save_snapshot(testbed, node).rename(folder / name)
    return folder


def plan(testbed: Testbed, snapshots: Path, *names: str) -> list[Node]:
    """One member for each snapshot, not started. It is as if their data had diverged after the bootstrap."""
    nodes = testbed.plan(len(names))
    for node, name in zip(nodes, names, strict=True):
        restore(testbed, snapshots / name, [node], NO_BUMP)
        # The peer handshake would reject another origin, but accepts an unknown one.
        (node.data / "member/origin").write_bytes(struct.pack("<8sqq", b"NTORIGN1", 0, ~0))
    return nodes


def start_all(nodes: list[Node], *flags: str) -> None:
    """Unlike `Testbed.start`, this reads no key."""
    for node in nodes:
        node.start(*flags)
    for node in nodes:
        node.id = int(node.retry("maintenance/status").body["header"]["member_id"])


def is_diverged(node: Node) -> bool:
    return node.metric("needletail_server_is_diverged") == 1


def wait_until_diverged(node: Node) -> None:
    wait_for(f"{node} to reject keys", lambda: CORRUPT in node.read_local(KEY).error)
    assert is_diverged(node)


def wait_for_mismatches(node: Node, count: int) -> None:
    wait_for(f"{node} to differ from {count} members", lambda: node.metric("needletail_hash_mismatches") == count)
    node.wait_for_log(DIFFERENCE)


def assert_serve(nodes: list[Node]) -> None:
    write_everywhere(nodes, b"later")
    for node in nodes:
        wait_for(f"{node} to be ready", lambda node=node: node.get("/readyz")[0] == 200)
        assert "rejects requests for keys" not in node.output()
    assert "alarms" not in nodes[0].retry("maintenance/alarm").body


def grpc_health(node: Node) -> list[bytes]:
    with Connection(node.port) as connection:
        stream = connection.start("/grpc.health.v1.Health/Check", b"")
        connection.wait([stream])
        return list(stream.messages)


def diverge(testbed: Testbed, snapshots: Path, name: str = "wrong") -> list[Node]:
    """Three running members, of which the first has found that it differs."""
    nodes = plan(testbed, snapshots, name, "right", "right")
    start_all(nodes)
    wait_until_diverged(nodes[0])
    return nodes


@pytest.mark.parametrize("role", [pytest.param("leader", marks=pytest.mark.smoke), "follower"])
def test_member_that_differs_stops_serving_and_the_cluster_continues(testbed: Testbed, snapshots: Path, role: str) -> None:
    odd, first, late = plan(testbed, snapshots, "wrong", "right", "right")
    # No hash has a majority until the third member starts.
    start_all([odd, first])
    transfer_leadership(odd if role == "leader" else first, [odd, first])
    with Connection(odd.port) as connection:
        watch = start(connection, "Watch.Watch", create_request={"key": b"idle"})
        assert "canceled" not in watch_response(connection, watch)
        start_all([late])
        wait_until_diverged(odd)
        last = watch_response(connection, watch)
        assert last["canceled"] and CORRUPT in str(last["cancel_reason"])
    wait_for("a healthy leader", lambda: first.is_leader() or late.is_leader())
    assert_serve([first, late])

    # Only the vote and the log of the member that differs give the last one a quorum.
    stopped, remaining = leader_first([first, late])
    stopped.kill()
    write_everywhere([remaining], KEY, b"new")
    wait_for(f"{remaining} to lead", remaining.is_leader)
    assert CORRUPT in odd.read_local(KEY, timeout=60).error


def test_what_it_rejects_and_what_it_serves(testbed: Testbed, snapshots: Path) -> None:
    testbed.flags.append("--enable-v2")
    odd, healthy, _ = diverge(testbed, snapshots)
    assert [request for request in REQUESTS_FOR_KEYS if CORRUPT not in odd.call(*request).error] == []
    created = odd.call("watch", {"create_request": {"key": KEY, "start_revision": 1}})
    assert CORRUPT in created.error + created.body.get("cancel_reason", "")
    with Connection(odd.port) as connection:
        assert CORRUPT in connection.call(SCHEMA.methods["KV.Range"][0], SCHEMA.encode("RangeRequest", {"key": KEY}))[1]
    assert [odd.get(path)[0] for path in ("/v2/keys/", "/readyz", "/health", "/livez")] == [503, 503, 503, 200]
    assert grpc_health(odd) != [SERVING]
    wait_for(f"{healthy} to be healthy", lambda: grpc_health(healthy) == [SERVING] and healthy.get("/v2/keys/")[0] == 200)
    for request in OTHER_REQUESTS:
        odd.retry(*request)
    assert healthy.read(KEY) == b"right"

    # It may have the only copy of a write.
    file = testbed.folder / "odd.snapshot"
    done = run(testbed.program.with_name("needletailctl"), "snapshot", "save", file, *endpoint_flags(odd))
    assert done.returncode == 1 and ALLOW_INCOMPLETE in done.stderr and not file.exists()
    ctl(testbed, "snapshot", "save", file, ALLOW_INCOMPLETE, *endpoint_flags(odd))
    assert read_from_snapshot(testbed, file, KEY) == b"wrong"


@pytest.mark.parametrize("name", ["wrong-past", "short", "long"])
def test_other_differences_are_found_without_a_write(testbed: Testbed, snapshots: Path, name: str) -> None:
    _, *healthy = diverge(testbed, snapshots, name)
    assert_serve(healthy)


def test_missed_write_is_found_behind_a_compaction(testbed: Testbed, snapshots: Path) -> None:
    """The member that lacks the revision cannot compact it, and the others can no longer hash its own."""
    odd, *healthy = nodes = plan(testbed, snapshots, "short", "right", "right")
    testbed.start(nodes, NO_CHECK)
    healthy[0].retry("kv/compaction", {"revision": 3})
    write_everywhere(nodes, b"applied")
    healthy[0].retry("kv/compaction", {"revision": 4})
    odd.kill()
    odd.start()
    wait_until_diverged(odd)


def test_it_supplies_no_snapshot(testbed: Testbed, snapshots: Path) -> None:
    odd, damaged, intact = diverge(testbed, snapshots)
    write_everywhere([damaged, intact], b"before")
    remove_database(damaged)
    disconnect(damaged, intact)
    damaged.start()
    damaged.wait_for_log("fetching a snapshot from a peer")
    # Meanwhile it compares again, with a peer whose empty store has the first revision in common with its own.
    for _ in during(3):
        assert is_diverged(odd) and "fetched a snapshot" not in damaged.output()
    testbed.heal()
    assert damaged.read(KEY) == b"right"


def restart_alone(testbed: Testbed, node: Node, *flags: str) -> None:
    node.kill()
    testbed.partition(node)
    assert node.start(*flags).wait_until_started()


def wait_until_recorded(node: Node, as_diverged: bool) -> None:
    wait_for("the history file", lambda: bool((node.data / "member/history").read_bytes()[16] & 16) == as_diverged)


def test_state_survives_restarts_until_the_database_is_replaced(testbed: Testbed, snapshots: Path) -> None:
    odd, *healthy = diverge(testbed, snapshots)
    wait_until_recorded(odd, as_diverged=True)
    restart_alone(testbed, odd)
    assert CORRUPT in odd.read_local(KEY, timeout=60).error and is_diverged(odd)

    assert odd.stop() == 0
    database(odd).rename(testbed.folder / "kept.db")
    testbed.heal()
    assert odd.start().read(KEY) == b"right"
    assert_serve([*healthy, odd])
    wait_until_recorded(odd, as_diverged=False)
    restart_alone(testbed, odd)
    assert odd.retry("kv/range", {"key": KEY, "serializable": True}).value == b"right"


def test_offline_backup_of_its_data_needs_the_flag(testbed: Testbed, snapshots: Path) -> None:
    odd, *_ = diverge(testbed, snapshots)
    wait_until_recorded(odd, as_diverged=True)
    assert odd.stop() == 0
    done, file = back_up(testbed, odd)
    assert done.returncode == 1 and "differs" in done.stderr and ALLOW_INCOMPLETE in done.stderr and not file.exists(), done.stderr
    assert back_up(testbed, odd, flags=[ALLOW_INCOMPLETE])[0].returncode == 0
    assert read_from_snapshot(testbed, file, KEY) == b"wrong"


@pytest.mark.parametrize("flag", [NO_CHECK, FORCE])
def test_operator_can_make_it_serve_its_data(testbed: Testbed, snapshots: Path, flag: str) -> None:
    odd, *_ = diverge(testbed, snapshots)
    wait_until_recorded(odd, as_diverged=True)
    restart_alone(testbed, odd, flag)
    assert odd.retry("kv/range", {"key": KEY, "serializable": True}).value == b"wrong"


@pytest.mark.parametrize("names", [("right", "wrong"), ("right", "wrong", "third")], ids=["two-members", "three-hashes"])
def test_without_a_majority_nobody_stops(testbed: Testbed, snapshots: Path, names: tuple[str, ...]) -> None:
    nodes = plan(testbed, snapshots, *names)
    start_all(nodes)
    for node in nodes:
        wait_for_mismatches(node, len(nodes) - 1)
    assert_serve(nodes)
    assert [node.read(KEY) for node in nodes] == [name.encode() for name in names]


def test_interval_of_zero_disables_the_check(testbed: Testbed, snapshots: Path) -> None:
    odd, *healthy = plan(testbed, snapshots, "wrong", "right", "right")
    start_all([odd], NO_CHECK)
    start_all(healthy[:1])
    wait_for_mismatches(healthy[0], 1)
    start_all(healthy[1:])
    for _ in during(1):
        assert odd.read(KEY) == b"wrong"
    assert odd.metric("needletail_hash_comparisons_total") == 0
    assert_serve([odd, *healthy])


def test_hashkv_fails_if_comparable_hashes_differ(testbed: Testbed, snapshots: Path) -> None:
    def status(nodes: list[Node], *flags: str) -> int:
        endpoints = "--endpoints=" + ",".join(node.url for node in nodes)
        done = run(testbed.program.with_name("needletailctl"), "endpoint", "hashkv", "-w", "json", *endpoint_flags(odd)[1:], endpoints, *flags)
        assert len(json.loads(done.stdout)) >= len(nodes), "the hashes are printed in any case"
        assert ("the data differs" in done.stderr) == bool(done.returncode), done.stderr
        return done.returncode

    odd, short, *healthy = nodes = plan(testbed, snapshots, "wrong", "short", "right", "right")
    testbed.start(nodes, NO_CHECK)
    assert (status(healthy), status([odd, *healthy]), status([odd], "--cluster")) == (0, 1, 1)
    assert status([odd, *healthy], "--rev=2") == 0, "they differ only from revision 3 on"
    assert status([short, *healthy]) == 0, "a member may lag"

    (stranger,) = plan(testbed, snapshots, "wrong")
    stranger.start().ready()
    assert status([stranger, *healthy]) == 0, "it belongs to another cluster"
