"""Which file of a directory is the database, and which engine wrote it. Sources/Programs/Subcommands has the same rules."""

import contextlib
import fcntl
import os
import time
from collections.abc import Iterator

from ._errors import InvalidError

DATA_FILE = "data.ntdb"
LMDB_FILE = "data.mdb"
MAGIC = b"NEEDLETL"
# LMDB's magic number follows a page header of 12, 16 or 24 bytes, depending on the version and the word size.
LMDB_MAGIC, LMDB_MAGIC_OFFSETS = (0xBEEFC0DE).to_bytes(4, "little"), (12, 16, 24)
LOCK_SECONDS, LOCK_PAUSE_SECONDS = 5.0, 0.002


def header(path: str) -> bytes:
    """Empty if the file cannot be read, which opening it reports."""
    with contextlib.suppress(OSError):
        if os.path.isfile(path):
            with open(path, "rb", buffering=0) as file:
                return file.read(32)
    return b""


def is_lmdb_file(path: str) -> bool:
    start = header(path)
    return any(start.startswith(LMDB_MAGIC, offset) for offset in LMDB_MAGIC_OFFSETS)


def existing_file(directory: str) -> str | None:
    """The result may be LMDB's. A conversion in place leaves LMDB's file beside the new one, which has precedence."""
    own, shared = os.path.join(directory, DATA_FILE), os.path.join(directory, LMDB_FILE)
    if not os.path.exists(shared):
        return own if os.path.lexists(own) else None
    # An empty file would become an empty database, and hide the other one.
    if not os.path.exists(own) or os.path.getsize(own) == 0:
        return shared
    if header(shared).startswith(MAGIC) and not os.path.samefile(own, shared):
        raise InvalidError(f"{directory} contains two Needletail databases, {DATA_FILE} and {LMDB_FILE}; move one of them away")
    return own


@contextlib.contextmanager
def choosing_file(path: str, new_name: str | None) -> Iterator[str]:
    """Yield a directory's database file, or the one to create. No other process creates one until the block ends.

    Without new_name, path is the file itself.
    """
    if new_name is None:
        yield path
    elif file := existing_file(path):
        yield file
    else:
        with locking(path):
            yield existing_file(path) or os.path.join(path, new_name)


@contextlib.contextmanager
def locking(directory: str) -> Iterator[None]:
    """Proceed without the lock if the file system has none, or if the program itself holds it."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, descriptor)
            deadline = time.monotonic() + LOCK_SECONDS
            while not try_lock(descriptor) and time.monotonic() < deadline:
                time.sleep(LOCK_PAUSE_SECONDS)
            # A child that is forked meanwhile shares the descriptor, so closing it would not end the lock.
            stack.callback(fcntl.flock, descriptor, fcntl.LOCK_UN)
        yield


def try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
