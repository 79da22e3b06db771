"""A healthy cluster for a script. Its members are processes of one machine."""

import os
from collections.abc import Callable, Sequence
from pathlib import Path

from .hosts import Host
from .native import HASH_KV, Failure, fields, message, revision_of
from .node import Node
from .servers import Process
from .waiting import eventually, retrying


def plan_member(program: str, folder: str, name: str, relayed: bool = False, scheme: str = "http", host: Host | None = None) -> Node:
    """A member that is not started. Its data directory is in `folder`."""
    node = Node(Path(program).absolute(), Path(Process.log_folder), name, peer_scheme=scheme, host=host)
    node.directory = os.path.join(folder, name)
    if relayed:
        node.peer_url = f"{scheme}://{node.address}:{node.relay.port}"
    return node


class Cluster:
    def __init__(
        self, program: str, folder: str, count: int, relayed: bool = False,
        more: Sequence[str] | Callable[[Node], Sequence[str]] = (), scheme: str = "http", disks: Sequence[str] = (),
        hosts: Sequence[Host] = (),
    ) -> None:
        """`more`: further flags, of all members or of each. `disks`: a folder for each, in the place of `folder`."""
        self.program, self.folder, self.more = program, folder, more
        os.makedirs(folder, exist_ok=True)
        self.members = [
            plan_member(program, place, f"m{number}", relayed, scheme, hosts[number - 1] if hosts else None)
            for number, place in enumerate(disks or [folder] * count, 1)]
        self.founders = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            self.start(member)
        self.wait()

    def start(self, member: Node, state: str = "new") -> None:
        member.bootstrap(self.founders, state).start(*(self.more(member) if callable(self.more) else self.more))

    def wait(self, seconds: float = 90) -> None:
        for member in self.members:
            if not eventually(member.answers, seconds, 0.05):
                raise Failure(f"{member.name} did not answer within {seconds} s:\n{member.log()[-2000:]}")

    def leader(self) -> Node:
        """The one whom all that run take for the leader."""

        def find() -> Node | None:
            told = {member: member.status() for member in self.members if member.alive()}
            leaders = {leader for _, leader in told.values()}
            return next((member for member, (own, _) in told.items() if leaders == {own}), None)

        found = eventually(find, 60)
        if found is None:
            raise Failure("no leader within 60 s")
        return found

    def followers(self) -> list[Node]:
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
