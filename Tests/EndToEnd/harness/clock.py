"""The clock of servers from the build with assertions. The shipping build ignores it."""

import ctypes
import mmap
from pathlib import Path

HOUR = 3_600


class Clock:
    """Real time plus an offset that the test advances. With it, stalled connections and large ranges time out after hours."""

    def __init__(self, folder: Path) -> None:
        path = folder / "clock"
        path.write_bytes(bytes(8))
        # The environment of the servers that use this clock.
        self.variables = {"NEEDLETAIL_CLOCK": str(path)}
        with path.open("r+b") as file:
            self.offset_ns = ctypes.c_uint64.from_buffer(mmap.mmap(file.fileno(), 8))

    def advance(self, seconds: int) -> None:
        """Returns at once. Wait for the effect afterwards, and before, wait until the server has started the timer."""
        self.offset_ns.value += seconds * 10**9
