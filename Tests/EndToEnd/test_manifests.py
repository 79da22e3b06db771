"""Runs the members of packaging/compose.yaml and packaging/kubernetes.yaml as local processes.

Each member has its own network namespace and hosts file, so ports and names stay as the files give them.
"""

import contextlib
import http.client
import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml
from harness import Process
from harness.hosts import Host
from harness.namespaces import private_network
from harness.servers import ROOT
from harness.testbed import wait_for

PACKAGING = Path(ROOT, "packaging")
NAMESPACE = "example"


@dataclass
class Container:
    """What a runtime derives from a manifest for one member."""

    host_name: str
    command: list[str]
    variables: dict[str, str]
    volume: str
    # The port to which the manifest directs clients.
    client_port: int
    # The port and path of each HTTP probe.
    probes: dict[str, tuple[int, str]] = field(default_factory=dict)
    health_command: list[str] = field(default_factory=list)


def compose_containers() -> list[Container]:
    default_command = json.loads(re.findall(r"^CMD (.*)", (PACKAGING / "Containerfile").read_text(), re.M)[0])
    return [
        Container(name, service.get("command", default_command), service["environment"], service["volumes"][0].partition(":")[2],
                  int(service["ports"][0].rpartition(":")[2]), health_command=service["healthcheck"]["test"][1:])
        for name, service in yaml.safe_load((PACKAGING / "compose.yaml").read_text())["services"].items()]


def kubernetes_objects(kind: str) -> list[dict[str, Any]]:
    return [item for item in yaml.safe_load_all((PACKAGING / "kubernetes.yaml").read_text()) if item["kind"] == kind]


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)


def pod_container(stateful_set: dict[str, Any], ordinal: int) -> Container:
    pod = f"{stateful_set['metadata']['name']}-{ordinal}"
    [container] = stateful_set["spec"]["template"]["spec"]["containers"]
    fields, variables = {"metadata.name": pod, "metadata.namespace": NAMESPACE}, {}
    for entry in container["env"]:
        variables[entry["name"]] = expand(entry["value"], variables) if "value" in entry else fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    probes = {kind: container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")}
    [service] = [service for service in kubernetes_objects("Service") if "clusterIP" not in service["spec"]]
    return Container(
        f"{pod}.{stateful_set['spec']['serviceName']}.{NAMESPACE}.svc", [expand(word, variables) for word in container["command"]],
        variables, container["volumeMounts"][0]["mountPath"], ports[service["spec"]["ports"][0]["targetPort"]],
        {kind: (ports[probe["port"]], probe["path"]) for kind, probe in probes.items()})


def pod_containers() -> list[Container]:
    [stateful_set] = kubernetes_objects("StatefulSet")
    return [pod_container(stateful_set, ordinal) for ordinal in range(stateful_set["spec"]["replicas"])]


class Member(Process):
    def __init__(self, container: Container, host: Host, programs: Path, folder: Path) -> None:
        super().__init__(str(folder / f"{container.host_name}.log"))
        self.container, self.host, self.programs = container, host, programs
        self.hosts_file, self.volume = folder / "hosts", folder / container.host_name
        self.volume.mkdir()
        # A new block volume is not empty.
        (self.volume / "lost+found").mkdir()

    def inside(self, command: list[str]) -> list[str]:
        """The command on the member's host. Paths in the volume lead to a temporary directory."""
        words = [*(f"{name}={value}" for name, value in self.container.variables.items()), *command]
        words = [word.replace(self.container.volume, str(self.volume)) for word in words]
        return [*self.host.prefix, "unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(self.hosts_file),
                "env", "-i", f"PATH={self.programs}", *words]

    def start(self) -> None:
        with self.hosts_file.open("a") as hosts:
            hosts.write(f"{self.host.address} {self.container.host_name}\n")
        self.launch(self.inside(self.container.command), cwd=self.hosts_file.parent)

    def probe(self, kind: str) -> int:
        """The HTTP status, or 0 if there was no response."""
        port, path = self.container.probes[kind]
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(self.host.address, port, timeout=20)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status
        return 0

    def is_ready(self) -> bool:
        assert self.alive(), self.log()
        if self.container.probes:
            return self.probe("readiness") == 200
        return subprocess.run(self.inside(self.container.health_command), capture_output=True, timeout=60).returncode == 0

    def ctl(self, *arguments: str) -> str:
        """Connects to the member's external address. The request is repeated, because an election can happen at any time."""
        command = self.inside(["needletailctl", f"--endpoints={self.container.host_name}:{self.container.client_port}", *arguments])
        return wait_for(" ".join(arguments), lambda: (done := subprocess.run(command, stdout=subprocess.PIPE, text=True)).returncode == 0 and done.stdout)


@pytest.fixture
def members(request: pytest.FixtureRequest, programs: Path, tmp_path: Path) -> Iterator[list[Member]]:
    """The members are not started. As in Docker and Kubernetes, a member's name resolves only after its first start."""
    containers = request.param()
    (tmp_path / "hosts").write_text("127.0.0.1 localhost\n")
    with private_network(len(containers)) as hosts:
        created = [Member(container, host, programs, tmp_path) for container, host in zip(containers, hosts)]
        yield created
        for member in Process.running.intersection(created):
            member.kill()
            print(f"--- {member.container.host_name} ---\n{member.log()[-3000:]}")


def start_all(members: list[Member]) -> None:
    for member in members:
        member.start()
    for member in members:
        wait_for(f"{member.container.host_name} to be ready", member.is_ready)


@pytest.mark.parametrize("members", [compose_containers, pod_containers], ids=["compose", "kubernetes"], indirect=True)
def test_members_form_a_cluster_and_keep_its_data(members: list[Member]) -> None:
    start_all(members)
    members[0].ctl("put", "greeting", "hello")
    # This connects to each advertised client URL.
    assert len(members[1].ctl("endpoint", "status", "--cluster").splitlines()) == len(members) == 3
    assert [member.stop() for member in members] == [0, 0, 0]
    assert all(list(member.volume.glob("*/member")) for member in members), "the data is outside the volume"
    start_all(members)
    assert [member.ctl("get", "greeting", "--print-value-only") for member in members] == ["hello\n"] * 3


@pytest.mark.parametrize("members", [pod_containers], ids=["kubernetes"], indirect=True)
def test_only_the_readiness_probe_needs_a_quorum(members: list[Member]) -> None:
    first, *others = members

    def check_without_quorum() -> None:
        wait_for("the startup probe", lambda: first.probe("startup") == 200)
        wait_for("the readiness probe to fail", lambda: first.probe("readiness") == 503)
        assert first.probe("liveness") == 200

    first.start()
    check_without_quorum()
    start_all(others)
    wait_for("the first member to be ready", first.is_ready)
    for member in others:
        member.kill()
    check_without_quorum()
    first.stop()
    first.start()
    check_without_quorum()


def test_pods_can_find_each_other_before_they_are_ready() -> None:
    [stateful_set] = kubernetes_objects("StatefulSet")
    specification = stateful_set["spec"]
    services = {service["metadata"]["name"]: service["spec"] for service in kubernetes_objects("Service")}
    peers = services[specification["serviceName"]]
    assert (peers["clusterIP"], peers["publishNotReadyAddresses"], specification["podManagementPolicy"]) == ("None", True, "Parallel")
    [budget] = kubernetes_objects("PodDisruptionBudget")
    for selector in [budget["spec"]["selector"]["matchLabels"], *(service["selector"] for service in services.values())]:
        assert selector == specification["template"]["metadata"]["labels"]
