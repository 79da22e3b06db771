"""Single-member data directories of earlier releases open as single members with all their data.

They can lack a member table. In a new directory that means an unfinished bootstrap or join, so the two must not be confused.
"""

import base64
import contextlib
import functools
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from harness.disks import resize, small_disk
from harness.ports import Ports
from harness.servers import ROOT
from harness.steps import kill_at_step
from harness.testbed import Node, Testbed, copy_directory

from .conftest import Steps

RELEASED = Path(ROOT, "Tests", "Released")
# An archive and the directory in it.
STORED = {
    "0.1.0-killed": ("data/killed.tar.zst", "killed"),
    "0.1.0-stopped": ("data/stopped.tar.zst", "stopped"),
    "0.1.0-history": ("data/history.tar.zst", "history"),
    "0.2.0-stopped": ("0.2.0/data/stored.tar.zst", "single"),
}
# The old release writes this directory during the test.
BEFORE_CHECKPOINT = "before-checkpoint"
ALL = [BEFORE_CHECKPOINT, *STORED]
NEW_KEY = b"written-after-the-upgrade"


@dataclass
class OldDirectory:
    path: Path
    contents: dict[str, Any]


def contents(node: Node) -> dict[str, Any]:
    body = node.read_all().body
    return {
        "cluster": body["header"]["cluster_id"],
        "members": [member["ID"] for member in node.members()],
        "pairs": [pair for pair in body["kvs"] if base64.b64decode(pair["key"]) != NEW_KEY],
        "leases": sorted(lease["ID"] for lease in node.retry("lease/leases").body.get("leases", [])),
    }


@pytest.fixture(scope="session")
def old_directories(
    old_release: Path, old_version: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Callable[[str], OldDirectory]]:
    """Prepares each directory once. Its expected contents are those that the old release serves."""
    folder = tmp_path_factory.mktemp("old")

    @functools.cache
    def prepare(name: str) -> OldDirectory:
        path = folder / name
        with contextlib.closing(Ports()) as ports, Testbed(old_release, folder / "testbed", ports) as testbed:
            node = testbed.node()
            if name in STORED:
                archive, inner = STORED[name]
                subprocess.run(["tar", "--zstd", "-xf", RELEASED / archive, "-C", testbed.folder, inner], check=True)
                copy_directory(testbed.folder / inner, path)
                (testbed.folder / inner).rename(node.directory)
                node.start()
                return OldDirectory(path, contents(node))
            # The first checkpoint would come after 30 s. Until then 0.2.0 has the member table in memory only.
            node.start()
            node.retry("lease/grant", {"ID": 7, "TTL": 3600})
            for number in range(20):
                node.write(b"key/%d" % number, os.urandom(100), lease=7 * (number % 2))
            expected = contents(node)
            node.kill()
            assert old_version != "0.2.0" or not Path(node.directory, "member", "wal", "term").exists()
            copy_directory(Path(node.directory), path)
            return OldDirectory(path, expected)

    yield prepare
    shutil.rmtree(folder)


def assert_opens(node: Node, old: OldDirectory) -> None:
    node.start()
    assert contents(node) == old.contents


def assert_keeps_a_write(node: Node, old: OldDirectory) -> None:
    value = os.urandom(8)
    node.write(NEW_KEY, value)
    node.kill()
    assert_opens(node, old)
    assert node.read(NEW_KEY) == value


@pytest.mark.parametrize("name", ALL)
def test_opens(server: Node, old_directories: Callable[[str], OldDirectory], name: str) -> None:
    old = old_directories(name)
    copy_directory(old.path, Path(server.directory))
    assert_opens(server, old)
    assert_keeps_a_write(server, old)
    assert server.stop() == 0
    assert_opens(server, old)


# These have no checkpoint, so their first start writes the most.
@pytest.mark.parametrize("name", [BEFORE_CHECKPOINT, "0.1.0-killed"])
def test_first_start_killed_at_every_step(
    new_testbed: Callable[[str], Testbed], old_directories: Callable[[str], OldDirectory], steps: Steps, name: str
) -> None:
    old = old_directories(name)
    for step in steps:
        with new_testbed(f"step-{step}") as testbed:
            node = testbed.node()
            copy_directory(old.path, Path(node.directory))
            call = kill_at_step(node, step, functools.partial(node.put, NEW_KEY))
            print(f"step {step}: {call or 'not reached'}")
            assert_opens(node, old)
            node.write(NEW_KEY)
            if call is None:
                steps.not_reached(step)


# With a few free blocks, small files such as the term file can be created while the database cannot grow.
@pytest.mark.parametrize("free_kib", [0, 16])
@pytest.mark.parametrize("name", ALL)
def test_opens_on_a_full_disk(
    server: Node, old_directories: Callable[[str], OldDirectory], tmp_path: Path, name: str, free_kib: int
) -> None:
    old = old_directories(name)
    with contextlib.ExitStack() as stack:
        try:
            disk = Path(stack.enter_context(small_disk("tmpfs", str(tmp_path), 1024)))
        except PermissionError as reason:
            pytest.skip(f"a full tmpfs: cannot be mounted here: {reason}")
        server.directory = str(disk / "data")
        # Not a sparse copy: a server's own files have their blocks allocated.
        shutil.copytree(old.path, server.directory)
        # Shrinking the file system is faster than filling it.
        resize(disk, shutil.disk_usage(disk).used + (free_kib << 10))

        assert_opens(server, old)
        server.kill()
        assert_opens(server, old)

        resize(disk, 1 << 30)
        assert_keeps_a_write(server, old)
