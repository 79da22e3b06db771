"""A full store can be emptied on a small disk. A deletion that does not fit is rejected before it is logged."""

import contextlib
import itertools
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import grpc
from harness.disks import resize, small_disk, take_space
from harness.launcher import Launcher
from harness.native import (
    COMPACT, DELETE_RANGE, LEASE_GRANT, LEASE_REVOKE, OK, PUT, RESOURCE_EXHAUSTED, StatusError, fields, message, put_request,
    revision_of)
from harness.node import Node, check_databases
from harness.users import DENIED, enable_users
from harness.values import (
    END, START, TXN, bytes_in_use, call, call_all, connect, digest, endless_objects, file_size, load, objects,
    pipeline, restart, revision, stored_digest)
from harness.waiting import wait_for

MIB = 1 << 20
# A tenth of it exceeds the 2 MiB by which the file grows.
QUOTA = 24 * MIB
LEASE = 7
REJECTED = "nothing was deleted: no space left on the disk"
DELETE_ALL = message(f1=START, f2=END)


class Disk:
    """A file system with one member, which is not started.

    The WAL is elsewhere by default. Its segments come and go in the background, which would change the free space.
    """

    def __init__(self, kind: str, path: Path, launcher: Launcher) -> None:
        self.kind, self.path, self.node = kind, path, launcher.node()
        self.node.directory = str(path / "data")
        self.node.settings["wal-dir"] = str(launcher.directory / "wal")

    def leave_free(self, size: int) -> None:
        if self.kind == "tmpfs":
            resize(self.path, shutil.disk_usage(self.path).used + size)
            return
        (self.path / "room").write_bytes(bytes(size))
        take_space(str(self.path / "ballast"))
        (self.path / "room").unlink()


@pytest.fixture
def disk(request: pytest.FixtureRequest, launcher: Launcher, tmp_path: Path) -> Iterator[Disk]:
    kind = getattr(request, "param", "tmpfs")
    with contextlib.ExitStack() as stack:
        try:
            path = stack.enter_context(small_disk(kind, str(tmp_path), 1024 if kind == "tmpfs" else 64))
        except PermissionError as reason:
            pytest.skip(f"a full {kind}: cannot be mounted here: {reason}")
        mounted = Disk(kind, Path(path), launcher)
        yield mounted
        mounted.node.close()
        print(mounted.node.log()[-3000:])
        check_databases(mounted.node.program, [mounted.node])


def rejection(node: Node, method: int, body: bytes) -> str:
    """The message if the request does not fit, or an empty string if it has succeeded."""
    try:
        call(node, method, body)
    except StatusError as error:
        assert error.code == RESOURCE_EXHAUSTED and REJECTED in error.text, error.text
        return error.text
    return ""


def advice(error: str) -> tuple[bytes, int]:
    """The range end that an error names, and the number of keys before it."""
    found = re.search(r'delete up to the range end "([^"]+)" \((\d+) of the keys\), compact physically, and repeat', error)
    assert found, error
    return re.sub(rb"\\x(..)", lambda escape: bytes([int(escape[1], 16)]), found[1].encode("ascii")), int(found[2])


def delete_as_advised(node: Node, error: str) -> None:
    end, count = advice(error)
    assert dict(fields(call(node, DELETE_RANGE, message(f1=START, f2=end))))[2] == count


def compact(node: Node) -> None:
    call(node, COMPACT, message(f1=revision(node), f2=1))


# The manual's recipe


def fill_to_quota(node: Node, kind: str) -> None:
    leases = range(1, 21) if kind == "events" else [0]
    call_all(node, LEASE_GRANT, (message(f1=3600, f2=lease) for lease in leases if lease))
    pairs = endless_objects(kind)
    with pytest.raises(StatusError, match="database space exceeded"):
        for lease in itertools.cycle(leases):
            load(node, dict(itertools.islice(pairs, 500)), lease)


