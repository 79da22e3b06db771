"""A restore never reuses revisions that clients have seen, and never splits a cluster silently."""

import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from harness.launcher import etcd
from harness.node import run
from harness.procedures import FORCE, NO_BUMP, assert_exits_with, ctl, restore, save_snapshot, wipe, write_everywhere
from harness.servers import environment
from harness.testbed import TIMEOUT, Node, Response, Testbed, initial_cluster

KEY = b"key"
BUMP = 1_000_000_000
SAVED_REVISION = 3
RESTORED_ALONE = "was restored as a cluster of one member"


def write_history(node: Node) -> None:
    for value in (b"earlier", b"saved"):
        assert node.ready().put(KEY, value, timeout=TIMEOUT)


@pytest.fixture
def snapshot(testbed: Testbed, server: Node) -> Path:
    write_history(server.start())
    return save_snapshot(testbed, server)


def revision(response: Response) -> int:
    return int(response.body["header"]["revision"])


def read_earlier(node: Node) -> Response:
    return node.call("kv/range", {"key": KEY, "revision": SAVED_REVISION - 1}, timeout=TIMEOUT)


def restore_alone(testbed: Testbed, snapshot: Path, node: Node, *flags: str) -> subprocess.CompletedProcess[str]:
    """Without --initial-cluster."""
    return run(testbed.program.with_name("needletailctl"), "snapshot", "restore", snapshot, f"--data-dir={node.data}", *flags)


@pytest.mark.smoke
def test_clients_notice_a_restore(testbed: Testbed, server: Node, snapshot: Path) -> None:
    seen = revision(server.write(KEY, b"lost"))
    wipe(server)
    done = restore_alone(testbed, snapshot, server)
    assert done.returncode == 0 and "same revisions again" in done.stderr, done.stderr
    assert server.start().read(KEY) == b"saved"
    assert "compacted" in read_earlier(server).error
    assert revision(server.write(KEY, b"unseen")) == SAVED_REVISION + BUMP + 1

    guard = {"key": KEY, "target": "MOD", "result": "EQUAL", "mod_revision": seen}
    assert not server.retry("kv/txn", {"compare": [guard], "success": [{"request_put": {"key": KEY}}]}).body.get("succeeded")
    watch = run(testbed.program.with_name("needletailctl"), f"--endpoints={server.url}", "--dial-timeout=60s", "watch", "key", f"--rev={seen + 1}")
    assert watch.returncode > 0 and "compacted" in watch.stderr


@pytest.mark.parametrize(("flags", "bump"), [([NO_BUMP], 0), (["--mark-compacted"], BUMP), (["--bump-revision=7", "--mark-compacted"], 7)])
def test_flags_choose_the_bump(testbed: Testbed, server: Node, snapshot: Path, flags: list[str], bump: int) -> None:
    wipe(server)
    done = restore_alone(testbed, snapshot, server, *flags)
    assert done.returncode == 0 and ("same revisions again" in done.stderr) == bool(bump), done.stderr
    assert revision(server.start().read_all()) == SAVED_REVISION + bump
    assert read_earlier(server).value == (None if bump else b"earlier")


def test_bump_without_compaction_is_rejected(testbed: Testbed, snapshot: Path) -> None:
    node = testbed.node()
    for flags in (["--bump-revision=7"], ["--mark-compacted=false"], [NO_BUMP, "--mark-compacted"]):
        done = restore_alone(testbed, snapshot, node, *flags)
        assert done.returncode > 0 and "--mark-compacted" in done.stderr and not node.data.exists(), flags


def test_migration_from_etcd_keeps_revisions_and_history(testbed: Testbed, server: Node) -> None:
    (source,), file = testbed.plan(1, Path(etcd())), testbed.folder / "etcd.db"
    source.flags.remove("--reactors=1")
    write_history(source.start())
    subprocess.run(["etcdctl", f"--endpoints={source.url}", "--dial-timeout=60s", "snapshot", "save", file],
                   env=environment() | {"ETCDCTL_API": "3"}, check=True, timeout=TIMEOUT)
    done = restore_alone(testbed, file, server)
    assert done.returncode == 0 and "bump" not in done.stderr, done.stderr
    assert revision(server.start().read_all()) == SAVED_REVISION
    assert read_earlier(server).value == b"earlier"


def test_member_with_another_bump_exits(testbed: Testbed, snapshot: Path) -> None:
    odd, *others = testbed.plan(3)
    restore(testbed, snapshot, others)
    restore(testbed, snapshot, [odd], NO_BUMP)
    testbed.start(others)
    assert odd.start().exit_status() == 1
    assert "same --bump-revision" in odd.output()
    write_everywhere(others, b"after")


def test_members_that_were_restored_alone_do_not_start(testbed: Testbed, snapshot: Path) -> None:
    nodes = testbed.plan(3)
    for node in nodes:
        assert restore_alone(testbed, snapshot, node).returncode == 0
        # A service manager repeats the start.
        for _ in range(2):
            assert node.start().exit_status() == 1
            assert_exits_with(node, RESTORED_ALONE)
        advice = node.output().partition("needletailctl snapshot restore FILE")[2].splitlines()[0]
        shutil.rmtree(node.data)
        ctl(testbed, "snapshot", "restore", snapshot, *shlex.split(advice))
    testbed.start(nodes)
    write_everywhere(nodes, b"after")
    assert [node.read(KEY) for node in nodes] == [b"saved"] * 3


@pytest.mark.parametrize("reason", ["one-member", "explicit-list", "forced"])
def test_member_that_is_meant_to_be_alone_starts(testbed: Testbed, snapshot: Path, reason: str) -> None:
    node, *_ = nodes = testbed.plan(3)
    own = [f"--name={node.name}", f"--initial-advertise-peer-urls={node.peer_url}", initial_cluster([node])]
    assert restore_alone(testbed, snapshot, node, *(own if reason == "explicit-list" else [])).returncode == 0
    node.bootstrap_flags = [initial_cluster([node] if reason == "one-member" else nodes)]
    assert node.start(*([FORCE] if reason == "forced" else [])).read(KEY) == b"saved"
    # Only the first start is checked: the cluster may have grown since.
    node.kill()
    node.bootstrap_flags = [initial_cluster(nodes)]
    assert node.start().read(KEY) == b"saved"
