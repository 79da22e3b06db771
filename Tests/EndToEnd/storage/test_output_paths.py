"""A command writes to standard output if its output is `-`, and never replaces a pipe, a descriptor or a link to one.

The links are the tests' own. A regression that replaced /dev/stdout would break the whole machine.
"""

import os
import pty
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import pytest
from harness.launcher import launching
from harness.servers import environment
from harness.testbed import TIMEOUT
from storage.test_mdb_dump import section

Commands = dict[str, list[str | Path]]
Result = subprocess.CompletedProcess[bytes]
STREAMING = ["backup", "salvage", "save"]
SEEKING = ["compact", "restore", "import", "export"]
DUMP = section({b"key": b"value"})
# Incompressible, and larger than a pipe's buffer.
VALUE = os.urandom(300_000)


@pytest.fixture(scope="module")
def commands(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Commands]:
    """Each lacks its last argument, the output."""
    with launching(programs, tmp_path_factory.mktemp("outputs")) as launcher:
        node = launcher.node().start().ready()
        node.write(b"key", VALUE)
        snapshot, database = launcher.directory / "snapshot", launcher.directory / "database"
        db = [programs / "needletail", "db"]
        ctl = [programs / "needletailctl", f"--endpoints={node.url}", "--dial-timeout=60s", "--command-timeout=60s", "snapshot"]
        node.ctl("snapshot", "save", str(snapshot))
        subprocess.run([*db, "restore", snapshot, database], check=True, timeout=TIMEOUT)
        yield {
            "backup": [*db, "backup", database], "salvage": [*db, "backup", "--skip-damaged", database], "save": [*ctl, "save"],
            "compact": [*db, "compact", database], "restore": [*db, "restore", snapshot], "import": [*db, "import"],
            "export": [*ctl, "export", snapshot],
        }


@pytest.fixture
def work(tmp_path: Path) -> Path:
    (directory := tmp_path / "work").mkdir()
    return directory


def run(command: list[str | Path], output: str, work: Path, stdout: int | IO[bytes] = subprocess.PIPE) -> Result:
    return subprocess.run([*command, output], cwd=work, env=environment(), input=DUMP, stdout=stdout, stderr=subprocess.PIPE, timeout=TIMEOUT)


def assert_is_snapshot(programs: Path, file: Path) -> None:
    assert file.stat().st_size > len(VALUE)
    subprocess.run([programs / "needletail", "db", "restore", file, file.with_name("restored")], check=True, timeout=TIMEOUT)


def entries(directory: Path) -> dict[str, tuple[int, int]]:
    return {str(path): (stat.S_IFMT(path.lstat().st_mode), path.lstat().st_ino) for path in directory.iterdir()}


@pytest.mark.parametrize("stdout", ["pipe", "file"])
@pytest.mark.parametrize("name", STREAMING)
def test_dash_is_standard_output(programs: Path, commands: Commands, work: Path, name: str, stdout: str) -> None:
    file = work.parent / "received"
    with file.open("wb") as received:
        done = run(commands[name], "-", work, received if stdout == "file" else subprocess.PIPE)
        received.write(done.stdout or b"")
    assert done.returncode == 0 and not entries(work)
    assert f"{file.stat().st_size} bytes" in done.stderr.decode()
    assert_is_snapshot(programs, file)


@pytest.mark.parametrize("name", STREAMING)
def test_snapshot_is_not_sent_to_a_terminal(commands: Commands, work: Path, name: str) -> None:
    controller, terminal = pty.openpty()
    with open(controller, "rb"), open(terminal, "wb") as screen:
        done = run(commands[name], "-", work, screen)
    assert done.returncode != 0 and b"is a terminal" in done.stderr and not entries(work)


@pytest.mark.parametrize("name", STREAMING)
def test_closed_pipe_is_a_failure(commands: Commands, work: Path, name: str) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe:
        assert run(commands[name], "-", work, pipe).returncode != 0
    assert not entries(work)


@pytest.mark.parametrize("name", STREAMING)
def test_closed_descriptor_is_a_failure(commands: Commands, work: Path, name: str) -> None:
    done = run(["sh", "-c", '"$@" >&-', "sh", *commands[name]], "-", work)
    assert done.returncode != 0 and b"is closed" in done.stderr and not entries(work)


@pytest.mark.parametrize("name", SEEKING)
def test_dash_is_rejected_where_a_file_is_needed(commands: Commands, work: Path, name: str) -> None:
    done = run(commands[name], "-", work)
    assert done.returncode != 0 and b"standard output" in done.stderr and not entries(work)


@pytest.mark.parametrize("name", STREAMING + SEEKING)
def test_special_files_are_kept(commands: Commands, work: Path, name: str) -> None:
    (work / "directory").mkdir()
    os.mkfifo(work / "fifo")
    os.mknod(work / "socket", stat.S_IFSOCK)
    links = {"to-stdout": "/proc/self/fd/1", "to-link": "to-stdout", "descriptors": "/proc/self/fd", "to-descriptor": "descriptors/1",
             "to-closed": "/proc/self/fd/999", "to-fifo": "fifo", "to-socket": "socket", "to-directory": "directory"}
    outputs = ["fifo", "socket", "directory", *links]
    for link, target in links.items():
        (work / link).symlink_to(target)
    before = entries(work)
    with (work.parent / "received").open("wb") as received:
        for output, stdout in [*((output, received) for output in outputs), ("to-stdout", subprocess.PIPE)]:
            done = run(commands[name], output, work, stdout)
            assert done.returncode > 0 and entries(work) == before, (output, done.stderr)
            assert not done.stdout and received.tell() == 0


@pytest.mark.parametrize("name", ["check", "stats", "export"])
def test_pipe_is_not_opened_as_a_database(programs: Path, work: Path, name: str) -> None:
    os.mkfifo(work / "fifo")
    assert run([programs / "needletail", "db", name], "fifo", work).returncode == 1


@pytest.mark.parametrize("name", STREAMING)
def test_link_to_a_regular_file_is_replaced(programs: Path, commands: Commands, work: Path, name: str) -> None:
    (work / "earlier").write_text("earlier")
    (latest := work / "latest").symlink_to("earlier")
    assert run(commands[name], "latest", work).returncode == 0
    assert not latest.is_symlink() and (work / "earlier").read_text() == "earlier"
    assert_is_snapshot(programs, latest)
