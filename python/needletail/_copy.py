"""Copies a transaction to a new file, or appends sorted entries from another source, which leaves the pages full."""

import contextlib
import functools
import itertools
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._engine import Transaction, _Database
from ._environment import set_permissions
from ._errors import CorruptedError
from ._interruptible import run_interruptibly
from ._sampling import Sample
from ._staging import new_file
from ._system_errors import system_error
from ._trees import MAIN_TREE

# Signal handlers and other threads run between batches.
BATCH_ENTRIES = 256

Entry = tuple[bytes | memoryview, bytes | memoryview]


def append_all(
    txn: Transaction[Any], tree: bytes | None, entries: Iterable[Entry], sample: Sample | None = None,
    progress: Callable[[int], None] | None = None,
) -> int:
    """Fill a new tree, or the main database, with sorted entries in their stored form. Return their number.

    With a sample of the entries, the tree is compressed.
    """
    db = _Database(txn.env, tree)
    if tree or sample:
        txn._create_tree(tree or MAIN_TREE, compressed=sample is not None)
    if sample and sample.values:
        txn._train(db, sample.values, sample.total_bytes)
    cursor, rest, total = txn.cursor(db), iter(entries), 0
    while True:
        consumed, added = cursor.putmulti(itertools.islice(rest, BATCH_ENTRIES), append=True)
        if added < consumed:
            raise CorruptedError("the keys of the source are not in ascending byte order")
        total += added
        if progress:
            progress(total)
        if consumed < BATCH_ENTRIES:
            return total


def write_copy(snapshot: Transaction[Any], file: str) -> None:
    # A write transaction belongs to its thread.
    if snapshot._writes:
        snapshot._backup(file, bytearray(1))
    else:
        run_interruptibly(functools.partial(snapshot._backup, file))


@contextlib.contextmanager
def translating_errors(target: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise system_error(error.errno, f"cannot copy to {target}: {error.strerror}") from error


def copy_to_path(snapshot: Transaction[Any], path: str, name: str | None, mode: int) -> None:
    """name is that of the file if path is a directory."""
    with translating_errors(os.path.join(path, name) if name else path), new_file(path, name) as file:
        write_copy(snapshot, file)
        set_permissions(file, mode)


def copy_to_descriptor(snapshot: Transaction[Any], descriptor: int) -> None:
    """The engine needs random access to build a file, and the descriptor may be a pipe."""
    with (
        translating_errors(f"descriptor {descriptor}"),
        open(descriptor, "wb", closefd=False) as output,
        tempfile.TemporaryDirectory(prefix="needletail-copy-") as directory,
    ):
        write_copy(snapshot, file := os.path.join(directory, "data"))
        with open(file, "rb") as source:
            shutil.copyfileobj(source, output)
