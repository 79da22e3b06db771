"""Starts Needletail or etcd with an exact command line, for tests of how a server starts or fails to start."""

import base64
import http.client
import json
import ssl
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

from harness import Process, eventually
from harness.ports import Ports
from harness.servers import ROOT, debian_etcd, environment
from harness.testbed import TIMEOUT

FAST_ELECTIONS = ("--heartbeat-interval=50", "--election-timeout=500")


def etcd() -> str:
    program = debian_etcd()
    assert program, "etcd is not installed; run `make deps-test`"
    return program


def make_certificates(directory: Path) -> Path:
    subprocess.run([Path(ROOT, "Tests/Support/certificates.sh"), directory], check=True, timeout=120)
    return directory


def page(port: int, path: str) -> str:
    """The body of a successful GET without TLS."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        assert response.status == 200, path
        return response.read().decode()


def setting(source: str, name: str, value: str) -> tuple[list[str], dict[str, Any]]:
    """The arguments of `Node.start` that pass a setting as a flag, as an environment variable or in a file."""
    if source == "flag":
        return [f"--{name}={value}"], {}
    if source == "variable":
        return [], {"variables": {"ETCD_" + name.upper().replace("-", "_"): value}}
    return [], {"yaml": f"{name}: {value}\n"}


class Node:
    """One member's settings, and its process once it is started. The output is stored outside `directory`."""

    def __init__(self, launcher: "Launcher", name: str, scheme: str, peer_scheme: str) -> None:
        self.launcher = launcher
        self.port, self.peer_port = launcher.ports.reserve(), launcher.ports.reserve()
        self.url = f"{scheme}://127.0.0.1:{self.port}"
        self.peer_url = f"{peer_scheme}://127.0.0.1:{self.peer_port}"
        self.data = launcher.directory / f"{name}.data"
        self.process = Process(str(launcher.root / f"{name}.log"))
        self.tls: ssl.SSLContext | None = None
        # A command that runs the server, such as `nsenter`.
        self.wrapper: Sequence[str] = ()
        self.settings = {
            "name": name, "data-dir": str(self.data), "listen-client-urls": self.url, "advertise-client-urls": self.url,
            "listen-peer-urls": self.peer_url, "initial-advertise-peer-urls": self.peer_url,
            "initial-cluster": f"{name}={self.peer_url}"}

    def start(self, *flags: str, program: str = "", variables: Mapping[str, str] | None = None, yaml: str = "") -> "Node":
        """With `yaml`, the settings and that text are passed in a configuration file."""
        arguments = [f"--{name}={value}" for name, value in self.settings.items()]
        if yaml:
            file = self.launcher.root / f"{self.settings['name']}.yaml"
            file.write_text("".join(f"{name}: {json.dumps(value)}\n" for name, value in self.settings.items()) + yaml)
            arguments = [f"--config-file={file}"]
        self.process.launch([*self.wrapper, program or str(self.launcher.programs / "needletail"), *arguments, *flags],
                            cwd=self.launcher.directory, env=environment() | dict(variables or {}))
        self.launcher.cleanup.callback(self.process.kill)
        return self

    def output(self) -> str:
        """The output of the latest start."""
        return self.process.log()[self.process.log_start:]

    def request(self, path: str, body: Mapping[str, Any] | None = None) -> int:
        """The HTTP status, or 0 if there was no response. Bytes in the body are sent as base64."""
        connection = (http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, context=self.tls) if self.tls
                      else http.client.HTTPConnection("127.0.0.1", self.port, timeout=60))
        text = None if body is None else json.dumps(body, default=lambda data: base64.b64encode(data).decode())
        try:
            connection.request("GET" if text is None else "POST", path, text)
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return 0
        finally:
            connection.close()

    def exit_status(self) -> int | None:
        """Waits until the member has exited or is healthy. None: it is healthy."""
        assert eventually(lambda: not self.process.alive() or self.request("/health") == 200, TIMEOUT), self.output()
        return None if self.process.alive() else self.process.wait()

    def ready(self) -> "Node":
        assert self.exit_status() is None, self.output()
        return self

    def ctl(self, *arguments: str) -> str:
        # A busy machine can exceed the default timeouts of 2 s and 5 s.
        done = self.launcher.ctl(f"--endpoints={self.url}", "--dial-timeout=60s", "--command-timeout=60s", *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def restore(self, snapshot: Path) -> "Node":
        names = ("name", "data-dir", "initial-cluster", "initial-advertise-peer-urls")
        self.ctl("snapshot", "restore", str(snapshot), *(f"--{name}={self.settings[name]}" for name in names))
        return self


class Launcher:
    def __init__(self, programs: Path, root: Path, cleanup: ExitStack) -> None:
        self.programs, self.root, self.cleanup = programs, root, cleanup
        self.ports = cleanup.enter_context(closing(Ports()))
        # The working directory of every process.
        self.directory = root / "work"
        self.directory.mkdir()

    def node(self, name: str = "a", scheme: str = "http", peer_scheme: str = "http") -> Node:
        return Node(self, name, scheme, peer_scheme)

    def cluster(self, names: str = "abc", peer_url: str = "http://127.0.0.1:{port}") -> list[Node]:
        """One member for each letter. It advertises `peer_url` and listens with the scheme of that URL."""
        nodes = [self.node(name, peer_scheme=peer_url.partition(":")[0]) for name in names]
        for node in nodes:
            node.settings["initial-advertise-peer-urls"] = node.peer_url = peer_url.format(port=node.peer_port)
        members = ",".join(f"{node.settings['name']}={node.peer_url}" for node in nodes)
        for node in nodes:
            node.settings["initial-cluster"] = members
        return nodes

    def replica(self, upstream: Sequence[Node], name: str = "replica", scheme: str = "http") -> Node:
        node = self.node(name, scheme)
        for flag in ("listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster"):
            del node.settings[flag]
        node.settings["replica-of"] = ",".join(member.url for member in upstream)
        return node

    def ctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.programs / "needletailctl", *arguments], cwd=self.directory, env=environment(),
                              capture_output=True, text=True, timeout=TIMEOUT)


@contextmanager
def launching(programs: Path, root: Path) -> Iterator[Launcher]:
    """Kills every process that was started when the block ends."""
    with ExitStack() as cleanup:
        yield Launcher(programs, root, cleanup)
