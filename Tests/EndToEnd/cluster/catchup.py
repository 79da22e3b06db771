"""Members that are behind: they catch up from the leader's log, or by a snapshot while their clients stay, or after their own log was damaged."""

import argparse
import contextlib
import glob
import os
import pathlib
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator

from harness import (
    COMPACT, DELETE_RANGE, LEASE_GRANT, RANGE, WATCH, Client, Cluster, Node, Programs, Report, StatusError, eventually, fields, main,
    message, plan_member, wait_for)
from harness.faults import MEMBER_ADD, MOVE_LEADER, Faults

LEASES = 12
FLAGS = [*Faults.flags(0.5), "--snapshot-catchup-entries=10", "--strict-reconfig-check=false"]


def fill(member: Node, megabytes: int) -> None:
    with member.client(timeout=60) as client:
        for part in range(megabytes):
            client.put_all({b"/fill/%06d/%03d" % (part, i): os.urandom(4096) * 2 for i in range(128)})


def is_level(cluster: Cluster) -> bool:
    cluster.wait()
    return len(set(cluster.hashes())) == 1


@contextlib.contextmanager
def cut_off(cluster: Cluster, member: Node, forgets: bool) -> Iterator[Client]:
    """A client of the others. `forgets`: they start anew afterwards, and then have only the last entries for it."""
    member.relay.cut(True)
    others = [other for other in cluster.members if other is not member]
    with others[0].client() as client:
        yield client
        client.put_all({b"/more/%d" % number: b"x" for number in range(50)})
    for other in others * forgets:
        other.stop()
        cluster.start(other)
        wait_for(f"{other.name} to restart", other.answers)
    member.relay.cut(False)


def watch(member: Node, key: bytes) -> Client:
    client = member.client()
    client.send(WATCH, message(f1=message(f1=key)))
    client.receive()
    return client


def heard(client: Client, count: int) -> list[bytes]:
    """The values of the next events; in their place "compacted", where the watch is told so."""
    values: list[bytes] = []
    while len(values) < count:
        response = list(fields(client.receive()[4]))
        if dict(response).get(5):
            return [*values, b"compacted"]
        values += [dict(fields(dict(fields(event))[2])).get(5, b"deleted") for number, event in response if number == 11]
    return values


def from_the_log(report: Report, cluster: Cluster) -> None:
    behind = cluster.followers()[0]
    leader = cluster.leader()
    with cut_off(cluster, behind, forgets=False):
        fill(leader, 8)
    report.check(is_level(cluster) and "fetching a snapshot" not in behind.log(), "what memory no longer has comes from the log")


def in_place(report: Report, cluster: Cluster) -> None:
    behind = cluster.followers()[0]
    with behind.client() as reader, watch(behind, b"seen") as watcher:
        reader.put(b"gone", b"soon")
        with cut_off(cluster, behind, forgets=True) as client:
            for value in (b"1", b"2"):
                client.put(b"seen", value)
            client.call(DELETE_RANGE, message(f1=b"gone"))
            client.call(LEASE_GRANT, message(f1=600, f2=77))
        report.check(is_level(cluster) and "applied snapshot" in behind.log(), "who is further behind installs a snapshot")
        is_let_go = eventually(lambda: any("snapshot taken" in member.log() for member in cluster.members), 60)
        report.check(is_let_go, "and tells the leader, which keeps no pages for it any more")
        report.check((reader.get(b"seen"), reader.get(b"gone")) == (b"2", None), "its clients stay, and read the new data")
        reader.put(b"seen", b"3")
        report.check(heard(watcher, 3) == [b"1", b"2", b"3"], "etcd's 17529: its watchers miss nothing")
        report.check(dict(fields(reader.call(LEASES))).get(2) == message(f1=77), "it lists the leases that it has missed")
        with cut_off(cluster, behind, forgets=True) as client:
            client.call(DELETE_RANGE, message(f1=b"seen"))
            client.call(COMPACT, message(f1=client.put(b"seen", b"4")))
        is_second = is_level(cluster) and behind.log().count("applied snapshot") == 2
        report.check(is_second, "etcd's 18055 and 20271: a second snapshot at once, beside a compaction", behind.log()[-1500:])
        report.check(heard(watcher, 1) == [b"compacted"], "etcd's 19179: who has missed a compacted deletion is told")


