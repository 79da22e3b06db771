"""Members that come and go, as people do it with etcd: founded, joined, promoted, replaced, removed. And those who must not come back:
a member that was removed, one whose directory is gone, a copy of another's, one of another cluster."""

import argparse
import os
import random
import shutil
import subprocess
import threading
import time

from harness import Cluster, Failure, Node, Programs, Report, eventually, main, plan_member
from harness.servers import ctl_timeouts


class Ctl:
    """needletailctl or etcdctl on all of a cluster's endpoints."""

    def __init__(self, program: str, cluster: Cluster) -> None:
        self.program, self.cluster = program, cluster

    def __call__(self, *words: str, timeout: float = 60) -> str:
        command = [self.program, f"--endpoints={self.cluster.endpoints}", *ctl_timeouts(), *words]
        environment = {**os.environ, "ETCDCTL_API": "3"}
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, env=environment)
        if done.returncode != 0:
            raise Failure(f"{' '.join(words)}: {done.stderr or done.stdout}")
        return done.stdout.strip()

    def refusal(self, *words: str) -> str:
        try:
            return "done: " + self(*words)
        except Failure as failure:
            return str(failure)


def settings(text: str) -> dict[str, str]:
    """The variables that `member add` prints."""
    pairs = [line.split("=", 1) for line in text.splitlines() if line.startswith("ETCD_")]
    return {name: value.strip('"') for name, value in pairs}


def ended(member: Node, seconds: float = 40) -> str:
    """What a member said that was to end by itself."""
    code = member.wait(seconds)
    return f"it goes on running:\n{member.log()[-1500:]}" if code is None else member.log()


def identity(ctl: Ctl, name: str) -> str:
    for line in ctl("member", "list").splitlines():
        words = line.split(", ")
        if words[2] == name:
            return words[0]
    raise Failure(f"no member is called {name}")


def fill(member: Node, megabytes: int) -> None:
    with member.client(timeout=60) as client:
        for part in range(megabytes):
            client.put_all({b"/fill/%06d/%03d" % (part, i): os.urandom(512) * 20 for i in range(100)})


def join(report: Report, ctl: Ctl, cluster: Cluster, options: argparse.Namespace) -> Node:
    """A fourth member learns, is promoted, and has everything, while others write."""
    fill(cluster.members[0], options.megabytes)
    new = plan_member(cluster.program, cluster.folder, "m4")
    said = ctl("member", "add", "m4", "--learner", f"--peer-urls={new.peer_url}")
    told = settings(said)
    report.check(
        told.get("ETCD_NAME") == "m4" and told.get("ETCD_INITIAL_CLUSTER_STATE") == "existing"
        and new.peer_url in told.get("ETCD_INITIAL_CLUSTER", ""), "member add says how to start it", said)
    is_over, counts = threading.Event(), [0]

    def write() -> None:
        with cluster.members[1].client(timeout=60) as client:
            while not is_over.is_set():
                client.put_all({b"/busy/%d" % (counts[0] + i): os.urandom(200) for i in range(100)})
                counts[0] += 100

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    began = time.monotonic()
    new.bootstrap(told["ETCD_INITIAL_CLUSTER"], told["ETCD_INITIAL_CLUSTER_STATE"]).start()
    number = identity(ctl, "m4") if eventually(lambda: "m4" in ctl("member", "list"), 30) else ""
    answer = eventually(lambda: "promoted" in ctl.refusal("member", "promote", number), 60, 0.3)
    report.check(answer, "the learner is promoted once it has caught up", ctl.refusal("member", "promote", number) + new.log()[-1500:])
    took = time.monotonic() - began
    is_over.set()
    writer.join(60)
    report.check(
        eventually(new.answers, 30), f"it answers {took:.1f} s after its start, with {counts[0]} puts meanwhile",
        new.log()[-1500:])
    cluster.members.append(new)
    hashes = cluster.hashes()
    report.check(len(set(hashes)) == 1, "all four have the same history", hashes)
    return new


def remove(report: Report, ctl: Ctl, cluster: Cluster, member: Node) -> None:
    # As in etcd, a live member is removed only once the others have been connected for 5 s.
    number = identity(ctl, member.name)
    eventually(lambda: "unhealthy cluster" not in ctl.refusal("member", "remove", number), 30, 0.3)
    said = ended(member)
    report.check("permanently removed" in said, "a removed member ends and says why", said[-1500:])
    cluster.members.remove(member)
    member.bootstrap(cluster.founders, "existing").start()
    said = ended(member)
    report.check("permanently removed" in said[-3000:], "it stays out when it is started again", said[-1500:])


def strangers(report: Report, ctl: Ctl, cluster: Cluster) -> None:
    """Directories that don't belong where they are."""
    victim = cluster.members[-1]
    victim.stop()
    aside = victim.directory + ".aside"
    os.rename(victim.directory, aside)
    victim.bootstrap(cluster.founders, "existing").start()
    said = ended(victim)
    report.check("remove the member, and add it again" in said, "a member whose directory is gone is refused", said[-1500:])
    shutil.rmtree(victim.directory, ignore_errors=True)
    victim.bootstrap(cluster.founders, "new").start()
    said = ended(victim)
    report.check("different data directory than before" in said, "also where it founds the cluster anew", said[-1500:])
    shutil.rmtree(victim.directory)
    os.rename(aside, victim.directory)
    cluster.start(victim)
    cluster.wait()
    copies(report, cluster)


