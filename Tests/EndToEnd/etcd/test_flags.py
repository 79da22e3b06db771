"""Flags and values that start etcd start Needletail, except those of discovery, the v2 proxy and v2v3."""

import subprocess
from pathlib import Path

import pytest
from harness.calls import call
from harness.grpc import Connection
from harness.launcher import Launcher, setting
from harness.node import Node
from harness.servers import environment

NAMES = [line for line in Path(__file__).with_name("etcd-flags.txt").read_text().splitlines() if line[0] != "#"]
# etcd accepts and ignores these flags of its first releases. Its help does not list them.
OBSOLETE = ["cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force", "max-result-buffer",
            "max-retry-attempts", "peer-election-timeout", "peer-heartbeat-interval", "retry-interval", "snapshot", "v", "vv"]
ZERO_IS_DEFAULT = ["experimental-compaction-batch-limit", "experimental-watch-progress-notify-interval",
                   "experimental-warning-apply-duration", "experimental-snapshot-catchup-entries", "max-concurrent-streams",
                   "self-signed-cert-validity"]
EMPTY_IS_DEFAULT = ["log-level", "metrics", "auto-compaction-mode", "auto-compaction-retention"]
DISCOVERY_OPTIONS = [
    *(f"--discovery-{name}=2s" for name in ("dial-timeout", "request-timeout", "keepalive-time", "keepalive-timeout")),
    *(f"--discovery-{name}=unused" for name in ("cert", "key", "cacert", "user", "password")),
    "--discovery-insecure-transport", "--discovery-insecure-skip-tls-verify=false"]


def assert_serves(node: Node) -> None:
    """A compaction with a batch limit of 0, or a stream limit of 0, would never finish."""
    with Connection(node.ready().port) as connection:
        revisions = [call(connection, "KV.Put", key=b"key", value=value)["header"]["revision"] for value in (b"1", b"2")]
        call(connection, "KV.Compact", revision=revisions[-1], physical=True)
        assert connection.max_streams > 0


@pytest.mark.parametrize("names", [NAMES, OBSOLETE], ids=["current", "obsolete"])
def test_no_flag_of_etcd_is_unknown(programs: Path, names: list[str]) -> None:
    def is_unknown(name: str) -> bool:
        command = [programs / "needletail", f"--{name}=1", "--version"]
        done = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=60)
        return "flag provided but not defined" in done.stderr

    assert [name for name in [*names, "no-such-flag"] if is_unknown(name)] == ["no-such-flag"]


@pytest.mark.parametrize("flags", [
    ["--raft-read-timeout=10s", "--raft-write-timeout", "10s"], DISCOVERY_OPTIONS, ["--log-level=INFO"], ["--log-level=WARN"],
    ["-v=2"], ["-v", "--max-txn-ops=64"], ["--proxy=off", "--discovery="],
], ids=lambda flags: flags[0])
def test_accepted(launcher: Launcher, flags: list[str]) -> None:
    assert_serves(launcher.node().start(*flags))


def start_with(launcher: Launcher, source: str, names: list[str], value: str) -> Node:
    """Passes the value for all these settings in one start."""
    flags, options = zip(*(setting(source, name, value) for name in names), strict=True)
    return launcher.node().start(
        *(flag for some in flags for flag in some), yaml="".join(some.get("yaml", "") for some in options),
        variables={name: text for some in options for name, text in some.get("variables", {}).items()})


@pytest.mark.smoke
@pytest.mark.parametrize("source", ["flag", "variable", "file"])
def test_zero_means_the_default(launcher: Launcher, source: str) -> None:
    assert_serves(start_with(launcher, source, ZERO_IS_DEFAULT, "0"))


@pytest.mark.parametrize("source", ["flag", "file"])
def test_empty_means_the_default(launcher: Launcher, source: str) -> None:
    assert_serves(start_with(launcher, source, EMPTY_IS_DEFAULT, '""' if source == "file" else ""))


def test_empty_data_directory_means_the_default(launcher: Launcher) -> None:
    assert_serves(launcher.node().start("--data-dir="))
    assert [path.name for path in launcher.directory.iterdir()] == ["a.needletail"]


def test_zero_validity_is_rejected_with_auto_tls(launcher: Launcher) -> None:
    node = launcher.node(scheme="https").start("--auto-tls", "--self-signed-cert-validity=0")
    assert node.wait(60) == 1
    assert "validity" in node.output().lower()


def test_name_with_a_slash(launcher: Launcher) -> None:
    node = launcher.node()
    node.settings |= {"name": "zone/a", "initial-cluster": f"zone/a={node.peer_url}"}
    for _ in range(2):
        with Connection(node.start().ready().port) as connection:
            assert [member["name"] for member in call(connection, "Cluster.MemberList")["members"]] == ["zone/a"]
        node.stop()


@pytest.mark.parametrize(("name", "value"), [
    ("discovery", "{url}"), ("discovery-endpoints", "{url}"), ("discovery-token", "token"), ("proxy", "on"),
    ("experimental-enable-v2v3", "/v2")])
def test_unsupported_feature_is_rejected(launcher: Launcher, name: str, value: str) -> None:
    node = launcher.node()
    assert node.start(f"--{name}={value.format(url=node.url)}").exit_status() == 1
    assert f"--{name}" in node.output()
    assert not node.data.exists()
