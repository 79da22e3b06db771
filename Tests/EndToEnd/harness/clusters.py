"""Several members as processes of one machine, and relays between them that can be cut."""

import http.client
import os
import selectors
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing

from .hosts import Host
from .native import HASH_KV, STATUS, Client, Failure, StatusError, fields, message, revision_of
from .ports import free_port
from .servers import Process, Server
from .waiting import eventually, retrying
from .web import find_metric


class Relay:
    """Stands before a member's port for others. Cut, it lets nothing through: the member hears nobody, and is heard. What members
    in `deaf_to` send vanishes, and their connections stay. Connections opened by members in `rejected` are closed. `rate` limits each
    direction of each connection, in bytes per second; 0 is unlimited. `delay` is added in each direction, in seconds."""

    # Where the first bytes of a connection name its member.
    SENDER = slice(33, 41)

    def __init__(self, target: int) -> None:
        self.target, self.is_cut, self.pairs = target, False, {}
        self.deaf_to: set[int] = set()
        self.rejected: frozenset[int] = frozenset()
        self.rate, self.bytes_carried, self.is_closed = 0, 0, False
        self.delay = 0.0
        # Data that waits for `delay` to pass, with its due time and the socket that it came from.
        self.in_flight: deque[tuple[float, socket.socket, bytes]] = deque()
        self.bytes_in_flight = self.bytes_in_flight_max = 0
        self.senders: dict[socket.socket, int] = {}
        self.accepted: set[socket.socket] = set()
        # Sockets that have used up their rate, with the time at which they are read again.
        self.paused: dict[socket.socket, float] = {}
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.selector = selectors.DefaultSelector()
        self.selector.register(self.listener, selectors.EVENT_READ)
        threading.Thread(target=self.run, daemon=True).start()

    def cut(self, is_cut: bool) -> None:
        self.is_cut = is_cut

    def close(self) -> None:
        self.is_cut = self.is_closed = True

    def run(self) -> None:
        while not self.is_closed:
            for key, _ in self.selector.select(0.005 if self.in_flight else 0.05):
                if key.fileobj is self.listener:
                    self.accept()
                elif key.fileobj in self.pairs:
                    self.forward(key.fileobj)
            self.deliver_due()
            for end in list(self.pairs):
                if self.is_cut or self.is_rejected(end):
                    self.end(end)
            for end, until in list(self.paused.items()):
                if until <= time.monotonic():
                    del self.paused[end]
                    self.selector.register(end, selectors.EVENT_READ)
        for end in list(self.pairs):
            self.end(end)
        self.selector.close()
        self.listener.close()

    def is_rejected(self, one: socket.socket) -> bool:
        return one in self.accepted and self.senders.get(one) in self.rejected

    def accept(self) -> None:
        outer, _ = self.listener.accept()
        try:
            if self.is_cut:
                raise OSError("cut")
            inner = socket.create_connection(("127.0.0.1", self.target), timeout=10)
        except OSError:
            outer.close()
            return
        self.accepted.add(outer)
        for one, other in ((outer, inner), (inner, outer)):
            one.settimeout(10)
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.pairs[one] = other
            self.selector.register(one, selectors.EVENT_READ)

    def forward(self, one: socket.socket) -> None:
        try:
            data = one.recv(1 << 16)
            if not data and self.in_flight:
                # The end of a connection is delayed like its data. No more is read from it meanwhile.
                self.send(one, data)
                self.selector.unregister(one)
                self.paused[one] = float("inf")
                return
            if not data or self.is_cut:
                raise OSError("ended")
            sender = self.senders.setdefault(one, int.from_bytes(data[self.SENDER], "little"))
            if self.is_rejected(one):
                raise OSError("rejected")
            if sender not in self.deaf_to:
                self.send(one, data)
            if rate := self.rate:
                self.selector.unregister(one)
                self.paused[one] = time.monotonic() + len(data) / rate
        except OSError:
            self.end(one)

    def send(self, one: socket.socket, data: bytes) -> None:
        # After `delay` is reset, new data must not overtake what still waits.
        if self.delay or self.in_flight:
            self.in_flight.append((time.monotonic() + self.delay, one, data))
            self.bytes_in_flight += len(data)
            self.bytes_in_flight_max = max(self.bytes_in_flight_max, self.bytes_in_flight)
        else:
            self.pairs[one].sendall(data)
        self.bytes_carried += len(data)

    def deliver_due(self) -> None:
        while self.in_flight and self.in_flight[0][0] <= time.monotonic():
            _, one, data = self.in_flight.popleft()
            self.bytes_in_flight -= len(data)
            try:
                if not data:
                    raise OSError("ended")
                if one in self.pairs:
                    self.pairs[one].sendall(data)
            except OSError:
                self.end(one)

    def end(self, one: socket.socket) -> None:
        other = self.pairs.pop(one, None)
        if other is None:
            return
        self.pairs.pop(other, None)
        for each in (one, other):
            if self.paused.pop(each, None) is None:
                self.selector.unregister(each)
            self.accepted.discard(each)
            self.senders.pop(each, None)
            each.close()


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
