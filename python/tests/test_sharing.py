"""Several environments on one file: readers in other processes, exclusion and replacement. test_turns.py has the writers."""

import contextlib
import multiprocessing
import os
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

import needletail
import pytest

FORK = multiprocessing.get_context("fork")
# How long an environment waits for a lock before it raises LockError.
LOCK_WAIT_SECONDS = 2


def put(env, key, value, db=None):
    with env.begin(db, write=True) as txn:
        txn.put(key, value)


def overwrite(env, records):
    """Reuses every page that no snapshot pins."""
    for filler in (b"x", b"y", b"z"):
        with env.begin(write=True) as txn:
            txn.cursor().putmulti((key, filler * len(value)) for key, value in records.items())
        env.sync()


@contextlib.contextmanager
def processes(function, *arguments, count=1):
    """Each process must succeed, unless the test kills it."""
    children = [FORK.Process(target=function, args=arguments) for _ in range(count)]
    try:
        for child in children:
            child.start()
        yield children
        for child in children:
            child.join(60)
        assert {child.exitcode for child in children} <= {0, -signal.SIGKILL}
    finally:
        for child in children:
            child.kill()


@pytest.fixture
def path(env):
    """The file of env, which no environment has open."""
    path = Path(env.path())
    env.close()
    return path


def test_a_writer_opens_after_its_reader(reader, records):
    old = reader.begin()
    with needletail.open(reader.path()) as writer:
        overwrite(writer, records)
        put(writer, b"large", bytes(8 << 20))
        for name in ("last_pgno", "last_txnid"):
            assert reader.info()[name] == writer.info()[name]
        assert reader.begin().get(b"large") == bytes(8 << 20)
    assert dict(old.cursor()) == records


def test_immutable_environments_and_write_transactions_exclude_each_other(env, records):
    path = env.path()
    with env.begin(write=True), pytest.raises(needletail.LockError, match="Omit lock=False"):
        needletail.open(path, readonly=True, lock=False)
    with needletail.open(path, readonly=True, lock=False) as immutable:
        with immutable.begin() as txn:
            with pytest.raises(needletail.LockError, match="lock=False"):
                env.begin(write=True)
            assert dict(txn.cursor()) == records
        # Without a transaction, it makes way for a writer of the same process.
        put(env, b"new", b"")
        assert immutable.begin().get(b"new") == b""


def open_patiently(path):
    """On a slow disk, the creation of a file can take longer than the other processes wait for it."""
    while True:
        started = time.monotonic()
        try:
            return needletail.open(path)
        except needletail.LockError:
            if time.monotonic() - started < 0.9 * LOCK_WAIT_SECONDS:
                raise


def test_processes_open_a_new_environment_at_once(tmp_path):
    barrier, paths = FORK.Barrier(6, timeout=120), [tmp_path / str(number) for number in range(15)]

    def open_each():
        for path in paths:
            barrier.wait()
            with open_patiently(path) as env:
                assert env.stat()["entries"] == 0

    with processes(open_each, count=barrier.parties):
        pass


def test_readers_see_whole_commits(env):
    keys, barrier = [b"generation %03d" % number for number in range(200)], FORK.Barrier(3, timeout=60)

    def commit(generation):
        with env.begin(write=True) as txn:
            txn.cursor().putmulti((key, b"%09d" % generation * 30) for key in keys)

    def read():
        barrier.wait()
        seen = set()
        while len(seen) < 20:
            with env.begin() as txn:
                [value] = {txn.get(key) for key in keys}
            assert value >= max(seen, default=b"")
            seen.add(value)

    commit(generation := 0)
    with processes(read, count=2) as readers:
        barrier.wait()
        while any(reader.is_alive() for reader in readers):
            commit(generation := generation + 1)


def test_killed_readers_do_not_grow_the_file(env, records):
    def die_while_reading():
        with env.begin():
            os.kill(os.getpid(), signal.SIGKILL)

    def pages_after(rounds):
        for _ in range(rounds):
            with processes(die_while_reading):
                pass
            overwrite(env, records)
        return env.info()["last_pgno"]

    assert pages_after(3) >= pages_after(30)
    assert env.reader_check() == 0


def replace(path, tmp_path):
    with needletail.open(tmp_path / "new") as new:
        put(new, b"key", b"replaced", new.open_db(b"named"))
    os.rename(tmp_path / "new/data.ntdb", Path(path, "data.ntdb"))
    with processes(lambda: needletail.open(path, readonly=True).close()):
        pass


