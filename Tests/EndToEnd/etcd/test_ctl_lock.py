"""The command of `needletailctl lock` and its descendants run only while the lock is held."""

import os
import pty
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from etcd.test_ctl_against_etcd import read_lines
from harness.launcher import FAST_ELECTIONS, Launcher, launching
from harness.node import Node
from harness.relay import Relay
from harness.servers import environment
from harness.testbed import HOST, TIMEOUT, wait_for

Holder = subprocess.Popen[bytes]
GRACE_SECONDS = 2
LOST = b"the lock was lost"
MEMBERS = ["child", "command", "daemon", "session"]
# Each process prints its name, and runs until its input ends. With the argument `stubborn`, it only reports SIGTERM.
FAMILY = r"""
import os, signal, sys
def live(name):
    if "stubborn" in sys.argv:
        signal.signal(signal.SIGTERM, lambda *_: os.write(1, b"SIGTERM %s\n" % name))
    os.write(1, name + b"\n")
    os.read(0, 1)
    os._exit(0)
if not os.fork():
    live(b"child")
if not os.fork():
    os.setsid()
    if os.fork():
        os._exit(0)
    live(b"daemon")
os.wait()
if not os.fork():
    os.setsid()
    live(b"session")
live(b"command")
"""


@pytest.fixture(scope="module")
def node(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with launching(programs, tmp_path_factory.mktemp("lock")) as launcher:
        yield launcher.node().start(*FAST_ELECTIONS).ready()


@pytest.fixture
def name(tmp_path: Path) -> str:
    """A lock that no other test uses."""
    return str(tmp_path)


def lock_command(node: Node, name: str, *words: str, ttl: int = 600, port: int = 0) -> list[str]:
    return [str(node.program.with_name("needletailctl")), f"--endpoints={HOST}:{port or node.port}", "--dial-timeout=60s",
            "--command-timeout=60s", "lock", f"--ttl={ttl}", name, "--", *words]


@contextmanager
def running(command: list[str], stdin: int = subprocess.PIPE) -> Iterator[Holder]:
    with subprocess.Popen(command, env=environment(), stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as holder:
        try:
            yield holder
        finally:
            holder.kill()


@contextmanager
def family(node: Node, name: str, *words: str, ttl: int = 600, port: int = 0) -> Iterator[Holder]:
    """The holder has a session of its own, as under cron or systemd, however the tests were started."""
    with running(["setsid", *lock_command(node, name, sys.executable, "-ISc", FAMILY, *words, ttl=ttl, port=port)]) as holder:
        assert sorted(read_lines(holder, len(MEMBERS))) == MEMBERS
        yield holder


def outcome(holder: Holder) -> tuple[int, bytes]:
    """The status and the errors. All descendants share the output, so it ends only when the last has exited."""
    assert holder.stdout and holder.stderr
    while read_lines(holder, 1) != [""]:
        pass
    return holder.wait(TIMEOUT), holder.stderr.read()


def keys(node: Node, name: str) -> list[str]:
    return node.ctl("get", "--prefix", "--keys-only", name + "/").split()


def take_away(node: Node, name: str, how: str) -> None:
    (key,) = keys(node, name)
    node.ctl(*(["del", key] if how == "deletion" else ["lease", "revoke", key.rpartition("/")[2]]))


# A lost lock


@pytest.mark.parametrize("how", [pytest.param("revocation", marks=pytest.mark.smoke), "deletion"])
def test_loss_stops_all_descendants(node: Node, name: str, how: str) -> None:
    with family(node, name) as holder:
        take_away(node, name, how)
        status, errors = outcome(holder)
    assert status == 1 and LOST in errors
    assert b"signal: terminated" in errors


@pytest.mark.parametrize("how", ["revocation", "SIGKILL"])
def test_descendants_that_ignore_sigterm_are_killed(node: Node, name: str, how: str) -> None:
    with family(node, name, "stubborn") as holder:
        start = time.monotonic()
        if how == "SIGKILL":
            holder.kill()
        else:
            take_away(node, name, how)
        status, errors = outcome(holder)
    assert time.monotonic() - start >= GRACE_SECONDS
    assert status == (-signal.SIGKILL if how == "SIGKILL" else 1) and b"signal: killed" in errors


def test_killing_the_process_group_stops_descendants_that_have_left_it(node: Node, name: str) -> None:
    with family(node, name) as holder:
        os.killpg(holder.pid, signal.SIGKILL)
        assert outcome(holder)[0] == -signal.SIGKILL


def test_loss_ends_the_wait_after_sigterm(node: Node, name: str) -> None:
    with family(node, name, "stubborn") as holder:
        holder.terminate()
        read_lines(holder, len(MEMBERS))
        take_away(node, name, "deletion")
        status, errors = outcome(holder)
    assert status == 1 and LOST in errors


def test_missing_renewals_stop_the_command(launcher: Launcher, node: Node, name: str) -> None:
    """The three causes share one wait for the TTL."""
    frozen = launcher.node().start(*FAST_ELECTIONS).ready()
    with closing(Relay(node.port)) as relay, family(node, name, ttl=4, port=relay.port) as cut_off:
        relay.cut(True)
        with family(frozen, name, ttl=4) as unanswered:
            frozen.send_signal(signal.SIGSTOP)
            with family(node, name + "-stopped", ttl=4) as stopped:
                stopped.send_signal(signal.SIGSTOP)
                assert stopped.stderr and select.select([stopped.stderr], [], [], TIMEOUT)[0]
                assert b"signal: terminated" in stopped.stderr.readline()
                stopped.send_signal(signal.SIGCONT)
                for holder in (cut_off, unanswered, stopped):
                    status, errors = outcome(holder)
                    assert status == 1 and LOST in errors


@pytest.mark.parametrize("how", ["revocation", "deletion"])
def test_loss_ends_a_lock_without_a_command(node: Node, name: str, how: str) -> None:
    with running(lock_command(node, name)) as holder:
        read_lines(holder, 1)
        take_away(node, name, how)
        assert holder.wait(TIMEOUT) == 1


@pytest.mark.soak
@pytest.mark.alone
def test_late_responses_do_not_extend_the_lock(launcher: Launcher, name: str) -> None:
    """The server's TTL begins when a renewal arrives. Counted from the response, the command would run for 7 s or more."""
    node = launcher.node().start().ready()
    with closing(Relay(node.port)) as relay, family(node, name, ttl=6, port=relay.port) as holder:
        relay.response_delay = 3
        time.sleep(7)
        assert holder.poll() is None
        node.send_signal(signal.SIGSTOP)
        start = time.monotonic()
        assert outcome(holder)[0] == 1
        assert time.monotonic() - start < 6.5


# A lock that is held


@pytest.mark.soak
@pytest.mark.alone
def test_healthy_command_outlives_many_ttls(node: Node, name: str) -> None:
    with running(lock_command(node, name, "sleep", "60", ttl=2)) as holder:
        assert outcome(holder) == (0, b"")


def test_sigterm_is_passed_on_and_the_lock_is_held_until_all_have_exited(node: Node, name: str) -> None:
    with family(node, name, "stubborn") as holder:
        holder.terminate()
        assert sorted(read_lines(holder, len(MEMBERS))) == [f"SIGTERM {member}" for member in MEMBERS]
        assert holder.stdin
        # Each byte ends one process.
        holder.stdin.write(b"x" * (len(MEMBERS) - 1))
        with pytest.raises(subprocess.TimeoutExpired):
            holder.wait(GRACE_SECONDS + 0.5)
        assert keys(node, name)
        holder.stdin.write(b"x")
        assert outcome(holder) == (0, b"")
    assert not keys(node, name)


def test_sigterm_ends_the_command_and_releases_the_lock(node: Node, name: str) -> None:
    with family(node, name) as holder:
        holder.terminate()
        assert outcome(holder)[0] == 128 + signal.SIGTERM
    assert not keys(node, name)


def test_interrupted_waiter_never_runs_its_command(node: Node, name: str) -> None:
    with family(node, name):
        for number in (signal.SIGTERM, signal.SIGKILL):
            with running(lock_command(node, name, "echo", "ran")) as waiter:
                wait_for("the waiter's key", lambda: len(keys(node, name)) == 2)
                waiter.send_signal(number)
                assert waiter.communicate(timeout=TIMEOUT)[0] == b""
                assert waiter.returncode != 0
            assert len(keys(node, name)) == (1 if number == signal.SIGTERM else 2)


@pytest.mark.parametrize(("words", "status", "error"), [
    (["true"], 0, b""), (["sh", "-c", "exit 7"], 7, b"exit status 7"), (["sh", "-c", "kill -KILL $$"], 137, b"signal: killed"),
    (["no-such-program"], 1, b"not found"), (["/"], 1, b"permission denied"),
], ids=["success", "failure", "signal", "missing", "directory"])
def test_exit_status(node: Node, name: str, words: list[str], status: int, error: bytes) -> None:
    with running(lock_command(node, name, *words)) as holder:
        found, errors = outcome(holder)
    assert found == status and error in errors and errors.count(b"\n") == (status != 0)
    assert not keys(node, name)


def test_command_that_ends_by_itself_may_leave_a_process(node: Node, name: str) -> None:
    with running(lock_command(node, name, "sh", "-c", "exec 3<&0; cat <&3 &")) as holder:
        assert holder.wait(TIMEOUT) == 0
        assert holder.communicate(b"alive", TIMEOUT) == (b"alive", b"")


def test_command_that_is_killed_leaves_none(node: Node, name: str) -> None:
    with running(lock_command(node, name, "sh", "-c", "exec 3<&0; cat <&3 & kill -KILL $$")) as holder:
        assert outcome(holder)[0] == 128 + signal.SIGKILL


@pytest.mark.parametrize("is_ignored", [False, True], ids=["default", "ignored"])
def test_terminal_input_and_ctrl_c(node: Node, name: str, is_ignored: bool) -> None:
    script = ("trap '' INT; " if is_ignored else "") + 'read line; echo "$line"; read line; echo "$line"'
    controller, terminal = pty.openpty()
    with open(controller, "wb", buffering=0) as keyboard, open(terminal, "rb"):
        with running(["setsid", "--ctty", *lock_command(node, name, "sh", "-c", script)], terminal) as holder:
            keyboard.write(b"first\n")
            assert read_lines(holder, 1) == ["first"]
            keyboard.write(b"\x03second\n")
            assert read_lines(holder, 1) == ["second" if is_ignored else ""]
            assert outcome(holder)[0] == (0 if is_ignored else 128 + signal.SIGINT)
    assert not keys(node, name)