def interrupted(report: Report, cluster: Cluster) -> None:
    for words in ("fetching a snapshot", "fetched a snapshot", "applied snapshot"):
        behind = cluster.followers()[0]
        before = behind.log().count(words)
        with cut_off(cluster, behind, forgets=True):
            pass
        is_there = eventually(lambda member=behind, w=words, n=before: member.log().count(w) > n, 30, 0.001)
        behind.kill()
        cluster.start(behind)
        report.check(is_there and is_level(cluster), f"killed at '{words}', it catches up all the same", behind.log()[-1500:])


def damage(member: Node, what: str) -> None:
    segments = sorted(glob.glob(f"{member.directory}/member/wal/0*.wal"))
    if what == "gone":
        for segment in segments:
            os.remove(segment)
        return
    for segment in reversed(segments):
        with open(segment, "r+b") as file:
            if (place := 0 if what == "without its header" else file.read().find(b"here it is damaged")) >= 0:
                file.seek(place)
                file.write(b"\xff" * 64)
                return


def damaged_logs(report: Report, cluster: Cluster) -> None:
    for what in ("without its header", "gone"):
        victim = cluster.leader()
        before = victim.log().count("was moved aside")
        victim.kill()
        damage(victim, what)
        cluster.start(victim)
        is_back = is_level(cluster) and victim.log().count("was moved aside") == before + 1
        report.check(is_back, f"a member whose log is {what} rejoins", victim.log()[-1500:])


def waits_rather_than_forgets(report: Report, cluster: Cluster) -> None:
    """Two members have acknowledged writes. One is gone, and the other's log is damaged."""
    leader, (victim, ignorant) = cluster.leader(), cluster.followers()
    ignorant.kill()
    with leader.client() as client:
        for value in [b"here it is damaged"] + [b"acknowledged"] * 10:
            client.put(b"promise", value)
    leader.kill()
    victim.kill()
    damage(victim, "corrupt")
    for member in (victim, ignorant):
        cluster.start(member)
    time.sleep(3)
    report.check(victim.status()[1] == 0 and ignorant.status()[1] == 0, "those who lack acknowledged writes elect nobody")
    ignorant.kill()
    cluster.start(leader)
    eventually(victim.answers, 30)
    with victim.client() as client:
        report.check(client.get(b"promise") == b"acknowledged", "the damaged one votes for who has them, and gets them back")
    cluster.start(ignorant)
    report.check(is_level(cluster), "and all have the same history")


def unknown_leader(report: Report, cluster: Cluster) -> None:
    away, new = cluster.followers()[0], plan_member(cluster.program, cluster.folder, "m4")
    away.stop()
    leader = cluster.leader()
    with leader.client() as client:
        client.call(MEMBER_ADD, message(f1=new.peer_url.encode()))
    cluster.founders += f",m4={new.peer_url}"
    cluster.members.append(new)
    cluster.start(new, "existing")
    wait_for("the new member", new.answers)
    with cluster.leader().client() as client:
        client.call(MOVE_LEADER, message(f1=new.status()[0]))
    cluster.start(away)
    report.check(is_level(cluster), "a member catches up with a leader that joined while it was away")


