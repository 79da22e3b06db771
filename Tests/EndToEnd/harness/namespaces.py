"""A private network for pytest functions that need fixed ports or several hosts. Needs root."""

import contextlib
import ctypes
import os
from collections.abc import Iterator

import pytest

from .hosts import CLONE_NEWNET, Host, make_hosts


@contextlib.contextmanager
def private_network(host_count: int = 1) -> Iterator[list[Host]]:
    """Moves this thread, and the processes that it starts, into a new network namespace that reaches only the given hosts."""
    with open("/proc/thread-self/ns/net", "rb") as original:
        hosts: list[Host] = []
        try:
            try:
                hosts = make_hosts(host_count)
            except PermissionError as error:
                pytest.skip(f"members on hosts of their own: {error}")
            yield hosts
        finally:
            for host in hosts:
                host.keeper.communicate()
            # The worker runs other tests afterwards.
            is_moved = not os.path.samestat(os.fstat(original.fileno()), os.stat("/proc/thread-self/ns/net"))
            if is_moved and ctypes.CDLL(None, use_errno=True).setns(original.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "cannot return to the original network namespace")
