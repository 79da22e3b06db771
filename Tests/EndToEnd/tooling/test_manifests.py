"""Runs the members of packaging/compose.yaml and packaging/kubernetes*.yaml as local processes.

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
from harness import Node
from harness.hosts import Host
from harness.namespaces import private_network
from harness.servers import ROOT
from harness.testbed import wait_for

PACKAGING = Path(ROOT, "packaging")
NAMESPACE = "example"
REPLICAS = "kubernetes-replica.yaml"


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
    # The content of each mounted file, by its path.
    files: dict[str, str] = field(default_factory=dict)


def compose_containers() -> list[Container]:
    default_command = json.loads(re.findall(r"^CMD (.*)", (PACKAGING / "Containerfile").read_text(), re.M)[0])
    return [
        Container(name, service.get("command", default_command), service["environment"], service["volumes"][0].partition(":")[2],
                  int(service["ports"][0].rpartition(":")[2]), health_command=service["healthcheck"]["test"][1:])
        for name, service in yaml.safe_load((PACKAGING / "compose.yaml").read_text())["services"].items()]


def kubernetes_objects(kind: str, manifest: str = "kubernetes.yaml") -> list[dict[str, Any]]:
    return [item for item in yaml.safe_load_all((PACKAGING / manifest).read_text()) if item["kind"] == kind]


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)


def pod_container(workload: dict[str, Any], ordinal: int, manifest: str = "kubernetes.yaml") -> Container:
    pod = f"{workload['metadata']['name']}-{ordinal}"
    [container] = workload["spec"]["template"]["spec"]["containers"]
    fields, variables = {"metadata.name": pod, "metadata.namespace": NAMESPACE}, {}
    for entry in container["env"]:
        variables[entry["name"]] = expand(entry["value"], variables) if "value" in entry else fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    probes = {kind: container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")}
    [service] = [service for service in kubernetes_objects("Service", manifest) if "clusterIP" not in service["spec"]]
    # A Deployment's pod has no name of its own, so it stands in for its Service.
    name = f"{pod}.{workload['spec']['serviceName']}" if workload["kind"] == "StatefulSet" else service["metadata"]["name"]
    return Container(
        f"{name}.{NAMESPACE}.svc", [expand(word, variables) for word in container["command"]],
        variables, container["volumeMounts"][0]["mountPath"], ports[service["spec"]["ports"][0]["targetPort"]],
        {kind: (ports[probe["port"]], probe["path"]) for kind, probe in probes.items()})


def pod_containers() -> list[Container]:
    [stateful_set] = kubernetes_objects("StatefulSet")
    return [pod_container(stateful_set, ordinal) for ordinal in range(stateful_set["spec"]["replicas"])]


def containers_with_replica() -> list[Container]:
    [deployment], [secret] = kubernetes_objects("Deployment", REPLICAS), kubernetes_objects("Secret", REPLICAS)
    replica, pod = pod_container(deployment, 0, REPLICAS), deployment["spec"]["template"]["spec"]
    [volume] = [volume["name"] for volume in pod["volumes"] if volume.get("secret", {}).get("secretName") == secret["metadata"]["name"]]
    [directory] = [mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"] if mount["name"] == volume]
    replica.files = {f"{directory}/{name}": content for name, content in secret["stringData"].items()}
    return [*pod_containers(), replica]


class Instance:
    """A container on its host. The manifest gives its node the whole command line."""

    def __init__(self, container: Container, host: Host, programs: Path, folder: Path) -> None:
        self.container, self.host, self.programs = container, host, programs
        self.hosts_file, self.volume = folder / "hosts", folder / container.host_name
        self.volume.mkdir()
        # A new block volume is not empty.
        (self.volume / "lost+found").mkdir()
        self.paths = {container.volume: self.volume}
        for path, content in container.files.items():
            self.paths[path] = folder / f"{container.host_name}-{Path(path).name}"
            self.paths[path].write_text(content)
        program, *flags = self.localize(container.command)
        self.node = Node(Path(program), folder, container.host_name, flags)
        self.node.settings, self.node.wrapper, self.node.probe = {}, self.inside([]), lambda _: self.is_ready()

    def localize(self, words: list[str]) -> list[str]:
        """Mounted paths lead to a temporary directory."""
        for path, local in self.paths.items():
            words = [word.replace(path, str(local)) for word in words]
        return words

    def inside(self, command: list[str]) -> list[str]:
        """The command on the member's host."""
        words = self.localize([*(f"{name}={value}" for name, value in self.container.variables.items()), *command])
        return [*self.host.prefix, "unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(self.hosts_file),
                "env", "-i", f"PATH={self.programs}", *words]

    def start(self) -> None:
        with self.hosts_file.open("a") as hosts:
            hosts.write(f"{self.host.address} {self.container.host_name}\n")
        self.node.start()

    def probe(self, kind: str) -> int:
        """The HTTP status, or 0 if there was no response."""
        port, path = self.container.probes[kind]
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(self.host.address, port, timeout=20)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status
        return 0

    def is_ready(self) -> bool:
        if self.container.probes:
            return self.probe("readiness") == 200
        return subprocess.run(self.inside(self.container.health_command), capture_output=True, timeout=60).returncode == 0

    def ctl(self, *arguments: str) -> str:
        """Connects to the member's external address. The request is repeated, because an election can happen at any time."""
        command = self.inside(["needletailctl", f"--endpoints={self.container.host_name}:{self.container.client_port}", *arguments])
        return wait_for(" ".join(arguments), lambda: (done := subprocess.run(command, stdout=subprocess.PIPE, text=True)).returncode == 0 and done.stdout)


