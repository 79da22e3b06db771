"""What is done to a cluster while clients use it. Each fault strikes one member, is put right again, and says what it was."""

import contextlib
import os
import random
import shutil
import signal
import time
from collections.abc import Callable

from .clusters import Cluster
from .disks import run_tool, take_space
from .hosts import losing
from .native import Failure, StatusError, message
from .node import Node
from .waiting import eventually

MOVE_LEADER, MEMBER_ADD, MEMBER_REMOVE = 23, 33, 34
Fault = Callable[[Node], str]


class Faults:
    def __init__(self, cluster: Cluster, rng: random.Random, election: float) -> None:
        """`election`: the members' election timeout in seconds, which the faults' lengths go by."""
        self.cluster, self.rng, self.election = cluster, rng, election

    @staticmethod
    def flags(election: float) -> list[str]:
        return [f"--election-timeout={round(election * 1000)}", f"--heartbeat-interval={round(election * 100)}"]

    def strike(self, fault: Fault) -> str:
        """The leader more often than others. Returns when all answer again."""
        what = fault(self.rng.choice([self.cluster.leader(), *self.cluster.members]))
        self.cluster.wait()
        return what

    def last(self) -> None:
        time.sleep(self.rng.uniform(0.3, 3) * self.election)

    def others(self, member: Node) -> list[Node]:
        return [other for other in self.cluster.members if other is not member]

    def kill(self, member: Node) -> str:
        """Alone, with another one, or with all."""
        others = self.others(member)
        members = [member, *self.rng.sample(others, self.rng.choice((0, 0, 0, 1, len(others))))]
        for each in members:
            each.kill()
            time.sleep(self.rng.choice((0, 0, self.rng.uniform(0, 0.5))) * self.election)
        if self.rng.random() < 0.5:
            self.last()
        for each in members:
            self.cluster.start(each)
        return " and ".join(sorted(each.name for each in members)) + " killed"

    def pause(self, member: Node) -> str:
        member.process.send_signal(signal.SIGSTOP)
        self.last()
        member.process.send_signal(signal.SIGCONT)
        return f"{member.name} stood still"

    def deafen(self, member: Node) -> str:
        member.relay.cut(True)
        self.last()
        member.relay.cut(False)
        return f"{member.name} heard nobody"

    def mute(self, member: Node) -> str:
        others = self.others(member)
        deaf = self.rng.sample(others, self.rng.randint(1, len(others)))
        for other in deaf:
            other.relay.deaf_to = {member.status()[0]}
        self.last()
        for other in deaf:
            other.relay.deaf_to = set()
        return f"{member.name} was not heard by {' and '.join(other.name for other in deaf)}"

    def transfer(self, _: Node) -> str:
        heir = self.rng.choice(self.cluster.followers())
        # Another may have been elected meanwhile.
        with contextlib.suppress(StatusError), self.cluster.leader().client() as client:
            client.call(MOVE_LEADER, message(f1=heir.status()[0]))
        return f"{heir.name} was asked to lead"

    def replace(self, member: Node) -> str:
        number = member.status()[0]
        member.kill()
        shutil.rmtree(member.directory)
        self.change(member, MEMBER_REMOVE, message(f1=number), "member not found")
        self.change(member, MEMBER_ADD, message(f1=member.peer_url.encode()), "already exists")
        self.cluster.start(member, "existing")
        return f"{member.name} was replaced"

    def change(self, member: Node, method: int, body: bytes, done: str) -> None:
        """Until the others are healthy enough for it. `done`: what they say where an earlier try has made it."""

        def attempt() -> bool:
            try:
                with self.rng.choice(self.others(member)).client() as client:
                    client.call(method, body)
            except StatusError as error:
                return done in error.text
            return True

        if not eventually(attempt, 90, 0.3):
            raise Failure(f"the membership was not changed by method {method}")

    # For members that have a host each.

    def lose_packets(self, member: Node) -> str:
        others = self.others(member)
        some = self.rng.sample(others, self.rng.randint(1, len(others)))
        way = self.rng.choice(("to", "from"))
        with losing([(member.host, other.host) if way == "to" else (other.host, member.host) for other in some]):
            self.last()
        return f"{member.name} lost its packets {way} {' and '.join(other.name for other in some)}"

    def isolate(self, _: Node) -> str:
        """The leader, until another leads. Its clients still reach it."""
        leader = self.cluster.leader()
        number, others = leader.status()[0], self.others(leader)
        with losing([(leader.host, other.host) for other in others]):
            if not eventually(lambda: all(other.status()[1] not in (0, number) for other in others), 60):
                raise Failure(f"nobody took the place of {leader.name}, whose packets were lost")
            self.last()
        return f"{leader.name} led, and lost all its packets"

    # For members that have a file system each.

    def fill_disk(self, member: Node) -> str:
        """It starts anew there, since a log that is open has its room."""
        ballast = os.path.join(os.path.dirname(member.directory), "ballast")
        take_space(ballast)
        self.last()
        member.kill()
        self.cluster.start(member)
        self.last()
        os.unlink(ballast)
        if not member.alive():
            raise Failure(f"{member.name} ended on a full disk:\n{member.log()[-2000:]}")
        return f"{member.name}'s disk was full"

    def stall_disk(self, member: Node) -> str:
        disk = os.path.dirname(member.directory)
        if not os.path.ismount(disk):
            raise Failure(f"{member.name} has no file system of its own")
        run_tool("fsfreeze", "--freeze", disk)
        try:
            self.last()
        finally:
            run_tool("fsfreeze", "--unfreeze", disk)
        return f"{member.name}'s disk stalled"
