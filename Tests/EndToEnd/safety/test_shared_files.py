"""Shared database files beside earlier releases and beside `needletail db`. Release 0.2.0 knows nothing of sharing."""

import os
import re
import signal
import subprocess
from pathlib import Path

import pytest
from harness.embedded import CREATE, READ_ONLY, READER, VALUE_BYTES, WRITER, opened
from harness.servers import ROOT
from harness.waiting import eventually

RELEASED = Path(ROOT, "Tests", "Released")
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


def assert_rejected(release_0_2_0: Path, path: Path) -> None:
    result = db(release_0_2_0, "check", path)
    assert result.returncode == 1 and re.search(r"(format|version) 3", result.stdout), result.stdout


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


def test_read_only_opens_change_nothing(stored: Path, old_release: Path, programs: Path) -> None:
    before, contents = stored.read_bytes(), digest(stored)
    assert not contents.startswith("0 ")
    with opened(stored, READER) as first, opened(stored, READER) as second:
        assert first.run("digest") == second.run("digest") == contents
        succeeds(programs / "needletail", "stats", stored)
        succeeds(old_release, "check", stored)
        first.run("close")
        second.run("close")
    assert stored.read_bytes() == before


def test_old_release_shares_the_file(stored: Path, release_since_0_3_0: Path) -> None:
    """Both releases use the same `-shm` file."""
    during, after = stored.with_name("during"), stored.with_name("after")
    with opened(stored, WRITER) as writer:
        writer.run("fill", "new", 10)
        assert re.search(rf"^writer +PID {writer.process.pid},", succeeds(release_since_0_3_0, "readers", stored))
        succeeds(release_since_0_3_0, "backup", stored, during)
        assert restored_digest(release_since_0_3_0, during) == writer.run("digest")
        writer.run("fill", "newer", 10)
        contents = writer.run("digest")
        writer.run("close")
    succeeds(release_since_0_3_0, "check", stored)
    succeeds(release_since_0_3_0, "backup", stored, after)
    assert restored_digest(release_since_0_3_0, after) == contents


@pytest.mark.release
def test_release_0_2_0_opens_the_file_after_the_last_writer(stored: Path, release_0_2_0: Path) -> None:
    with opened(stored, WRITER) as writer:
        assert_rejected(release_0_2_0, stored)
        writer.run("fill", "new", 10)
        assert_rejected(release_0_2_0, stored)
        contents = writer.run("digest")
        writer.run("close")
    succeeds(release_0_2_0, "check", stored)
    succeeds(release_0_2_0, "backup", stored, stored.with_name("snapshot"))
    assert restored_digest(release_0_2_0, stored.with_name("snapshot")) == contents


@pytest.mark.release
@pytest.mark.parametrize("next_writer", [WRITER, 0], ids=["shared", "unshared"])
@pytest.mark.parametrize("ending", ["crash", "reader-outlives-writer"])
def test_next_writer_converts_the_file_back(tmp_path: Path, release_0_2_0: Path, ending: str, next_writer: int) -> None:
    path = tmp_path / "db"
    with opened(path, WRITER | CREATE) as writer, opened(path, READER) as reader:
        writer.run("fill", "old", 10)
        contents = reader.run("digest")
        if ending != "crash":
            writer.run("close")
            assert_rejected(release_0_2_0, path)
        reader.run("close")
    assert digest(path) == contents
    assert_rejected(release_0_2_0, path)
    with opened(path, next_writer) as writer:
        writer.run("close")
    succeeds(release_0_2_0, "check", path)
    assert digest(path) == contents


def test_old_release_reads_copies_of_a_shared_file(stored: Path, old_release: Path, programs: Path) -> None:
    snapshot, copy = stored.with_name("snapshot"), stored.with_name("copy")
    with opened(stored, WRITER) as writer:
        writer.run("fill", "new", 10)
        succeeds(programs / "needletail", "backup", stored, snapshot)
        succeeds(programs / "needletail", "compact", stored, copy)
        succeeds(old_release, "check", copy)
        assert restored_digest(old_release, snapshot) == digest(copy) == writer.run("digest")


def bytes_written(process: subprocess.Popen[bytes]) -> int:
    return int(re.findall(r"wchar: (\d+)", Path(f"/proc/{process.pid}/io").read_text())[0])


def stopped_backup(program: Path, path: Path, snapshot: Path, size: int) -> subprocess.Popen[bytes]:
    """A backup that has the file open, and has written less than a quarter of `size`."""
    for _ in range(20):
        backup = subprocess.Popen([program, "db", "backup", path, snapshot])
        eventually(lambda backup=backup: bytes_written(backup), pause=0.001)
        os.kill(backup.pid, signal.SIGSTOP)
        os.waitid(os.P_PID, backup.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        if 0 < bytes_written(backup) < size / 4:
            return backup
        backup.kill()
        backup.wait()
    pytest.fail("the backup was never stopped early enough")


@pytest.mark.release
def test_reader_of_release_0_2_0_keeps_its_data(tmp_path: Path, release_0_2_0: Path) -> None:
    path, snapshot, count = tmp_path / "db", tmp_path / "snapshot", 5000
    with opened(path, CREATE) as writer:
        writer.run("fill", "old", count)
        contents = writer.run("digest")
        writer.run("close")
    backup = stopped_backup(release_0_2_0, path, snapshot, count * VALUE_BYTES)
    try:
        with pytest.raises(AssertionError, match="ended with status 1"), opened(path, WRITER):
            pass
        # Beside a participant, a writer cannot tell whose lock it meets. The second writer must inherit the first one's caution.
        with opened(path, READER) as reader:
            for life in range(2):
                with opened(path, WRITER) as writer:
                    for commit in range(3):
                        writer.run("fill", f"{life}.{commit}", count)
                        reader.run("digest")
                    assert reader.run("digest") == writer.run("digest") != contents
        backup.send_signal(signal.SIGCONT)
        assert backup.wait() == 0
    finally:
        backup.kill()
        backup.wait()
    assert restored_digest(release_0_2_0, snapshot) == contents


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
