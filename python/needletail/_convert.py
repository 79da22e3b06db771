"""Converts an LMDB database. py-lmdb reads it, because the file format depends on LMDB's version and build."""

import contextlib
import importlib
import itertools
import operator
import os
from collections.abc import Iterable, Iterator
from typing import Any

from ._copy import Entry, append_all
from ._engine import Transaction
from ._environment import Environment
from ._errors import Error, IncompatibleError, InvalidError
from ._files import DATA_FILE, LMDB_FILE, is_lmdb_file
from ._permissions import Permissions, directory_permissions, file_permissions
from ._progress import Progress
from ._sampling import draw_sample
from ._staging import new_file, sync
from ._trees import MAIN_TREE, MARKS, SEPARATE_DEFAULT, Flags, list_database, tree_stem

# LMDB's maximum.
DATABASES_MAX = 32765
# The main database has a record of this size for each named one, on 64-bit systems.
DATABASE_RECORD_BYTES = 48


class Source:
    """A snapshot of an LMDB environment."""

    def __init__(self, lmdb: Any, env: Any) -> None:
        self.lmdb, self.env, self.txn = lmdb, env, env.begin(buffers=True)
        # Complete once `main_entries` is exhausted.
        self.named: dict[bytes, Any] = {}
        # LMDB 1.0 stores a name with its terminator. Releases of py-lmdb without lib_version have only LMDB 0.9.
        self.terminator = b"\0" if hasattr(env, "lib_version") and env.lib_version()[0] >= 1 else b""

    def main_entries(self) -> Iterator[Entry]:
        for key, value in self.txn.cursor():
            if len(value) != DATABASE_RECORD_BYTES or not self.open_named(bytes(key)):
                yield key, value

    def open_named(self, key: bytes) -> bool:
        """Whether the key names a database. LMDB reveals that only by opening it."""
        name = key.removesuffix(self.terminator)
        if not name or b"\0" in name or not key.endswith(self.terminator):
            return False
        try:
            self.named[name] = self.env.open_db(name, txn=self.txn, create=False)
        except (self.lmdb.IncompatibleError, self.lmdb.NotFoundError):
            return False
        return True

    def flags(self, db: Any, title: str, is_main: bool) -> Flags:
        """Raise if the database has flags that Needletail lacks."""
        flags = [flag for flag, is_set in db.flags(self.txn).items() if is_set]
        supported = ("integerkey", "dupsort", "dupfixed", "integerdup") if "dupsort" in flags else ("integerkey",)
        if others := [flag for flag in flags if is_main or flag not in supported]:
            where = " in the main database" if is_main else ""
            raise IncompatibleError(f"{title} uses {' and '.join(others)}, which Needletail does not support{where}")
        return "dupsort" in flags, "integerkey" in flags, "integerdup" in flags


def stored_integer(native: bytes | memoryview, size: int, what: str) -> bytes:
    """The encoding of python/extension/integers.c. size is that of the integer's predecessor, or 0."""
    if len(native) not in (4, 8) or size not in (0, len(native)):
        sizes = f"{size} and {len(native)}" if size else len(native)
        raise IncompatibleError(f"{what} of {sizes} bytes, but all of them must have 4, or all 8")
    return bytes(native)[::-1]


def stored_integer_keys(entries: Iterable[Entry], title: str) -> Iterator[Entry]:
    size, what = 0, f"{title} has integer keys"
    for key, value in entries:
        yield stored_integer(key, size, what), value
        size = len(key)


def stored_integer_values(entries: Iterable[Entry], title: str) -> Iterator[Entry]:
    what = f"a key of {title} has integer values"
    for _, duplicates in itertools.groupby(entries, operator.itemgetter(0)):
        size = 0
        for key, value in duplicates:
            yield key, stored_integer(value, size, what)
            size = len(value)


def stored_pairs(entries: Iterable[Entry]) -> Iterator[Entry]:
    """The encoding of python/extension/pairs.c. A put would reject the empty and long values that some LMDB releases store."""
    return ((bytes(key).replace(b"\0", b"\0\xff") + b"\0\0" + value, b"") for key, value in entries)


def stored_entries(entries: Iterable[Entry], flags: Flags, title: str) -> Iterable[Entry]:
    dupsort, integerkey, integerdup = flags
    if integerkey:
        entries = stored_integer_keys(entries, title)
    if integerdup:
        entries = stored_integer_values(entries, title)
    return stored_pairs(entries) if dupsort else entries


