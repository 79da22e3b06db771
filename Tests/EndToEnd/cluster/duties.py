"""What a cluster's clients count on, whichever member they have come to: leases that live and end as they should, locks and elections,
leadership that is handed over, watches that go on elsewhere; and what they are told while nobody leads. With etcd's messages over gRPC,
and etcd's words."""

import argparse
import json
import random
import signal
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from harness import Cluster, Failure, Node, Programs, Report, StatusError, eventually, main, optional_packages

with optional_packages():
    from harness import grpc
    from harness.protobuf import Schema

SCHEMA = Schema()
HAS_LEADER = (("hasleader", "true"),)
NO_LEADER = "etcdserver: no leader"


class Caller(grpc.Connection):
    """Calls of one member by their names: `caller("KV.Put", key=b"a", value=b"b")`."""

    def __init__(self, member: Node, timeout: float = 60) -> None:
        super().__init__(member.port, timeout)

    def __call__(self, method: str, headers: tuple = (), **fields) -> dict:
        path, request, answer, _ = SCHEMA.methods[method]
        code, text, body = self.call(path, SCHEMA.encode(request, fields), headers)
        if code != 0:
            raise StatusError(code, text)
        return SCHEMA.decode(answer, body)

    def open(self, method: str, headers: tuple = (), **fields) -> grpc.Stream:
        """A stream with its first message; others may follow."""
        path, request, _, _ = SCHEMA.methods[method]
        stream = self.start(path, end=False, headers=headers)
        self.send(stream, SCHEMA.encode(request, fields))
        self.flush()
        return stream

    def hear(self, stream: grpc.Stream, kind: str, seconds: float = 60) -> dict | None:
        body = self.wait_message(stream, seconds)
        return None if body is None else SCHEMA.decode(kind, body)

    def renew(self, lease: int) -> int:
        """The seconds that a keep-alive gave the lease; 0 where there is none."""
        stream = self.open("Lease.LeaseKeepAlive", ID=lease)
        answer = self.hear(stream, "LeaseKeepAliveResponse", self.socket.gettimeout())
        self.reset(stream)
        if answer is None:
            raise StatusError(stream.code or 4, stream.message or "no answer to a keep-alive")
        return answer.get("TTL", 0)


def ask(member: Node, method: str, headers: tuple = (), **fields) -> dict:
    with Caller(member) as caller:
        return caller(method, headers, **fields)


def refusal(member: Node, method: str, headers: tuple = (), **fields) -> tuple[int, str, float]:
    """Code and text of an error, and the seconds that it took."""
    began = time.monotonic()
    try:
        ask(member, method, headers, **fields)
    except StatusError as error:
        return error.code, error.text, time.monotonic() - began
    return 0, "no error", time.monotonic() - began


def number(member: Node) -> int:
    return ask(member, "Maintenance.Status")["header"]["member_id"]


def has(member: Node, key: bytes) -> bool:
    return bool(ask(member, "KV.Range", key=key, serializable=True).get("kvs"))


# Leases


def leases(report: Report, cluster: Cluster, rng: random.Random) -> None:
    callers = [Caller(member) for member in cluster.members]
    wrong = []
    for turn in range(300):
        lease = turn + 1
        rng.choice(callers)("Lease.LeaseGrant", TTL=100, ID=lease)
        if (ttl := rng.choice(callers).renew(lease)) != 100:
            wrong.append(f"keep-alive of {lease}: {ttl}")
        told = rng.choice(callers)("Lease.LeaseTimeToLive", ID=lease)
        if told.get("grantedTTL") != 100:
            wrong.append(f"time to live of {lease}: {told}")
    report.check(not wrong, "a lease that one member has granted is known to all at once", wrong)
    for caller in callers:
        caller.close()
    with Caller(cluster.members[0]) as caller:
        caller("Lease.LeaseGrant", TTL=2, ID=1001)
        caller("KV.Put", key=b"brief", value=b"1", lease=1001)
    gone = eventually(lambda: not any(has(member, b"brief") for member in cluster.members))
    report.check(gone, "a lease that nobody renews ends, and its keys on all members", gone)


