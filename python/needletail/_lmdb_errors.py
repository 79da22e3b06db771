"""Gives an exception py-lmdb's text under `run`, because programs compare it. Needletail's explanation becomes a note."""

import os

from ._errors import BadValsizeError, Error, LockError, NotFoundError


def has_lmdb_text(error: Error) -> bool:
    """The other failures have causes that LMDB does not know, such as a missing feature, so its text would mislead."""
    return isinstance(error, BadValsizeError | NotFoundError) or (error.code > 0 and not isinstance(error, LockError))


def restate(error: Error, what: str) -> None:
    """what is a path or a function of LMDB. An outer call replaces that of an inner one."""
    error.what = os.fsencode(what).decode(errors="replace")
    if not has_lmdb_text(error):
        return
    if not hasattr(error, "__notes__"):
        error.add_note(str(error))
    if isinstance(error, OSError):
        error.args, error.strerror = (error.errno, error.reason), error.reason
    else:
        error.args = (f"{error.what}: {error.reason}",)
