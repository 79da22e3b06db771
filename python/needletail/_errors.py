"""The exceptions, with py-lmdb's names."""


class Error(Exception):
    """The base class of all exceptions. Using a closed object raises it directly."""


class BadValsizeError(Error):
    """A key, value or database name has an invalid size."""


class CorruptedError(Error):
    """A page of the file is corrupt."""


class DiskError(Error):
    """A system call failed, or the disk is full."""


class IncompatibleError(Error):
    """The call needs a feature of LMDB that Needletail lacks, or does not suit the database's dupsort flag."""


class InvalidError(Error):
    """The file is not an intact Needletail database."""


class InvalidParameterError(Error):
    """An argument is invalid, or a database does not exist in the transaction."""


class LockError(Error):
    """Another environment is the writer or excludes this one, or the thread already has a write transaction."""


class MemoryError(Error):
    """A system call lacked memory or address space."""


class NotFoundError(Error):
    """A file or a named database does not exist."""


class ReadersFullError(Error):
    """Too many read transactions or reader processes use the file."""


class ReadonlyError(Error):
    """The environment or transaction is read-only, or permission to a file was denied."""


class VersionMismatchError(Error):
    """The file needs a later release."""


class BadDbiError(Error):
    """A named database does not exist in the transaction, because it was dropped or its creation was aborted."""


class UnavailableError(Error):
    """No replica serves local reads in the data directory. py-lmdb does not have this class."""


class StaleError(Error):
    """A LocalStore is older than max_staleness or min_revision allows. py-lmdb does not have this class."""


class _MissingDatabaseError(BadDbiError, InvalidParameterError):
    """Programs for py-lmdb catch the first base class, and those for release 0.3.0 the second."""


class _MainFlagsError(IncompatibleError, ValueError):
    """py-lmdb raises the second base class for flags of the main database, and earlier releases of Needletail the first."""


# Needletail never raises the following exceptions. They exist because programs for py-lmdb catch them.
class BadRslotError(Error): ...
class BadTxnError(Error): ...
class CursorFullError(Error): ...
class DbsFullError(Error): ...
class KeyExistsError(Error): ...
class MapFullError(Error): ...
class MapResizedError(Error): ...
class PageFullError(Error): ...
class PageNotFoundError(Error): ...
class PanicError(Error): ...
class TlsFullError(Error): ...
class TxnFullError(Error): ...
