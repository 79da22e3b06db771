"""A healthy cluster for a script. Its members are processes of one machine."""

import http.client
import os
from collections.abc import Callable, Sequence
from contextlib import closing

from .hosts import Host
from .native import HASH_KV, STATUS, Client, Failure, StatusError, fields, message, revision_of
from .ports import free_port
from .relay import Relay
from .servers import Process, Server
from .waiting import eventually, retrying
from .web import find_metric


class Member(Process):
    """One needletail of a cluster."""

    def __init__(
        self, program: str, folder: str, name: str, relayed: bool = False, scheme: str = "http", host: Host | None = None
    ) -> None:
        super().__init__(os.path.join(Server.log_folder, f"{name}.log"))
        self.program, self.name, self.directory = program, name, os.path.join(folder, name)
        self.port, self.peer_port = free_port(), free_port()
        self.host, self.address = host, host.address if host else "127.0.0.1"
        self.url = f"http://{self.address}:{self.port}"
        self.relay = Relay(self.peer_port) if relayed else None
        self.peer_scheme = scheme
        self.peer_url = f"{scheme}://{self.address}:{self.relay.port if self.relay else self.peer_port}"

    def start(self, cluster: str, state: str = "new", more: Sequence[str] = ()) -> None:
        """`cluster`: as --initial-cluster has it."""
        self.launch([
            *(self.host.prefix if self.host else []),
            self.program, "--name", self.name, "--data-dir", self.directory, "--listen-client-urls", self.url,
            "--advertise-client-urls", self.url, "--listen-peer-urls",
            f"{self.peer_scheme}://{self.address}:{self.peer_port}",
            "--initial-advertise-peer-urls", self.peer_url, "--initial-cluster", cluster,
            "--initial-cluster-state", state, *more,
        ])

    def client(self, **options) -> Client:
        return Client(self.port, address=self.address, **options)

    def metric(self, name: str) -> float:
        """Also for a member on one of the test's hosts."""
        with closing(http.client.HTTPConnection(self.address, self.port, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            value = find_metric(connection.getresponse().read().decode(), name)
        assert value is not None, f"{self.name} does not report {name}"
        return value

    def status(self) -> tuple[int, int]:
        """Its id, and its leader's."""
        with self.client() as client:
            answer = dict(fields(client.call(STATUS)))
        return dict(fields(answer[1]))[2], answer.get(4, 0)

    def answers(self) -> bool:
        """Whether it answers a read that the leader confirms."""
        try:
            with self.client(timeout=10) as client:
                client.get(b"x")
            return True
        except (OSError, StatusError):
            return False


class Cluster:
    def __init__(
        self, program: str, folder: str, count: int, relayed: bool = False,
        more: Sequence[str] | Callable[[Member], Sequence[str]] = (), scheme: str = "http", disks: Sequence[str] = (),
        hosts: Sequence[Host] = (),
    ) -> None:
        """`more`: further flags, of all members or of each. `disks`: a folder for each, in the place of `folder`."""
        self.program, self.folder, self.more = program, folder, more
        os.makedirs(folder, exist_ok=True)
        self.members = [
            Member(program, place, f"m{number}", relayed, scheme, hosts[number - 1] if hosts else None)
            for number, place in enumerate(disks or [folder] * count, 1)]
        self.founders = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            self.start(member)
        self.wait()

    def start(self, member: Member, state: str = "new") -> None:
        member.start(self.founders, state, more=self.more(member) if callable(self.more) else self.more)

    def wait(self, seconds: float = 90) -> None:
        for member in self.members:
            if not eventually(member.answers, seconds, 0.05):
                raise Failure(f"{member.name} did not answer within {seconds} s:\n{member.log()[-2000:]}")

    def leader(self) -> Member:
        """The one whom all that run take for the leader."""

        def find() -> Member | None:
            told = {member: member.status() for member in self.members if member.alive()}
            leaders = {leader for _, leader in told.values()}
            return next((member for member, (own, _) in told.items() if leaders == {own}), None)

        found = eventually(find, 60)
        if found is None:
            raise Failure("no leader within 60 s")
        return found

    def followers(self) -> list[Member]:
        leader = self.leader()
        return [member for member in self.members if member is not leader]

    @property
    def endpoints(self) -> str:
        return ",".join(f"{member.address}:{member.port}" for member in self.members)

    def hashes(self) -> list[tuple[int, ...]]:
        """What HashKV says of each member at one revision."""
        return retrying(self.read_hashes)

    def read_hashes(self) -> list[tuple[int, ...]]:
        with self.members[0].client() as client:
            revision = revision_of(client.call(1, message(f1=b"x")))
        found = []
        for member in self.members:
            with member.client() as client:
                client.get(b"x")
                answer = dict(fields(client.call(HASH_KV, message(f1=revision))))
                found.append((revision, answer.get(2, 0), answer.get(3, 0)))
        return found

    def stop(self) -> list[int | None]:
        return [member.stop() for member in self.members]
