"""Sharing on overlayfs, on full disks, between users and across fork."""

import errno
import itertools
import os
import random
import tempfile
from pathlib import Path

import needletail
import pytest
from platforms import GROUP, OWNER, READER, become, fill_disk, isolated, mount, mount_disk, needs_root, paused, set_up, store, values
from test_sharing import run_with_preload

SHM = "db/data.ntdb-shm"
DEVICE_OFFSET = 24


@pytest.fixture(autouse=True)
def directory(monkeypatch):
    """The working directory. Unlike tmp_path, other users can reach it."""
    with tempfile.TemporaryDirectory() as path:
        os.chmod(path, 0o755)
        monkeypatch.chdir(path)
        yield Path(path)


@needs_root
@pytest.mark.parametrize("count", [100, 20_000])
@pytest.mark.parametrize("user", [0, READER])
def test_a_reader_follows_the_copy_up_on_an_overlay(count, user):
    def read():
        become(user)
        env = needletail.open("root/db", readonly=True)
        old = env.begin()
        assert not os.path.exists("upper/db/data.ntdb")
        yield
        assert values(env.begin()) == {b"new" * 30}
        assert values(old) == {b"old"}

    def scenario():
        os.umask(0o022)
        for name in ("lower", "upper", "work"):
            os.mkdir(name)
        store("lower/db", b"old", 100)
        os.chmod(f"lower/{SHM}", 0o666)
        mount("root", "-t", "overlay", "-o", "lowerdir=lower,upperdir=upper,workdir=work", "overlay")
        with paused(read):
            store("root/db", b"new" * 30, count)

    isolated(scenario)


@needs_root
@pytest.mark.parametrize(("kind", "origin"), [
    ("btrfs", "new"), ("btrfs", "copy on write"), ("btrfs", "shared blocks"), ("xfs", "shared blocks"), ("ext4", "new"), ("tmpfs", "new"),
])
def test_readers_survive_a_full_disk(kind, origin):
    def scenario():
        mount_disk(kind)
        store("disk/db", b"value")
        shm = Path("disk", SHM)
        if origin == "copy on write":
            contents = shm.read_bytes()
            shm.unlink()
            shm.write_bytes(contents)
        elif origin == "shared blocks":
            if kind == "btrfs":
                set_up("btrfs", "subvolume", "snapshot", "disk", "disk/snapshot")
            else:
                set_up("cp", "--reflink=always", "--recursive", "disk/db", "disk/copy")
        # A sequential read from the disk makes large folios, which a store needs space for as a whole.
        with shm.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            file.read()
        readers = [needletail.open("disk/db", readonly=True)]
        fill_disk()
        # Brings the hole into the page cache, as a backup would.
        shm.read_bytes()
        for _ in range(70):
            try:
                readers.append(needletail.open("disk/db", readonly=True))
            except needletail.DiskError:
                break
        assert len(readers) >= 8
        assert all(values(reader.begin()) == {b"value"} for reader in readers)

    isolated(scenario)


@needs_root
@pytest.mark.parametrize("sync", [True, False])
@pytest.mark.parametrize("size", [100, 1600, 1900, 4096])
def test_deletions_make_room_on_a_full_disk(size, sync):
    def scenario():
        mount_disk("tmpfs")
        store("disk/db", bytes(size), 1000)
        with needletail.open("disk/db", sync=sync) as env:
            fill_disk()
            with pytest.raises(needletail.DiskError, match="space"):
                for count in itertools.count(1000):
                    with env.begin(write=True) as txn:
                        txn.put(b"%06d" % count, bytes(size))
            for number in random.Random(1).sample(range(count), count):
                with env.begin(write=True) as txn:
                    assert txn.delete(b"%06d" % number)
        store("disk/db", b"n" * size, 500)
        assert values(needletail.open("disk/db").begin()) == {b"n" * size}

    isolated(scenario)


@needs_root
@pytest.mark.parametrize("change", ["device", "inode"])
def test_a_group_reader_starts_first_after_the_identity_changed(change):
    def write(value):
        become(OWNER)
        os.umask(0o022)
        store("db", value)

    def read():
        become(READER)
        env = needletail.open("db", readonly=True)
        yield
        assert values(env.begin()) == {b"new"}

    os.mkdir("db")
    os.chmod("db", 0o755)
    os.chown("db", OWNER, GROUP)
    isolated(write, b"old")
    os.chmod(SHM, 0o664)
    if change == "device":
        with open(SHM, "r+b") as shm:
            os.pwrite(shm.fileno(), b"\xff", DEVICE_OFFSET + 7)
    else:
        set_up("cp", "--archive", "db/data.ntdb", "db/copy")
        os.rename("db/copy", "db/data.ntdb")
    with paused(read):
        isolated(write, b"new")


@needs_root
def test_a_group_reader_leaves_the_shm_file_of_a_running_writer():
    def read():
        become(READER)
        assert values(needletail.open("db", readonly=True).begin()) == {b"other"}

    store("other", b"other")
    with needletail.open("db") as writer:
        writer.begin(write=True).commit()
        os.rename("other/data.ntdb", "db/data.ntdb")
        for path, mode in (("db", 0o755), ("db/data.ntdb", 0o644), (SHM, 0o666)):
            os.chmod(path, mode)
        identity = Path(SHM).read_bytes()[:56]
        isolated(read)
        assert Path(SHM).read_bytes()[:56] == identity


# The setting applies to the whole machine, so this imitates it.
PROTECTED_REGULAR = f"""
#include <fcntl.h>
#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>
int protected_open(const char *path, int flags, int mode) __asm__("open");
int protected_open(const char *path, int flags, int mode) {{
  if ((flags & (O_CREAT | O_EXCL)) == O_CREAT && access(path, F_OK) == 0) return errno = {errno.EACCES}, -1;
  return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}}
"""

JOIN = """
import needletail
writer = needletail.open("db")
with writer.begin(write=True) as txn:
    txn.put(b"key", b"value")
assert needletail.open("db", readonly=True).begin().get(b"key") == b"value"
"""


def test_joining_works_with_protected_regular(directory):
    run_with_preload(directory, PROTECTED_REGULAR, JOIN)


# The first open asks for the memory size inside a lazy initializer.
SLOW_INITIALIZER = """
#include <dlfcn.h>
#include <sys/stat.h>
#include <unistd.h>
long sysconf(int name) {
  long (*real)(int) = dlsym(RTLD_NEXT, "sysconf");
  if (name == _SC_PHYS_PAGES && gettid() != getpid() && mkdir("initializing", 0700) == 0) usleep(300000);
  return real(name);
}
"""

FORK_DURING_OPEN = """
import os, signal, threading, time, needletail
thread = threading.Thread(target=needletail.open, args=["new"])
thread.start()
while not os.path.exists("initializing"):
    time.sleep(0.001)
if not (child := os.fork()):
    signal.alarm(20)
    os._exit(needletail.open("db", readonly=True).begin().get(b"000000") != b"value")
assert os.waitpid(child, 0)[1] == 0
"""


def test_a_child_that_is_forked_during_the_first_open_can_open(directory):
    store("db", b"value")
    run_with_preload(directory, SLOW_INITIALIZER, FORK_DURING_OPEN)
