"""Seccomp filters for the processes of a test.

python/tests loads this file by its path, because importing `harness` installs signal handlers.
"""

import ctypes
import errno
import os
import platform
import signal
import struct
import sys
from collections.abc import Collection

MINCORE, CLONE = {"x86_64": (27, 56), "aarch64": (232, 220)}[platform.machine()]
CACHESTAT = 451
OPTIONAL_CALLS = (MINCORE, CACHESTAT)
ACTIONS = {
    "kill-process": 0x80000000, "kill-thread": 0, "trap": 0x00030000, "fail": 0x00050000 | errno.EPERM, "fake-success": 0x00050000,
    "allow": 0x7FFF0000}
PR_GET_SECCOMP, PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 21, 22, 38, 2
LOAD_NUMBER, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06

_libc = ctypes.CDLL(None, use_errno=True)
_libc.prctl.argtypes = [ctypes.c_int, ctypes.c_ulong, ctypes.c_char_p, ctypes.c_ulong, ctypes.c_ulong]


def is_filtered() -> bool:
    return bool(_libc.prctl(PR_GET_SECCOMP, 0, None, 0, 0) > 0)


def has_cachestat() -> bool:
    return bool(_libc.syscall(ctypes.c_long(CACHESTAT), ctypes.c_long(-1), None, None, None) < 0 and ctypes.get_errno() == errno.EBADF)


def install(action: str, calls: Collection[int] = OPTIONAL_CALLS, otherwise: str = "allow") -> None:
    """Adds a filter to the calling thread."""
    # The operation, the instructions to skip if true and if false, and the operand.
    steps = [(LOAD_NUMBER, 0, 0, 0)]
    for call in calls:
        steps += [(JUMP_IF_EQUAL, 0, 1, call), (RETURN, 0, 0, ACTIONS[action])]
    steps.append((RETURN, 0, 0, ACTIONS[otherwise]))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    if _libc.prctl(PR_SET_NO_NEW_PRIVS, 1, None, 0, 0) or _libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot install a seccomp filter")


def wrapper(action: str, calls: Collection[int] = OPTIONAL_CALLS, otherwise: str = "allow") -> list[str]:
    """The start of a command whose program inherits the filter."""
    return [sys.executable, "-I", __file__, action, ",".join(map(str, calls)), otherwise]


def _run(action: str, calls: str, otherwise: str, *command: str) -> None:
    install(action, [int(call) for call in calls.split(",") if call], otherwise)
    # Python ignores these signals, and the command would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execvp(command[0], command)


if __name__ == "__main__":
    _run(*sys.argv[1:])
