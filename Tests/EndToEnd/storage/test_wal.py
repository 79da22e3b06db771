"""A WAL that has lost acknowledged writes is reported at the start."""

import re
from pathlib import Path

import pytest
from harness.native import Client
from harness.testbed import TIMEOUT, Node

SEGMENT_BYTES = 64 << 20


def test_wal_newest_segment_missing(server: Node) -> None:
    """A full segment does not show that it had a successor, so a single member must record its newest segment."""
    # A checkpoint would recycle the older segments, and a WAL without any segment is easy to detect.
    server.flags.append("--checkpoint-mib=1024")
    server.start()
    server.write(b"first")
    wal = Path(server.directory, "member", "wal")

    def follows_full_segment() -> bool:
        # A segment that was not zero-filled is truncated when it is closed, which does show that it had a successor.
        try:
            segments = sorted(wal.glob("*.wal"))
            return len(segments) > 1 and segments[-2].stat().st_size == SEGMENT_BYTES
        except FileNotFoundError:
            return False

    with Client(server.port, timeout=TIMEOUT) as client:
        for _ in range(2000):
            client.put(b"fill", bytes(256 << 10))
            # Any write can begin a new segment, so none follows the check.
            client.put(b"last", b"1")
            if follows_full_segment():
                break
        else:
            pytest.fail("the WAL never had a full segment with a successor")
    server.kill()
    max(wal.glob("*.wal")).unlink()

    # The first failed start must not change the directory so that the second accepts it.
    for _ in range(2):
        server.start()
        assert not server.wait_until_started(), f"started, and the last acknowledged write is {server.read(b'last')!r}"
        assert server.wait() == 1
        # On a slow machine, the periodic checkpoint may have recycled all other segments.
        assert re.search("missing|no write-ahead log", server.output())
