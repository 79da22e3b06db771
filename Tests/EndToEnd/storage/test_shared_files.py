"""Shared database files beside the previous release and beside `needletail db`."""

import re
import subprocess
from pathlib import Path

import pytest
from harness.embedded import CREATE, READ_ONLY, READER, VALUE_BYTES, WRITER, opened
from harness.released import RELEASED

# Commands that print a stored file.
STORED = {
    "0.1.0": ["zstd", "-dc", RELEASED / "data/engine.db.zst"],
    "0.2.0": ["tar", "-xOf", RELEASED / "0.2.0/data/stored.tar.zst", "engine.db"],
}


def db(program: Path, *arguments: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([program, "db", *map(str, arguments)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def succeeds(program: Path, *arguments: object) -> str:
    result = db(program, *arguments)
    assert result.returncode == 0, result.stdout
    return result.stdout


def digest(path: Path) -> str:
    with opened(path, READ_ONLY) as reader:
        return reader.run("digest")


def restored_digest(program: Path, snapshot: Path) -> str:
    succeeds(program, "restore", snapshot, snapshot.with_suffix(".restored"))
    return digest(snapshot.with_suffix(".restored"))


@pytest.fixture(params=STORED)
def stored(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    path = tmp_path / "db"
    with path.open("wb") as file:
        subprocess.run(STORED[request.param], stdout=file, check=True)
    return path


def test_read_only_opens_change_nothing(stored: Path, previous_release: Path, programs: Path) -> None:
    before, contents = stored.read_bytes(), digest(stored)
    assert not contents.startswith("0 ")
    with opened(stored, READER) as first, opened(stored, READER) as second:
        assert first.run("digest") == second.run("digest") == contents
        succeeds(programs / "needletail", "check", stored)
        succeeds(previous_release, "check", stored)
        first.run("close")
        second.run("close")
    assert stored.read_bytes() == before


def test_old_release_rejects_the_file(stored: Path, previous_release: Path) -> None:
    """It reads the `-shm` file's layout while the file is shared, and the file's version afterwards."""
    def assert_rejected() -> None:
        before = stored.read_bytes()
        result = db(previous_release, "backup", stored, stored.with_name("snapshot"))
        assert result.returncode != 0 and "upgrade Needletail" in result.stdout, result.stdout
        assert stored.read_bytes() == before

    with opened(stored, WRITER) as writer:
        writer.run("fill", "new", 10)
        assert_rejected()
        writer.run("fill", "newer", 10)
        contents = writer.run("digest")
        writer.run("close")
    assert_rejected()
    assert digest(stored) == contents


def test_old_release_restores_a_backup_of_a_shared_file(stored: Path, previous_release: Path, programs: Path) -> None:
    snapshot = stored.with_name("snapshot")
    with opened(stored, WRITER) as writer:
        writer.run("fill", "new", 10)
        succeeds(programs / "needletail", "backup", stored, snapshot)
        assert restored_digest(previous_release, snapshot) == writer.run("digest")


def test_db_readers(tmp_path: Path, programs: Path) -> None:
    path, count = tmp_path / "db", 100

    def report() -> tuple[str, dict[int, list[str]]]:
        """The lines before the table, and each PID's OPEN, OLDEST, BEHIND, HELD and COMMAND."""
        summary, _, table = succeeds(programs / "needletail", "readers", path).partition("\n\n")
        return summary, {int(line.split()[0]): line.split(maxsplit=5)[1:] for line in table.splitlines()[1:]}

    with opened(path, WRITER | CREATE) as writer, opened(path, READER) as busy, opened(path, READER) as idle:
        writer.run("fill", "old", count)
        oldest = busy.run("pin")
        for commit in range(3):
            writer.run("fill", commit, count)
        busy.run("pin")
        idle.run("digest")
        summary, rows = report()
        command = Path(f"/proc/{busy.process.pid}/comm").read_text().strip()
        assert re.search(rf"^writer +PID {writer.process.pid}, {re.escape(command)}\n.*\nreaders +2$", summary), summary
        assert list(rows) == [busy.process.pid, idle.process.pid]
        assert rows[idle.process.pid] == ["0", "-", "-", "0", command]
        assert rows[busy.process.pid][:3] == ["2", oldest, "3"]
        assert count * VALUE_BYTES <= int(rows[busy.process.pid][3]) < 2 * count * VALUE_BYTES

        for killed in (busy, writer):
            killed.process.kill()
            killed.process.wait()
        summary, rows = report()
        assert re.search(r"^writer +none\n.*\nreaders +1$", summary), summary
        assert rows[busy.process.pid][4] == f"{command} (dead)"
    assert report() == (f"{path}: not in use\n", {})
