"""The server reports one etcd version that Kubernetes accepts, and implements the Downgrade call of that version."""

import json
import re
import subprocess

import pytest
from harness import INVALID_ARGUMENT, message
from harness.calls import call
from harness.grpc import Connection
from harness.launcher import Launcher
from harness.node import Node
from harness.users import Caller
from harness.web import page

# With RejectOldCluster, the Go client 3.7 requires 3.6.0. kubeadm 1.34 requires 3.5.24.
VERSION, CLUSTER_VERSION = "3.7.1", "3.7.0"
FAILED_PRECONDITION = 9
INVALID_TARGET = (INVALID_ARGUMENT, "etcdserver: invalid downgrade target version")
NO_JOB = (FAILED_PRECONDITION, "etcdserver: no inflight downgrade job")
ACTIONS = {"VALIDATE": 0, "ENABLE": 1, "CANCEL": 2}


@pytest.fixture(scope="module")
def node(module_launcher: Launcher) -> Node:
    return module_launcher.node().start().ready()


@pytest.mark.smoke
def test_same_version_everywhere(node: Node) -> None:
    printed = subprocess.check_output([node.program, "--version"], text=True, timeout=60)
    with Connection(node.port) as connection:
        assert call(connection, "Maintenance.Status")["version"] == VERSION
    assert Caller(node.port).do("maintenance/status")["version"] == VERSION
    assert json.loads(page(node.port, "/version")) == {"etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION, "storage": CLUSTER_VERSION}
    assert re.findall(r'^etcd_server_version\{server_version="(.*?)"', page(node.port, "/metrics"), re.M) == [VERSION]
    assert re.findall(r"etcd Version: (\S+)", printed) == [VERSION]


def test_feature_gates_are_reported(launcher: Launcher) -> None:
    metrics = page(launcher.node().start("--feature-gates=InitialCorruptCheck=true").ready().port, "/metrics")
    gates = dict(re.findall(r'^etcd_server_feature_enabled\{name="(\w+)",stage="ALPHA"\} (\d)', metrics, re.M))
    assert (gates["InitialCorruptCheck"], gates["LeaseCheckpoint"], gates["PriorityRequest"]) == ("1", "1", "0")


def test_peer_port_has_the_same_version_page(node: Node) -> None:
    assert page(node.peer_port, "/version") == page(node.port, "/version")


@pytest.mark.parametrize(("action", "target", "error"), [
    *((action, target, INVALID_TARGET) for action in ("VALIDATE", "ENABLE") for target in ("2.0.0", "3.4", "3.5.0", "3.6.0")),
    ("CANCEL", "", NO_JOB),
])
def test_downgrade_is_rejected(node: Node, action: str, target: str, error: tuple[int, str]) -> None:
    with Connection(node.port) as connection:
        request = message(f1=ACTIONS[action], f2=target.encode())
        assert connection.call("/etcdserverpb.Maintenance/Downgrade", request)[:2] == error
    response = Caller(node.port).ask("maintenance/downgrade", action=action, version=target)
    assert (response["code"], response["message"]) == error
    if error == INVALID_TARGET:
        assert node.request("/v3/maintenance/downgrade", {"action": action, "version": target}) == 400
    assert json.loads(page(node.port, "/version"))["etcdcluster"] == CLUSTER_VERSION


def test_ready_message_waits_for_a_quorum(launcher: Launcher) -> None:
    first, *others = launcher.cluster()
    first.start().wait_for_log("listening for client requests")
    assert "etcd_network_known_peers{" in page(first.port, "/metrics")
    assert "ready to serve" not in first.output() and "serving client traffic" not in first.output()
    for other in others:
        other.start()
    first.wait_for_log("serving client traffic")
    assert first.output().index("published local member") < first.output().index("ready to serve")
