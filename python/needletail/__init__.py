"""An ordered, transactional key-value store in one file, with the common subset of py-lmdb's interface."""

from ._engine import VERSION as _VERSION
from ._engine import Cursor, KeyValue, LocalStore, Transaction, _Database
from ._environment import Environment
from ._errors import (
    BadDbiError, BadRslotError, BadTxnError, BadValsizeError, CorruptedError, CursorFullError, DbsFullError,
    DiskError, Error, IncompatibleError, InvalidError, InvalidParameterError, KeyExistsError, LockError,
    MapFullError, MapResizedError, MemoryError, NotFoundError, PageFullError, PageNotFoundError, PanicError,
    ReadersFullError, ReadonlyError, StaleError, TlsFullError, TxnFullError, UnavailableError, VersionMismatchError,
)

# `open` is omitted, so that `from needletail import *` does not hide the built-in function.
__all__ = [
    "Cursor", "Environment", "Transaction", "_Database", "version",
    "KeyValue", "LocalStore", "StaleError", "UnavailableError",
    "BadDbiError", "BadRslotError", "BadTxnError", "BadValsizeError", "CorruptedError", "CursorFullError",
    "DbsFullError", "DiskError", "Error", "IncompatibleError", "InvalidError", "InvalidParameterError",
    "KeyExistsError", "LockError", "MapFullError", "MapResizedError", "MemoryError", "NotFoundError",
    "PageFullError", "PageNotFoundError", "PanicError", "ReadersFullError", "ReadonlyError", "TlsFullError",
    "TxnFullError", "VersionMismatchError",
]
__version__ = _VERSION

open = Environment


def version(subpatch: bool = False) -> tuple[int, ...]:
    """Return Needletail's major, minor and patch version. With subpatch, append 1: copy() accepts txn."""
    numbers = tuple(int(number) for number in __version__.split("."))
    return (*numbers, 1) if subpatch else numbers
