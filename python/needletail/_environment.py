"""Environment: paths, options and pickling. Its base class owns the open file."""

import contextlib
import errno
import functools
import operator
import os
import sys
import warnings
from collections.abc import Callable, Iterator
from typing import Any, Self

from ._engine import BaseEnvironment, Transaction, _Database
from ._errors import Error, IncompatibleError, InvalidError, InvalidParameterError, NotFoundError
from ._files import DATA_FILE, LMDB_FILE, choosing_file, existing_file, is_lmdb_file
from ._statistics import Statistics
from ._system_errors import directory_error, with_code
from ._trees import database_names, open_compressed_main, open_named, parse_name, rename_database
from ._workers import close_when_worker_ends

SHARED_SUFFIX = "-shm"


def absolute(path: str) -> str:
    # os.path.abspath would resolve ".." wrongly after a symbolic link.
    return path if os.path.isabs(path) else os.path.join(os.getcwd(), path)


def check_size(name: str, size: int | None, maximum: int | None = None) -> None:
    if size is not None and operator.index(size) < 0:
        raise OverflowError(f"{name} must not be negative")
    if size is not None and maximum is not None and size > maximum:
        raise OverflowError(f"{name} must not exceed {maximum}")


def reject_lmdb(path: str, new_name: str) -> None:
    if is_lmdb_file(file := existing_file(path) or path):
        import shlex

        is_directory = file == os.path.join(path, LMDB_FILE)
        flag = " --for-run" if new_name == LMDB_FILE else ""
        raise InvalidError(f"{path} contains an LMDB database; convert it with `python -m needletail convert "
                           f"{shlex.quote(path if is_directory else file)} NEW{flag}`, or with mdb_dump and "
                           "`needletail db import`. Then open NEW, or move it to this path") from None


def check_not_empty(path: str) -> None:
    if not path:
        raise with_code(InvalidParameterError("the path must not be empty"), errno.ENOENT)