def recover(node: Node) -> int:
    """Follows the recipe without repeating any failed request, and returns the number of slices."""
    slices = 0
    while error := rejection(node, DELETE_RANGE, DELETE_ALL):
        print(error)
        delete_as_advised(node, error)
        compact(node)
        slices += 1
        assert slices < 50, "the slices are too small for an operator"
    compact(node)
    assert "NOSPACE" in node.ctl("alarm", "disarm")
    assert node.put(b"after")
    assert bytes_in_use(node) < 2 * MIB
    assert stored_digest(node) == digest({})
    return slices


@pytest.mark.parametrize("kind", ["pods", "pages", "events", "medium", "half-pages"])
def test_recipe(disk: Disk, kind: str) -> None:
    node = disk.node
    node.flags.append(f"--quota-backend-bytes={QUOTA}")
    fill_to_quota(node.start().ready(), kind)
    restart(node)
    disk.leave_free(QUOTA // 10)
    slices = recover(node)
    assert (slices == 0) == (kind in ("pods", "pages"))

    # The WAL can be replayed in the same space.
    node.kill()
    node.start().write(b"again")
    assert (node.read(b"after"), stored_digest(node)) == (b"1", digest({}))


def test_recipe_with_less_room_than_the_file_usually_grows_by(disk: Disk) -> None:
    """These pods reach the quota with fewer than 50 free pages in the file."""
    quota = 16 * MIB
    fill_to_quota(disk.node.start(f"--quota-backend-bytes={quota}").ready(), "pods")
    disk.leave_free(quota // 10)
    recover(disk.node)


@pytest.mark.parametrize("disk", ["ext4"], indirect=True)
def test_recipe_on_ext4(disk: Disk) -> None:
    fill_to_quota(disk.node.start(f"--quota-backend-bytes={QUOTA}").ready(), "events")
    disk.leave_free(QUOTA // 10)
    assert recover(disk.node) > 0


def test_recipe_with_the_wal_on_the_same_disk(disk: Disk) -> None:
    node = disk.node
    del node.settings["wal-dir"]
    node.flags.append(f"--quota-backend-bytes={QUOTA}")
    fill_to_quota(node.start().ready(), "events")
    # No spare segment is being filled after a start.
    restart(node)
    disk.leave_free(QUOTA // 10)
    recover(node)


# Rejections


def crowd(disk: Disk, pairs: dict[bytes, bytes]) -> Node:
    """Starts the member with these leased keys, and leaves room to delete only a part of them."""
    node = disk.node.start("--bcrypt-cost=4").ready()
    call(node, LEASE_GRANT, message(f1=3600, f2=LEASE))
    load(node, pairs, LEASE)
    disk.leave_free(2 * MIB)
    return node


@pytest.fixture
def events() -> dict[bytes, bytes]:
    """Small values, which a deletion copies."""
    return objects("events", 10_000)


def test_rejection_changes_nothing(disk: Disk, events: dict[bytes, bytes]) -> None:
    node, bounds = crowd(disk, events), [*sorted(events)[::200], END]
    put, delete = message(f2=put_request(b"beside", b"1")), message(f3=DELETE_ALL)
    false = message(f1=message(f3=b"missing", f4=1))
    transactions = {
        "on success": message(f2=put) + message(f2=delete),
        "on failure": false + message(f3=put) + message(f3=delete),
        "in the branch that does not run": message(f2=put, f3=delete),
        "nested": message(f2=put) + message(f2=message(f4=false + message(f3=message(f4=message(f2=delete))))),
        "in parts that each fit": b"".join(message(f2=message(f3=message(f1=a, f2=b))) for a, b in itertools.pairwise(bounds)),
    }
    requests = {name: (TXN, body) for name, body in transactions.items()}
    requests |= {"range": (DELETE_RANGE, DELETE_ALL), "revocation": (LEASE_REVOKE, message(f1=LEASE))}
    for name, request in requests.items():
        before = revision(node)
        assert rejection(node, *request), name
        assert revision_of(call(node, PUT, put_request(b"after", b"1"))) == before + 1, name

    # With room, a replay would apply any request that had been logged.
    node.kill()
    disk.leave_free(100 * MIB)
    assert node.start().read(b"beside") is None
    assert stored_digest(node) == digest(events)
    call(node, LEASE_REVOKE, message(f1=LEASE))
    assert stored_digest(node) == digest({})


def test_lease_is_revoked_after_its_keys_are_deleted_in_slices(disk: Disk, events: dict[bytes, bytes]) -> None:
    node, keys, deleted = crowd(disk, events), sorted(events), 0
    while error := rejection(node, LEASE_REVOKE, message(f1=LEASE)):
        found = re.search(r"delete up to (\d+) of the lease's keys", error)
        assert found, error
        deleted += int(found[1])
        call(node, DELETE_RANGE, message(f1=START, f2=keys[deleted]))
        compact(node)
    assert deleted > 0
    assert stored_digest(node) == digest({})


def test_concurrent_deletions_share_the_room(disk: Disk) -> None:
    """Each fits alone, but not all together, because a deleted key is stored twice: as a tombstone and in the history."""
    pairs = {key + b"x" * 500: b"1" for key in sorted(objects("events", 20_000))}
    node, keys = crowd(disk, pairs), sorted(pairs)
    size = int(re.findall(r"(\d+) of the keys", rejection(node, DELETE_RANGE, DELETE_ALL))[0]) * 2 // 3
    parts = [keys[at : at + size] for at in range(0, len(keys), size)]
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect(node)) for _ in parts]
        for client, part in zip(clients, parts, strict=True):
            client.send(DELETE_RANGE, message(f1=part[0], f2=part[-1] + b"\0"))
        responses = [client.receive()[3:] for client in clients]

    assert {status for status, _ in responses} == {OK, RESOURCE_EXHAUSTED}
    assert not [body for status, body in responses if status != OK and REJECTED not in body.decode()]
    assert node.put(b"after")
    kept = {key: pairs[key] for part, (status, _) in zip(parts, responses, strict=True) if status != OK for key in part}
    assert stored_digest(node) == digest(kept)
    compact(node)


def test_slices_finish_although_a_checkpoint_holds_their_room(disk: Disk, events: dict[bytes, bytes]) -> None:
    """Without compactions, each slice needs the pages that the previous one has replaced."""
    node = crowd(disk, events)
    restart(node)
    while error := rejection(node, DELETE_RANGE, DELETE_ALL):
        delete_as_advised(node, error)
    assert stored_digest(node) == digest({})
    assert node.put(b"after")


def pipeline_grpc(node: Node, requests: list[tuple[int, bytes]]) -> list[tuple[int, bytes]]:
    names = {PUT: "Put", DELETE_RANGE: "DeleteRange", TXN: "Txn"}
    with grpc.Connection(node.port) as connection:
        streams = [connection.start(f"/etcdserverpb.KV/{names[method]}", body) for method, body in requests]
        connection.wait(streams)
    return [(stream.code, b"".join(stream.messages)) for stream in streams]


@pytest.mark.parametrize("protocol", ["native", "grpc"])
def test_later_writes_do_not_overtake_a_checked_deletion(disk: Disk, events: dict[bytes, bytes], protocol: str) -> None:
    node, keys = crowd(disk, events), sorted(events)
    # The scan of the first request keeps the others waiting.
    requests = [(DELETE_RANGE, DELETE_ALL)]
    for first, second, third in zip(keys[0:40:2], keys[1:40:2], keys[2:42:2], strict=True):
        requests += [
            (DELETE_RANGE, message(f1=first, f2=third)), (PUT, put_request(first, b"put")),
            (TXN, message(f2=message(f2=put_request(second, b"txn")))), (DELETE_RANGE, message(f1=second))]
        events[first] = b"put"
        del events[second]
    before = revision(node)
    with connect(node) as client:
        responses = pipeline(client, requests) if protocol == "native" else pipeline_grpc(node, requests)

    assert [status for status, _ in responses] == [RESOURCE_EXHAUSTED] + [OK] * (len(requests) - 1)
    assert [revision_of(body) - before for _, body in responses[1:]] == list(range(1, len(requests)))
    assert stored_digest(node) == digest(events)


def test_odd_bytes_of_the_range_end_are_escaped(disk: Disk, events: dict[bytes, bytes]) -> None:
    node = crowd(disk, {key + b"\0\n\"'\\\x7f\xff": value for key, value in events.items()})
    error = rejection(node, DELETE_RANGE, DELETE_ALL)
    assert r'\x00\x0a\x22\x27\x5c\x7f\xff" (' in error
    delete_as_advised(node, error)


def test_range_end_is_hidden_from_a_user_who_may_not_read_it(disk: Disk, events: dict[bytes, bytes]) -> None:
    root, alice = enable_users(crowd(disk, events).port)
    everything = {"key": START, "range_end": END}

    def errors() -> list[str]:
        found = alice.error("kv/deleterange", **everything), alice.error("kv/txn", success=[{"request_delete_range": everything}])
        return [str(error) for error in found]

    assert advice(str(root.error("kv/deleterange", **everything)))[0] in events
    assert errors() == [DENIED] * 2
    root.do("auth/role/grant", name="alice", perm={"permType": "WRITE", **everything})
    for error in errors():
        assert re.search(r"delete the first \d+ of the keys", error) and START.decode() not in error
    root.do("auth/role/grant", name="alice", perm={"permType": "READWRITE", **everything})
    for error in errors():
        assert advice(error)[0] in events


# Compaction


def fill_file(node: Node) -> int:
    """Stops the member with hardly a free page. Returns the revision of a deletion, whose rows a compaction has to rewrite."""
    load(node, objects("events", 6000) | objects("pods", 500))
    deleted_at = revision_of(call(node, DELETE_RANGE, DELETE_ALL))
    # The checkpoint frees the replaced pages.
    restart(node)
    padding = ((b"padding/%06d" % number, bytes(3000)) for number in itertools.count())
    while (free := (file_size(node) - bytes_in_use(node)) // 4096) > 64:
        load(node, dict(itertools.islice(padding, (free - 60) // 2)))
    assert node.stop() == 0
    return deleted_at


def assert_compacts_on_a_full_disk(disk: Disk, at: int) -> None:
    node = disk.node
    disk.leave_free(0)
    used = bytes_in_use(node)
    call(node, COMPACT, message(f1=at, f2=1))
    assert bytes_in_use(node) < used - 5 * MIB
    assert node.put(b"after")


def test_compaction_on_a_full_disk_finishes(disk: Disk) -> None:
    """Only checkpoints can give it room."""
    deleted_at = fill_file(disk.node.start().ready())
    disk.node.start().ready()
    assert_compacts_on_a_full_disk(disk, deleted_at)


def test_compaction_on_a_full_disk_drops_spare_segments(disk: Disk) -> None:
    del disk.node.settings["wal-dir"]
    deleted_at, wal = fill_file(disk.node.start().ready()), disk.node.data / "member/wal"
    # The start takes one of them.
    spares = [wal / f"spare-{number:016x}" for number in (1000, 1001)]
    for spare in spares:
        spare.write_bytes(bytes(64 * MIB))
    disk.node.start().ready()
    # It also removes the previous segment, in the background. That would give the compaction room.
    wait_for("the removal of the previous segment", lambda: len(list(wal.glob("*.wal"))) == 1)
    size = sum(path.stat().st_blocks * 512 for path in disk.path.rglob("*"))
    wait_for("the release of its space", lambda: shutil.disk_usage(disk.path).used <= size)
    assert_compacts_on_a_full_disk(disk, deleted_at)
    wait_for("the removal of the spares", lambda: not any(spare.exists() for spare in spares))
