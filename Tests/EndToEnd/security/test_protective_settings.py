"""Settings that protect data or restrict access take effect, or the server reports that they do not."""

import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import eventually
from harness.launcher import Launcher, launching, setting
from harness.namespaces import private_network
from harness.node import Node
from harness.servers import environment
from harness.testbed import STABLE_ELECTIONS, TIMEOUT

# With the default check, a member that differs soon stops being healthy.
NO_DEFAULT_CHECK = "--corrupt-check-time=0"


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
    nodes = [node.restore(file, "--bump-revision=0") for node, file in zip(launcher.cluster(), snapshots, strict=True)]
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
    diverged.start("--feature-gates=InitialCorruptCheck=false,AllAlpha=true", NO_DEFAULT_CHECK).ready()


def test_compact_hash_check_gate(launcher: Launcher, snapshots: list[Path]) -> None:
    nodes = diverged_cluster(launcher, snapshots)
    for node in nodes:
        node.start("--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=100ms", NO_DEFAULT_CHECK, STABLE_ELECTIONS)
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
    node = launcher.node().start(yaml="max-txn-ops: 500\n", variables={"ETCD_TRUSTED_CA_FILE": "ca.pem"}).ready()
    assert "ETCD_TRUSTED_CA_FILE" in node.output()


# Restrictions that would be ignored

CLIENT_RESTRICTIONS = {"client-cert-auth": "true", "client-crl-file": "a.crl", "client-cert-allowed-hostname": "a", "client-cert-allowed-cn": "a"}
PEER_RESTRICTIONS = {"peer-client-cert-auth": "true", "peer-crl-file": "a.crl", "peer-cert-allowed-hostname": "a", "peer-cert-allowed-cn": "a"}
RESTRICTIONS = CLIENT_RESTRICTIONS | PEER_RESTRICTIONS
ANY_SETTING = "max-txn-ops: 500\n"


def assert_objects(node: Node, setting_name: str) -> None:
    assert node.exit_status() == 1, node.output()
    assert f"{setting_name} would be ignored" in node.output()


def variable(name: str) -> str:
    return "ETCD_" + name.upper().replace("-", "_")


def tls_section(side: str, certificates: Path) -> str:
    """Further keys may follow."""
    return (f"{side}-transport-security:\n  cert-file: {certificates}/member.pem\n  key-file: {certificates}/member.key\n"
            f"  trusted-ca-file: {certificates}/ca.pem\n")


def secure_node(launcher: Launcher, certificates: Path) -> Node:
    node = launcher.node(scheme="https", peer_scheme="https")
    node.tls = ssl.create_default_context(cafile=certificates / "ca.pem")
    node.tls.load_cert_chain(certificates / "alice.pem", certificates / "alice.key")
    return node


@pytest.mark.parametrize("source", ["flag", "variable", "file"])
@pytest.mark.parametrize("name", RESTRICTIONS)
def test_restriction_without_tls_stops_the_start(launcher: Launcher, source: str, name: str) -> None:
    flags, options = setting(source, name, RESTRICTIONS[name])
    assert_objects(launcher.node().start(*flags, **options), f"--{name}")


@pytest.mark.parametrize("side", ["client", "peer"])
def test_security_section_without_tls_stops_the_start(launcher: Launcher, certificates: Path, side: str) -> None:
    assert_objects(launcher.node().start(yaml=tls_section(side, certificates) + "  client-cert-auth: true\n"), "client-cert-auth")


@pytest.mark.parametrize(("listener", "starts"), [("metrics", False), ("client", True), ("client-http", True)])
def test_restriction_needs_one_client_url_with_tls(launcher: Launcher, certificates: Path, listener: str, starts: bool) -> None:
    node, secure = launcher.node(), secure_node(launcher, certificates)
    flag = f"listen-{listener}-urls"
    node.settings[flag] = ",".join(filter(None, [node.settings.get(flag), secure.url]))
    node.start(yaml=tls_section("client", certificates) + "  client-cert-auth: true\n")
    assert eventually(lambda: not node.alive() or secure.request("/health") == 200, TIMEOUT)
    assert (node.alive(), "would be ignored" in node.output()) == (starts, not starts)


@pytest.mark.parametrize("name", RESTRICTIONS)
def test_restriction_beside_a_file_stops_the_start(launcher: Launcher, certificates: Path, name: str) -> None:
    node, value = secure_node(launcher, certificates), RESTRICTIONS[name]
    yaml = tls_section("client", certificates) + tls_section("peer", certificates)
    assert_objects(node.start(f"--{name}={value}", yaml=yaml), f"--{name}")
    assert_objects(node.start(variables={variable(name): value}, yaml=yaml), variable(name))
    for misspelled in (name.replace("-", "_"), name.replace("-", ""), variable(name).lower()):
        assert_objects(node.start(yaml=f"{yaml}{misspelled}: {value}\n"), misspelled)


