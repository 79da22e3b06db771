"""The exceptions, with py-lmdb's names and attributes."""

import errno
import functools
import os
import sys
import warnings

# py-lmdb's reasons for the codes that are not an errno.
REASONS = {
    0: "Successful return: 0",
    -30781: "MDB_BAD_VALSIZE: Unsupported size of key/DB name/data, or wrong DUPFIXED size",
    -30784: "MDB_INCOMPATIBLE: Operation and DB incompatible, or DB flags changed",
    -30790: "MDB_READERS_FULL: Environment maxreaders limit reached",
    -30793: "MDB_INVALID: File is not an LMDB file",
    -30794: "MDB_VERSION_MISMATCH: Database environment version mismatch",
    -30796: "MDB_CORRUPTED: Located page was wrong type",
    -30798: "MDB_NOTFOUND: No matching key/data pair found",
    -30799: "MDB_KEYEXIST: Key/data pair already exists",
}


def warn(message: str, category: type[Warning] = RuntimeWarning) -> None:
    """Attribute the warning to the program's own line, whichever call of the package has led here."""
    level, frame = 1, sys._getframe()
    while frame.f_back and (frame.f_globals.get("__package__") == __package__ or frame.f_globals.get("__name__") == "contextlib"):
        level, frame = level + 1, frame.f_back
    warnings.warn(message, category, stacklevel=level)


class Error(Exception):
    """The base class of all exceptions. Using a closed object raises it directly.

    code is the errno of a failed system call, or else LMDB's code for the class.
    """

    code = 0

    # Unlike a property, these let a program's subclass assign attributes of the same names.
    @functools.cached_property
    def what(self) -> str:
        """The message. Under `run`, the path or the function of LMDB that py-lmdb would name."""
        return str(self)

    @functools.cached_property
    def reason(self) -> str:
        """py-lmdb's description of code."""
        return REASONS.get(self.code) or os.strerror(self.code)


class BadValsizeError(Error):
    """A key, value or database name has an invalid size."""

    code = -30781


class CorruptedError(Error):
    """A page of the file is corrupt."""

    code = -30796


class DiskError(Error):
    """A system call failed, or the disk is full."""

    code = errno.ENOSPC


class IncompatibleError(Error):
    """The call needs a feature of LMDB that Needletail lacks, or does not suit the database's flags."""

    code = -30784


class InvalidError(Error):
    """The file is not an intact Needletail database."""

    code = -30793


class InvalidParameterError(Error):
    """An argument is invalid, or a database does not exist in the transaction."""

    code = errno.EINVAL


class KeyExistsError(Error):
    """A database already has the name that rename() was given."""

    code = -30799


class LockError(Error):
    """Another environment is the writer or excludes this one, or the thread already has a write transaction."""

    code = errno.EAGAIN


class MemoryError(Error):
    """A system call lacked memory or address space."""

    code = errno.ENOMEM


class NotFoundError(Error):
    """A file or a named database does not exist."""

    code = -30798


class ReadersFullError(Error):
    """Too many read transactions or reader processes use the file."""

    code = -30790


class ReadonlyError(Error):
    """The environment or transaction is read-only, or permission to a file was denied."""

    code = errno.EACCES


class VersionMismatchError(Error):
    """The file needs a later release."""

    code = -30794


class UnavailableError(Error):
    """No replica serves local reads in the data directory. py-lmdb does not have this class."""


class StaleError(Error):
    """A LocalStore is older than max_staleness or min_revision allows. py-lmdb does not have this class."""


# Needletail never raises the following exceptions. They exist because programs for py-lmdb catch them.
class BadDbiError(Error): ...
class BadRslotError(Error): ...
class BadTxnError(Error): ...
class CursorFullError(Error): ...
class DbsFullError(Error): ...
class MapFullError(Error): ...
class MapResizedError(Error): ...
class PageFullError(Error): ...
class PageNotFoundError(Error): ...
class PanicError(Error): ...
class TlsFullError(Error): ...
class TxnFullError(Error): ...