@pytest.mark.parametrize("readonly", [False, True])
def test_an_environment_follows_a_replacement(path, tmp_path, records, readonly):
    with needletail.open(path, readonly=readonly) as env:
        named, old, views = env.open_db(b"named"), env.begin(), env.begin(buffers=True).get_many(records)
        assert old.get(b"key", db=named) == b"value"
        replace(path, tmp_path)
        if not readonly:
            put(env, b"new", b"")
        assert env.begin().get(b"key", db=named) == b"replaced"
        assert old.get(b"key", db=named) == b"value"
        assert dict(old.cursor()) == records
    assert views == list(records.values())
    assert needletail.open(path).stat()["entries"] == (0 if readonly else 1)


def test_a_write_transaction_stays_on_the_replaced_file(env, tmp_path):
    with needletail.open(env.path()) as second:
        named, earlier = env.open_db(b"named"), env.begin(write=True)
        replace(env.path(), tmp_path)
        assert second.stat()["entries"] == 0
        assert env.begin(named).get(b"key") == b"replaced"
        earlier.put(b"old file", b"", db=named)
        earlier.commit()  # unsynced, so it does not check the path
        put(env, b"new file", b"", named)
        assert dict(second.begin(second.open_db(b"named")).cursor()) == {b"key": b"replaced", b"new file": b""}


def test_a_forked_child_does_not_recreate_a_deleted_file(env):
    def write():
        with pytest.raises(needletail.Error, match="deleted"):
            env.begin(write=True)

    (file := Path(env.path(), "data.ntdb")).unlink()
    with processes(write):
        pass
    assert not file.exists() and env.begin().get(b"0002") == b"00020002"


def run_with_preload(tmp_path, source, program):
    """Runs program with the functions of source in place of the C library's."""
    library = tmp_path / "preload.so"
    compiler = shlex.split(os.environ.get("CC", "cc"))
    subprocess.run([*compiler, "-D_GNU_SOURCE", "-shared", "-fPIC", "-xc", "-", "-o", library], input=source, text=True, check=True)
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, env=os.environ | {"LD_PRELOAD": str(library)}, check=True, timeout=60)


NFS = """
#include <linux/magic.h>
#include <sys/vfs.h>
int statfs(const char *path, struct statfs *status) {
  *status = (struct statfs){.f_type = NFS_SUPER_MAGIC};
  return 0;
}
int fstatfs(int descriptor, struct statfs *status) { return statfs("", status); }
"""

UNSHARED = """
import os, needletail, pytest
os.umask(0o022)
with needletail.open("db") as env:
    with env.begin(write=True) as txn:
        txn.put(b"key", b"value")
    for readonly in (False, True):
        with pytest.raises(needletail.LockError, match="network file system"):
            needletail.open("db", readonly=readonly)
readers = [needletail.open("db", readonly=True) for _ in range(2)]
assert [reader.begin().get(b"key") for reader in readers] == [b"value"] * 2
"""


def test_a_network_file_system_is_not_shared(tmp_path):
    run_with_preload(tmp_path, NFS, UNSHARED)
    assert {file.name: file.stat().st_mode & 0o777 for file in (tmp_path / "db").iterdir()} == {"data.ntdb": 0o644}


SMALL_MEMORY = """
#include <dlfcn.h>
#include <unistd.h>
long sysconf(int name) {
  long (*real)(int) = dlsym(RTLD_NEXT, "sysconf");
  return name == _SC_PHYS_PAGES ? (32 << 20) / real(_SC_PAGESIZE) : real(name);
}
"""

# With this switch interval, another thread runs only when a call releases the GIL.
GROWTH = """
import sys, threading, needletail

def releases_gil(gets):
    gate, ran = threading.Event(), []
    thread = threading.Thread(target=lambda: ran.append(gate.wait()))
    thread.start()
    gate.set()
    for _ in range(gets):
        reader.begin().get(b"key")
    released = bool(ran)
    thread.join()
    return released

sys.setswitchinterval(1000)
writer, reader = needletail.open("db", sync=False), needletail.open("db", readonly=True)
assert not releases_gil(50_000)
with writer.begin(write=True) as txn:
    txn.put(b"large", bytes(32 << 20))
while not releases_gil(1000):
    pass
"""


def test_gets_release_the_gil_once_another_writer_grows_the_file_beyond_memory(tmp_path):
    run_with_preload(tmp_path, SMALL_MEMORY, GROWTH)