@pytest.fixture
def members(request: pytest.FixtureRequest, programs: Path, tmp_path: Path) -> Iterator[list[Instance]]:
    """The members are not started. As in Docker and Kubernetes, a member's name resolves only after its first start."""
    containers = request.param()
    (tmp_path / "hosts").write_text("127.0.0.1 localhost\n")
    with private_network(len(containers)) as hosts:
        created = [Instance(container, host, programs, tmp_path) for container, host in zip(containers, hosts)]
        yield created
        for member in created:
            member.node.close()
            if member.node.was_started:
                print(f"--- {member.container.host_name} ---\n{member.node.log()[-3000:]}")


def start_all(members: list[Instance]) -> None:
    for member in members:
        member.start()
    for member in members:
        member.node.ready()


@pytest.mark.parametrize("members", [compose_containers, pod_containers], ids=["compose", "kubernetes"], indirect=True)
def test_members_form_a_cluster_and_keep_its_data(members: list[Instance]) -> None:
    start_all(members)
    members[0].ctl("put", "greeting", "hello")
    # This connects to each advertised client URL.
    assert len(members[1].ctl("endpoint", "status", "--cluster").splitlines()) == len(members) == 3
    assert [member.node.stop() for member in members] == [0, 0, 0]
    assert all(list(member.volume.glob("*/member")) for member in members), "the data is outside the volume"
    start_all(members)
    assert [member.ctl("get", "greeting", "--print-value-only") for member in members] == ["hello\n"] * 3


@pytest.mark.parametrize("members", [pod_containers], ids=["kubernetes"], indirect=True)
def test_only_the_readiness_probe_needs_a_quorum(members: list[Instance]) -> None:
    first, *others = members

    def check_without_quorum() -> None:
        wait_for("the startup probe", lambda: first.probe("startup") == 200)
        wait_for("the readiness probe to fail", lambda: first.probe("readiness") == 503)
        assert first.probe("liveness") == 200

    first.start()
    check_without_quorum()
    start_all(others)
    first.node.ready()
    for member in others:
        member.node.kill()
    check_without_quorum()
    first.node.stop()
    first.start()
    check_without_quorum()


@pytest.mark.parametrize("members", [containers_with_replica], ids=["kubernetes"], indirect=True)
def test_replica_follows_the_cluster_and_only_its_readiness_needs_it(members: list[Instance]) -> None:
    *cluster, replica = members
    start_all(cluster)
    [password] = replica.container.files.values()
    for command in ["put greeting hello", "role add replica", "role grant-permission replica read  --prefix", f"user add replica:{password}",
                    "user grant-role replica replica", "user add root:root", "user grant-role root root", "auth enable"]:
        cluster[0].ctl(*command.split(" "))
    [service] = [service["metadata"]["name"] for service in kubernetes_objects("Service") if "clusterIP" not in service["spec"]]
    with replica.hosts_file.open("a") as hosts:
        hosts.write(f"{cluster[0].host.address} {service}.{NAMESPACE}.svc\n")
    start_all([replica])
    get = [f"--user=replica:{password}", "get", "greeting", "--print-value-only"]
    assert replica.ctl(*get) == "hello\n"
    for member in cluster:
        member.node.kill()
    assert replica.node.stop() == 0
    replica.start()
    wait_for("the startup probe", lambda: replica.probe("startup") == 200)
    assert replica.ctl(*get, "--consistency=s") == "hello\n"
    assert (replica.probe("liveness"), replica.probe("readiness")) == (200, 503)


