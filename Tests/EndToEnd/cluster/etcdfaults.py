"""Faults that etcd's clusters have had, by the numbers of its issues. Tests/README.md says where the others are."""

import argparse
import os
import random
import threading
import time

from harness import COMPACT, DELETE_RANGE, WATCH, Client, Cluster, Programs, Report, eventually, fields, main, message, revision_of
from harness.faults import Faults
from harness.users import DENIED, Caller, enable_users

TXN, DEFRAGMENT = 4, 22


def events(watcher: Client, through: int) -> list[tuple[int, bytes]]:
    """Revisions and keys."""
    found: list[tuple[int, bytes]] = []
    while not found or found[-1][0] < through:
        pairs = [dict(fields(dict(fields(event))[2])) for number, event in fields(watcher.receive()[4]) if number == 11]
        found += [(pair[3], pair[1]) for pair in pairs]
    return found


def transactions(report: Report, cluster: Cluster) -> None:
    read = message(f1=message(f1=b"t/", f2=b"t0"))
    operations = [message(f2=message(f1=b"t/a", f2=b"1")), read, message(f3=message(f1=b"t/b")), message(f2=message(f1=b"t/c")), read]
    live, late = (member.client() for member in cluster.followers())
    with cluster.leader().client() as client, live, late:
        request = message(f1=message(f1=b"t/", f2=b"t0", f3=client.put(b"start", b"") + 1))
        live.send(WATCH, request)
        expected = []
        for _ in range(100):
            expected.append((client.put(b"t/b", b"1"), b"t/b"))
            revision = revision_of(client.call(TXN, b"".join(message(f2=one) for one in operations)))
            expected += [(revision, key) for key in (b"t/a", b"t/b", b"t/c")]
        late.send(WATCH, request)
        report.check(events(live, revision) == events(late, revision) == expected, "17247: events of transactions come once")


def new_watches(report: Report, cluster: Cluster) -> None:
    is_over = threading.Event()

    def write() -> None:
        with cluster.leader().client() as client:
            while not is_over.is_set():
                client.put(b"busy", b"")

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    gaps = []
    for turn in range(300):
        with cluster.members[turn % 3].client() as watcher:
            watcher.get(b"busy")
            watcher.send(WATCH, message(f1=message(f1=b"busy")))
            begun = revision_of(watcher.receive()[4])
            heard = [revision for revision, _ in events(watcher, begun + 3)]
            if heard != list(range(begun + 1, heard[-1] + 1)):
                gaps.append((begun, heard))
    is_over.set()
    writer.join()
    report.check(not gaps, "20655: watches that are made beside a writer miss nothing", gaps)


def defragmenting(report: Report, cluster: Cluster, rng: random.Random) -> None:
    hashes = []
    for member in cluster.members:
        with member.client() as client:
            for prefix in (b"gone/", b"kept/"):
                client.put_all({prefix + b"%d" % number: os.urandom(1000) for number in range(4000)})
            client.call(DELETE_RANGE, message(f1=b"gone/", f2=b"gone0"))
            client.call(COMPACT, message(f1=client.put(b"last", b""), f2=1))
            client.send(DEFRAGMENT)
            time.sleep(rng.uniform(0.002, 0.02))
            member.kill()
        cluster.start(member)
        cluster.wait()
        with member.client() as client:
            client.put(b"after", b"")
        hashes.append(set(cluster.hashes()))
    report.check(all(len(found) == 1 for found in hashes), "14685: killed while it defragments, a member keeps its history", hashes)


def users(report: Report, cluster: Cluster) -> None:
    """One member has the users from its own tree, one from a snapshot."""
    first, second, behind = cluster.members
    behind.stop()
    _, alice = enable_users(first.port)
    for _ in range(30):
        alice.do("kv/put", key=b"w")
    for member in (first, second):
        member.stop()
    for member in cluster.members:
        cluster.start(member)
    has_snapshot = eventually(lambda: "applied snapshot" in behind.log()[behind.log_start:], 30)
    alices = [Caller(member.port).log_in("alice") for member in cluster.members]
    for number, alice in enumerate(alices):
        alice.do("kv/put", key=b"m%d" % number)
    found = [(alice.error("kv/put", key=b"x"), alice.do("kv/range", key=b"m", range_end=b"n")["count"]) for alice in alices]
    report.check(has_snapshot and found == [(DENIED, "3")] * 3, "14571: after restarts and snapshots all judge by the same rights", found)


def run(report: Report, programs: Programs, folder: str, _: argparse.Namespace, rng: random.Random) -> None:
    cluster = Cluster(programs.server, f"{folder}/cluster", 3, more=[*Faults.flags(1), "--snapshot-catchup-entries=10", "--bcrypt-cost=4"])
    transactions(report, cluster)
    new_watches(report, cluster)
    defragmenting(report, cluster, rng)
    users(report, cluster)


main("faults that etcd has had", run, in_memory=True)
