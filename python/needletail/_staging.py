"""Creates a database file that gets its name only when it is complete and durable."""

import contextlib
import errno
import os
import tempfile
from collections.abc import Iterator

from ._files import choosing_file, is_lmdb_file


@contextlib.contextmanager
def new_file(path: str, name: str | None, beside_lmdb: bool = False) -> Iterator[str]:
    """Yield a path in a private directory. The file there becomes path/name, or path without a name, unless the block raises.

    An existing file is never replaced. The directory must have no database, except for LMDB's if beside_lmdb is set.
    """
    with claiming(path, name, beside_lmdb) as file:
        directory = os.path.dirname(file) or os.curdir
    # A directory of its own also collects the -shm file.
    with tempfile.TemporaryDirectory(prefix="needletail-partial-", dir=directory) as staging:
        temporary = os.path.join(staging, "data")
        yield temporary
        sync(temporary)
        with claiming(path, name, beside_lmdb):
            move(temporary, file)
    sync(directory)


@contextlib.contextmanager
def claiming(path: str, name: str | None, beside_lmdb: bool) -> Iterator[str]:
    with choosing_file(path, name) as file:
        if name and beside_lmdb and is_lmdb_file(file):
            file = os.path.join(path, name)
        check_absent(file)
        yield file


def check_absent(file: str) -> None:
    if os.path.lexists(file):
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), file)


def move(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError as error:
        if error.errno not in (errno.EPERM, errno.ENOTSUP, errno.ENOSYS):
            raise
        # The file system has no hard links. A rename would replace a file that has appeared meanwhile.
        check_absent(target)
        os.rename(source, target)


def sync(path: str) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
