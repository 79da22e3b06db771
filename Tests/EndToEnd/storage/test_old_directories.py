"""The data directories of earlier releases open with all their data. Tests/Released/directories/README.md describes them.

They can lack a member table. In a new directory that means an unfinished bootstrap or join, so the two must not be confused.
"""

import base64
import contextlib
import functools
import os
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from harness.disks import resize, small_disk
from harness.node import run
from harness.ports import claim_port
from harness.procedures import agreed_history, assert_exits_with, database, write_everywhere
from harness.released import RELEASED, contents, expected, extract, history, unpack
from harness.steps import Steps, kill_at_step
from harness.testbed import Node, Testbed, copy_directory, initial_cluster
from harness.values import store_format

VERSIONS = ["0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"]
# An archive and the directory in it.
STORED = {
    "0.1.0-killed": ("data/killed.tar.zst", "killed"),
    "0.1.0-stopped": ("data/stopped.tar.zst", "stopped"),
    "0.1.0-history": ("data/history.tar.zst", "history"),
    "0.2.0-stopped": ("0.2.0/data/stored.tar.zst", "single"),
}
BEFORE_CHECKPOINT = [f"{version}-before-checkpoint" for version in VERSIONS]
# The previous release writes this directory during the test.
PREVIOUS = "previous-before-checkpoint"
NEW_KEY = b"written-after-the-upgrade"


@dataclass
class OldDirectory:
    path: Path
    contents: dict[str, Any]


@pytest.fixture
def old(request: pytest.FixtureRequest, new_testbed: Callable[[str], Testbed], tmp_path: Path) -> OldDirectory:
    """The directory of a single member, and the contents that an old release served from it."""
    name, path = request.param, tmp_path / "old"
    if name in STORED:
        archive, inner = STORED[name]
        extract(RELEASED / archive, inner, path)
        return OldDirectory(path, expected("0.2.0", name))
    if name != PREVIOUS:
        version, inner = name.split("-", 1)
        unpack(version, inner, path)
        return OldDirectory(path, expected(version, inner))
    with new_testbed("previous") as testbed:
        node = testbed.node(request.getfixturevalue("previous_release")).start()
        node.retry("lease/grant", {"ID": 7, "TTL": 3600})
        for number in range(20):
            node.write(b"key/%d" % number, os.urandom(100), lease=7 * (number % 2))
        served = contents(node)
        node.kill()
        copy_directory(node.data, path)
        return OldDirectory(path, served)


def old_contents(node: Node) -> dict[str, Any]:
    found = contents(node)
    return found | {"pairs": [pair for pair in found["pairs"] if base64.b64decode(pair["key"]) != NEW_KEY]}


# Single members


def assert_opens(node: Node, old: OldDirectory) -> None:
    node.start()
    assert old_contents(node) == old.contents


def assert_keeps_a_write(node: Node, old: OldDirectory) -> None:
    value = os.urandom(8)
    node.write(NEW_KEY, value)
    node.kill()
    assert_opens(node, old)
    assert node.read(NEW_KEY) == value


@pytest.mark.parametrize("old", [*STORED, *BEFORE_CHECKPOINT, PREVIOUS], indirect=True)
def test_opens(server: Node, old: OldDirectory) -> None:
    copy_directory(old.path, Path(server.directory))
    assert_opens(server, old)
    assert_keeps_a_write(server, old)
    assert server.stop() == 0
    assert store_format(server) == 2
    assert_opens(server, old)


# These have no checkpoint, so their first start writes the most.
@pytest.mark.parametrize("old", ["0.1.0-killed", "0.2.0-before-checkpoint"], indirect=True)
def test_first_start_killed_at_every_step(new_testbed: Callable[[str], Testbed], old: OldDirectory, steps: Steps) -> None:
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
@pytest.mark.parametrize("old", [*STORED, "0.2.0-before-checkpoint"], indirect=True)
def test_opens_on_a_full_disk_once_it_is_converted_elsewhere(server: Node, old: OldDirectory, tmp_path: Path, free_kib: int) -> None:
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
        assert_exits_with(server.start(), "needletail db compact OLD NEW")

        done = run(server.program, "db", "compact", server.directory, tmp_path / "converted")
        assert done.returncode == 0, done.stderr
        resize(disk, 1 << 30)
        shutil.copyfile(tmp_path / "converted", database(server))
        resize(disk, shutil.disk_usage(disk).used + (free_kib << 10))

        assert_opens(server, old)
        server.kill()
        assert_opens(server, old)

        resize(disk, 1 << 30)
        assert_keeps_a_write(server, old)


# Clusters whose members were all stopped for the upgrade


def stored_cluster(testbed: Testbed, version: str, first: str = "m1") -> list[Node]:
    """Its members, not started."""
    nodes = [testbed.node() for _ in range(3)]
    for node, name, url in zip(nodes, [first, "m2", "m3"], expected(version, "cluster")["peer_urls"], strict=True):
        node.cleanup.enter_context(claim_port(int(url.rpartition(":")[2])))
        node.peer_url = node.settings["listen-peer-urls"] = url
        unpack(version, name, node.data)
    for node in nodes:
        node.bootstrap_flags = [initial_cluster(nodes)]
    return nodes


def assert_cluster_serves(nodes: list[Node], version: str) -> None:
    stored = expected(version, "cluster")
    write_everywhere(nodes, NEW_KEY, os.urandom(8))
    for node in nodes:
        assert old_contents(node) == stored["contents"]
        assert history(node, stored["revision"]) == stored["history"]
        assert node.retry("maintenance/hashkv", {"revision": stored["revision"]}).body["hash"] == stored["hash"]


@pytest.mark.parametrize("version", VERSIONS)
def test_cluster_is_upgraded_together(testbed: Testbed, version: str) -> None:
    nodes = stored_cluster(testbed, version)
    testbed.start(nodes)
    assert_cluster_serves(nodes, version)
    # Releases before 0.4.0 have left no history ID.
    agreed = agreed_history(nodes)

    for node in nodes:
        node.kill()
        node.bootstrap_flags = []
    testbed.start(nodes)
    assert_cluster_serves(nodes, version)
    assert agreed_history(nodes) == agreed
    assert not [node for node in nodes if "fetching a snapshot" in node.log()]
    assert [(node.stop(), store_format(node)) for node in nodes] == [(0, 2)] * 3


@pytest.mark.parametrize("version", ["0.2.0", "0.3.0"])
def test_member_without_a_history_file_is_rescued(testbed: Testbed, version: str) -> None:
    """Only its flags name its peers."""
    damaged, *intact = nodes = stored_cluster(testbed, version)
    database(damaged).unlink()
    testbed.start([*intact, damaged])
    assert_cluster_serves(nodes, version)
    assert "fetched a snapshot" in damaged.output()


def test_rescue_that_0_3_0_began_is_completed(testbed: Testbed) -> None:
    rescued, *_ = nodes = stored_cluster(testbed, "0.3.0", first="m1-rescuing")
    testbed.start(nodes)
    assert_cluster_serves(nodes, "0.3.0")
    assert "fetching a snapshot" not in rescued.output()
    assert not (rescued.data / "member/installed.db").exists()
