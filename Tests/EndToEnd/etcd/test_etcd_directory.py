"""Needletail never serves an empty store in place of etcd's data, and its migration advice loses no write."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.launcher import Launcher, etcd, launching
from harness.node import Node
from harness.servers import environment

# etcd then keeps new writes only in its WAL.
NO_COMMITS = "--backend-batch-interval=1h"


@pytest.fixture
def launcher(programs: Path, tmp_path: Path) -> Iterator[Launcher]:
    with launching(programs, tmp_path) as started:
        yield started


def fill_etcd(node: Node, *flags: str, kill: bool = False) -> None:
    node.start("--heartbeat-interval=10", "--election-timeout=100", *flags, program=etcd()).ready()
    assert node.request("/v3/kv/put", {"key": b"key", "value": b"value"}) == 200
    if kill:
        node.kill()
    else:
        node.stop()


def files(directory: Path) -> dict[Path, int]:
    return {path: path.lstat().st_mtime_ns for path in directory.rglob("*")}


def rejection(node: Node, *flags: str) -> str:
    """Checks that a start fails and changes nothing, not even by opening its log file. Returns the error."""
    before = files(node.cwd)
    assert node.start("--log-outputs=server.log", *flags).exit_status() == 1
    assert files(node.cwd) == before
    return node.output()


def assert_migration_advice(error: str) -> None:
    for text in ("etcd's data", "etcdctl --endpoints", "snapshot save", "needletailctl snapshot restore"):
        assert text in error
    assert "--skip-hash-check" not in error


@pytest.mark.parametrize("kill", [False, True], ids=["stopped", "killed"])
def test_data_directory(launcher: Launcher, kill: bool) -> None:
    node = launcher.node()
    fill_etcd(node, NO_COMMITS, kill=kill)
    assert_migration_advice(rejection(node))
    assert_migration_advice(rejection(node, "--auto-tls", "--force-new-cluster", "--wal-dir=new-wal"))
    (node.data / "member/snap/db").unlink()
    assert_migration_advice(rejection(node))


def test_separate_wal(launcher: Launcher) -> None:
    node = launcher.node()
    fill_etcd(node, "--wal-dir=wal")
    assert_migration_advice(rejection(node, "--wal-dir=wal"))
    assert_migration_advice(rejection(node))
    shutil.rmtree(node.data)
    assert_migration_advice(rejection(node, "--wal-dir=wal"))


def test_wal_of_etcd_with_a_needletail_directory(launcher: Launcher) -> None:
    fill_etcd(launcher.node("old"), "--wal-dir=wal")
    node = launcher.node().start().ready()
    node.stop()
    assert "holds etcd's write-ahead log" in rejection(node, "--wal-dir=wal")


def test_default_directory(launcher: Launcher) -> None:
    node = launcher.node()
    del node.settings["data-dir"]
    fill_etcd(node)
    error = rejection(node)
    assert_migration_advice(error)
    assert "a.etcd" in error and "--data-dir ./a.needletail" in error
    node.start("--data-dir=a.needletail").ready().stop()
    node.start().ready()


def test_printed_commands_migrate_a_killed_etcd(launcher: Launcher) -> None:
    node = launcher.node()
    node.settings["data-dir"] = str(launcher.directory / "etcd's data") + "/"
    fill_etcd(node, NO_COMMITS, kill=True)
    commands = re.findall(r"^  (\S.*)$", rejection(node), re.M)
    node.start(program=etcd()).ready()
    variables = environment() | {"PATH": f"{launcher.programs}:{os.environ['PATH']}", "ETCDCTL_API": "3", "ETCDCTL_DIAL_TIMEOUT": "60s"}
    subprocess.run(["sh", "-ec", "\n".join(commands)], cwd=launcher.directory, env=variables, check=True, timeout=60)
    node.stop()
    assert node.start("--data-dir=etcd's data.needletail").ready().ctl("get", "key") == "key\nvalue\n"


@pytest.mark.parametrize("flags", [[], ["--wal-dir=wal"]], ids=["own-wal", "separate-wal"])
def test_etcd_on_a_needletail_directory(launcher: Launcher, flags: list[str]) -> None:
    node = launcher.node().start(*flags).ready()
    node.ctl("put", "key", "value")
    node.stop()
    assert node.start(*flags, program=etcd()).exit_status() is not None
    assert (node.data / "member/snap/db").exists()
    assert node.start(*flags).ready().ctl("get", "key") == "key\nvalue\n"


def test_restore_of_the_database_file_warns(launcher: Launcher) -> None:
    node = launcher.node()
    fill_etcd(node, NO_COMMITS, kill=True)
    database = str(node.data / "member/snap/db")
    rejected = launcher.ctl("snapshot", "restore", database)
    assert rejected.returncode == 1 and "etcdctl snapshot save" in rejected.stderr
    forced = launcher.ctl("snapshot", "restore", database, "--skip-hash-check")
    assert forced.returncode == 0 and "Acknowledged writes may be missing" in forced.stderr

    node.start(program=etcd()).ready()
    subprocess.run(["etcdctl", "--endpoints", node.url, "--dial-timeout=60s", "snapshot", "save", launcher.directory / "saved.db"],
                   env=environment() | {"ETCDCTL_API": "3"}, check=True, timeout=60)
    saved = launcher.ctl("snapshot", "restore", "saved.db", "--skip-hash-check", "--data-dir=saved")
    assert saved.returncode == 0 and "Warning" not in saved.stderr
