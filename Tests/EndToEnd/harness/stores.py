"""Servers that are compared with each other by their answers to gRPC, each in a fresh folder of its own."""

import os
import shutil
import tempfile
from collections.abc import Sequence

from . import grpc
from .servers import Server


def memory_folder() -> str | None:
    """A folder on a memory file system if there is one: what is compared are answers, not disks."""
    return "/dev/shm" if os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free >= 1 << 30 else None


class Store(Server):
    """A server that starts at once, is ready within a `with`, and leaves nothing behind."""

    def __init__(
        self, program: str, more: Sequence[str] = (), folder: str | None = None, data: str | None = None
    ) -> None:
        self.folder = tempfile.mkdtemp(prefix="needletail-peers-", dir=folder or memory_folder())
        super().__init__(
            program,
            data or os.path.join(self.folder, "data"),
            wait=False,
            more=more,
            log_path=os.path.join(self.folder, "log"),
        )

    def __enter__(self) -> "Store":
        self.wait_until_ready()
        return self

    def answers(self) -> bool:
        """Whether a linearizable read is answered, also while an alarm is raised."""
        try:
            with grpc.Connection(self.port, timeout=5) as connection:
                return connection.call("/etcdserverpb.KV/Range", b"\x0a\x01x")[0] == 0
        except grpc.Broken:
            return False

    def remove(self) -> None:
        super().remove()
        shutil.rmtree(self.folder, ignore_errors=True)
