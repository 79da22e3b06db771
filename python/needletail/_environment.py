"""Environment: paths, options and pickling. Its base class owns the open file."""

import contextlib
import operator
import os
import warnings
from collections.abc import Iterator
from typing import Any, Self

from ._engine import BaseEnvironment, Transaction, _Database
from ._errors import BadValsizeError, Error, IncompatibleError, InvalidError, InvalidParameterError, NotFoundError
from ._system_errors import directory_error
from ._workers import close_when_worker_ends

DATA_FILE = "data.ntdb"
LMDB_FILE = "data.mdb"
SHARED_SUFFIX = "-shm"
# The engine's name for the main database.
MAIN_TREE = b"default"
# LMDB's magic number follows a page header of 12, 16 or 24 bytes, depending on the version and the word size.
LMDB_MAGIC, LMDB_MAGIC_OFFSETS = (0xBEEFC0DE).to_bytes(4, "little"), (12, 16, 24)


def data_file(path: str, subdir: bool) -> str:
    return os.path.join(path, DATA_FILE) if subdir else path


def check_size(name: str, size: int | None) -> None:
    if size is not None and operator.index(size) < 0:
        raise OverflowError(f"{name} must not be negative")


def is_lmdb_file(path: str) -> bool:
    with contextlib.suppress(OSError):
        if os.path.isfile(path):
            with open(path, "rb") as file:
                header = file.read(32)
            return any(header.startswith(LMDB_MAGIC, offset) for offset in LMDB_MAGIC_OFFSETS)
    return False


def check_path(path: str, subdir: bool) -> None:
    """Explain the common mistakes. The library reports all other failures."""
    is_lmdb_directory = os.path.exists(os.path.join(path, LMDB_FILE)) and not os.path.exists(os.path.join(path, DATA_FILE))
    if is_lmdb_directory or is_lmdb_file(path):
        import shlex

        raise InvalidError(f"{path} contains an LMDB database; convert it with `python -m needletail convert "
                           f"{shlex.quote(path)} NEW`, or with mdb_dump and `needletail db import`")
    if subdir and os.path.isfile(path):
        raise InvalidParameterError(f"{path} is a file, not a directory; open it with subdir=False")
    if not subdir and os.path.isdir(path):
        raise InvalidParameterError(f"{path} is a directory, not a file; open it with subdir=True")


def create_directory(path: str, mode: int) -> None:
    try:
        with contextlib.suppress(FileExistsError):
            os.mkdir(path, mode)
    except OSError as error:
        raise directory_error(error) from None


def set_permissions(file: str, mode: int) -> None:
    """The library creates both files for their owner only. That remains if /proc or the file system prevents a change."""
    # os.umask() cannot read the mask without changing it for every thread.
    with contextlib.suppress(OSError), open("/proc/self/status", "rb") as status:
        for line in status:
            if line.startswith(b"Umask:"):
                # The second file is absent on a network file system.
                for path in (file, file + SHARED_SUFFIX):
                    os.chmod(path, mode & 0o666 & ~int(line.split()[1], 8))


def check_copy_arguments(compact: bool, txn: object) -> None:
    if txn is not None and not compact:
        raise TypeError("txn needs compact=True, as in py-lmdb")


def copy_mode(original: str) -> int:
    """A copy admits no more users than its original, which may have been deleted."""
    try:
        return os.stat(original).st_mode | 0o600
    except OSError:
        return 0o600