def check_path(path: str, subdir: bool) -> None:
    """Explain the common mistakes. The library reports all other failures."""
    if subdir and os.path.isfile(path):
        raise with_code(InvalidParameterError(f"{path} is a file, not a directory; open it with subdir=False"), errno.ENOTDIR)
    if not subdir and os.path.isdir(path):
        raise with_code(InvalidParameterError(f"{path} is a directory, not a file; open it with subdir=True"), errno.EISDIR)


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
    """A database file: path/data.ntdb, or path itself with subdir=False. A directory may have a Needletail data.mdb instead.

    Any number of environments and processes may read the file and take turns at writing it. readonly=True with
    lock=False excludes all writers.

    With sync=False, commits survive the death of the process, but a failure of the machine can lose those of the last
    second. create applies to the directory. LMDB's tuning arguments are ignored.

    txn_memory is the most memory, in bytes, that a write transaction uses for its changes. A larger transaction writes
    some of them early, and stays atomic. The default is 200 MiB, or an eighth of the memory limit if that is less.

    warm=False keeps the engine from reading the rest of an uncached file in the background when reads keep missing the cache.

    An environment moves to another file that takes its path, if that file opens. With readonly=True and lock=False, it
    keeps its file. A forked child can use its parent's environment. An unpickled one opens the path on first use, and is
    read-only.
    """

    __slots__ = ("__weakref__", "_absolute_path", "_data_file", "_flags", "_path")
    # For a directory without a database.
    _new_name = DATA_FILE
    # The extension makes the results of stat() with this.
    _make_stat = Statistics

    def __init__(
        self, path: str | bytes | os.PathLike[str] | os.PathLike[bytes], map_size: int | None = None,
        subdir: bool = True, readonly: bool = False, metasync: bool = True, sync: bool = True, map_async: bool = False,
        mode: int = 0o755, create: bool = True, readahead: bool = True, writemap: bool = False, meminit: bool = True,
        max_readers: int = 126, max_dbs: int = 0, max_spare_txns: int = 0, lock: bool = True,
        *, txn_memory: int | None = None, warm: bool = True,
    ) -> None:
        check_size("txn_memory", txn_memory, maximum=sys.maxsize)
        check_size("map_size", map_size)
        flags = {"subdir": subdir, "readonly": readonly, "metasync": metasync, "sync": sync, "map_async": map_async,
                 "readahead": readahead, "writemap": writemap, "meminit": meminit, "lock": lock, "warm": warm}
        path = os.fsdecode(path)
        with self._restating(path):
            check_not_empty(path)
            try:
                check_path(path, subdir)
                if subdir and create and not readonly:
                    create_directory(path, mode)
                self._open_data_file(path, {name: bool(value) for name, value in flags.items()}, mode, txn_memory or 0)
            except Error:
                # The library leaves a foreign file unchanged. Reading the header first would delay a cold open.
                reject_lmdb(path, self._new_name)
                raise
        if not readonly:
            close_when_worker_ends(self)
        if subdir and self._new_name == LMDB_FILE != os.path.basename(self._data_file):
            warnings.warn(f"the database is {self._data_file}, so a backup that looks for {LMDB_FILE} misses it; while no program has it "
                          f"open, move any {LMDB_FILE} away and give it that name", stacklevel=3)

    def _open_data_file(self, path: str, flags: dict[str, bool], mode: int, txn_memory: int) -> None:
        with choosing_file(path, self._new_name if flags["subdir"] else None) as file:
            self._set_options(path, file, flags, txn_memory)
            is_new = not os.path.exists(file)
            self._describe()  # opens the file
            if is_new:
                set_permissions(file, mode)

    def __getstate__(self) -> tuple[str, dict[str, bool], str]:
        self._check_open()
        # The copy of a writer with lock=False must not exclude that writer.
        lock = self._flags["lock"] or not self._flags["readonly"]
        return self._absolute_path, self._flags | {"readonly": True, "lock": lock}, os.path.basename(self._data_file)

    def __setstate__(self, state: tuple[str, dict[str, bool], str]) -> None:
        path, flags, name = state
        file = os.path.join(path, name)
        # Nothing is opened or raised here: multiprocessing.Pool hangs if unpickling a task fails.
        with contextlib.suppress(Error, OSError), choosing_file(path, name if flags["subdir"] else None) as chosen:
            file = chosen
        self._set_options(path, file, flags)

    def _set_options(self, path: str, file: str, flags: dict[str, bool], txn_memory: int = 0) -> None:
        immutable = flags["readonly"] and not flags["lock"]
        self._configure(absolute(file), flags["readonly"], immutable, flags["sync"], flags["warm"], self._new_name == LMDB_FILE, txn_memory)
        self._path, self._absolute_path, self._data_file, self._flags = path, absolute(path), absolute(file), flags

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _restate(self, error: BaseException, what: str) -> None:
        """Let a subclass edit an exception that is being raised. The extension calls this too."""

    @contextlib.contextmanager
    def _restating(self, what: str) -> Iterator[None]:
        try:
            yield
        except Error as error:
            self._restate(error, what)
            raise

    def _check_open(self) -> None:
        if self._closed:
            raise Error("the environment is closed")

    def _check_owner(self, txn: Transaction[Any]) -> None:
        if txn.env is not self:
            raise InvalidParameterError("the transaction belongs to another environment")

    def open_db(
        self, key: bytes | None = None, txn: Transaction[Any] | None = None, reverse_key: bool = False,
        dupsort: bool = False, create: bool = True, integerkey: bool = False, integerdup: bool = False,
        dupfixed: bool = False, *, compressed: bool = False,
    ) -> _Database:
        """Return the database named key, or the main database. Without txn, creating one commits a transaction.

        With dupsort, a key has a sorted set of values; dupfixed and integerdup imply it. With integerkey, keys are native
        unsigned integers of 4 or 8 bytes, and sort as numbers. integerdup means the same for values. The file records
        these flags, except for dupfixed, so later calls may omit them.

        compressed=True creates a database that compresses its values, which makes puts slower. That also works for a main
        database that was never written, but not with dupsort. The file records it. An existing database without
        compression stays so, with a UserWarning.
        """
        self._check_open()
        if key is None and (reverse_key or dupsort or integerkey or integerdup or dupfixed):
            raise ValueError("the main database takes no flags; use a named one")
        if reverse_key:
            raise IncompatibleError("reverse_key is not supported")
        if key is None:
            db = self._find_or_create(open_compressed_main, txn, create and not self.readonly) if compressed else None
            return db or _Database(self, None)
        flags = bool(dupsort or dupfixed or integerdup), bool(integerkey), bool(integerdup)
        # Programs call this in every transaction, and _restating() would take as long as all the rest.
        try:
            name = parse_name(key)
            db = self._find_or_create(functools.partial(open_named, name, flags, dupfixed, compressed), txn, create)
            if db is None:
                raise NotFoundError(f"the database {name!r} does not exist")
            return db
        except Error as error:
            self._restate(error, "mdb_dbi_open")
            raise

    def _find_or_create(
        self, open_in: Callable[[Transaction[Any], bool], _Database | None], txn: Transaction[Any] | None, create: bool
    ) -> _Database | None:
        """open_in takes a transaction, and whether to create the database. An existing one must not wait for a writer."""
        if txn is not None:
            self._check_owner(txn)
            return open_in(txn, create)
        with self.begin() as reader:
            db = open_in(reader, False)
        if db is None and create:
            with self.begin(write=True) as writer:
                db = open_in(writer, True)
        return db

    def _rename(self, txn: Transaction[Any], db: _Database, tree: bytes, name: bytes) -> _Database:
        """The extension calls this for Transaction.rename()."""
        return rename_database(txn, db, tree, name)

    def dbs(self, txn: Transaction[Any] | None = None) -> list[bytes]:
        """Return the names of the named databases."""
        with self._snapshot(txn) as reader:
            return database_names(reader)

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
        from ._copy import copy_to_path

        check_copy_arguments(compact, txn)
        with self._restating("mdb_env_copy3"), self._snapshot(txn) as snapshot:
            check_not_empty(path := os.fsdecode(path))
            copy_to_path(snapshot, path, self._new_name if self._flags["subdir"] else None, copy_mode(self._data_file))

    def copyfd(self, fd: int, compact: bool = False, txn: Transaction[Any] | None = None) -> None:
        """Write the same copy to a file descriptor, which may be a pipe. Needs room for it in the temporary directory."""
        from ._copy import copy_to_descriptor

        check_copy_arguments(compact, txn)
        with self._restating("mdb_env_copyfd3"), self._snapshot(txn) as snapshot:
            copy_to_descriptor(snapshot, operator.index(fd))

    def shrink(self) -> int:
        """Truncate the file to its live data plus an eighth, while others read and write. Return the number of bytes freed.

        Raises LockError if a read transaction or a view still needs the end of the file, or if writers need the space.
        """
        from ._interruptible import run_interruptibly

        # The library would wait for the current writer where no signal can end the wait, and even for this thread itself.
        with self.begin(write=True) as turn:
            before = self._describe()["file_bytes"]
            turn.abort()
        run_interruptibly(self._shrink)
        return max(0, before - self._describe()["file_bytes"])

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
        return {name: value for name, value in self._flags.items() if name != "warm"} | {"readonly": self.readonly}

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
