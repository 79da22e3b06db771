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
    """The call needs a feature of LMDB that Needletail lacks."""


class InvalidError(Error):
    """The file is not an intact Needletail database."""


class InvalidParameterError(Error):
    """An argument is invalid, or a database does not exist in the transaction."""


class LockError(Error):
    """Another environment is the writer or excludes this one, or the thread already has a write transaction."""


class NotFoundError(Error):
    """A file or a named database does not exist."""


class ReadersFullError(Error):
    """Too many read transactions or reader processes use the file."""


class ReadonlyError(Error):
    """The environment or transaction is read-only."""


class VersionMismatchError(Error):
    """The file needs a later release."""


# Needletail never raises the following exceptions. They exist because programs for py-lmdb catch them.
class BadDbiError(Error): ...
class BadRslotError(Error): ...
class BadTxnError(Error): ...
class CursorFullError(Error): ...
class DbsFullError(Error): ...
class KeyExistsError(Error): ...
class MapFullError(Error): ...
class MapResizedError(Error): ...
class MemoryError(Error): ...
class PageFullError(Error): ...
class PageNotFoundError(Error): ...
class PanicError(Error): ...
class TlsFullError(Error): ...
class TxnFullError(Error): ...