class Environment(BaseEnvironment):
    """A database file: path/data.ntdb, or path itself with subdir=False.

    Any number of environments and processes may read the file and take turns at writing it. readonly=True with
    lock=False excludes all writers.

    With sync=False, a process that is killed loses the commits of its last second. create applies to the directory.
    LMDB's tuning arguments are ignored.

    txn_memory is the most memory, in bytes, that a write transaction uses for its changes. A larger transaction writes
    some of them early, and stays atomic. The default is 200 MiB, or an eighth of the memory limit if that is less.

    After fork, an environment keeps its parent's file. An unpickled one opens the path on first use, and is read-only.
    """

    __slots__ = ("__weakref__", "_absolute_path", "_flags", "_path")

    def __init__(
        self, path: str | bytes | os.PathLike[str] | os.PathLike[bytes], map_size: int | None = None,
        subdir: bool = True, readonly: bool = False, metasync: bool = True, sync: bool = True, map_async: bool = False,
        mode: int = 0o755, create: bool = True, readahead: bool = True, writemap: bool = False, meminit: bool = True,
        max_readers: int = 126, max_dbs: int = 0, max_spare_txns: int = 0, lock: bool = True,
        *, txn_memory: int | None = None,
    ) -> None:
        check_size("txn_memory", txn_memory)
        check_size("map_size", map_size)
        flags = {"subdir": subdir, "readonly": readonly, "metasync": metasync, "sync": sync, "map_async": map_async,
                 "readahead": readahead, "writemap": writemap, "meminit": meminit, "lock": lock}
        path = os.fsdecode(path)
        if not path:
            raise InvalidParameterError("the path must not be empty")
        self._set_options(path, {name: bool(value) for name, value in flags.items()}, txn_memory or 0)
        check_path(path, subdir)
        if subdir and create and not readonly:
            create_directory(path, mode)
        is_new = not os.path.exists(data_file(path, subdir))
        self._describe()  # opens the file
        if is_new:
            set_permissions(data_file(path, subdir), mode)
        if not readonly:
            close_when_worker_ends(self)

    def __getstate__(self) -> tuple[str, dict[str, bool]]:
        self._check_open()
        # The copy of a writer with lock=False must not exclude that writer.
        lock = self._flags["lock"] or not self._flags["readonly"]
        return self._absolute_path, self._flags | {"readonly": True, "lock": lock}

    def __setstate__(self, state: tuple[str, dict[str, bool]]) -> None:
        # The file is not opened here: multiprocessing.Pool hangs if unpickling a task fails.
        self._set_options(*state)

    def _set_options(self, path: str, flags: dict[str, bool], txn_memory: int = 0) -> None:
        # os.path.abspath would resolve ".." wrongly after a symbolic link.
        absolute = path if os.path.isabs(path) else os.path.join(os.getcwd(), path)
        immutable = flags["readonly"] and not flags["lock"]
        self._configure(data_file(absolute, flags["subdir"]), flags["readonly"], immutable, flags["sync"], txn_memory)
        self._path, self._absolute_path, self._flags = path, absolute, flags

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _check_open(self) -> None:
        if self._closed:
            raise Error("the environment is closed")

    def _check_owner(self, txn: Transaction[Any]) -> None:
        if txn.env is not self:
            raise InvalidParameterError("the transaction belongs to another environment")

    def open_db(
        self, key: bytes | None = None, txn: Transaction[Any] | None = None, reverse_key: bool = False,
        dupsort: bool = False, create: bool = True, integerkey: bool = False, integerdup: bool = False,
        dupfixed: bool = False,
    ) -> _Database:
        """Return the database named key, or the main database. Without txn, creating one commits a transaction."""
        self._check_open()
        if reverse_key or dupsort or integerkey or integerdup or dupfixed:
            raise IncompatibleError("reverse_key, dupsort, integerkey, integerdup and dupfixed are not supported")
        if key is None:
            return _Database(self, None)
        if isinstance(key, str):
            raise TypeError("a database name must be bytes-like, not str; use str.encode()")
        name = bytes(memoryview(key))
        if not name or b"\0" in name:
            raise BadValsizeError("a database name must not be empty or contain a zero byte")
        if name == MAIN_TREE:
            warnings.warn("the name 'default' means the main database, unlike in LMDB; use open_db() or another name",
                          stacklevel=2)
        if not self._find_tree(name, txn, create):
            raise NotFoundError(f"the database {name!r} does not exist")
        return _Database(self, name)

    def _find_tree(self, name: bytes, txn: Transaction[Any] | None, create: bool) -> bool:
        if txn is not None:
            self._check_owner(txn)
            return txn._open_tree(name, create)
        with self.begin() as reader:
            exists = reader._open_tree(name, False)
        if exists or not create:
            return exists
        with self.begin(write=True) as writer:
            return writer._open_tree(name, True)

    def dbs(self, txn: Transaction[Any] | None = None) -> list[bytes]:
        """Return the names of the named databases."""
        with self._snapshot(txn) as reader:
            return [name for name in reader._tree_names() if name != MAIN_TREE]

    @contextlib.contextmanager
    def _snapshot(self, txn: Transaction[Any] | None) -> Iterator[Transaction[Any]]:
        with self.begin() if txn is None else contextlib.nullcontext(txn) as reader:
            self._check_owner(reader)
            yield reader

    def copy(
        self, path: str | bytes | os.PathLike[str] | os.PathLike[bytes], compact: bool = False,
        txn: Transaction[Any] | None = None,
    ) -> None:
        """Write a durable copy of the latest commit, or of what txn sees. The copy is always compact.

        path is an existing directory without a database, or a new file if the environment has subdir=False.
        """
        from ._copy import copy_to_file

        check_copy_arguments(compact, txn)
        if not (path := os.fsdecode(path)):
            raise InvalidParameterError("the path must not be empty")
        with self._snapshot(txn) as snapshot:
            subdir = self._flags["subdir"]
            copy_to_file(snapshot, data_file(path, subdir), copy_mode(data_file(self._absolute_path, subdir)))

    def copyfd(self, fd: int, compact: bool = False, txn: Transaction[Any] | None = None) -> None:
        """Write the same copy to a file descriptor, which may be a pipe. Needs room for it in the temporary directory."""
        from ._copy import copy_to_descriptor

        check_copy_arguments(compact, txn)
        with self._snapshot(txn) as snapshot:
            copy_to_descriptor(snapshot, operator.index(fd))

    def stat(self, *, pages: bool = False) -> dict[str, int]:
        """Return Transaction.stat() of the main database."""
        with self.begin() as txn:
            return txn.stat(pages=pages)

    def info(self) -> dict[str, int]:
        """Return py-lmdb's information. map_size is the maximum file size.

        num_readers counts the read transactions that this environment began since it last opened the file.
        `needletail db readers` lists those of all processes.
        """
        info = self._describe()
        return {"map_addr": 0, "map_size": info["max_bytes"], "last_pgno": info["file_bytes"] // info["page_size"] - 1,
                "last_txnid": info["last_txn_id"], "max_readers": info["max_readers"], "num_readers": info["readers"]}

    def path(self) -> str:
        """Return the path that the environment was opened with."""
        self._check_open()
        return self._path

    def flags(self) -> dict[str, bool]:
        """Return the Boolean arguments that the environment was opened with."""
        self._check_open()
        return self._flags | {"readonly": self.readonly}

    def max_key_size(self) -> int:
        """Return the maximum size of a key in bytes."""
        return self._describe()["max_key_size"]

    def max_readers(self) -> int:
        """Return the maximum number of open read transactions."""
        return self._describe()["max_readers"]

    def set_mapsize(self, map_size: int) -> None:
        """Do nothing: the file grows as needed."""
        self._check_open()
        check_size("map_size", map_size)

    def readers(self) -> str:
        """Return the open read transactions in the format of LMDB's reader table. The thread column is always 0."""
        lines = [f"{pid:10} 0 {txn_id}\n" for pid, txn_id in self._readers()]
        return "".join(["    pid     thread     txnid\n", *lines]) if lines else "(no active readers)\n"

    def reader_check(self) -> int:
        """Return 0: the writer frees the snapshots of dead reader processes by itself."""
        self._check_open()
        return 0
