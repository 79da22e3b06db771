"""One server. In a pytest function a `Testbed` or a `Launcher` owns it. Scripts get theirs from stores.py and clusters.py."""

import base64
import json
import os
import signal
import ssl
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, Self

from .hosts import Host
from .native import STATUS, Client, Failure, fields
from .ports import free_port
from .relay import Relay
from .servers import Process, environment
from .waiting import TIMEOUT, eventually, wait_for
from .web import HOST, NO_RESPONSE, exchange, find_metric

PASSWORD = "password"
# A new single member that advertises any other URL waits two seconds for former peers. IDs derive from the URL, so a test
# gives this one to at most one server, which must never get a peer. The server still listens on its own peer port.
DEFAULT_PEER_URL = "http://localhost:2380"


def run(*command: str | Path, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=cwd, env=environment(), capture_output=True, text=True, timeout=TIMEOUT)


def to_json(body: Mapping[str, Any]) -> str:
    return json.dumps(body, default=lambda data: base64.b64encode(data).decode())


@dataclass
class Response:
    """The first message from the JSON gateway. It is true if the request succeeded. Status 0 means no response."""

    status: int
    body: dict[str, Any]

    def __bool__(self) -> bool:
        return self.status == 200 and "error" not in self.body

    @property
    def error(self) -> str:
        error = self.body.get("error", "")
        return str(error["message"] if isinstance(error, dict) else error)

    @property
    def value(self) -> bytes | None:
        pairs = self.body.get("kvs")
        return base64.b64decode(pairs[0].get("value", "")) if pairs else None


class Setting:
    """An attribute of a `Node` that is stored in its `settings`."""

    def __init__(self, flag: str) -> None:
        self.flag = flag

    def __get__(self, node: "Node", _: type) -> str:
        return node.settings.get(self.flag, "")

    def __set__(self, node: "Node", value: str) -> None:
        node.settings[self.flag] = value


