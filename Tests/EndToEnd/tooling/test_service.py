"""The systemd unit, and a restore by root for a server that runs as another user."""

import os
import re
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.certificates import CA, LOOPBACK
from harness.launcher import Launcher, etcd
from harness.servers import ROOT

USER, GROUP = 61001, 61002
UNIT = Path(ROOT, "packaging/needletail.service").read_text()


@pytest.fixture
def public() -> Iterator[Path]:
    """Root's directory that other users can enter, unlike `tmp_path`."""
    if os.geteuid():
        pytest.skip("changing a file's owner needs root")
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        yield Path(directory)


def service_directory(path: Path) -> Path:
    path.mkdir(0o700)
    os.chown(path, USER, GROUP)
    return path


def owners(directory: Path) -> set[tuple[int, int]]:
    return {(path.lstat().st_uid, path.lstat().st_gid) for path in [directory, *directory.rglob("*")]}


def snapshot(launcher: Launcher, program: str = "") -> str:
    node = launcher.node("source").start("--heartbeat-interval=10", "--election-timeout=100", program=program).ready()
    node.ctl("put", "key", "value")
    node.ctl("snapshot", "save", "snapshot")
    return "snapshot"


@pytest.mark.parametrize(("source", "data", "wal"), [
    ("needletail", "state/data", ""), ("etcd", "state/data", ""), ("needletail", "state", ""), ("needletail", "state/a/b/", ""),
    ("needletail", "state/data", "disk/member/wal"), ("etcd", "state/data", "state/data/wal")])
def test_server_starts_after_a_restore_by_root(launcher: Launcher, public: Path, source: str, data: str, wal: str) -> None:
    state, node = service_directory(public / "state"), launcher.node()
    node.settings["data-dir"] = f"{public}/{data}"
    file = snapshot(launcher, etcd() if source == "etcd" else "")
    node.ctl("snapshot", "restore", file, f"--data-dir={public}/{data}", *([f"--wal-dir={public / wal}"] if wal else []))
    assert owners(state) == {(USER, GROUP)}
    assert public.stat().st_uid == 0
    node.wrapper = ["setpriv", f"--reuid={USER}", f"--regid={GROUP}", "--clear-groups"]
    node.start(program=str(shutil.copy(launcher.programs / "needletail", public))).ready()
    node.ctl("put", "other", "value")
    assert node.ctl("get", "key") == "key\nvalue\n"


def test_restore_into_roots_directory_stays_roots(launcher: Launcher, public: Path) -> None:
    data = service_directory(public / "state") / "data"
    data.mkdir()
    assert launcher.ctl("snapshot", "restore", snapshot(launcher), f"--data-dir={data}").returncode == 0
    assert owners(data) == {(0, 0)}


def test_unit_takes_over_roots_files(public: Path) -> None:
    state, outside = service_directory(public / "private"), public / "outside"
    (public / "needletail").symlink_to(state)
    outside.mkdir()
    (state / "data").mkdir()
    (state / "data/db").touch()
    (state / "data/link").symlink_to(outside)
    command, = re.findall(r"^ExecStartPre=[-+]*(.*)", UNIT, re.M)
    subprocess.run(shlex.split(command.replace("%S", str(public))), check=True)
    assert owners(state) == {(USER, GROUP)}
    assert owners(outside) == {(0, 0)}


@pytest.fixture
def units(public: Path) -> Path:
    """The enabled unit, with the drop-in files of the manual."""
    (public / "needletail").symlink_to("/bin/true")
    (public / "needletail.service").write_text(UNIT.replace("@BIN@", str(public)))
    for name in ("multi-user.target.wants", "needletail.service.d"):
        (public / name).mkdir()
    (public / "multi-user.target.wants/needletail.service").symlink_to("../needletail.service")
    for number, text in enumerate(re.findall(r"^```ini\n(.*?)^```", Path(ROOT, "docs/operate/configuration.md").read_text(), re.M | re.S)):
        (public / f"needletail.service.d/{number}.conf").write_text(text)
    return public


def test_unit_is_valid(units: Path) -> None:
    done = subprocess.run(["systemd-analyze", "verify", "--man=no", units / "needletail.service"], capture_output=True, text=True)
    # systemd's own groups can have calls that are newer than libseccomp.
    complaints = re.sub(r".*Failed to parse system call, ignoring: (?!mincore|cachestat).*", "", done.stderr)
    assert done.returncode == 0 and "needletail" not in complaints, done.stderr


def test_boot_does_not_wait_and_restarts_have_no_limit(units: Path) -> None:
    # This mode only prints the units of a boot.
    dump = subprocess.check_output(["/lib/systemd/systemd", "--test", "--system", "--unit=multi-user.target", "--no-pager"],
                                   env={"SYSTEMD_UNIT_PATH": f"{units}:", "HOME": str(units)}, user=USER, text=True)
    unit = dump.partition("-> Unit needletail.service:")[2].partition("-> Unit ")[0]
    assert "WantedBy: multi-user.target" in unit and "Before: multi-user.target" not in unit
    for line in ("After: basic.target", "After: network-online.target", "Conflicts: shutdown.target", "Before: shutdown.target"):
        assert line in unit
    assert "RestartSec: 5s" in unit and "\nStartLimitIntervalSec=0\n" in UNIT


def test_credential_causes_no_warning(launcher: Launcher, tmp_path: Path) -> None:
    """The ACL of a credential shows as mode 440."""
    ca = CA(tmp_path / "credentials")
    pair = ca.issue("server", LOOPBACK)
    pair.key.chmod(0o440)
    for name, variables in (("a", {}), ("b", {"CREDENTIALS_DIRECTORY": str(ca.directory)})):
        node = launcher.node(name, scheme="https")
        node.tls = ca.client()
        node.start(*pair.flags(), variables=variables).ready()
        assert ("can read the private key" in node.output()) == (not variables)
