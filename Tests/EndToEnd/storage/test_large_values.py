"""What values of a few kilobytes cost in the file and in memory. The tests count bytes, not time."""

import random
import re
from pathlib import Path

import pytest
from harness.launcher import Launcher
from harness.native import DELETE_RANGE, PUT, message, put_request
from harness.node import Node
from harness.values import (
    END, START, TXN, bytes_in_use, call, call_all, digest, file_size, history_hash, load, objects, restart,
    revision, snapshot_format, store_format, stored_digest)

BLOCK = 4096


def guarded(key: bytes, operation: bytes, unchanged_since: int) -> bytes:
    """A transaction in Kubernetes' form: it compares the key's revision, and reads the key on failure."""
    less, mod_revision = 2, 2
    return message(f1=message(f1=less, f2=mod_revision, f3=key, f6=unchanged_since + 1), f2=operation, f3=message(f1=message(f1=key)))


@pytest.mark.parametrize("way", ["range", "guarded", "revocation"])
def test_deletion_copies_no_pods(launcher: Launcher, way: str) -> None:
    node, pods = launcher.node().start().ready(), objects("pods", 3000)
    node.retry("lease/grant", {"ID": 7, "TTL": 3600})
    load(node, pods, lease=7 if way == "revocation" else 0)
    restart(node)
    size, used, past = file_size(node), bytes_in_use(node), revision(node)

    if way == "range":
        call(node, DELETE_RANGE, message(f1=START, f2=END))
    elif way == "guarded":
        call_all(node, TXN, (guarded(key, message(f3=message(f1=key)), past) for key in pods))
    else:
        node.retry("lease/revoke", {"ID": 7})

    assert file_size(node) <= 1.2 * size
    assert bytes_in_use(node) <= 1.05 * used
    assert stored_digest(node) == digest({})
    assert stored_digest(node, past) == digest(pods)


def test_deletion_grows_a_replica_by_at_most_a_tenth(launcher: Launcher) -> None:
    member, rng = launcher.node().start().ready(), random.Random(1)
    replica = launcher.replica([member]).start().ready()
    pairs = {key: rng.randbytes(5400) for key in objects("events", 8000)}
    load(member, pairs)
    past = revision(replica)
    restart(replica)
    size = file_size(replica)

    call(member, DELETE_RANGE, message(f1=START, f2=END))
    assert stored_digest(replica) == digest({})
    assert stored_digest(replica, past) == digest(pairs)
    assert replica.stop() == 0
    assert file_size(replica) <= 1.1 * size


def test_deletion_raises_no_alarm(launcher: Launcher) -> None:
    """Copies of these values would take twice their space, which exceeds the quota."""
    node = launcher.node().start(f"--quota-backend-bytes={1500 * BLOCK}").ready()
    load(node, objects("pages", 1000))
    call(node, DELETE_RANGE, message(f1=START, f2=END))
    assert node.put(b"after")
    assert "alarms" not in node.retry("maintenance/alarm").body


def test_medium_values_share_their_pages(launcher: Launcher) -> None:
    """With a page for each, they would take 78 MiB."""
    node, rng = launcher.node().start(f"--quota-backend-bytes={56 << 20}").ready(), random.Random(1)
    pairs = {b"%b%06d" % (START, number): rng.randbytes(1600) for number in range(20_000)}
    load(node, pairs)
    assert node.put(b"after")
    assert "alarms" not in node.retry("maintenance/alarm").body
    assert stored_digest(node) == digest(pairs)


def file_at_a_stop(node: Node) -> bytes:
    assert node.stop() == 0
    content = (node.data / "member/db").read_bytes()
    node.start().ready()
    return content


def test_updates_write_each_value_once(launcher: Launcher) -> None:
    node, pods = launcher.node().start().ready(), objects("pods", 2000)
    load(node, pods)
    before, past = file_at_a_stop(node), revision(node)
    updated = {key: value[::-1] for key, value in pods.items()}
    call_all(node, TXN, (guarded(key, message(f2=put_request(key, value)), past) for key, value in updated.items()))
    after = file_at_a_stop(node)

    before = before.ljust(len(after), b"\0")
    changed = sum(BLOCK for at in range(0, len(after), BLOCK) if before[at : at + BLOCK] != after[at : at + BLOCK])
    per_value_byte = changed / sum(map(len, pods.values()))
    assert 1 <= per_value_byte <= 1.9
    assert stored_digest(node) == digest(updated)
    assert stored_digest(node, past) == digest(pods)


def test_resident_memory_counts_the_file_once(launcher: Launcher) -> None:
    node, pods = launcher.node().start().ready(), objects("pods", 4000)
    call_all(node, PUT, (put_request(*pair) for pair in pods.items()), in_flight=8)
    assert stored_digest(node) == digest(pods)
    mappings = re.findall(r"/member/db\n.*?^Rss: +(\d+) kB", Path(f"/proc/{node.pid}/smaps").read_text(), re.DOTALL | re.MULTILINE)
    assert 0 < 1024 * sum(map(int, mappings)) <= 1.3 * file_size(node)


def test_restore(launcher: Launcher) -> None:
    """The snapshot's rows take two pages each, unless the restore turns them into links again."""
    source, first = launcher.node().start().ready(), objects("pages", 1000)
    second = {key: value[::-1] for key, value in first.items()}
    states = {}
    for pairs in (first, second):
        load(source, pairs)
        states[revision(source)] = digest(pairs)
    call(source, DELETE_RANGE, message(f1=START, f2=END))
    last, snapshot = revision(source), launcher.directory / "saved"
    states[last] = digest({})
    source.ctl("snapshot", "save", str(snapshot))
    assert snapshot_format(snapshot.read_bytes()) == 1

    restored = launcher.node("b").restore(snapshot, "--bump-revision=0").start().ready()
    assert store_format(restored) == 2
    assert {at: stored_digest(restored, at) for at in states} == states
    assert history_hash(restored, last) == history_hash(source, last)
    assert bytes_in_use(restored) <= 1.1 * bytes_in_use(source)
    assert file_size(restored) <= 1.3 * file_size(source)
