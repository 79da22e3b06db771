"""make-mirror secures the connections to its two clusters separately."""

import subprocess
from pathlib import Path

import pytest
from harness.certificates import CA, LOOPBACK
from harness.launcher import Launcher
from harness.node import Node
from harness.servers import environment
from harness.testbed import wait_for


def start(launcher: Launcher, name: str, ca: CA | None) -> Node:
    """With a CA, the member requires TLS and a client certificate."""
    if not ca:
        return launcher.node(name).start().ready()
    node, pair = launcher.node(name, scheme="https"), ca.issue(name, LOOPBACK)
    node.tls = ca.client(pair)
    return node.start(*pair.flags(), f"--trusted-ca-file={ca.certificate}", "--client-cert-auth").ready()


def tls_flags(ca: CA, prefix: str = "") -> list[str]:
    pair = ca.issue(f"{prefix}client")
    return [f"--{prefix}cacert={ca.certificate}", f"--{prefix}cert={pair.certificate}", f"--{prefix}key={pair.key}"]


def assert_mirrors(source: Node, destination: Node, *flags: str) -> None:
    assert source.request("/v3/kv/put", {"key": b"key"}) == 200
    command = [source.program.with_name("needletailctl"), f"--endpoints=127.0.0.1:{source.port}", "--dial-timeout=10s",
               "--command-timeout=30s", "make-mirror", f"127.0.0.1:{destination.port}", *flags]
    with subprocess.Popen(command, env=environment()) as mirror:
        try:
            # Revision 2 exists only after the first write.
            wait_for("the copy", lambda: mirror.poll() is not None or destination.request("/v3/kv/range", {"key": b"key", "revision": 2}) == 200)
            assert mirror.poll() is None
        finally:
            mirror.kill()


def test_global_flags_apply_to_both(launcher: Launcher, ca: CA) -> None:
    assert_mirrors(start(launcher, "a", ca), start(launcher, "b", ca), *tls_flags(ca))


def test_plaintext_destination_of_a_secure_source(launcher: Launcher, ca: CA) -> None:
    assert_mirrors(start(launcher, "a", ca), start(launcher, "b", None), *tls_flags(ca), "--dest-insecure-transport")


def test_destination_with_its_own_ca(launcher: Launcher, ca: CA, tmp_path: Path) -> None:
    other = CA(tmp_path / "other")
    assert_mirrors(start(launcher, "a", ca), start(launcher, "b", other), *tls_flags(ca), *tls_flags(other, "dest-"))


def test_forbidden_plaintext_sends_nothing(launcher: Launcher) -> None:
    source, destination = start(launcher, "a", None), start(launcher, "b", None)
    source.ctl("put", "key", "secret")
    done = launcher.ctl(f"--endpoints={source.url}", "make-mirror", f"127.0.0.1:{destination.port}", "--dest-insecure-transport=false")
    assert done.returncode != 0
    assert destination.ctl("get", "key") == ""


@pytest.mark.parametrize("flag", ["--dest-cert=file", "--dest-key=file", "--dest-cacert=", "--dest-cacert=missing"])
def test_invalid_destination_files(launcher: Launcher, flag: str) -> None:
    source, destination = launcher.node("a"), launcher.node("b")
    done = launcher.ctl(f"--endpoints={source.url}", "make-mirror", destination.url, flag)
    assert done.returncode == 128 and flag.partition("=")[0] in done.stderr
