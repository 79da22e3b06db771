"""As a container's first process, a command receives only the signals that it handles."""

import os
import pty
import signal
import subprocess
import termios
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from etcd.test_ctl_against_etcd import read_lines
from harness.launcher import Launcher
from harness.servers import environment
from harness.testbed import TIMEOUT, wait_for

pytestmark = pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=lambda number: number.name)


@contextmanager
def as_init(*command: str | Path, stdin: int = subprocess.PIPE) -> Iterator[subprocess.Popen[bytes]]:
    unshare = ["unshare", "--pid", "--kill-child"]
    if (probe := subprocess.run([*unshare, "true"], capture_output=True, text=True)).returncode:
        pytest.skip(f"cannot create a PID namespace: {probe.stderr}")
    with subprocess.Popen([*unshare, *command], env=environment(), stdin=stdin, stdout=subprocess.PIPE, bufsize=0) as parent:
        try:
            yield parent
        finally:
            parent.kill()


def status_after(parent: subprocess.Popen[bytes], number: int) -> int:
    os.kill(int(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text()), number)
    return parent.wait(TIMEOUT)


def test_watch_exits(launcher: Launcher, number: int) -> None:
    node = launcher.node().start().ready()
    node.ctl("put", "key", "value")
    with as_init(launcher.programs / "needletailctl", f"--endpoints={node.url}", "watch", "--rev=1", "key") as parent:
        read_lines(parent, 3)
        assert status_after(parent, number) == 128 + number


def test_lock_is_released(launcher: Launcher, number: int) -> None:
    node = launcher.node().start().ready()
    with as_init(launcher.programs / "needletailctl", f"--endpoints={node.url}", "lock", "--ttl=600", "name") as parent:
        read_lines(parent, 1)
        assert status_after(parent, number) == 0
    assert node.ctl("get", "--prefix", "name") == ""


def test_password_prompt_exits_and_restores_the_terminal(launcher: Launcher, number: int) -> None:
    controller, terminal = pty.openpty()
    for descriptor in (controller, terminal):
        launcher.cleanup.callback(os.close, descriptor)

    def echoes() -> bool:
        return bool(termios.tcgetattr(terminal)[3] & termios.ECHO)

    command = [launcher.programs / "needletailctl", f"--endpoints={launcher.node().url}", "--user=root", "get", "key"]
    with as_init(*command, stdin=terminal) as parent:
        wait_for("the prompt", lambda: not echoes())
        assert status_after(parent, number) == 128 + number
    assert echoes()


def test_import_exits_and_removes_its_file(launcher: Launcher, number: int) -> None:
    with as_init(launcher.programs / "needletail", "db", "import", launcher.directory / "new.ntdb") as parent:
        assert parent.stdin
        parent.stdin.write(b"VERSION=3\nformat=print\ntype=btree\nHEADER=END\n key\n value\n")
        wait_for("the temporary file", lambda: any(launcher.directory.glob("*.importing-1")))
        assert status_after(parent, number) == 128 + number
    assert not any(launcher.directory.glob("*.importing-1"))