def never_alone_by_accident(report: Report, programs: Programs, folder: str) -> None:
    """A lone server has got a second member, and neither its database nor its repaired log says so."""
    cluster = Cluster(programs.server, folder, 1, more=FLAGS)
    founder, new = cluster.members[0], plan_member(programs.server, folder, "second")
    founder.stop()
    shutil.copy(f"{founder.directory}/member/db", f"{folder}/alone.db")
    cluster.start(founder)
    cluster.wait()
    with founder.client() as client:
        for value in (b"here it is damaged", b"1", b"2"):
            client.put(b"key", value)
        client.call(MEMBER_ADD, message(f1=new.peer_url.encode()))

    def has_term() -> bool:
        # A single member's term file exists too, with a term of 0.
        with open(f"{founder.directory}/member/wal/term", "rb") as file:
            return any(file.read(24)[16:])

    # The member writes the two files in either order.
    history = pathlib.Path(founder.directory, "member", "history")
    wait_for("the founder's term and history", lambda: has_term() and new.peer_url.encode() in history.read_bytes(), 60)
    founder.kill()
    shutil.copy(f"{folder}/alone.db", f"{founder.directory}/member/db")
    damage(founder, "corrupt")
    subprocess.run([programs.server, "wal", "repair", founder.directory, "--lose-entries"], check=True, capture_output=True)
    cluster.start(founder)
    is_waiting = eventually(lambda: "no peer has supplied a copy" in founder.log()[founder.log_start:], 60)
    log = founder.log()[founder.log_start:]
    report.check(is_waiting and founder.status()[1] == 0, "it waits for a copy from the peer in its history file", log)
    report.check("--force-new-cluster" not in log, "and does not advise a flag that it would reject", log)
    founder.kill()

    # The state after a crash before the history file was written.
    os.replace(f"{founder.directory}/member/db.damaged", f"{founder.directory}/member/db")
    history.unlink()
    cluster.start(founder)
    code, log = founder.wait(60), founder.log()[founder.log_start:]
    report.check(code == 1 and "has been in a cluster" in log, "without that file, it does not lead alone", log)
    founder.kill()
    damage(founder, "gone")
    founder.bootstrap(cluster.founders).start("--force-new-cluster")
    report.check(eventually(founder.answers, 60), "unless it is told to, with a log or without", founder.log()[-1500:])
    founder.stop()


def joiner(report: Report, programs: Programs, folder: str, megabytes: int) -> None:
    """How long a learner takes for so much, and what a client of the leader notices that reads and writes."""
    flags = ["--quota-backend-bytes=-1"]
    cluster = Cluster(programs.server, folder, 3, more=flags)
    leader, new = cluster.leader(), plan_member(programs.server, folder, "m4")
    fill(leader, megabytes)
    times: list[float] = []
    is_over = threading.Event()

    def use() -> None:
        with leader.client() as client:
            while not is_over.wait(0.001):
                began = time.monotonic()
                client.get(b"/fill/%06d/000" % (len(times) % megabytes))
                times.append(time.monotonic() - began)
                if len(times) % 4 == 0:
                    client.put(b"/busy", b"x" * 200)

    def has(key: bytes) -> bool:
        with contextlib.suppress(OSError, StatusError), new.client() as client:
            return 2 in dict(fields(client.call(RANGE, message(f1=key, f7=1))))
        return False

    threading.Thread(target=use, daemon=True).start()
    time.sleep(6)
    with leader.client() as client:
        client.call(MEMBER_ADD, message(f1=new.peer_url.encode(), f2=1))
        began, before = time.monotonic(), len(times)
        new.bootstrap(f"{cluster.founders},m4={new.peer_url}", "existing").start(*flags)
        wait_for("the learner to catch up under load", lambda: has(b"/busy"), 600, 0.1)
        client.put(b"/last", b"1")
    is_there = eventually(lambda: has(b"/last"), 120, 0.1)
    is_over.set()
    p99 = [sorted(some)[len(some) * 99 // 100] * 1000 for some in (times[:before], times[before:])]
    report.check(
        is_there, f"a learner has {megabytes} MiB after {time.monotonic() - began:.1f} s, in {new.memory('RssAnon') >> 20} MiB of memory; "
        f"p99 of reads {p99[0]:.1f} ms before, {p99[1]:.1f} ms meanwhile", new.log()[-1500:])


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    if options.joiner:
        return joiner(report, programs, f"{folder}/cluster", options.joiner)
    cluster = Cluster(programs.server, f"{folder}/cluster", 3, relayed=True, more=FLAGS)
    for part in (from_the_log, in_place, interrupted, damaged_logs, waits_rather_than_forgets, unknown_leader):
        part(report, cluster)
    report.check(cluster.stop() == [0, 0, 0, 0], "all stop when they are told to")
    for member in cluster.members:
        is_clean, said = programs.check(member.directory)
        report.check(is_clean, f"{member.name}'s files are whole", said)
    never_alone_by_accident(report, programs, f"{folder}/grown")


def arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--joiner", type=int, metavar="MIB", help="only this: a learner joins a cluster that has so much")


main("members that are behind", run, arguments, in_memory=True)