class Keeper(threading.Thread):
    """Renews a lease at whichever member answers, and notes when it was told that there is none."""

    def __init__(self, members: list[Node], lease: int) -> None:
        super().__init__(daemon=True)
        self.members, self.lease, self.lost, self.is_over = members, lease, 0, False
        self.start()

    def run(self) -> None:
        while not self.is_over:
            for member in self.members:
                try:
                    with Caller(member, 2) as caller:
                        if caller.renew(self.lease) == 0:
                            self.lost += 1
                    break
                except (OSError, StatusError, Failure):
                    continue
            time.sleep(0.3)

    def end(self) -> int:
        self.is_over = True
        self.join(20)
        return self.lost


def new_leaders(report: Report, cluster: Cluster) -> None:
    """Leases over a leader's death, and over the return of one that stood still."""
    for what in ("killed", "stopped for six seconds"):
        leader, others = cluster.leader(), cluster.followers()
        other, first = others[0], 2000 if what == "killed" else 3000
        with Caller(other) as caller:
            for lease, key in ((first, b"kept"), (first + 1, b"left")):
                caller("Lease.LeaseGrant", TTL=4, ID=lease)
                caller("KV.Put", key=key, value=b"1", lease=lease)
        keeper = Keeper(others, first)
        if what == "killed":
            leader.kill()
            time.sleep(6)
        else:
            leader.process.send_signal(signal.SIGSTOP)
            time.sleep(6)
            leader.process.send_signal(signal.SIGCONT)
            time.sleep(1)
        left = eventually(lambda other=other: not has(other, b"left"))
        time.sleep(2)
        report.check(has(other, b"kept") and keeper.end() == 0, f"with the leader {what} a lease that is renewed lives on", keeper.lost)
        report.check(left, "and one that is not ends")
        if what == "killed":
            cluster.start(leader)
        cluster.wait()


# Locks and elections


def queues(report: Report, cluster: Cluster) -> None:
    first, second, third = (Caller(member) for member in cluster.members)
    for lease in (11, 12):
        first("Lease.LeaseGrant", TTL=600, ID=5000 + lease)
    held = first("Lock.Lock", name=b"door", lease=5011)["key"]
    path, request, _, _ = SCHEMA.methods["Lock.Lock"]
    waiting = second.start(path, SCHEMA.encode(request, {"name": b"door", "lease": 5012}))
    report.check(second.wait_message(waiting, 0.5) is None and not waiting.done, "a lock that another member has given is waited for")
    third("Lock.Unlock", key=held)
    report.check(second.wait_message(waiting) is not None, "and is had when a third has heard that it is free", waiting.message)
    observer = third.open("Election.Observe", name=b"chair")
    led = first("Election.Campaign", name=b"chair", lease=5011, value=b"one")["leader"]
    seen = third.hear(observer, "LeaderResponse") or {}
    report.check(seen.get("kv", {}).get("value") == b"one", "an election won at one member is observed at another", seen)
    wrong = []
    for turn in range(100):
        first("Election.Proclaim", leader=led, value=b"%d" % turn)
        if (told := second("Election.Leader", name=b"chair")["kv"]["value"]) != b"%d" % turn:
            wrong.append(f"{told!r} after {turn}")
        fresh = third.open("Election.Observe", name=b"chair")
        told = (third.hear(fresh, "LeaderResponse") or {}).get("kv", {}).get("value")
        third.reset(fresh)
        if told != b"%d" % turn:
            wrong.append(f"{told!r} was observed after {turn}")
    report.check(not wrong, "what the leader of an election proclaims is known to all at once", wrong)
    for caller in (first, second, third):
        caller.close()


# Leadership


