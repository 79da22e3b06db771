"""Copies a snapshot by appending its entries to a new database, which leaves the pages full."""

import contextlib
import itertools
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._engine import Transaction, _Database
from ._environment import Environment
from ._errors import CorruptedError
from ._staging import new_database
from ._system_errors import system_error

# Signal handlers and other threads run between batches.
BATCH_ENTRIES = 256

Entry = tuple[bytes | memoryview, bytes | memoryview]


def append_all(
    txn: Transaction[Any], name: bytes | None, entries: Iterable[Entry], progress: Callable[[int], None] | None = None
) -> int:
    """Fill a new named database, or the main database, with sorted entries. Return their number."""
    cursor, rest, total = txn.cursor(txn.env.open_db(name, txn)), iter(entries), 0
    while True:
        consumed, added = cursor.putmulti(itertools.islice(rest, BATCH_ENTRIES), append=True)
        if added < consumed:
            raise CorruptedError("the keys of the source are not in ascending byte order")
        total += added
        if progress:
            progress(total)
        if consumed < BATCH_ENTRIES:
            return total


def copy_entries(snapshot: Transaction[Any], target: Environment) -> None:
    # The copy has new checksums, so it would hide an invalid leaf for good.
    snapshot._check_entries()
    with target.begin(write=True) as txn:
        for name in [None, *snapshot.env.dbs(snapshot)]:
            append_all(txn, name, snapshot.cursor(_Database(snapshot.env, name)))


@contextlib.contextmanager
def translating_errors(target: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise system_error(error.errno or 0, f"cannot copy to {target}: {error.strerror}") from error


def copy_to_file(snapshot: Transaction[Any], file: str, mode: int) -> None:
    with translating_errors(file), new_database(file, mode) as target:
        copy_entries(snapshot, target)


def copy_to_descriptor(snapshot: Transaction[Any], descriptor: int) -> None:
    """The engine needs random access to build a file, and the descriptor may be a pipe."""
    with (
        translating_errors(f"descriptor {descriptor}"),
        open(descriptor, "wb", closefd=False) as output,
        tempfile.TemporaryDirectory(prefix="needletail-copy-") as directory,
    ):
        file = os.path.join(directory, "data")
        with Environment(file, subdir=False) as target:
            copy_entries(snapshot, target)
        with open(file, "rb") as source:
            shutil.copyfileobj(source, output)