def test_restriction_beside_a_file_must_be_repeated_exactly(launcher: Launcher, certificates: Path) -> None:
    node = secure_node(launcher, certificates)
    yaml = "".join(tls_section(side, certificates) + "  client-cert-auth: true\n  allowed-cn: [alice, bob]\n" for side in ("client", "peer"))
    for flag in ("--client-cert-allowed-cn", "--peer-cert-allowed-cn"):
        assert_objects(node.start(f"{flag}=alice", yaml=yaml), flag)
    node.start("--client-cert-auth", "--client-cert-allowed-cn=bob,alice", yaml=yaml,
               variables={"ETCD_PEER_CLIENT_CERT_AUTH": "1", "ETCD_PEER_CERT_ALLOWED_CN": "alice,bob"}).ready()


@pytest.mark.parametrize("side", ["client", "peer"])
@pytest.mark.parametrize(("yaml", "key"), [
    ("{side}-transport-security:\n  client_cert_auth: true\n", "client_cert_auth"),
    ("{side}-transport-security:\n  crl: a.crl\n", "crl"),
    ("{side}-transport-security:\n  allowed-names: [a]\n", "allowed-names"),
    ("{side}-transport-security:\n  rules:\n    client-cert-auth: true\n", "rules"),
    ("{side}_transport_security:\n  client-cert-auth: true\n", "_transport_security"),
    ("{side}-transport-security:\n  - client-cert-auth: true\n", "-transport-security"),
    ("{side}-transport-security: client-cert-auth\n", "-transport-security"),
], ids=["underscores", "text", "list", "mapping", "misspelled section", "section is a list", "section is text"])
def test_unknown_security_key_stops_the_start(launcher: Launcher, side: str, yaml: str, key: str) -> None:
    assert_objects(launcher.node().start(yaml=yaml.format(side=side)), key)


def test_false_and_empty_restrictions_are_accepted(launcher: Launcher) -> None:
    off = {name: "false" if value == "true" else "" for name, value in RESTRICTIONS.items()}
    flags = [f"--{name}={value}" for name, value in off.items()]
    node = launcher.node().start(*flags).ready()
    node.stop()
    keys = "  client-cert-auth: false\n  allowed-cn: []\n  client_cert_auth: no\n  crl:\n  names: ''\n"
    yaml = f"client-transport-security:\n{keys}peer-transport-security:\n{keys}client_cert_auth: false\nno-such-key: true\n"
    node.start(*flags, yaml=yaml, variables={variable(name): value for name, value in off.items()}).ready()


def test_peer_restriction_counts_only_with_a_peer_port(launcher: Launcher) -> None:
    node = launcher.node()
    del node.settings["listen-peer-urls"]
    with private_network():
        assert_objects(node.start("--peer-client-cert-auth"), "--peer-client-cert-auth")
        with socket.create_server(("127.0.0.1", 2380)):
            node.start("--peer-client-cert-auth").ready()


def test_ignored_data_directory_stops_the_start(launcher: Launcher) -> None:
    node = launcher.node()
    directory = node.settings.pop("data-dir")
    assert_objects(node.start(f"--data-dir={directory}", yaml=ANY_SETTING), "--data-dir")
    assert_objects(node.start(f"--data-dir={directory}", yaml="data-dir: other\n"), "--data-dir")
    assert_objects(node.start(variables={"ETCD_DATA_DIR": directory}, yaml=ANY_SETTING), "ETCD_DATA_DIR")
    assert_objects(node.start(yaml=f"data_dir: {directory}\n"), "data_dir")
    assert not list(launcher.directory.iterdir())


def test_data_directory_of_the_file_is_accepted(launcher: Launcher) -> None:
    node = launcher.node()
    node.start(f"--data-dir={node.directory}", yaml=ANY_SETTING).ready().write(b"key")
    node.stop()
    # A service's unit sets the variable.
    assert node.start(variables={"ETCD_DATA_DIR": "other"}, yaml=ANY_SETTING).ready().read(b"key") == b"1"


# Logs


def test_log_file_is_closed_to_other_users(launcher: Launcher) -> None:
    launcher.node().start("--log-outputs=server.log", wrapper=["sh", "-c", 'umask 0; exec "$@"', "sh"]).ready()
    assert (launcher.directory / "server.log").stat().st_mode & 0o777 == 0o640
