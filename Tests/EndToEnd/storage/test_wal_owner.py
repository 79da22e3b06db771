"""A separate WAL belongs to one data directory. A copy of that directory has the same link to it, and must not use it."""

import shutil
from pathlib import Path

import pytest
from harness.node import run
from harness.procedures import ctl, roll_back, save_snapshot, wipe
from harness.testbed import Node, Testbed, copy_directory

OF_ANOTHER = "belongs to the data directory"


@pytest.fixture
def wal(testbed: Testbed, server: Node) -> Path:
    """The WAL of `server`, which has a key and is stopped."""
    server.start(f"--wal-dir={testbed.folder / 'wal'}").write(b"key")
    assert server.stop() == 0
    return testbed.folder / "wal"


def copy_of(testbed: Testbed, node: Node) -> Node:
    copy = testbed.node()
    copy_directory(node.data, copy.data)
    return copy


def assert_rejected(node: Node, *flags: str) -> None:
    assert node.start(*flags).exit_status() == 1
    assert OF_ANOTHER in node.output()


def test_copy_leaves_the_wal_alone(testbed: Testbed, server: Node, wal: Path) -> None:
    def files() -> dict[Path, tuple[int, int]]:
        return {file: (file.stat().st_size, file.stat().st_mtime_ns) for file in wal.iterdir()}

    copy, before = copy_of(testbed, server), files()
    assert_rejected(copy)
    assert_rejected(copy, f"--wal-dir={wal}")
    for command in ("check", "repair"):
        done = run(testbed.program, "wal", command, copy.data)
        assert done.returncode == 1 and OF_ANOTHER in done.stderr, done.stderr
    assert files() == before
    assert run(testbed.program, "wal", "check", server.data).returncode == 0
    assert server.start().read(b"key") == b"1"


def test_moved_directory_names_its_wal_once(testbed: Testbed, server: Node, wal: Path) -> None:
    server.directory = str(server.data.rename(testbed.folder / "moved"))
    assert_rejected(server)
    assert f"--wal-dir {wal}" in server.output()
    for flags in ([f"--wal-dir={wal}"], []):
        assert server.start(*flags).read(b"key") == b"1"
        server.kill()
    assert_rejected(copy_of(testbed, server))


@pytest.mark.parametrize("original", ["kept", "removed"])
def test_copy_can_name_a_copy_of_the_wal(testbed: Testbed, server: Node, wal: Path, original: str) -> None:
    copy = copy_of(testbed, server)
    copy_directory(wal, testbed.folder / "other-wal")
    if original == "removed":
        shutil.rmtree(wal)
    copy.start(f"--wal-dir={testbed.folder / 'other-wal'}").write(b"key", b"2")
    copy.kill()
    assert copy.start().read(b"key") == b"2"
    if original == "kept":
        assert server.start().read(b"key") == b"1"


def test_owner_is_a_resolved_path(testbed: Testbed, server: Node, wal: Path) -> None:
    """A link to the directory is the owner too, and so is a copy that has taken its place."""
    assert (wal / "owner").read_text() == str(server.data.resolve())
    copy = copy_of(testbed, server)
    wipe(server)
    copy.data.rename(server.data)
    (testbed.folder / "link").symlink_to(server.data)
    server.directory = "link"
    assert server.start().read(b"key") == b"1"


def test_wal_without_a_record_adopts_the_first_directory(testbed: Testbed, server: Node, wal: Path) -> None:
    """Earlier releases have left no record."""
    (wal / "owner").unlink(missing_ok=True)
    copy = copy_of(testbed, server)
    assert copy.start().read(b"key") == b"1"
    copy.kill()
    assert_rejected(server)


def test_previous_release_accepts_the_record(server: Node, wal: Path, previous_release: Path) -> None:
    roll_back(server)
    assert server.start(program=str(previous_release)).read(b"key") == b"1"


def test_restored_directory_owns_its_wal(testbed: Testbed, server: Node) -> None:
    server.start().write(b"key")
    restored = testbed.node()
    ctl(testbed, "snapshot", "restore", save_snapshot(testbed, server), f"--data-dir={restored.data}", f"--wal-dir={testbed.folder / 'wal'}")
    assert restored.start().read(b"key") == b"1"
    restored.kill()
    assert_rejected(copy_of(testbed, restored))


def test_directory_with_its_own_wal_can_be_copied(testbed: Testbed, server: Node) -> None:
    server.start().write(b"key")
    server.kill()
    assert copy_of(testbed, server).start().read(b"key") == b"1"
