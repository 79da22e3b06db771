"""A member that has lost its database, or finds it corrupt, fetches a copy from a peer of its own history."""

import re

import pytest
from harness import free_port
from harness.certificates import CA, LOOPBACK
from harness.node import run
from harness.procedures import (
    FORCE,
    agreed_history,
    assert_exits_with,
    back_up,
    database,
    grow_from_one,
    remove_database,
    restore,
    save_snapshot,
    start_slow_rescue,
    wipe,
    write_everywhere,
)
from harness.testbed import HOST, NO_RECONFIG_CHECK, Node, Testbed, during, wait_for

PAGE_SIZE = 4096
RESCUE_BEGUN = "the database is unusable"
NO_DATA = "has lost its database and has not received a peer's yet"
VICTIM = b"row/040"
LOST_WRITE = "the disk lost a write"


def assert_rescued(node: Node, peer: Node) -> None:
    """The member takes part in the cluster again, and has the same data as the peer."""
    revision = node.write(b"rescued").body["header"]["revision"]
    assert node.read_all().body["kvs"] == peer.read_all().body["kvs"]
    assert len({member.retry("maintenance/hashkv", {"revision": revision}).body["hash"] for member in (node, peer)}) == 1


def test_first_member_of_grown_cluster_is_rescued(testbed: Testbed) -> None:
    """Its flags name no peer."""
    first, second, _ = nodes = grow_from_one(testbed)
    write_everywhere(nodes, b"before")
    remove_database(first)
    first.start()
    assert_rescued(first, second)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_rescue_in_cluster_of_two(testbed: Testbed, role: str) -> None:
    """The source has no quorum until the rescue is complete."""
    nodes = testbed.bootstrap(2)
    damaged, intact = nodes if role == "leader" else reversed(nodes)
    write_everywhere(nodes, b"before")
    remove_database(damaged)
    damaged.start()
    assert_rescued(damaged, intact)
    assert damaged.read(b"before") == b"1"


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_rescue_uses_current_peer_urls(testbed: Testbed, scheme: str) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    if scheme == "https":
        authority = CA(testbed.folder / "ca")
        testbed.flags += authority.peer_flags(authority.issue("peer", LOOPBACK))
    nodes = testbed.plan(3)
    urls = {node: f"{scheme}://{HOST}:{free_port()}" for node in nodes}
    for node in nodes:
        node.flags.append(f"--listen-peer-urls=http://{HOST}:{node.peer_port},{urls[node]}")
    testbed.start(nodes)
    for node in nodes:
        node.retry("cluster/member/update", {"ID": node.id, "peerURLs": [urls[node]]})
    # The URLs in the flags lead nowhere from now on.
    for node in nodes:
        node.relay.cut(True)
    write_everywhere(nodes, b"before")

    remove_database(nodes[0])
    nodes[0].start()
    assert_rescued(nodes[0], nodes[1])


def test_rescue_does_not_copy_wiped_peer(testbed: Testbed) -> None:
    """The log of a restored cluster does not hold the restored data, so an empty copy would never catch up."""
    wiped, damaged, intact = nodes = testbed.bootstrap(3)
    empty = save_snapshot(testbed, intact).rename(testbed.folder / "empty.snapshot")
    intact.write(b"restored")
    restore(testbed, save_snapshot(testbed, intact), nodes)
    testbed.start(nodes)
    write_everywhere(nodes, b"later")
    agreed_history(nodes)
    remove_database(damaged)
    assert intact.stop() == 0
    wipe(wiped)

    for node in (wiped, damaged):
        node.start()
    assert_exits_with(wiped, "began with different data")

    # A restored member keeps running, even if its store is as empty.
    restore(testbed, empty, [wiped])
    wiped.start()
    assert wiped.wait_until_started() and damaged.wait_until_started()
    for _ in during(4 * testbed.election_timeout):
        assert not damaged.read_local(b"restored", timeout=0.2), "the member serves although no peer has the data"
    damaged.wait_for_log("no peer has supplied a copy yet")
    assert wiped.alive(), "one rejection still leaves the restored member a quorum"

    intact.start()
    assert_rescued(damaged, intact)
    assert damaged.read(b"restored") == b"1"
    assert_exits_with(wiped, "began with different data")


def test_member_is_live_and_stops_during_rescue(testbed: Testbed) -> None:
    _, damaged, _ = testbed.bootstrap(3)
    start_slow_rescue(testbed, damaged)
    assert damaged.wait_until_started()

    assert damaged.get("/livez")[0] == 200
    assert damaged.retry("maintenance/status")
    assert not damaged.read_local(b"fill/0", timeout=0.2)
    assert damaged.stop() == 0
    assert "fetched a snapshot" not in damaged.output()
    damaged.is_damaged = True


