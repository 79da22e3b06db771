"""Settings that protect data or restrict access take effect, or the server reports that they do not."""

import ssl
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import eventually
from harness.node import Node
from harness.servers import environment
from harness.testbed import STABLE_ELECTIONS, TIMEOUT
from launcher import Launcher, launching, setting


@pytest.fixture
def launcher(programs: Path, tmp_path: Path) -> Iterator[Launcher]:
    with launching(programs, tmp_path) as started:
        yield started


@pytest.fixture(scope="module")
def snapshots(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """One snapshot for each of three members. All have the same revision, and the last has another value."""
    with launching(programs, tmp_path_factory.mktemp("snapshots")) as launcher:
        for value in ("right", "wrong"):
            node = launcher.node(value).start().ready()
            node.ctl("put", "key", value)
            node.ctl("snapshot", "save", value)
        return [launcher.directory / name for name in ("right", "right", "wrong")]


def diverged_cluster(launcher: Launcher, snapshots: list[Path]) -> list[Node]:
    """The last member's origin is unknown, as if its data had diverged later. Otherwise the peer handshake would reject it."""
    nodes = [node.restore(file) for node, file in zip(launcher.cluster(), snapshots, strict=True)]
    (nodes[-1].data / "member/origin").write_bytes(struct.pack("<8sqq", b"NTORIGN1", 0, ~0))
    return nodes


# Feature gates


def test_initial_corrupt_check_gate(launcher: Launcher, snapshots: list[Path]) -> None:
    *intact, diverged = diverged_cluster(launcher, snapshots)
    for node in [node.start(STABLE_ELECTIONS) for node in intact]:
        node.ready()
    starts = [setting(source, "feature-gates", "InitialCorruptCheck=true") for source in ("flag", "variable", "file")]
    starts += [
        (["--feature-gates=LeaseCheckpoint=true, InitialCorruptCheck = 1,"], {}),
        (["--feature-gates=InitialCorruptCheck=true", "--feature-gates=CompactHashCheck=false"], {}),
        (["--feature-gates=AllAlpha=true"], {}),
        (["--feature-gates=AllAlpha=false", "--experimental-initial-corrupt-check"], {}),
    ]
    for flags, options in starts:
        assert diverged.start(*flags, **options).exit_status() == 1, (flags, options)
        assert "inconsisten" in diverged.output()
    diverged.start("--feature-gates=InitialCorruptCheck=false,AllAlpha=true").ready()


def test_compact_hash_check_gate(launcher: Launcher, snapshots: list[Path]) -> None:
    nodes = diverged_cluster(launcher, snapshots)
    for node in nodes:
        node.start("--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=100ms", STABLE_ELECTIONS)
    for node in nodes:
        node.ready()
    nodes[0].ctl("put", "other", "value")
    nodes[0].ctl("compaction", "3")
    assert eventually(lambda: "CORRUPT" in nodes[0].ctl("alarm", "list"), TIMEOUT, 0.1)


@pytest.mark.parametrize("source", ["flag", "variable", "file"])
@pytest.mark.parametrize(("gates", "error"), [
    ("InitialCoruptCheck=true", "unrecognized feature gate: InitialCoruptCheck"),
    ("LeaseCheckpoint=true,initialcorruptcheck=true", "unrecognized feature gate: initialcorruptcheck"),
    ("InitialCorruptCheck", "missing bool value for InitialCorruptCheck"),
    ("CompactHashCheck=yes", "invalid value of CompactHashCheck=yes"),
    ("=true", "unrecognized feature gate"),
])
def test_invalid_gate(launcher: Launcher, source: str, gates: str, error: str) -> None:
    flags, options = setting(source, "feature-gates", gates)
    node = launcher.node().start(*flags, **options)
    assert node.exit_status() == 1
    assert error in node.output()
    assert not node.data.exists()


def test_gate_that_contradicts_its_flag(launcher: Launcher) -> None:
    node = launcher.node().start("--feature-gates=InitialCorruptCheck=false", "--initial-corrupt-check")
    assert node.exit_status() == 1
    assert "contradicts --initial-corrupt-check" in node.output()


def test_gates_without_effect_warn_by_name(launcher: Launcher) -> None:
    differing = ["StopGRPCServiceOnDefrag=true", "SetMemberLocalAddr=true", "LeaseCheckpointPersist=false",
                 "TxnModeWriteWithSharedBuffer=false", "PriorityRequest=true", "FastLeaseKeepAlive=false"]
    gates = ",".join([*differing, "LeaseCheckpoint=true", "InitialCorruptCheck=true"])
    output = launcher.node().start(f"--feature-gates={gates}").ready().output()
    warnings = [line for line in output.splitlines() if "has no effect" in line]
    assert len(warnings) == len(differing)
    for gate in differing:
        assert any(gate.partition("=")[0] in line for line in warnings)


# The JSON gateway


@pytest.mark.parametrize(("source", "name"), [
    ("flag", "enable-grpc-gateway"), ("variable", "enable-grpc-gateway"), ("file", "enable-grpc-gateway"),
    ("file", "Enable-GRPC-Gateway")])
def test_gateway_off(launcher: Launcher, source: str, name: str) -> None:
    flags, options = setting(source, name, "false")
    node = launcher.node().start(*flags, **options).ready()
    for path in ("/v3/kv/put", "/v3beta/kv/put", "/v3alpha/kv/put", "/v3/watch", "/v3/auth/user/list"):
        assert node.request(path, {"key": b"gateway"}) == 404
    for path in ("/health", "/readyz", "/metrics", "/version"):
        assert node.request(path) == 200
    subprocess.run(["etcdctl", "--endpoints", node.url, "--dial-timeout=60s", "--command-timeout=60s", "put", "grpc", "value"],
                   env=environment() | {"ETCDCTL_API": "3"}, check=True, timeout=60)
    assert node.ctl("get", "", "--prefix") == "grpc\nvalue\n"


def test_gateway_on(launcher: Launcher) -> None:
    assert launcher.node().start("--enable-grpc-gateway").ready().request("/v3/kv/put", {"key": b"key"}) == 200


# TLS rules


def test_allowed_common_names_of_clients(launcher: Launcher, certificates: Path) -> None:
    def client(name: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=certificates / "ca.pem")
        context.load_cert_chain(certificates / f"{name}.pem", certificates / f"{name}.key")
        return context

    node = launcher.node(scheme="https")
    node.tls = client("alice")
    section = f"client-transport-security:\n  cert-file: {certificates}/server.pem\n  key-file: {certificates}/server.key\n"
    section += "  allowed-cn: [bob, alice]\n"
    node.start(yaml=section + f"  trusted-ca-file: {certificates}/ca.pem\n").ready()
    node.tls = client("member")
    assert node.request("/health") == 0
    node.stop()
    assert node.start(yaml=section).exit_status() == 1
    assert "--client-cert-allowed-cn needs --trusted-ca-file" in node.output()


@pytest.mark.parametrize("listener", ["given", "default"])
def test_peer_rules_without_tls_warn(launcher: Launcher, listener: str) -> None:
    rules = ["--peer-trusted-ca-file", "--peer-crl-file", "--peer-cert-allowed-cn", "--peer-cert-allowed-hostname"]
    switches = ["--peer-client-cert-auth", "--peer-auto-tls"]
    node = launcher.node()
    if listener == "default":
        del node.settings["listen-peer-urls"]
        # The start fails after the warnings, so the test never binds the default peer port.
        node.settings["initial-cluster-state"] = "invalid"
    node.start(*(f"{rule}=x" for rule in rules), *switches).exit_status()
    for flag in rules + switches:
        assert flag in node.output()


def test_variable_replaced_by_a_file_warns(launcher: Launcher) -> None:
    node = launcher.node().start(yaml="max-txn-ops: 500\n", variables={"ETCD_CLIENT_CERT_AUTH": "true"}).ready()
    assert "ETCD_CLIENT_CERT_AUTH" in node.output()
