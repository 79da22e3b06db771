"""Whether tests can use io_uring. Default seccomp profiles deny it."""

import ctypes
import os

IO_URING_SETUP = 425
# Linux 6.0 added this flag, and also the newest operation that a reactor needs: multishot receive.
IORING_SETUP_SINGLE_ISSUER = 1 << 12
NO_IO_URING = "io_uring is unavailable"


def has_io_uring() -> bool:
    """Asks the kernel directly. With the server's own probe, a bug in the server could turn failures into skips."""
    parameters = (ctypes.c_uint32 * 30)(0, 0, IORING_SETUP_SINGLE_ISSUER)
    ring: int = ctypes.CDLL(None).syscall(ctypes.c_long(IO_URING_SETUP), ctypes.c_long(2), parameters)
    if ring >= 0:
        os.close(ring)
    return ring >= 0