def copies(report: Report, cluster: Cluster) -> None:
    original, copy = cluster.followers()[0], plan_member(cluster.program, cluster.folder, "copy")
    original.stop()
    shutil.copytree(original.directory, copy.directory)
    cluster.start(original)
    cluster.wait()
    copy.bootstrap(cluster.founders).start()
    said = ended(copy)
    report.check(copy.wait(0) == 1 and "is a copy" in said, "a copy of a running member's directory is refused", said[-1500:])
    with original.client() as client:
        client.put(b"newer", b"than the copy")
    original.stop()
    own, original.directory = original.directory, copy.directory
    cluster.start(original)
    said = ended(original)
    report.check(original.wait(0) == 1 and "an older copy" in said, "and so is an older copy in its place", said[-1500:])
    original.directory = own
    cluster.start(original)
    report.check(all(eventually(member.answers, 30) for member in cluster.members), "no sound member has ended for it")


def damaged(report: Report, cluster: Cluster) -> None:
    """A tree that is gone or broken: the others have the same data, and the log has what the member promised."""
    victim = cluster.members[1]
    tree = f"{victim.directory}/member/db"
    for what in ("gone", "overwritten", "cut short"):
        victim.kill()
        with open(tree, "r+b") as file:
            if what == "overwritten":
                file.write(os.urandom(64 << 10))
            if what == "cut short":
                file.truncate(10_000)
        if what == "gone":
            os.remove(tree)
        # What was on its way to the victim, if that led, is lost.
        eventually(cluster.members[0].answers, 30)
        with cluster.members[0].client(timeout=30) as client:
            for number in range(200):
                client.put(b"/meanwhile/%d" % number, what.encode())
        cluster.start(victim)
        # The snapshot threads have a low priority, so a busy machine gives them little CPU time.
        is_back = eventually(victim.answers, 120) and len(set(cluster.hashes())) == 1
        report.check(is_back, f"a member whose database is {what} fetches another's", victim.log()[-1500:])


def other_cluster(report: Report, cluster: Cluster, folder: str) -> None:
    other = Cluster(cluster.program, f"{folder}/other", 1)
    lost = plan_member(cluster.program, f"{folder}/other", "m9")
    # The other cluster's member list is asked for, and does not have it.
    lost.bootstrap(f"m1={other.members[0].peer_url},m9={lost.peer_url}", "existing").start()
    said = ended(lost)
    report.check(lost.wait(0) == 1 and "member add" in said, "whoever was not added is told so", said[-1500:])
    lost.bootstrap(f"m1={other.members[0].peer_url},m9={lost.peer_url}").start()
    is_told = eventually(lambda: "cluster ID mismatch" in lost.log(), 60)
    report.check(is_told and other.members[0].answers(), "a member of another cluster is refused", lost.log()[-1500:])
    lost.kill()
    other.stop()


def words(report: Report, ctl: Ctl, cluster: Cluster) -> None:
    """The daily commands, with one member killed among them."""
    report.check(ctl("put", "greeting", "hello") == "OK", "put")
    report.check(ctl("get", "greeting").split() == ["greeting", "hello"], "get")
    lease = ctl("lease", "grant", "600").split()[1]
    report.check(ctl("put", "leased", "x", f"--lease={lease}") == "OK", "a lease granted and used")
    cluster.members[0].kill()
    report.check(eventually(lambda: "OK" in ctl.refusal("put", "greeting", "again"), 60), "put with a member killed")
    report.check("again" in ctl("get", "greeting"), "get with a member killed")
    report.check("remaining" in ctl("lease", "timetolive", lease), "the lease lives on")
    kept = ctl("lease", "keep-alive", "--once", lease)
    report.check("keepalived" in kept, "it is renewed", kept)
    report.check("revoked" in ctl("lease", "revoke", lease), "it is revoked")
    report.check(ctl("lock", "door", "echo", "held").endswith("held"), "a lock is held")
    cluster.start(cluster.members[0])
    cluster.wait()


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    cluster = Cluster(programs.server, f"{folder}/cluster", 3)
    ctls = [Ctl(programs.ctl, cluster)]
    if etcdctl := shutil.which("etcdctl"):
        ctls.append(Ctl(etcdctl, cluster))
    lists = {ctl("member", "list") for ctl in ctls}
    report.check(len(lists) == 1 and len(lists.pop().splitlines()) == 3, "member list has the three founders", lists)
    for ctl in ctls:
        with report.part(f"{os.path.basename(ctl.program)} with three endpoints"):
            words(report, ctl, cluster)
    ctl = ctls[0]
    new = join(report, ctl, cluster, options)
    remove(report, ctl, cluster, new)
    strangers(report, ctl, cluster)
    damaged(report, cluster)
    other_cluster(report, cluster, folder)
    with cluster.members[0].client() as client:
        client.put(b"end", b"1")
    report.check(len(set(cluster.hashes())) == 1, "all members end with the same history", cluster.hashes())
    report.check(cluster.stop() == [0, 0, 0], "all stop when they are told to")


def arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--megabytes", type=int, default=40, help="what a member that joins has to fetch")


main("members that come and go", run, arguments, in_memory=True)
