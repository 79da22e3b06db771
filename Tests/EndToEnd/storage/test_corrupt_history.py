"""Background work that meets a corrupt page stops only a server that can get a new copy."""

import re

import pytest
from harness.procedures import assert_exits_with, database
from harness.testbed import Node, Response, Testbed, wait_for

NOT_RECLAIMED = "space is no longer reclaimed"
DATA_LOSS = 15
VERSIONS = 100
# Versions in the history's first page, which every start reads, and in a later one.
FIRST, LATER = 0, VERSIONS // 2


def value(version: int) -> bytes:
    return (b"<version %d>" % version).ljust(300)


def write_history(node: Node) -> None:
    for version in range(VERSIONS):
        node.write(b"key", value(version))


def restart_with_corrupt(node: Node, version: int, *flags: str) -> None:
    """Changes one bit in each copy of that version."""
    assert node.stop() == 0
    content = database(node).read_bytes()
    assert value(version) in content
    database(node).write_bytes(content.replace(value(version), b"=" + value(version)[1:]))
    node.is_damaged = True
    node.start(more=flags)


def compact(node: Node, physical: bool) -> Response:
    return node.call("kv/compaction", {"revision": node.write(b"other").body["header"]["revision"], "physical": physical})


def assert_physical_compaction_fails(node: Node) -> None:
    response = compact(node, physical=True)
    assert re.search(r"page \d+ is corrupt", response.error) and response.body["code"] == DATA_LOSS


def assert_reports_and_serves(node: Node) -> None:
    wait_for("the end of the removal", lambda: NOT_RECLAIMED in node.output() or not node.alive())
    node.write(b"other")
    assert node.read(b"key") == value(VERSIONS - 1)
    assert "CORRUPT" in node.page("/health")
    assert node.metric("needletail_scrub_damaged_pages") == 1
    assert node.output().count(NOT_RECLAIMED) == node.output().count("corrupt on disk") == 1


@pytest.fixture
def single(server: Node) -> Node:
    server.start()
    write_history(server)
    return server


@pytest.mark.parametrize("version", [FIRST, LATER])
def test_single_member_survives_compactions_and_restarts(single: Node, version: int) -> None:
    restart_with_corrupt(single, version)
    for end in (single.kill, single.stop):
        assert_physical_compaction_fails(single)
        assert compact(single, physical=False)
        assert_physical_compaction_fails(single)
        assert_reports_and_serves(single)
        end()
        single.start()
        assert_reports_and_serves(single)


def test_single_member_survives_automatic_compaction(single: Node) -> None:
    restart_with_corrupt(single, LATER, "--auto-compaction-retention=1s")
    assert_reports_and_serves(single)


def test_single_member_survives_hashes_and_defragmentation(single: Node) -> None:
    restart_with_corrupt(single, LATER, "--experimental-initial-corrupt-check", "--experimental-corrupt-check-time=1s")
    wait_for("both corruption checks", lambda: single.output().count("failed to check hash KV") >= 2)
    single.read(b"key")
    assert "is corrupt" in single.call("maintenance/hashkv").error
    assert compact(single, physical=False)
    # It must not wait for the removal that has ended.
    response = single.call("maintenance/defragment")
    assert response or "is corrupt" in response.error
    assert_reports_and_serves(single)


def test_entry_that_cannot_be_applied_stops_single_member(single: Node) -> None:
    restart_with_corrupt(single, VERSIONS - 1)
    single.members()
    assert not single.put(b"key")
    assert_exits_with(single, "applying entry")


def test_member_survives_if_its_only_peer_never_started(testbed: Testbed, single: Node) -> None:
    testbed.add(single, learner=True)
    restart_with_corrupt(single, FIRST)
    assert_reports_and_serves(single)


def test_member_with_peers_exits_and_fetches_a_copy(testbed: Testbed) -> None:
    leader, damaged, _ = testbed.bootstrap(3)
    write_history(damaged)
    restart_with_corrupt(damaged, LATER)
    damaged.read(b"key")
    wait_for("a compaction", lambda: compact(leader, physical=False))
    assert_exits_with(damaged, "Start this member again")
    damaged.start()
    assert damaged.read(b"key") == value(VERSIONS - 1)
    wait_for("a physical compaction", lambda: compact(damaged, physical=True))