def test_pods_can_find_each_other_before_they_are_ready() -> None:
    [stateful_set] = kubernetes_objects("StatefulSet")
    specification = stateful_set["spec"]
    services = {service["metadata"]["name"]: service["spec"] for service in kubernetes_objects("Service")}
    peers = services[specification["serviceName"]]
    assert (peers["clusterIP"], peers["publishNotReadyAddresses"], specification["podManagementPolicy"]) == ("None", True, "Parallel")
    [budget] = kubernetes_objects("PodDisruptionBudget")
    for selector in [budget["spec"]["selector"]["matchLabels"], *(service["selector"] for service in services.values())]:
        assert selector == specification["template"]["metadata"]["labels"]


def pod_labels(kind: str, manifest: str = "kubernetes.yaml") -> dict[str, str]:
    [workload] = kubernetes_objects(kind, manifest)
    return workload["spec"]["template"]["metadata"]["labels"]


def admitted_ports(labels: dict[str, str] | None) -> set[str]:
    """The names of a member's ports that a pod of its namespace can reach. None stands for any source outside the namespace."""
    [policy], [stateful_set] = kubernetes_objects("NetworkPolicy"), kubernetes_objects("StatefulSet")
    assert (policy["spec"]["podSelector"], policy["spec"]["policyTypes"]) == ({"matchLabels": pod_labels("StatefulSet")}, ["Ingress"])
    [container] = stateful_set["spec"]["template"]["spec"]["containers"]
    names = {port["containerPort"]: port["name"] for port in container["ports"]}

    def matches(source: dict[str, Any]) -> bool:
        assert list(source) == ["podSelector"] and list(source["podSelector"]) == ["matchLabels"], "this test knows no other selector"
        return labels is not None and source["podSelector"]["matchLabels"].items() <= labels.items()

    # In Kubernetes, an absent or empty list matches everything.
    rules = [rule for rule in policy["spec"]["ingress"] if not rule.get("from") or any(map(matches, rule["from"]))]
    return {names[number] for rule in rules for number in [port["port"] for port in rule.get("ports", [])] or names}


def test_network_policy_admits_only_members_and_labelled_clients() -> None:
    assert admitted_ports(pod_labels("StatefulSet")) == {"client", "peer", "metrics"}
    for client in ({"app": "shop", "needletail-client": "true"}, pod_labels("Deployment", REPLICAS)):
        assert admitted_ports(client) == {"client", "metrics"}
    for stranger in ({}, {"app.kubernetes.io/name": "shop"}, {"needletail-client": "false"}, None):
        assert admitted_ports(stranger) == {"metrics"}


@pytest.mark.parametrize("members", [pod_containers], ids=["kubernetes"], indirect=True)
def test_the_port_that_admits_everyone_serves_no_keys(members: list[Instance]) -> None:
    start_all(members)
    port, _ = members[0].container.probes["readiness"]
    for method, path, body, status in [("GET", "/metrics", None, 200), ("POST", "/v3/kv/range", '{"key": "AA=="}', 404)]:
        with contextlib.closing(http.client.HTTPConnection(members[0].host.address, port, timeout=20)) as connection:
            connection.request(method, path, body)
            assert connection.getresponse().status == status


@pytest.mark.parametrize(("kind", "manifest"), [("StatefulSet", "kubernetes.yaml"), ("Deployment", REPLICAS)])
def test_pods_direct_prometheus_to_their_metrics_port(kind: str, manifest: str) -> None:
    [workload] = kubernetes_objects(kind, manifest)
    annotations = workload["spec"]["template"]["metadata"]["annotations"]
    assert annotations["prometheus.io/scrape"] == "true"
    assert f"--listen-metrics-urls=http://0.0.0.0:{annotations['prometheus.io/port']}" in pod_container(workload, 0, manifest).command
