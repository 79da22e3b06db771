"""A backup that may lack acknowledged writes fails and keeps the earlier file, unless the operator accepts the loss."""

import subprocess
from pathlib import Path

import pytest
from harness.node import run
from harness.procedures import ALLOW_INCOMPLETE, add_learner, agreed_history, back_up, endpoint_flags, read_from_snapshot, write_everywhere
from harness.testbed import NO_RECONFIG_CHECK, Node, Testbed, wait_for

EARLIER = b"an earlier backup"
PEERS = "Other members may have acknowledged later writes"


@pytest.fixture
def file(testbed: Testbed) -> Path:
    (path := testbed.folder / "offline.snapshot").write_bytes(EARLIER)
    return path


def assert_refused(done: subprocess.CompletedProcess[str], file: Path) -> None:
    assert done.returncode == 1 and ALLOW_INCOMPLETE in done.stderr, done.stderr
    assert file.read_bytes() == EARLIER
    assert list(file.parent.glob(f"*{file.name}*")) == [file]


# db backup


def crash_after_write(node: Node) -> None:
    """Leaves `key` with the value `saved` in the database, and `logged` only in the WAL."""
    node.start().write(b"key", b"saved")
    assert node.stop() == 0
    checkpoint = (node.data / "member/db").read_bytes()
    node.start().write(b"key", b"logged")
    node.kill()
    # This undoes a checkpoint that the server may have made since.
    (node.data / "member/db").write_bytes(checkpoint)


def test_backup_after_a_crash_fails_until_the_log_is_applied(testbed: Testbed, server: Node, file: Path) -> None:
    crash_after_write(server)
    assert_refused(back_up(testbed, server)[0], file)
    (link := testbed.folder / "link").symlink_to(server.data / "member/db")
    for database in (server.data / "member/db", link):
        assert_refused(run(testbed.program, "db", "backup", database, file), file)
    piped = subprocess.run([testbed.program, "db", "backup", server.data, "-"], capture_output=True, timeout=60)
    assert (piped.returncode, piped.stdout) == (1, b"")

    server.start().read(b"key")
    assert server.stop() == 0
    done, _ = back_up(testbed, server)
    assert done.returncode == 0 and "warning" not in done.stderr, done.stderr
    assert read_from_snapshot(testbed, file, b"key") == b"logged"


@pytest.mark.parametrize("flag", [ALLOW_INCOMPLETE, "--skip-damaged"])
def test_flag_accepts_the_loss(testbed: Testbed, server: Node, file: Path, flag: str) -> None:
    crash_after_write(server)
    done, _ = back_up(testbed, server, flags=[flag])
    assert done.returncode == 0 and "It lacks entries" in done.stderr, done.stderr
    assert read_from_snapshot(testbed, file, b"key") == b"saved"


def test_backup_without_a_readable_log_fails(testbed: Testbed, server: Node, file: Path) -> None:
    server.start().write(b"key")
    assert server.stop() == 0
    for segment in (server.data / "member/wal").glob("*.wal"):
        segment.unlink()
    assert_refused(back_up(testbed, server)[0], file)
    done, _ = back_up(testbed, server, flags=[ALLOW_INCOMPLETE])
    assert done.returncode == 0 and "cannot be read" in done.stderr, done.stderr
    assert read_from_snapshot(testbed, file, b"key") == b"1"


def test_stopped_member_of_a_cluster_only_warns(testbed: Testbed, file: Path) -> None:
    _, follower, _ = nodes = testbed.bootstrap(3)
    agreed_history(nodes)
    write_everywhere(nodes, b"key")
    assert follower.stop() == 0
    done, _ = back_up(testbed, follower)
    assert done.returncode == 0 and PEERS in done.stderr, done.stderr
    assert read_from_snapshot(testbed, file, b"key") == b"1"


# snapshot save


def save(node: Node, file: Path, *flags: str) -> subprocess.CompletedProcess[str]:
    return run(node.program.with_name("needletailctl"), "snapshot", "save", file, *endpoint_flags(node), *flags)


def assert_saves_only_with_the_flag(testbed: Testbed, node: Node, file: Path) -> None:
    assert_refused(save(node, file, "--command-timeout=2s"), file)
    done = save(node, file, ALLOW_INCOMPLETE)
    assert done.returncode == 0, done.stderr
    assert read_from_snapshot(testbed, file, b"key") == b"1"


def test_save_at_a_member_that_is_cut_off(testbed: Testbed, file: Path) -> None:
    leader, stale, _ = nodes = testbed.bootstrap(3)
    write_everywhere(nodes, b"key")
    testbed.isolate(stale)
    leader.write(b"key", b"missed")
    assert_saves_only_with_the_flag(testbed, stale, file)
    # etcdctl has no such flag.
    assert stale.retry("maintenance/snapshot").body["blob"]

    testbed.heal()
    wait_for("a complete snapshot", lambda: save(stale, file).returncode == 0)
    assert read_from_snapshot(testbed, file, b"key") == b"missed"


def test_save_at_a_learner(testbed: Testbed, file: Path) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, _ = testbed.bootstrap(2)
    leader.write(b"key")
    learner = add_learner(testbed, leader).start()
    wait_for("the learner to catch up", lambda: learner.read_local(b"key").value)
    assert_saves_only_with_the_flag(testbed, learner, file)


def test_alarms_do_not_prevent_a_save(server: Node, file: Path) -> None:
    member = server.start().write(b"key").body["header"]["member_id"]
    for alarm in ("NOSPACE", "CORRUPT"):
        server.retry("maintenance/alarm", {"action": "ACTIVATE", "memberID": member, "alarm": alarm})
        done = save(server, file)
        assert done.returncode == 0, done.stderr
