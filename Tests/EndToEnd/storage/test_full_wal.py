"""A member whose own WAL has filled its disk frees the space that it needs."""

import contextlib
import shutil
from pathlib import Path

import pytest
from harness.disks import resize, small_disk
from harness.native import Client, message
from harness.testbed import TIMEOUT, Testbed, wait_for
from harness.waiting import retrying

TXN = 4
# The put is in the branch that does not run, so the WAL grows and the database does not.
PADDING = message(f3=message(f2=message(f1=b"k", f2=bytes(1 << 20))))


def has_full_sealed_segment(wal: Path) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return any(segment.stat().st_size > 60 << 20 for segment in sorted(wal.glob("*.wal"))[:-1])
    return False


def test_entries_kept_for_other_members_give_way(testbed: Testbed, tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        try:
            disk = stack.enter_context(small_disk("tmpfs", str(tmp_path), 1024))
        except PermissionError as reason:
            pytest.skip(f"a full tmpfs: cannot be mounted here: {reason}")
        nodes = testbed.plan(3)
        member = nodes[2]
        member.directory = str(Path(disk, "data"))
        testbed.start(nodes)
        stack.callback(member.kill)
        wal = Path(member.directory, "member", "wal")
        with Client(member.port, timeout=TIMEOUT) as client:
            # A segment that is closed early is truncated only after its successor appears, so look three times.
            seen = 0
            for _ in range(300):
                retrying(lambda: client.call(TXN, PADDING))
                seen = seen + 1 if has_full_sealed_segment(wal) else 0
                if seen == 3:
                    break
        member.kill()
        assert has_full_sealed_segment(wal)

        # A start begins a new segment. There is room only for a checkpoint.
        for spare in [*wal.glob("spare-*"), *wal.glob("fill-*")]:
            spare.unlink()
        resize(disk, shutil.disk_usage(disk).used + (8 << 20))
        member.start()

        wait_for("a WAL that was full and is writable", lambda: "the write-ahead log is writable again" in member.output())
        member.write(b"after")
