"""copy(), copyfd() and readers()."""

import errno
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import needletail
import pytest


def contents(path, **options):
    with needletail.open(path, readonly=True, **options) as env, env.begin() as txn:
        return {name: dict(txn.cursor(env.open_db(name))) for name in [None, *env.dbs()]}


@pytest.fixture
def target(tmp_path):
    (tmp_path / "copy").mkdir()
    return tmp_path / "copy"


@pytest.mark.parametrize("compact", [False, True])
def test_a_copy_has_every_database_and_no_uncommitted_change(env, records, target, compact):
    many = {b"database %d" % number: {b"%d" % key: b"" for key in range(number)} for number in range(60)}
    with env.begin(write=True) as txn:
        for name, entries in many.items():
            txn.cursor(env.open_db(name, txn)).putmulti(entries.items())
    with env.begin(write=True) as txn:
        txn.put(b"uncommitted", b"")
        assert env.copy(target, compact=compact) is None
    assert os.listdir(target) == ["data.ntdb"]
    assert contents(target) == {None: records, b"named": {b"key": b"value"}} | many


def test_a_copy_of_an_older_snapshot(env, records, target):
    old = env.begin(buffers=True)
    with env.begin(write=True) as txn:
        txn.drop(env.open_db(b"named"))
        txn.put(b"new", b"")
    with pytest.raises(TypeError, match="compact=True"):
        env.copy(target, txn=old)
    env.copy(os.fsencode(target), True, old)
    assert contents(target) == {None: records, b"named": {b"key": b"value"}}
    assert old.get(b"0000") == b""


def test_a_copy_of_a_write_transaction(env: needletail.Environment, records: dict[bytes, bytes], target: Path) -> None:
    with env.begin(write=True) as txn:
        txn.put(b"new", b"")
        env.copy(target, compact=True, txn=txn)
    assert contents(target) == {None: records | {b"new": b""}, b"named": {b"key": b"value"}}


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def test_a_copy_rejects_a_forged_leaf_that_a_get_has_accepted(tmp_path):
    file = tmp_path / "forged"
    with needletail.open(file, subdir=False) as env, env.begin(write=True) as txn:
        txn.cursor().putmulti((b"%d" % number, b"value %d" % number) for number in range(5))
    data = bytearray(file.read_bytes())
    leaf = memoryview(data)[data.index(b"value 2") & -4096 :][:4096]
    slots = leaf[32 + 2 * 5 :].cast("H")
    slots[1] = slots[2]
    stale, leaf[:4] = bytes(leaf[:4]), crc32c(leaf[4:]).to_bytes(4, "little")
    # The leaf is a root, so the meta pages hold its checksum.
    for at in (0, 4096):
        meta = data[at : at + 4092].replace(stale, leaf[:4])
        data[at : at + 4096] = meta + crc32c(meta).to_bytes(4, "little")
    file.write_bytes(data)
    with needletail.open(file, subdir=False, readonly=True) as env:
        for _ in range(2):
            with env.begin() as txn:
                assert txn.get(b"0") == b"value 0"
            with pytest.raises(needletail.CorruptedError, match="page"):
                env.copy(tmp_path / "copy")


def test_a_copy_beside_a_writer_is_consistent(env, tmp_path):
    named, stop = env.open_db(b"named"), threading.Event()

    def write():
        while not stop.is_set():
            with env.begin(write=True) as txn:
                for db in (None, named):
                    txn.put(b"0000", b"%d" % txn.id(), db=db)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            for number in range(3):
                (copy := tmp_path / str(number)).mkdir()
                env.copy(copy)
                found = contents(copy)
                assert found[None][b"0000"] == found[b"named"].get(b"0000", b"")
        finally:
            stop.set()
        writer.result()


@pytest.mark.parametrize("mode", [0o600, 0o644], ids=oct)
def test_without_subdir_the_copy_is_a_file_with_the_same_mode(tmp_path, mode):
    with needletail.open(tmp_path / "db", subdir=False, mode=mode) as env:
        env.copy(tmp_path / "copy")
    assert (tmp_path / "copy").stat().st_mode == (tmp_path / "db").stat().st_mode
    assert contents(tmp_path / "copy", subdir=False) == {None: {}}


@pytest.mark.parametrize("has_links", [True, False])
def test_a_copy_replaces_nothing(reader, records, target, monkeypatch, has_links):
    def link(*_):
        raise OSError(errno.EPERM, "no hard links")

    if not has_links:
        monkeypatch.setattr(os, "link", link)
    reader.copy(target)
    for path in (target, reader.path()):
        with pytest.raises(needletail.Error, match="File exists"):
            reader.copy(path)
        assert contents(path)[None] == records
    with pytest.raises(needletail.NotFoundError):
        reader.copy(target / "absent")


def test_a_failed_copy_leaves_nothing(env, target):
    (txn := env.begin()).abort()
    with pytest.raises(needletail.Error, match="has ended"):
        env.copy(target, compact=True, txn=txn)
    assert not os.listdir(target)


def test_copyfd_writes_to_a_pipe(env, records, tmp_path):
    with (tmp_path / "copy").open("wb") as file, subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file) as cat:
        env.copyfd(cat.stdin.fileno())
    assert contents(tmp_path / "copy", subdir=False) == {None: records, b"named": {b"key": b"value"}}


def test_copyfd_reports_a_full_disk(env):
    with open("/dev/full", "wb") as file, pytest.raises(needletail.DiskError, match="No space left"):
        env.copyfd(file.fileno())


def test_readers_lists_other_processes(env):
    assert env.readers() == "(no active readers)\n"
    code = "import needletail, sys; txn = needletail.open(sys.argv[1], readonly=True).begin(); print(flush=True); input()"
    with env.begin() as txn, subprocess.Popen([sys.executable, "-c", code, env.path()], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        header, *rows = [line.split() for line in env.readers().splitlines()]
        child.communicate(b"\n")
        assert header == ["pid", "thread", "txnid"]
        assert sorted(rows) == sorted([str(pid), "0", str(txn.id())] for pid in (os.getpid(), child.pid))


def test_readers_lists_a_transaction_once(reader):
    with reader.begin():
        assert len(reader.readers().splitlines()) == 2
