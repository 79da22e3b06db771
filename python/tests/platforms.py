"""Runs scenarios in child processes, which may mount file systems, change user or lower their limits."""

import contextlib
import ctypes
import mmap
import os
import shutil
import signal
import subprocess
import traceback
from pathlib import Path

import needletail
import pytest

OWNER, READER, GROUP = 61001, 61002, 61001
MIB = 1 << 20
CLONE_NEWNS = 0x20000
SKIPPED = 77
# Shared memory, in which a child that skips leaves its reason.
SKIP_REASON = (ctypes.c_char * 1024).from_buffer(mmap.mmap(-1, 1024))

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def start(function, *arguments):
    """Calls function in a forked child, and returns its PID."""
    if child := os.fork():
        return child
    status = 1
    try:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(120)
        function(*arguments)
        status = 0
    except pytest.skip.Exception as skip:
        SKIP_REASON.value = skip.msg.encode()[:len(SKIP_REASON)]
        status = SKIPPED
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(status)


def finish(child):
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if status == SKIPPED:
        pytest.skip(SKIP_REASON.value.decode(errors="replace"))
    assert status == 0


def isolated(function, *arguments):
    finish(start(function, *arguments))


@contextlib.contextmanager
def paused(steps):
    """A child runs the generator up to its yield before the block, and the rest after it."""
    (is_ready, ready), (resumed, resume) = os.pipe(), os.pipe()

    def run():
        for _ in steps():
            os.write(ready, b".")
            os.read(resumed, 1)

    child = start(run)
    os.close(ready)
    try:
        if os.read(is_ready, 1):
            yield
    finally:
        os.write(resume, b".")
        for descriptor in (is_ready, resumed, resume):
            os.close(descriptor)
        finish(child)


def set_up(*command):
    """Only `mount` depends on the kernel or the container. Any other command must succeed."""
    if not shutil.which(command[0]):
        pytest.skip(f"needs {command[0]}")
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    failure = f"{' '.join(command)}: {' '.join(done.stderr.split())}"
    if done.returncode > 0 and command[0] == "mount":
        pytest.skip(f"cannot mount a file system: {failure}")
    assert done.returncode == 0, failure


def mount(point, *arguments):
    """Only for an isolated child. The mount and its loop device end with that process."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS):
        pytest.skip("cannot create a mount namespace")
    set_up("mount", "--make-rprivate", "/")
    Path(point).mkdir(exist_ok=True)
    set_up("mount", *arguments, point)


def mount_disk(kind):
    """Mounts a small file system on the directory "disk"."""
    if kind == "tmpfs":
        return mount("disk", "-t", "tmpfs", "-o", "size=16m", "tmpfs")
    set_up("truncate", "--size", {"xfs": "300M", "btrfs": "120M"}.get(kind, "16M"), "image")
    set_up(f"mkfs.{kind}", "-q", "image")
    mount("disk", "-o", "loop", "image")
    os.unlink("image")


def fill_disk():
    set_up("sync", "--file-system", "disk")
    with open("disk/filler", "wb", buffering=0) as file:
        for size in (MIB, 1 << 16, 1 << 12, 1 << 12):
            with contextlib.suppress(OSError):
                while True:
                    file.write(bytes(size))
            set_up("sync", "--file-system", "disk")


def become(user):
    os.setgroups([])
    os.setgid(GROUP)
    os.setuid(user)


def store(path, value, count=1):
    with needletail.open(path) as env, env.begin(write=True) as txn:
        txn.cursor().putmulti((b"%06d" % number, value) for number in range(count))


def lose_unsynced_commits(path):
    """Erases the two unsynced meta pages, which a power failure may lose. The next open then finds only the checkpoint."""
    with Path(path, "data.ntdb").open("r+b") as file:
        os.pwrite(file.fileno(), bytes(2 * 4096), 4 * 4096)


def values(txn):
    return {value for _, value in txn.cursor()}