def test_rescue_resumes_after_kill(testbed: Testbed) -> None:
    """The kill leaves an empty placeholder, which nothing may take for the member's data."""
    leader, damaged, _ = testbed.bootstrap(3)
    start_slow_rescue(testbed, damaged)
    damaged.kill()
    testbed.heal()

    done, file = back_up(testbed, damaged)
    assert done.returncode > 0 and NO_DATA in done.stderr, done.stderr
    assert not file.exists()
    damaged.start(more=[FORCE])
    assert_exits_with(damaged, NO_DATA)

    damaged.start()
    assert_rescued(damaged, leader)
    assert len(damaged.members()) == 3


def stop_with_rows(node: Node) -> bytes:
    """Fills several pages and stops the member. Returns its database file with zeros for the pages that hold `VICTIM`."""
    for number in range(80):
        key = b"row/%03d" % number
        node.write(key, (b"value of " + key).ljust(400))
    assert node.stop() == 0
    content = bytearray(database(node).read_bytes())
    offsets = [found.start() for found in re.finditer(b"value of " + VICTIM, content)]
    assert offsets
    for offset in offsets:
        start = offset - offset % PAGE_SIZE
        content[start : start + PAGE_SIZE] = bytes(PAGE_SIZE)
    return bytes(content)


def test_corrupt_page_in_replay_starts_rescue(testbed: Testbed) -> None:
    leader, damaged, _ = testbed.bootstrap(3)
    corrupt = stop_with_rows(damaged)
    damaged.start()
    # The second write stores the commit index that covers the first.
    for key in (VICTIM, b"next"):
        write_everywhere([leader, damaged], key, b"changed")
    damaged.kill()
    # This also undoes a checkpoint that the member may have made since.
    database(damaged).write_bytes(corrupt)

    damaged.start()
    assert_rescued(damaged, leader)
    assert RESCUE_BEGUN in damaged.output()
    assert database(damaged).with_suffix(".damaged").exists()


def test_corrupt_page_in_live_write_prepares_rescue(testbed: Testbed) -> None:
    """The next start need not read that page, so the member moves its database aside before it exits."""
    leader, damaged, _ = testbed.bootstrap(3)
    database(damaged).write_bytes(stop_with_rows(damaged))
    damaged.start()
    damaged.members()
    assert RESCUE_BEGUN not in damaged.output()

    leader.write(VICTIM, b"changed")
    assert_exits_with(damaged, "Start this member again")
    kept = database(damaged).with_suffix(".damaged")
    assert kept.exists() and not database(damaged).exists()

    damaged.start()
    assert_rescued(damaged, leader)
    assert kept.exists()


def stop_with_lost_write(node: Node) -> int:
    """Overwrites `VICTIM` once per run, until its leaf returns to a page that it had before. Undoes that write, and returns the page.

    The old leaf has the same key, so only its checksum tells it from the new one.
    """
    leaves: dict[int, bytes] = {}
    for number in range(10, 60):
        node.write(VICTIM, b"version %d" % number)
        assert node.stop() == 0
        dump = run(node.program, "db", "dump-page", node.data, "0", "1").stdout
        metas = re.findall(r'checkpoint +(\d+).*?"current": \d+ entries, root page (\d+)', dump, re.DOTALL)
        _, page = max((int(checkpoint), int(root)) for checkpoint, root in metas)
        with database(node).open("r+b") as file:
            file.seek(page * PAGE_SIZE)
            if page in leaves:
                file.write(leaves[page])
                return page
            leaves[page] = file.read(PAGE_SIZE)
        node.start()
    pytest.fail("the leaf never returned to a page")


def assert_reads_fail(node: Node, page: int) -> None:
    for serializable in (False, True):
        response = node.retry("kv/range", {"key": VICTIM, "serializable": serializable}, done=LOST_WRITE)
        assert f"page {page} is corrupt" in response.error, response


def test_lost_write_is_an_error_on_a_single_member(server: Node) -> None:
    page = stop_with_lost_write(server.start())
    server.is_damaged = True
    assert_reads_fail(server.start(), page)
    server.call("kv/put", {"key": VICTIM})
    assert_exits_with(server, LOST_WRITE)
    done = run(server.program, "db", "check", server.data)
    assert done.returncode == 1 and re.search(rf"page {page}\b.*{LOST_WRITE}", done.stdout + done.stderr), done


def test_lost_write_is_repaired_from_a_peer(testbed: Testbed) -> None:
    leader, damaged, _ = testbed.bootstrap(3)
    page = stop_with_lost_write(damaged)
    assert_reads_fail(damaged.start(), page)

    # The other key shares the leaf.
    leader.write(b"other")
    assert_exits_with(damaged, "Start this member again")
    damaged.start()
    assert wait_for("the copy", lambda: damaged.read_local(VICTIM)).value == leader.read(VICTIM)
    assert_rescued(damaged, leader)
