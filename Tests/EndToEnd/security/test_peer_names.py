"""Members find and authenticate each other by the DNS names, and at the URLs, that work with etcd."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from harness import eventually
from harness.certificates import CA
from harness.dns import A, PTR, SEARCH_DOMAIN, Network, private_network
from harness.launcher import FAST_ELECTIONS, Launcher
from harness.node import Node
from harness.testbed import during, wait_for
from harness.users import Caller

# Release 0.2.0 remembered a failed lookup for 60 s, so a longer wait would hide that fault.
QUORUM_SECONDS = 40


@pytest.fixture
def network(launcher: Launcher) -> Iterator[Network]:
    with ExitStack() as stack:
        try:
            created = stack.enter_context(private_network(launcher.directory))
        except PermissionError as error:
            pytest.skip(f"cannot create a private network: {error}")
        yield created


def start(network: Network, node: Node, *flags: str) -> Node:
    node.wrapper = network.wrapper
    return node.start(*FAST_ELECTIONS, *flags)


def is_healthy(node: Node, seconds: int = 1) -> bool:
    assert node.alive(), node.output()
    command = [*node.wrapper, "curl", "--silent", "--fail", "--noproxy", "*", "--max-time", str(seconds), f"{node.url}/health"]
    return subprocess.run(command, capture_output=True).returncode == 0


def assert_quorum(node: Node) -> None:
    assert eventually(lambda: is_healthy(node, 10), QUORUM_SECONDS, 0.2), node.output()


def start_tls_pair(launcher: Launcher, network: Network, ca: CA, host: str, certified: str) -> Node:
    """Starts two members at `host` with mutual TLS and a certificate for the name `certified`. Returns the first."""
    network.add_host(host)
    flags = ca.peer_flags(ca.issue("peer", f"subjectAltName=DNS:{certified}"))
    return [start(network, node, *flags) for node in launcher.cluster("ab", f"https://{host}:{{port}}")][0]


@pytest.mark.parametrize(("host", "certified", "reverse_names"), [
    pytest.param("m.svc.test", "*.svc.test", ["m.svc.test"], id="guard-wildcard"),
    pytest.param("m.svc.test", "*.svc.test", ["m.other.test", "m.svc.test"], id="second-ptr-record"),
    pytest.param("m.svc.test", "*.svc.test", ["a.other.test", "m.svc.test", "z.other.test"], id="middle-ptr-record"),
    pytest.param("m.db", "*.db", ["m.db"], id="short-wildcard"),
    pytest.param("m.svc.test.", "m.svc.test", ["m.svc.test"], id="trailing-dot"),
    pytest.param("m.db.", "*.db", ["m.db"], id="trailing-dot-and-wildcard"),
])
def test_certificate_matches(launcher: Launcher, network: Network, ca: CA, host: str, certified: str, reverse_names: list[str]) -> None:
    network.set_reverse_names(*reverse_names)
    assert_quorum(start_tls_pair(launcher, network, ca, host, certified))


@pytest.mark.parametrize(("host", "certified", "reverse_names", "lookup"), [
    pytest.param("m.svc.test", "*.svc.test", ["m.other.test", "m.notsvc.test"], PTR, id="other-ptr-records"),
    pytest.param("a.m.db", "*.db", ["m.db"], A, id="wildcard-for-two-labels"),
    pytest.param("m.notdb.", "*.db", ["m.db"], A, id="other-suffix"),
])
def test_guard_certificate_does_not_match(
    launcher: Launcher, network: Network, ca: CA, host: str, certified: str, reverse_names: list[str], lookup: int
) -> None:
    network.set_reverse_names(*reverse_names)
    node = start_tls_pair(launcher, network, ca, host, certified)
    wait_for("an attempt to connect", lambda: lookup in network.queries)
    for _ in during(2):
        assert not is_healthy(node)


@pytest.mark.parametrize("before", [[], ["m.other.test"]], ids=["missing", "stale"])
def test_ptr_record_appears_late(launcher: Launcher, network: Network, ca: CA, before: list[str]) -> None:
    """Kubernetes publishes the records of a pod some time after the pod has started."""
    if before:
        network.set_reverse_names(*before)
    node = start_tls_pair(launcher, network, ca, "m.svc.test", "*.svc.test")
    wait_for("both members to reject each other", lambda: network.queries.count(PTR) >= 2)
    assert not is_healthy(node)
    network.set_reverse_names("m.svc.test")
    assert_quorum(node)


@pytest.mark.parametrize(("listed", "advertised"), [
    ("m.svc.test", "127.0.0.1"), ("127.0.0.1", "m.svc.test"), ("m.svc.test", "alias.svc.test")])
def test_peer_urls_are_compared_by_address(launcher: Launcher, network: Network, listed: str, advertised: str) -> None:
    for host in ("m.svc.test", "alias.svc.test"):
        network.add_host(host)
    nodes = launcher.cluster("ab", f"http://{listed}:{{port}}")
    for node in nodes:
        start(network, node, f"--initial-advertise-peer-urls=http://{advertised}:{node.peer_port}")
    assert_quorum(nodes[0])


def test_joiner_compares_peer_urls_by_address(launcher: Launcher, network: Network) -> None:
    network.add_host("m.svc.test")
    founder, joiner = launcher.cluster("ab", "http://m.svc.test:{port}")
    address = f"http://127.0.0.1:{founder.peer_port}"
    assert_quorum(start(network, founder, f"--initial-cluster=a={address}", f"--initial-advertise-peer-urls={address}"))
    add = ["member", "add", "b", f"--peer-urls=http://127.0.0.1:{joiner.peer_port}", "--dial-timeout=60s", "--command-timeout=60s"]
    subprocess.run([*network.wrapper, launcher.programs / "needletailctl", f"--endpoints={founder.url}", *add], check=True, timeout=120)
    assert_quorum(start(network, joiner, "--initial-cluster-state=existing"))


@pytest.mark.parametrize(("address", "port_offset"), [("127.0.0.3", 0), ("127.0.0.1", 1)], ids=["address", "port"])
def test_guard_different_peer_urls_are_rejected(launcher: Launcher, network: Network, address: str, port_offset: int) -> None:
    network.add_host("m.svc.test", address)
    (node,) = launcher.cluster("a")
    start(network, node, f"--initial-cluster=a=http://m.svc.test:{node.peer_port + port_offset}")
    assert node.wait(60) == 1
    assert "--initial-advertise-peer-urls" in node.output()


@pytest.mark.parametrize("domain", [f"db.{SEARCH_DOMAIN}", "db"], ids=["absolute", "search-list"])
def test_srv_discovery(launcher: Launcher, network: Network, domain: str) -> None:
    host = f"m.db.{SEARCH_DOMAIN}"
    network.add_host(host)
    nodes = launcher.cluster("ab", f"http://{host}:{{port}}")
    for node in nodes:
        network.add_service(f"_etcd-server._tcp.db.{SEARCH_DOMAIN}", host, node.peer_port)
        del node.settings["initial-cluster"]
    assert_quorum([start(network, node, f"--discovery-srv={domain}") for node in nodes][0])


@pytest.mark.parametrize("scheme", ["unix", "unixs"])
def test_unix_peer_urls(launcher: Launcher, scheme: str) -> None:
    """The host and port of such a URL are the name of a socket in the working directory."""
    nodes = launcher.cluster("ab", f"{scheme}://127.0.0.1:{{port}}")
    flags = [*FAST_ELECTIONS, *(["--peer-auto-tls"] if scheme == "unixs" else [])]
    first, second = [node.ready() for node in [node.start(*flags) for node in nodes]]
    assert (launcher.directory / f"127.0.0.1:{first.peer_port}").is_socket()
    wait_for("a write", lambda: Caller(first.port).error("kv/put", key=b"key") is None)
    # A killed member leaves its socket file behind.
    second.kill()
    second.start(*flags).ready()
    wait_for("the key", lambda: Caller(second.port).ask("kv/range", key=b"key").get("kvs"))
