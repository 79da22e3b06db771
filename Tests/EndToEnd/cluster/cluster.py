"""Three members under load, killed one, two and all at a time, and cut off: whatever any of them acknowledged is there afterwards,
on every member, and all have the same history.

Each writer has keys of its own, whose values count up, and writes to whichever member it comes to. An error leaves open whether the
put was done: that value, or the last acknowledged one, is to be found. Readers look all the while: what was acknowledged before a
read began is never missing from its answer."""

import argparse
import contextlib
import random
import threading
import time
import urllib.request
from pathlib import Path

from harness import COMPACT, Client, Cluster, Failure, Node, Programs, Report, StatusError, eventually, main, message, wait_for
from harness.faults import Faults
from harness.waiting import retrying

WRITERS, KEYS, READERS = 6, 20, 2


class Writer(threading.Thread):
    """Puts to its own keys in turn, through any member."""

    def __init__(self, number: int, ports: list[int], seed: int) -> None:
        super().__init__(daemon=True)
        self.number, self.ports, self.rng = number, ports, random.Random(seed)
        self.is_over = False
        # By key: the value that was acknowledged last, and the largest that may be there.
        self.acknowledged, self.tried = [0] * KEYS, [0] * KEYS
        self.count = self.failures = 0

    def key(self, place: int) -> bytes:
        return b"/load/%d/%02d" % (self.number, place)

    def run(self) -> None:
        while not self.is_over:
            try:
                with Client(self.rng.choice(self.ports), timeout=12) as client:
                    for _ in range(self.rng.randint(1, 400)):
                        if self.is_over:
                            return
                        self.put(client, self.rng.randrange(KEYS))
            except (OSError, StatusError, Failure):
                self.failures += 1
                time.sleep(0.02)

    def put(self, client: Client, place: int) -> None:
        value = self.tried[place] + 1
        self.tried[place] = value
        client.put(self.key(place), b"%d %s" % (value, b"x" * self.rng.randint(0, 300)))
        self.acknowledged[place] = value
        self.count += 1


class Reader(threading.Thread):
    """Reads what writers write: never anything older than what was acknowledged before."""

    def __init__(self, writers: list[Writer], ports: list[int], seed: int) -> None:
        super().__init__(daemon=True)
        self.writers, self.ports, self.rng = writers, ports, random.Random(seed)
        self.is_over = False
        self.wrong: list[str] = []
        self.count = 0

    def run(self) -> None:
        while not self.is_over:
            try:
                port = self.rng.choice(self.ports)
                with Client(port, timeout=12) as client:
                    for _ in range(50):
                        self.read(client, port)
            except (OSError, StatusError, Failure):
                time.sleep(0.02)

    def read(self, client: Client, port: int) -> None:
        writer, place = self.rng.choice(self.writers), self.rng.randrange(KEYS)
        least = writer.acknowledged[place]
        value = client.get(writer.key(place))
        found = int(value.split()[0]) if value else 0
        self.count += 1
        if found < least:
            self.wrong.append(f"{writer.key(place)!r} on port {port}: {found}, though {least} was acknowledged before")


def compare(cluster: Cluster, writers: list[Writer]) -> list[str]:
    """What any member lacks, or has though nobody put it."""
    wrong = []
    for member in cluster.members:
        least = [list(writer.acknowledged) for writer in writers]
        with member.client() as client:
            pairs = retrying(lambda: list(client.range_all(b"/load/")))
        found = {key: int(value.split()[0]) for key, value, _ in pairs}
        for writer in writers:
            for place in range(KEYS):
                value = found.get(writer.key(place), 0)
                if not least[writer.number][place] <= value <= writer.tried[place]:
                    wrong.append(
                        f"{member.name} {writer.key(place)!r}: {value}, acknowledged {least[writer.number][place]}, "
                        f"tried {writer.tried[place]}")
    hashes = cluster.hashes()
    if len(set(hashes)) != 1:
        wrong.append(f"the members' histories differ: {hashes}")
    # What was compared need not be hashed again.
    with contextlib.suppress(StatusError), cluster.members[0].client() as client:
        client.call(COMPACT, message(f1=hashes[0][0]))
    return wrong


def unanswered(member: Node) -> int:
    """Proposals that count against what the member takes."""
    with urllib.request.urlopen(f"{member.url}/metrics", timeout=60) as page:
        lines = page.read().decode().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("etcd_server_proposals_pending "))


def upgrade(cluster: Cluster, program: str) -> None:
    """The next member that has the older program stops, and starts with this one."""
    for member in [member for member in cluster.members if member.program != Path(program)][:1]:
        member.stop()
        member.program = Path(program)
        cluster.start(member)
        cluster.wait()
        print(f"        {member.name} upgraded", flush=True)


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    cluster = Cluster(
        options.older or programs.server, f"{folder}/cluster", options.members, relayed=True,
        more=Faults.flags(options.election))
    faults = Faults(cluster, rng, options.election)
    kinds = [faults.kill] * 7 + ([] if options.kills else [faults.pause, faults.deafen, faults.mute])
    ports = [member.port for member in cluster.members]
    writers = [Writer(number, ports, rng.getrandbits(32)) for number in range(WRITERS)]
    readers = [Reader(writers, ports, rng.getrandbits(32)) for _ in range(READERS)]
    for thread in writers + readers:
        thread.start()
    wait_for("a response to every client", lambda: all(thread.count for thread in writers + readers))
    wrong: list[str] = []
    for cycle in range(1, options.cycles + 1):
        time.sleep(rng.uniform(0.1, options.seconds))
        if cycle % max(1, options.cycles // (options.members + 1)) == 0:
            upgrade(cluster, programs.server)
        what = faults.strike(rng.choice(kinds))
        found = compare(cluster, writers) if cycle % options.every == 0 or cycle == options.cycles else []
        print(f"        {cycle}: {what}, {sum(w.count for w in writers)} puts", flush=True)
        if found:
            wrong += [f"cycle {cycle}, {what}:", *found]
            break
    for thread in writers + readers:
        thread.is_over = True
    for thread in writers + readers:
        thread.join(30)
    puts, reads = sum(writer.count for writer in writers), sum(reader.count for reader in readers)
    stale = [line for reader in readers for line in reader.wrong]
    report.check(not wrong, f"{options.cycles} disturbances, {puts} acknowledged puts, none lost", "\n".join(wrong))
    report.check(not stale and reads > 0, f"{reads} reads, none older than what was acknowledged before", "\n".join(stale))
    pending = eventually(lambda: not any(map(unanswered, cluster.members)), 60, 0.1)
    report.check(pending, "no member has anything pending", [unanswered(member) for member in cluster.members])
    wrong = compare(cluster, writers)
    report.check(not wrong, "etcd's 13766: all members end with the same history", "\n".join(wrong))
    report.check(cluster.stop() == [0] * options.members, "all stop when they are told to")
    for member in cluster.members:
        is_clean, said = programs.check(member.directory)
        report.check(is_clean, f"{member.name}'s files are whole", said)


def arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--members", type=int, default=3, help="how many there are")
    parser.add_argument("--cycles", type=int, default=12, help="how often somebody is killed or cut off")
    parser.add_argument("--seconds", type=float, default=1.5, help="at most so long between two disturbances")
    parser.add_argument("--kills", action="store_true", help="no other disturbances")
    parser.add_argument("--election", type=float, default=1, help="the members' election timeout in seconds")
    parser.add_argument("--older", metavar="NEEDLETAIL", help="members begin with this program, and are upgraded one by one")
    parser.add_argument("--every", type=int, default=1, help="compare everything after so many disturbances")


main("a cluster under fire", run, arguments)
