"""What systemd, container start scripts and health checks observe."""

import secrets
import select
import socket
from collections.abc import Iterator

import pytest
from harness.launcher import FAST_ELECTIONS, Launcher
from harness.testbed import during, wait_for
from harness.users import Caller


class Systemd:
    """The notification socket of a unit with Type=notify."""

    def __init__(self, listener: socket.socket, address: str) -> None:
        self.listener, self.variables = listener, {"NOTIFY_SOCKET": address}
        listener.bind("\0" + address[1:] if address.startswith("@") else address)

    def is_notified(self) -> bool:
        """Whether READY=1 has arrived since the last call that returned true."""
        while select.select([self.listener], [], [], 0)[0]:
            if b"READY=1" in self.listener.recv(4096).split(b"\n"):
                return True
        return False


@pytest.fixture
def systemd(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Systemd]:
    # The path of a socket has at most 107 bytes, which `tmp_path` can exceed.
    is_path = getattr(request, "param", "") == "path"
    address = str(tmp_path_factory.mktemp("n") / "notify") if is_path else f"@needletail-test-{secrets.token_hex(8)}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        yield Systemd(listener, address)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize("systemd", ["path", "abstract"], indirect=True)
def test_ready_notification(launcher: Launcher, systemd: Systemd) -> None:
    node = launcher.node().start(variables=systemd.variables)
    wait_for("READY=1", systemd.is_notified)
    # Units that are ordered after this one send their first request at once.
    Caller(node.port).do("kv/put", key=b"key")


def test_not_ready_before_a_quorum_exists(launcher: Launcher, systemd: Systemd) -> None:
    first, second = launcher.cluster("ab")
    for start in ("bootstrap", "restart"):
        first.start(*FAST_ELECTIONS, variables=systemd.variables)
        wait_for("the peer listener", lambda: is_listening(first.peer_port))
        for _ in during(1.5):
            assert not systemd.is_notified(), start
        second.start(*FAST_ELECTIONS)
        wait_for(f"READY=1 after the {start}", systemd.is_notified)
        for node in (first, second):
            node.ready()
        for node in (first, second):
            node.kill()


@pytest.mark.parametrize("name", ["missing", "x" * 200], ids=["missing", "too-long"])
def test_unusable_notification_socket_does_not_stop_the_server(launcher: Launcher, name: str) -> None:
    node = launcher.node().start(variables={"NOTIFY_SOCKET": str(launcher.directory / name)}).ready()
    for _ in during(0.3):
        Caller(node.port).do("kv/put", key=b"key")


def test_peer_connection_is_logged_in_the_words_of_etcd(launcher: Launcher) -> None:
    """Start scripts of container images wait for this text without a timeout."""
    line = "established TCP streaming connection with remote peer"
    nodes = [node.start(*FAST_ELECTIONS) for node in launcher.cluster("ab")]
    wait_for("the line in both logs", lambda: all(line in node.output() for node in nodes))


def test_nospace_alarm_fails_health_but_not_readiness(launcher: Launcher) -> None:
    node = launcher.node().start("--quota-backend-bytes=2000000").ready()
    caller = Caller(node.port)

    def fill() -> bool:
        caller.ask("kv/put", key=secrets.token_bytes(8), value=bytes(500_000))
        return "alarms" in caller.do("maintenance/alarm")

    wait_for("the NOSPACE alarm", fill)
    assert launcher.ctl(f"--endpoints={node.url}", "endpoint", "health").returncode == 1
    assert {path: node.request(path) for path in ("/health", "/readyz", "/livez")} == {"/health": 503, "/readyz": 200, "/livez": 200}