def import_lmdb() -> Any:
    try:
        return importlib.import_module("lmdb")
    except ImportError as error:
        raise Error(f"reading LMDB's format needs py-lmdb ({error}); run `pip install lmdb`") from error


@contextlib.contextmanager
def open_source(file: str) -> Iterator[Source]:
    lmdb = import_lmdb()
    directory, name = os.path.split(file)
    subdir = name == LMDB_FILE
    # The lock protects the snapshot from writers. Without a lock file there are none, and none must be created.
    lock = os.access(os.path.join(directory, "lock.mdb") if subdir else file + "-lock", os.W_OK)
    path = os.fsencode((directory or os.curdir) if subdir else file)
    try:
        with lmdb.open(path, subdir=subdir, readonly=True, lock=lock, max_dbs=DATABASES_MAX) as env:
            yield Source(lmdb, env)
    except lmdb.Error as error:
        raise Error(f"py-lmdb cannot read {file}: {error}") from error


def check_name(name: bytes, title: str) -> None:
    try:
        name.decode()
    except UnicodeDecodeError:
        raise IncompatibleError(f"the name of {title} is not UTF-8; rename it first") from None


def has_values(entries: Iterable[Entry]) -> bool:
    """A database without values is an index, which compression would only close to C programs."""
    return any(len(value) for _, value in entries)


def copy_databases(source: Source, txn: Transaction[Any], for_run: bool, compress: bool) -> int:
    main, title = source.env.open_db(txn=source.txn), "the main database"
    source.flags(main, title, is_main=True)
    with Progress(title, source.txn.stat(main)["entries"]) as progress:
        sample = draw_sample(source.txn, main) if compress and has_values(source.main_entries()) else None
        total = append_all(txn, None, source.main_entries(), sample, lambda done: progress.show(done + len(source.named)))
    if for_run or MAIN_TREE in source.named:
        txn._create_tree(SEPARATE_DEFAULT)
    for name, db in source.named.items():
        title = f"the database '{name.decode(errors='backslashreplace')}'"
        flags = source.flags(db, title, is_main=False)
        check_name(name, title)
        tree, entries = tree_stem(txn, name) + MARKS[flags], stored_entries(source.txn.cursor(db), flags, title)
        count, dupsort = source.txn.stat(db)["entries"], flags[0]
        with Progress(title, count) as progress:
            sample = draw_sample(source.txn, db) if compress and not dupsort and has_values(source.txn.cursor(db)) else None
            total += append_all(txn, tree, entries, sample, progress.show)
        if for_run:
            list_database(txn, name)
    return total


@contextlib.contextmanager
def directory_made(path: str, permissions: Permissions | None = None) -> Iterator[None]:
    """Create the directory and its ancestors, and remove those again if the block raises. Ancestors get the default mode."""
    if not path or os.path.isdir(path):
        yield
        return
    parent = os.path.dirname(path.rstrip(os.sep))
    with directory_made(parent):
        os.mkdir(path, 0o700 if permissions else 0o777)
        try:
            if permissions:
                permissions.apply(path)
            sync(parent or os.curdir)
            yield
        except BaseException:
            with contextlib.suppress(OSError):
                os.rmdir(path)
            raise


def convert(old: str, new: str, for_run: bool, compress: bool = False) -> tuple[str, int]:
    """Return the new file and its number of entries."""
    name = LMDB_FILE if for_run else DATA_FILE
    old_file = os.path.join(old, LMDB_FILE) if os.path.isdir(old) else old
    # Reports a missing or unreadable file as such.
    os.close(os.open(old_file, os.O_RDONLY | os.O_NONBLOCK))
    if not is_lmdb_file(old_file):
        raise InvalidError(f"{old_file} is not an LMDB database")
    subdir = os.path.isdir(old) or os.path.isdir(new) or new.endswith(os.sep)
    file = os.path.join(new, name) if subdir else new
    # The new file takes precedence over LMDB's, so it must have the same data.
    is_in_place = os.path.exists(beside := os.path.join(new, LMDB_FILE)) and os.path.samefile(beside, old_file)
    with (
        open_source(old_file) as source,
        directory_made(os.path.dirname(file), directory_permissions(old) if os.path.isdir(old) else None),
        new_file(new, name if subdir else None, is_in_place) as temporary,
        Environment(temporary, subdir=False, mode=0o600) as target,
        target.begin(write=True) as txn,
    ):
        file_permissions(old_file, os.path.dirname(file) or os.curdir).apply(target.path())
        return file, copy_databases(source, txn, for_run, compress)