class Node(Process):
    """A member or a replica, of Needletail or etcd. It keeps its ports across restarts."""

    name = Setting("name")
    directory = Setting("data-dir")
    peer_url = Setting("initial-advertise-peer-urls")

    def __init__(
        self, program: Path, folder: Path, name: str, flags: Sequence[str] = (), scheme: str = "http", peer_scheme: str = "http",
        host: Host | None = None,
    ) -> None:
        super().__init__(str(folder / f"{name}.log"))
        self.program, self.folder, self.cwd = program, folder, folder
        self.port, self.peer_port = free_port(), free_port()
        self.host, self.address = host, host.address if host else HOST
        self.url, peer_url = f"{scheme}://{self.address}:{self.port}", f"{peer_scheme}://{self.address}:{self.peer_port}"
        # The command line has the settings, the bootstrap flags and the flags, in this order.
        self.settings = {
            "name": name, "data-dir": str(folder / name), "listen-client-urls": self.url, "advertise-client-urls": self.url,
            "listen-peer-urls": peer_url, "initial-advertise-peer-urls": peer_url}
        self.bootstrap_flags: list[str] = []
        self.flags = list(flags)
        # Environment variables for every start.
        self.variables: dict[str, str] = {}
        # A command that runs the server, such as `nsenter`.
        self.wrapper: Sequence[str] = host.prefix if host else ()
        # Further arguments of `Popen` for every start.
        self.options: dict[str, Any] = {}
        # What `ready` waits for.
        self.probe: Callable[[Node], object] = Node.is_healthy
        self.tls: ssl.SSLContext | None = None
        # For proxies and other helpers that end with the member.
        self.cleanup = ExitStack()
        self.id = 0
        self.was_started = False
        # A test that leaves the database damaged sets this, to omit `db check` at teardown.
        self.is_damaged = False

    def __repr__(self) -> str:
        return self.name

    @property
    def data(self) -> Path:
        return self.cwd / self.directory

    @property
    def is_etcd(self) -> bool:
        return self.program.name.startswith("etcd")

    @cached_property
    def relay(self) -> Relay:
        """In a `Testbed`, the member's peers reach it through this."""
        return self.cleanup.enter_context(closing(Relay(self.peer_port)))

    def replicate(self, *urls: str) -> Self:
        """Configures a replica of this upstream instead of a member."""
        for flag in ("listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster"):
            self.settings.pop(flag, None)
        self.settings["replica-of"] = ",".join(urls)
        return self

    def bootstrap(self, cluster: str, state: str = "new") -> Self:
        self.bootstrap_flags = [f"--initial-cluster={cluster}", f"--initial-cluster-state={state}"]
        return self

    def start(
        self, *flags: str, more: Sequence[str] = (), program: str = "", wrapper: Sequence[str] = (),
        variables: Mapping[str, str] | None = None, yaml: str = "", pass_fds: Sequence[int] = (),
    ) -> Self:
        """The arguments apply to this start only. With `yaml`, the settings and that text are passed in a configuration file."""
        arguments = [f"--{name}={value}" for name, value in self.settings.items()]
        if yaml:
            file = self.folder / f"{self.name}.yaml"
            file.write_text("".join(f"{name}: {json.dumps(value)}\n" for name, value in self.settings.items()) + yaml)
            arguments = [f"--config-file={file}"]
        arguments += [*self.bootstrap_flags, *self.flags, *flags, *more]
        self.launch([*self.wrapper, *wrapper, program or str(self.program), *arguments],
                    cwd=self.cwd, env=environment() | self.variables | dict(variables or {}), pass_fds=pass_fds, **self.options)
        return self

    def launch(self, command: Sequence[str], **options: Any) -> None:
        super().launch(command, **options)
        self.was_started = True

    def close(self) -> None:
        if self.was_started:
            self.kill()
        self.cleanup.close()

    def remove(self) -> None:
        self.close()

    def assert_running(self) -> None:
        assert self.alive(), f"{self} exited with status {self.process.returncode}:\n{self.output()[-1500:]}"

    def send_signal(self, number: signal.Signals) -> None:
        self.process.send_signal(number)
        if number == signal.SIGSTOP and self.process.returncode is None:
            # On a busy machine, the member's other threads keep serving until the thread that got the signal is scheduled.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def client(self, **options: Any) -> Client:
        """A client of the native protocol."""
        return Client(self.port, address=self.address, **options)

    def status(self) -> tuple[int, int]:
        """The member's ID and its leader's."""
        with self.client() as client:
            answer: dict[int, Any] = dict(fields(client.call(STATUS)))
        return int(dict(fields(answer[1]))[2]), answer.get(4, 0)

    def call(self, path: str, body: dict[str, Any] | None = None, token: str = "", timeout: float = 20, **headers: str) -> Response:
        """POST /v3/PATH. Bytes in the body are sent as base64."""
        headers |= {"Authorization": token} if token else {}
        try:
            with exchange(self.port, f"/v3/{path}", to_json(body or {}), self.tls, timeout, headers, self.address) as response:
                message = json.loads(response.readline())
                return Response(response.status, message.get("result", message))
        except (*NO_RESPONSE, ValueError) as error:
            return Response(0, {"error": f"no response: {error!r}"})

    def retry(self, path: str, body: dict[str, Any] | None = None, token: str = "", done: str = "") -> Response:
        """Repeats a request until it succeeds, because a busy machine can cause an election at any time.

        `done` is the error that shows that an earlier attempt took effect although it timed out.
        """
        end = time.monotonic() + TIMEOUT
        while not (response := self.call(path, body, token)) and not (done and done in response.error):
            self.assert_running()
            assert time.monotonic() < end, f"{path} on {self.name} failed for {TIMEOUT:g} s: {response.error}"
            time.sleep(0.03)
        return response

    def put(self, key: bytes, value: bytes = b"1", timeout: float = 20) -> Response:
        """One attempt."""
        return self.call("kv/put", {"key": key, "value": value}, timeout=timeout)

    def write(self, key: bytes, value: bytes = b"1", lease: int = 0, token: str = "") -> Response:
        """A put that is repeated until it is acknowledged."""
        return self.retry("kv/put", {"key": key, "value": value, "lease": lease}, token)

    def read(self, key: bytes, token: str = "") -> bytes | None:
        """A linearizable read that is repeated until it succeeds."""
        return self.retry("kv/range", {"key": key}, token).value

    def read_local(self, key: bytes, token: str = "", timeout: float = 2) -> Response:
        """One attempt at a serializable read."""
        return self.call("kv/range", {"key": key, "serializable": True}, token, timeout)

    def read_all(self, token: str = "") -> Response:
        return self.retry("kv/range", {"key": b"\0", "range_end": b"\0"}, token)

    def fill(self, mib: int) -> None:
        """Writes incompressible values, so that a snapshot is at least this large."""
        for number in range(2 * mib):
            self.write(b"fill/%d" % number, os.urandom(512 << 10))

    def members(self, token: str = "") -> list[dict[str, Any]]:
        return list(self.retry("cluster/member/list", {"linearizable": True}, token).body["members"])

    def promote(self, learner: "Node", token: str = "") -> None:
        def is_voter() -> bool:
            # An error does not tell a learner that lags from one that an earlier attempt has promoted.
            self.call("cluster/member/promote", {"ID": learner.id}, token)
            return any(int(member["ID"]) == learner.id and not member.get("isLearner") for member in self.members(token))

        wait_for(f"the promotion of {learner}", is_voter)

    def login(self, user: str) -> str:
        return str(self.retry("auth/authenticate", {"name": user, "password": PASSWORD}).body["token"])

    def add_user(self, name: str) -> None:
        """Adds a user with a role of the same name."""
        self.retry("auth/user/add", {"name": name, "password": PASSWORD}, done="already exists")
        self.retry("auth/role/add", {"name": name}, done="already exists")
        self.retry("auth/user/grant", {"user": name, "role": name})

    def enable_auth(self) -> None:
        self.add_user("root")
        self.retry("auth/enable", done="user name is empty")

    def request(self, path: str, body: Mapping[str, Any] | None = None) -> int:
        """The HTTP status, or 0 if there was no response. Bytes in the body are sent as base64."""
        try:
            with exchange(self.port, path, None if body is None else to_json(body), self.tls, address=self.address) as response:
                return response.status
        except NO_RESPONSE:
            return 0

    def get(self, path: str) -> tuple[int, str]:
        """The status and body of a GET. Status 0 means no response."""
        try:
            with exchange(self.port, path, tls=self.tls, timeout=20, address=self.address) as response:
                return response.status, response.read().decode()
        except NO_RESPONSE:
            return 0, ""

    def page(self, path: str) -> str:
        """The body of a GET; empty if there is no response."""
        return self.get(path)[1]

    def metric(self, pattern: str) -> float | None:
        """The value of the first series that matches. Metrics need neither credentials nor a quorum."""
        return find_metric(self.page("/metrics"), pattern)

    def is_healthy(self) -> bool:
        return self.request("/health") == 200

    def answers(self) -> bool:
        """Whether a linearizable read succeeds. Unlike the health check, it does so under the alarm NOSPACE."""
        return bool(self.call("kv/range", {"key": b"x"}, timeout=10))

    def is_leader(self) -> bool:
        return self.metric("etcd_server_is_leader") == 1

    def is_connected_to(self, peer: "Node") -> bool:
        return self.metric(rf'etcd_network_active_peers{{.*Remote="{peer.id:x}".*}}') == 1

    def wait_until_started(self) -> bool:
        """Waits until the member serves its client port (true) or exits (false)."""
        wait_for(f"{self.name} to listen or exit", lambda: not self.alive() or self.page("/version"))
        return bool(self.alive())

    def exit_status(self) -> int | None:
        """Waits until the member has exited or is ready. None: it is ready."""
        self._settle(TIMEOUT)
        return None if self.alive() else self.wait()

    def ready(self, seconds: float = TIMEOUT) -> Self:
        self._settle(seconds)
        if not self.alive():
            raise Failure(f"{self.program} exited with status {self.process.returncode}:\n{self.output()}")
        return self

    def _settle(self, seconds: float) -> None:
        if not eventually(lambda: not self.alive() or self.probe(self), seconds, 0.01):
            raise Failure(f"{self.program} was not ready within {seconds:g} s:\n{self.output()}")

    def wait_for_log(self, *texts: str) -> None:
        """Waits for a line that has all the texts. The member must keep running."""

        def is_logged() -> bool:
            self.assert_running()
            return any(all(text in line for text in texts) for line in self.output().splitlines())

        wait_for(f"{self} to log {texts}", is_logged)

    def ctl(self, *arguments: str) -> str:
        # A busy machine can exceed the default timeouts of 2 s and 5 s.
        flags = [f"--endpoints={self.url}", "--dial-timeout=60s", "--command-timeout=60s"]
        done = run(self.program.with_name("needletailctl"), *flags, *arguments, cwd=self.cwd)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def restore(self, snapshot: Path, *flags: str) -> Self:
        names = ("name", "data-dir", "initial-cluster", "initial-advertise-peer-urls")
        self.ctl("snapshot", "restore", str(snapshot), *(f"--{name}={self.settings[name]}" for name in names), *flags)
        return self


def check_databases(program: Path, nodes: Sequence[Node]) -> None:
    """Runs `db check` on stopped members. etcd has no such file, and neither has a member that rejected its flags."""
    for node in nodes:
        if node.was_started and not node.is_damaged and (file := node.data / "member/db").exists():
            done = run(program, "db", "check", file)
            # A kill during the first start can leave the file without its meta pages. The next start creates it again.
            was_starting = node.process.returncode == -signal.SIGKILL and "listening for client requests" not in node.output()
            is_unfinished = was_starting and "is not a Needletail database" in done.stderr
            assert done.returncode == 0 or is_unfinished, f"db check failed for {node}:\n{done.stdout}{done.stderr}"
