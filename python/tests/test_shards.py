"""Many small databases, and many readers of one, as data loaders have them."""

import contextlib
import errno
import fcntl
import os
import resource
import struct
from pathlib import Path

import needletail
import pytest
from platforms import MIB, isolated, store, values
from test_sharing import run_with_preload

UNLOCKED = {"readonly": True, "lock": False}


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def address_space():
    return int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()


def limit_address_space():
    resource.setrlimit(resource.RLIMIT_AS, (address_space() + 4096 * MIB, resource.getrlimit(resource.RLIMIT_AS)[1]))


@pytest.mark.parametrize("options", [UNLOCKED, {"readonly": True}, {}])
def test_shards_reserve_little_under_an_address_limit(options):
    def scenario():
        limit_address_space()
        before = address_space()
        shards = [needletail.open(str(number), **options) for number in range(12)]
        assert all(values(shard.begin()) == {b"value"} for shard in shards)
        assert address_space() - before < 12 * 20 * MIB

    for number in range(12):
        store(str(number), b"value")
    isolated(scenario)


def test_a_file_outgrows_its_reservation_under_an_address_limit():
    def scenario():
        limit_address_space()
        writer, reader = needletail.open("db", sync=False), needletail.open("db", readonly=True)
        old = reader.begin()
        for number in range(40):
            with writer.begin(write=True) as txn:
                txn.put(b"%d" % number, bytes([number]) * MIB)
            assert reader.begin().get(b"%d" % number) == bytes([number]) * MIB
        assert values(old) == {b"value"}

    store("db", b"value")
    isolated(scenario)


NO_LOCKS = """
#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>
int flock(int descriptor, int operation) { return errno = CODE, -1; }
int fcntl(int descriptor, int command, long argument) {
  enum { OFD_GETLK = 36, OFD_SETLKW = 38 };
  if (command >= OFD_GETLK && command <= OFD_SETLKW) return errno = CODE, -1;
  return syscall(SYS_fcntl, descriptor, command, argument);
}
"""

READ_UNLOCKED = """
import needletail, pytest
assert needletail.open("db", readonly=True, lock=False).begin().get(b"000000") == b"value"
with pytest.raises(needletail.Error):
    needletail.open("db").begin(write=True)
"""


@pytest.mark.parametrize("code", [errno.ENOSYS, errno.ENOLCK, errno.EOPNOTSUPP])
def test_an_unlocked_reader_needs_no_file_locks(tmp_path, code):
    store("db", b"value")
    run_with_preload(tmp_path, NO_LOCKS.replace("CODE", str(code)), READ_UNLOCKED)


def test_an_unlocked_reader_has_one_descriptor():
    def descriptors():
        return sum(path.resolve().parent == Path("db").resolve() for path in Path("/proc/self/fd").iterdir())

    store("db", b"value")
    with needletail.open("db", **UNLOCKED) as env:
        assert descriptors() == 1
        assert values(env.begin()) == {b"value"}
    assert descriptors() == 0


def test_a_small_database_stays_small():
    store("db", b"value")
    assert sum(file.stat().st_blocks * 512 for file in Path("db").iterdir()) <= 200 << 10


def test_a_file_doubles_and_then_grows_by_huge_pages():
    sizes = set()
    with needletail.open("db", sync=False) as env:
        for number in range(700):
            with env.begin(write=True) as txn:
                txn.put(b"%d" % number, bytes(8000))
            sizes.add(os.path.getsize("db/data.ntdb"))
    assert sorted(sizes)[:8] == [MIB // 16, MIB // 8, MIB // 4, MIB // 2, MIB, 2 * MIB, 4 * MIB, 6 * MIB]


def is_extended():
    """The flag of the extra blocks, in word 18."""
    with open("db/data.ntdb-shm", "rb") as shm:
        return struct.unpack("144xQ", shm.read(152))[0] != 0


@contextlib.contextmanager
def locked(path, start, count):
    with open(path, "r+b") as file:
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, start, count, 0))
        yield


def blocks_taken(first, count):
    """As if other processes had these blocks of reader slots."""
    return locked("db/data.ntdb-shm", 1 + first, count)


@pytest.mark.parametrize("first_free", [256, 3582])
def test_a_writer_keeps_the_snapshots_of_extra_readers(first_free):
    def write(generation):
        with writer.begin(write=True) as txn:
            txn.cursor().putmulti((b"%06d" % number, b"%03d" % generation * 20) for number in range(200))

    with needletail.open("db", sync=False) as writer:
        write(0)
        with blocks_taken(1, first_free - 1), needletail.open("db", readonly=True) as one, needletail.open("db", readonly=True) as two:
            assert is_extended()
            snapshots = []
            for generation in range(1, 65):
                snapshots.append((one, two)[generation % 2].begin())
                write(generation)
            writer.sync()
            for generation in range(65, 80):
                write(generation)
            assert [values(txn) for txn in snapshots] == [{b"%03d" % generation * 20} for generation in range(64)]
    with needletail.open("db", readonly=True):
        assert not is_extended()


def test_the_shm_file_is_extended_for_the_257th_reader():
    def scenario():
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        readers = [needletail.open("db", readonly=True) for _ in range(256)]
        assert not is_extended()
        readers.append(needletail.open("db", readonly=True))
        assert is_extended()
        assert all(values(reader.begin()) == {b"value"} for reader in readers)

    store("db", b"value")
    isolated(scenario)
