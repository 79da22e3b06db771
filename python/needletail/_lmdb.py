"""Needletail with py-lmdb's file name and version: what `import lmdb` returns under `python -m needletail run`."""

import sys
from typing import Any

from . import _environment
from ._engine import Cursor, Transaction, _Database
from ._errors import (
    BadDbiError, BadRslotError, BadTxnError, BadValsizeError, CorruptedError, CursorFullError, DbsFullError,
    DiskError, Error, IncompatibleError, InvalidError, InvalidParameterError, KeyExistsError, LockError,
    MapFullError, MapResizedError, MemoryError, NotFoundError, PageFullError, PageNotFoundError, PanicError,
    ReadersFullError, ReadonlyError, TlsFullError, TxnFullError, VersionMismatchError,
)
from ._files import LMDB_FILE
from ._lmdb_errors import restate

# The release of py-lmdb whose tests the module passes, and the LMDB releases in it, by their major version.
__version__ = "3.0.0"
LIBRARY_VERSIONS = {0: (0, 9, 36), 1: (1, 0, 2)}
LMDB_KEY_MAX = 511

__all__ = [
    "Cursor", "Environment", "Transaction", "_Database", "enable_drop_gil", "version",
    "BadChecksumError", "BadDbiError", "BadRslotError", "BadTxnError", "BadValsizeError", "CorruptedError", "CryptoFailError",
    "CursorFullError", "DbsFullError", "DiskError", "EnvEncryptionError", "Error", "IncompatibleError", "InvalidError",
    "InvalidParameterError", "KeyExistsError", "LockError", "MapFullError", "MapResizedError", "MemoryError", "NotFoundError",
    "PageFullError", "PageNotFoundError", "PanicError", "ProblemError", "ReadersFullError", "ReadonlyError", "TlsFullError",
    "TxnFullError", "VersionMismatchError",
]


class Environment(_environment.Environment):
    """needletail.Environment, whose new directories and copies get the file data.mdb.

    As in LMDB, a new named database is also a key of the main one, and a new file keeps the database `default` apart from
    the main one. lib_version is ignored.
    """

    __slots__ = ()
    _new_name = LMDB_FILE

    def __init__(self, *arguments: Any, lib_version: int | None = None, **options: Any) -> None:
        super().__init__(*arguments, **options)

    def _restate(self, error: BaseException, what: str) -> None:
        if isinstance(error, Error):
            restate(error, what)

    def lib_version(self) -> tuple[int, ...]:
        self._check_open()
        return version()

    def max_key_size(self) -> int:
        """Return LMDB's limit. A program that hashes longer keys must go on doing so, or it misses its converted records."""
        self._check_open()
        return LMDB_KEY_MAX


def version(subpatch: bool = False, lib_version: int | None = None) -> tuple[int, ...]:
    """Return the version of LMDB in py-lmdb. With subpatch, append 1: copy() accepts txn."""
    numbers = LIBRARY_VERSIONS[1 if lib_version else 0]
    return (*numbers, 1) if subpatch else numbers


def enable_drop_gil() -> None:
    """Do nothing, as in py-lmdb."""


# They are never raised.
class BadChecksumError(Error): ...
class CryptoFailError(Error): ...
class EnvEncryptionError(Error): ...
class ProblemError(Error): ...


open = Environment
cpython = cffi = sys.modules[__name__]
