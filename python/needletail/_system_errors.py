"""The exceptions for failed system calls.

Each is the class that py-lmdb raises for the errno. Its second base lets a program catch it with the other failures of the
disk, or with all of the module's errors. Programs catch the base classes.
"""

import builtins
import errno

from . import _errors


class ReadonlyError(_errors.ReadonlyError, _errors.DiskError): ...
class InvalidParameterError(_errors.InvalidParameterError, _errors.DiskError): ...
class MemoryError(_errors.MemoryError, _errors.DiskError): ...


# py-lmdb raises built-in exceptions if it cannot create the directory.
class OSError(builtins.OSError, _errors.Error): ...
class FileNotFoundError(builtins.FileNotFoundError, _errors.Error): ...
class NotADirectoryError(builtins.NotADirectoryError, _errors.Error): ...
class PermissionError(builtins.PermissionError, _errors.Error): ...


# For other codes py-lmdb raises DiskError or its base class.
CLASSES: dict[int, type[_errors.Error]] = {
    errno.EACCES: ReadonlyError, errno.EINVAL: InvalidParameterError, errno.ENOMEM: MemoryError,
    errno.ENOENT: _errors.NotFoundError,
}
DIRECTORY_CLASSES: dict[type[builtins.OSError], type[_errors.Error]] = {
    builtins.FileNotFoundError: FileNotFoundError, builtins.NotADirectoryError: NotADirectoryError,
    builtins.PermissionError: PermissionError,
}


def with_code(error: _errors.Error, code: int | None) -> _errors.Error:
    error.code = code or errno.EIO
    return error


def system_error(code: int | None, message: str) -> _errors.Error:
    return with_code(CLASSES.get(code or errno.EIO, _errors.DiskError)(message), code)


def directory_error(error: builtins.OSError) -> _errors.Error:
    message = f"cannot create the directory: {error.strerror}"
    return with_code(DIRECTORY_CLASSES.get(type(error), OSError)(error.errno, message, error.filename), error.errno)