def moves(report: Report, programs: Programs, cluster: Cluster) -> None:
    leader, others = cluster.leader(), cluster.followers()
    code, text, _ = refusal(others[0], "Maintenance.MoveLeader", targetID=number(others[0]))
    report.check((code, text) == (9, "etcdserver: not leader"), "a follower moves no leader", (code, text))
    code, text, _ = refusal(leader, "Maintenance.MoveLeader", targetID=7)
    report.check((code, text) == (9, "etcdserver: bad leader transferee"), "nor does anybody to a stranger", (code, text))
    ask(leader, "Maintenance.MoveLeader", targetID=number(others[0]))
    report.check(cluster.leader() is others[0], "the leader hands over to whom it is told")
    target = number(others[1])
    done = programs.run_ctl(others[1].port, "move-leader", f"{target:x}")
    said = (done.stdout + done.stderr).decode()
    report.check(done.returncode != 0 and "no leader endpoint given at" in said, "move-leader says that no endpoint leads", said)
    done = programs.run_ctl(others[1].port, f"--endpoints={cluster.endpoints}", "move-leader", f"{target:x}")
    said = (done.stdout + done.stderr).decode()
    wanted = f"Leadership transferred from {number(others[0]):x} to {target:x}\n"
    report.check(said == wanted and cluster.leader() is others[1], "move-leader finds the leader among its endpoints", said)


def stops(report: Report, cluster: Cluster) -> None:
    """The leader is told to stop: others lead before it is gone, and writes go on."""
    for _ in range(3):
        leader, others = cluster.leader(), cluster.followers()
        with Caller(others[0]) as caller:
            stamps, puts_after_exit = [time.monotonic()], 0
            stopping = threading.Timer(0.3, leader.process.send_signal, (signal.SIGTERM,))
            stopping.start()
            while puts_after_exit < 20 and stamps[-1] < stamps[0] + 60:
                puts_after_exit += not leader.alive()
                caller("KV.Put", key=b"pulse", value=b"1")
                stamps.append(time.monotonic())
        pause = max(later - earlier for earlier, later in zip(stamps, stamps[1:]))
        code = leader.wait()
        report.check(code == 0 and report.in_time(pause <= 0.3), f"a leader that is stopped hands over: writes pause for {pause:.3f} s")
        cluster.start(leader)
        cluster.wait()


# Watches


def watches(report: Report, cluster: Cluster) -> None:
    """A client that comes to a member behind it sees nothing of the past: etcd's 15271."""
    behind = cluster.followers()[0]
    others = [member for member in cluster.members if member is not behind]
    ask(others[0], "KV.Put", key=b"seen", value=b"0")
    behind.relay.cut(True)
    with Caller(others[0]) as caller:
        for value in range(1, 4):
            last = caller("KV.Put", key=b"seen", value=b"%d" % value)["header"]["revision"]
    with Caller(behind) as caller:
        stream = caller.open("Watch.Watch", create_request={"key": b"seen", "start_revision": last + 1, "progress_notify": True})
        created = caller.hear(stream, "WatchResponse") or {}
        report.check(created.get("created"), "a watch begins at a revision that its member does not have", created)
        caller.send(stream, SCHEMA.encode("WatchRequest", {"progress_request": {}}))
        caller.flush()
        early = caller.hear(stream, "WatchResponse", 1)
        behind.relay.cut(False)
        ask(others[0], "KV.Put", key=b"seen", value=b"new")
        told = [early] if early else []
        while not any(response.get("events") for response in told):
            response = caller.hear(stream, "WatchResponse")
            if response is None:
                break
            told.append(response)
    events = [event["kv"]["value"] for response in told for event in response.get("events", [])]
    old = [response for response in told if response["header"]["revision"] < last]
    report.check(events == [b"new"] and not old, "and hears of what comes behind it alone", told)
    cluster.wait()


# Pages


