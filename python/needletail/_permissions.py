"""Gives a converted database the permissions of its original."""

import contextlib
import errno
import os
import stat
from typing import NamedTuple


class Permissions(NamedTuple):
    mode: int
    group: int

    def apply(self, path: str) -> None:
        """The path must be private until now, so that it never admits more users than the original."""
        # The user may not be in that group.
        with contextlib.suppress(OSError):
            os.chown(path, -1, self.group)
        mode = self.mode
        if os.stat(path).st_gid != self.group:
            # To the original, the members of this group are other users.
            mode &= ~(stat.S_ISGID | stat.S_IRWXG) | (mode & stat.S_IRWXO) << 3
        try:
            os.chmod(path, mode)
        except OSError as error:
            # Some file systems have no modes.
            if error.errno not in (errno.EPERM, errno.ENOTSUP, errno.ENOSYS):
                raise


def directory_permissions(original: str) -> Permissions:
    status = os.stat(original)
    return Permissions(stat.S_IMODE(status.st_mode) | stat.S_IRWXU, status.st_gid)


def file_permissions(original: str, directory: str) -> Permissions:
    """For a file in `directory`. If that is unlike the original's, the file itself must exclude those whom the latter excludes."""
    status, old, new = os.stat(original), os.stat(os.path.dirname(os.path.realpath(original))), os.stat(directory)
    mode = status.st_mode & 0o777 | 0o600
    is_alike = new.st_mode & 0o011 == old.st_mode & 0o011 and (new.st_gid == old.st_gid or not new.st_mode & stat.S_IXGRP)
    if not is_alike and not old.st_mode & stat.S_IXOTH:
        admits_group = old.st_mode & stat.S_IXGRP and old.st_gid == status.st_gid
        mode &= 0o770 if admits_group else 0o700
    return Permissions(mode, status.st_gid)