def page(member: Node, path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(member.url + path, timeout=60) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def alone(report: Report, cluster: Cluster) -> None:
    """Two of three are gone: what the last one still does, and what it says of the rest."""
    ask(cluster.members[0], "KV.Put", key=b"there", value=b"1")
    rest = cluster.leader()
    with Caller(rest) as caller:
        bound = caller.open("Watch.Watch", HAS_LEADER, create_request={"key": b"there"})
        free = caller.open("Watch.Watch", create_request={"key": b"there"})
        report.check(caller.hear(bound, "WatchResponse") and caller.hear(free, "WatchResponse"), "two watches, one that wants a leader")
        report.check(page(rest, "/health")[0] == 200 and page(rest, "/readyz")[0] == 200, "all is well with a leader")
        gone = [member for member in cluster.members if member is not rest]
        for member in gone:
            member.kill()
        early = page(rest, "/health")
        report.check(
            early[0] == 503 and json.loads(early[1])["health"] == "false", "it is unhealthy at once, though it still takes itself for the leader",
            early)
        lost = eventually(lambda: not ask(rest, "Maintenance.Status").get("leader"))
        report.check(lost, "it knows that nobody leads")
        status = ask(rest, "Maintenance.Status")
        report.check(NO_LEADER in status.get("errors", []), "and says so in its status", status)
        while not bound.done and caller.receive(60):
            pass
        report.check(
            (bound.code, bound.message) == (14, NO_LEADER) and not free.done, "the watch that wants a leader ends, the other stays",
            (bound.code, bound.message, free.done))
    report.check(has(rest, b"there"), "a serializable read is answered")
    for what, method, fields in (
        ("a put", "KV.Put", {"key": b"a", "value": b"b"}), ("a read", "KV.Range", {"key": b"a"}),
        ("a list of members", "Cluster.MemberList", {"linearizable": True}), ("a lease", "Lease.LeaseGrant", {"TTL": 60}),
        ("a serializable read", "KV.Range", {"key": b"a", "serializable": True}),
    ):
        code, text, took = refusal(rest, method, HAS_LEADER, **fields)
        report.check((code, text) == (14, NO_LEADER) and report.in_time(took < 1), f"{what} that wants a leader is refused at once", (code, text, took))
    code, text, took = refusal(rest, "Maintenance.MoveLeader", targetID=number(rest))
    report.check((code, text) == (9, "etcdserver: not leader") and report.in_time(took < 1), "nobody moves a leader that there is not", (code, text, took))
    results: dict[str, tuple] = {}

    def wait(method: str, **fields) -> None:
        results[method] = refusal(rest, method, **fields)

    calls = {
        "KV.Put": {"key": b"a", "value": b"b"}, "KV.Range": {"key": b"a"}, "Lease.LeaseTimeToLive": {"ID": 1},
        "Cluster.MemberRemove": {"ID": 7},
    }
    threads = [threading.Thread(target=wait, args=(method,), kwargs=fields) for method, fields in calls.items()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    # etcd's, too: who waits for a leader to ask is told that there is none.
    texts = ("etcdserver: request timed out", NO_LEADER)
    wrong = {
        what: told for what, told in results.items()
        if told[0] != 14 or not told[1].startswith(texts) or told[2] <= 5 or not report.in_time(told[2] < 9)}
    report.check(not wrong, "calls that only a leader can serve time out after 7 s", results)
    for path, wanted in (
        ("/health", 503), ("/readyz", 503), ("/readyz/linearizable_read", 503), ("/health?serializable=true", 200), ("/livez", 200),
        ("/readyz/serializable_read", 200),
    ):
        told = page(rest, path)
        report.check(told[0] == wanted, f"{path} answers {wanted}", told)
    waiting = threading.Thread(target=wait, args=("KV.Range",), kwargs={"key": b"a"})
    waiting.start()
    time.sleep(0.3)
    begun = time.monotonic()
    rest.process.send_signal(signal.SIGTERM)
    code, took = rest.wait(), time.monotonic() - begun
    waiting.join()
    report.check(
        code == 0 and report.in_time(took < 2.5) and results["KV.Range"][0] == 14, f"a read that waits for a leader holds up no stop: {took:.1f} s",
        (code, results["KV.Range"]))
    for member in cluster.members:
        cluster.start(member)
    cluster.wait()


# Compaction and quota


def upkeep(report: Report, programs: Programs, folder: str) -> None:
    more = ["--auto-compaction-mode=periodic", "--auto-compaction-retention=1s", f"--quota-backend-bytes={8 << 20}"]
    cluster = Cluster(programs.server, f"{folder}/upkeep", 3, more=more)
    leader, others = cluster.leader(), cluster.followers()
    with Caller(others[0]) as caller:
        for turn in range(30):
            caller("KV.Put", key=b"again", value=b"%d" % turn)
            time.sleep(0.1)
    eventually(lambda: "compacting" in leader.log())
    compacting = {member.name: member.log().count('compacting') for member in cluster.members}
    report.check(
        compacting[leader.name] > 0 and sum(compacting.values()) == compacting[leader.name], "the leader alone compacts by its schedule",
        compacting)
    refused = None
    with Caller(others[0]) as caller:
        for turn in range(2000):
            try:
                caller("KV.Put", key=b"large/%d" % turn, value=bytes(20_000))
            except StatusError as error:
                refused = error
                # While a compaction is still freeing space, a put is rejected without an alarm.
                if ask(others[0], "Maintenance.Alarm").get("alarms"):
                    break
    report.check(refused and refused.text == "etcdserver: mvcc: database space exceeded", "the quota ends a follower's puts", refused)
    told = [refusal(member, "KV.Put", key=b"a", value=b"b")[1] for member in cluster.members]
    report.check(set(told) == {"etcdserver: mvcc: database space exceeded"}, "then all members refuse them", told)
    # If the last accepted put split a page and so passed the quota, each member may have raised its own alarm.
    eventually(lambda: len({str(ask(member, "Maintenance.Alarm").get("alarms")) for member in cluster.members}) == 1)
    alarms = [ask(member, "Maintenance.Alarm").get("alarms") for member in cluster.members]
    report.check(alarms[0] and alarms.count(alarms[0]) == 3, "and all show whose alarm it is", alarms)
    ask(leader, "KV.DeleteRange", key=b"large/", range_end=b"large0")
    revision = ask(leader, "KV.Range", key=b"a")["header"]["revision"]
    refusal(others[1], "KV.Compact", revision=revision, physical=True)
    for alarm in alarms[0] or []:
        ask(others[1], "Maintenance.Alarm", action=2, memberID=alarm["memberID"], alarm=alarm["alarm"])
    free = eventually(lambda: not any(refusal(member, "KV.Put", key=b"a", value=b"b")[0] for member in cluster.members), 60, 0.2)
    report.check(free, "with room and the alarm taken back they take them again")
    report.check(cluster.stop() == [0, 0, 0], "all stop when they are told to")


# Each group has its own cluster. They mostly wait for timeouts, so they run concurrently.
GROUPS = [["leases", "queues", "moves", "stops", "watches", "upkeep"], ["leaders"], ["alone"]]


def run_group(report: Report, programs: Programs, folder: str, names: list[str], rng: random.Random) -> None:
    cluster = Cluster(programs.server, f"{folder}/{names[0]}-cluster", 3, relayed=True)
    parts = {
        "leases": lambda: leases(report, cluster, rng), "leaders": lambda: new_leaders(report, cluster),
        "queues": lambda: queues(report, cluster), "moves": lambda: moves(report, programs, cluster),
        "stops": lambda: stops(report, cluster), "watches": lambda: watches(report, cluster),
        "alone": lambda: alone(report, cluster), "upkeep": lambda: upkeep(report, programs, folder),
    }
    for name in names:
        parts[name]()
    report.check(len(set(cluster.hashes())) == 1, "all members end with the same history")
    report.check(cluster.stop() == [0, 0, 0], "all stop when they are told to")


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    groups = [[name for name in group if name in options.parts.split(",") or options.parts == "all"] for group in GROUPS]
    with ThreadPoolExecutor(1 if options.timed else len(groups)) as pool:
        list(pool.map(lambda names: run_group(report, programs, folder, names, rng), filter(None, groups)))


def arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--parts", default="all", help="of: leases,leaders,queues,moves,stops,watches,alone,upkeep")


main("what a cluster does for its clients", run, arguments, in_memory=True)
