"""Clients with three endpoints, while members come and go and the leader is killed.

Debian's etcdctl and Python's etcd3 do the same to a cluster of etcd and to one of Needletail; needletailctl takes
etcdctl's place at a third. Their outputs are compared, without the ids and ports that each cluster has of its own.
"""

import argparse
import json
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

# The generated code of etcd3 0.12 is older than the C++ implementation of protobuf that some machines have.
os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")

from harness import Cluster, Failure, Node, Process, Programs, Report, eventually, main, optional_packages, plan_member, skip_script
from harness.servers import debian_etcd

with optional_packages():
    import etcd3

# What was done, and what came of it.
Outputs = Iterator[tuple[str, object]]


def post(member: Node, path: str, body: bytes = b"{}") -> dict[str, Any]:
    """The gateway's answer; empty where there is none."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{member.url}/v3/{path}", body, 1) as answer:
            return json.load(answer)
    except OSError:
        return {}


def require(condition: Callable[[], object], what: str) -> None:
    if not eventually(condition, 90, 0.1):
        raise Failure(f"waited in vain for {what}")


def plain(text: str) -> str:
    return re.sub(r" *\b[0-9a-f]{11,16}\b", " ID", re.sub(r":\d{5}\b", ":PORT", text))


class Side(Cluster):
    """Three members of either program, and the command line client that is used on them."""

    def __init__(self, program: str, ctl: str, folder: str) -> None:
        # With the check, a change has to wait until all members have been connected for five seconds.
        super().__init__(program, folder, 3, more=["--strict-reconfig-check=false"])
        self.ctl = ctl
        self.members.sort(key=lambda member: not self.leads(member))

    def wait(self, seconds: float = 40) -> None:
        for member in filter(Node.alive, self.members):
            require(lambda member=member: post(member, "kv/range", b'{"key":"eA=="}'), f"{member.directory} to answer")

    def leads(self, member: Node) -> bool:
        status = eventually(lambda: post(member, "maintenance/status"))
        return status.get("leader") == status["header"]["member_id"]

    def command(self, line: str) -> list[str]:
        return [self.ctl, f"--endpoints={self.endpoints}", "--command-timeout=20s", *line.split()]

    def run(self, line: str) -> str:
        done = subprocess.run(self.command(line), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
        if done.returncode != 0:
            raise Failure(f"{self.command(line)} ended with {done.returncode}: {done.stderr}")
        return done.stdout

    def outputs(self, *lines: str) -> Outputs:
        for line in lines:
            yield plain(line), plain(self.run(line))

    def begin(self, name: str, line: str) -> Process:
        process = Process(os.path.join(self.folder, f"{name}.out"))
        process.launch(self.command(line), stderr=subprocess.DEVNULL)
        return process

    def python(self) -> etcd3.Etcd3Client:
        """etcd3 takes one host, but gRPC beneath it a list, of which it uses the first that answers: the leader."""
        hosts, port = self.endpoints.rsplit(":", 1)
        return etcd3.client(f"ipv4:{hosts}", port, timeout=20, grpc_options=[("grpc.enable_http_proxy", 0)])

    def member_list(self) -> list[str]:
        # etcd 3.4 lists what the member asked has applied; a read brings each up to date.
        self.wait()
        require(lambda: self.run("member list").count(", started") == len(self.members), "all members to publish")
        self.wait()
        return sorted(plain(self.run("member list")).splitlines())


def membership(side: Side) -> Outputs:
    yield "member list", side.member_list()
    new = plan_member(side.program, side.folder, "m4")
    added = side.run(f"member add m4 --peer-urls={new.peer_url}")
    yield "member add", sorted(re.split(r'[\n,"]', plain(added)))
    yield "member list before it starts", side.member_list()
    new.bootstrap(re.search(r'ETCD_INITIAL_CLUSTER="(.*)"', added)[1], "existing").start(*side.more)
    side.members.append(new)
    yield "member list after it has joined", side.member_list()
    side.members.pop()
    yield from side.outputs(f"member remove {added.split()[1]}")
    yield "the removed member's exit code", new.wait()
    with side.python() as client:
        member = client.add_member([plan_member(side.program, side.folder, "m5").peer_url])
        yield "etcd3: add_member", sorted(one.name for one in client.members)
        member.remove()
        yield "etcd3: remove", sorted(one.name for one in client.members)


def python_across_the_kill(side: Side) -> Outputs:
    with side.python() as client:
        lease, lock = client.lease(120), client.lock("python", ttl=120)
        revision = client.put("p", "before", lease=lease).header.revision
        yield "etcd3: put, get, lock", (revision, client.get("p")[0], lock.acquire())
        side.members[0].kill()
        side.wait()
        client.put("p", "after", lease=lease)
        yield "etcd3: get after the kill", client.get("p")[0]
        yield "etcd3: the lease lives", (lease.refresh()[0].TTL, list(lease.keys))
        yield "etcd3: the lock is held", (lock.is_acquired(), lock.release(), lock.is_acquired())
        lease.revoke()
        events: list[etcd3.events.Event] = []
        watch = client.add_watch_callback("p", lambda answer: events.extend(answer.events), start_revision=revision)
        require(lambda: len(events) >= 3, "etcd3's watch")
        client.cancel_watch(watch)
        yield "etcd3: watch", [(type(event).__name__, event.value, event.mod_revision) for event in events]


def across_the_kill(side: Side) -> Outputs:
    lease = side.run("lease grant 12").split()[1]
    keeper = side.begin("keeper", f"lease keep-alive {lease}")
    # Each client chooses its endpoint: of several, some are likely to be at the member that is killed.
    watchers = [side.begin(f"watcher{number}", "watch --prefix k/ --rev=1") for number in range(5)]
    yield from side.outputs("put k/1 one", f"put k/2 two --lease={lease}", "get --prefix k/")
    holder = side.begin("holder", "lock door --ttl=60")
    require(holder.log, "the lock")
    waiter = side.begin("waiter", "lock door --ttl=60 echo entered")
    require(lambda: side.run("get --prefix door --keys-only").count("door/") == 2, "the second locker")
    require(lambda: all("two" in watcher.log() for watcher in watchers), "the watchers")
    yield from python_across_the_kill(side)
    renewals = keeper.log()
    require(lambda: keeper.log() != renewals, "a renewal after the kill")
    yield "lease keep-alive", set(plain(keeper.log()).splitlines())
    yield "lock: still held", (plain(holder.log()), waiter.log(), waiter.alive())
    yield "lock: handed on", (holder.stop(signal.SIGINT), waiter.wait(), waiter.log())
    yield from side.outputs("get k/2", f"lease revoke {lease}", "put k/3 three", "get k/1 k/4")
    require(lambda: all("three" in watcher.log() for watcher in watchers), "the watchers after the kill")
    yield "watch", [watcher.log() for watcher in watchers]
    side.start(side.members[0])
    side.wait()
    yield "the killed member has caught up", eventually(lambda: post(side.members[0], "kv/range", b'{"key":"ay8z"}'))["kvs"]


def in_trouble(report: Report, side: Side) -> None:
    """What needletailctl does about members that keep their connections, but are of no use."""
    frozen, other, last = sorted(side.members, key=side.leads)
    watchers = [side.begin(f"late{number}", "watch f --rev=1") for number in range(9)]
    side.run("put f first")
    require(lambda: all(watcher.log() for watcher in watchers), "the watchers")
    frozen.process.send_signal(signal.SIGSTOP)
    pairs = os.path.join(side.folder, "pairs")
    with open(pairs, "w") as file:
        file.write('{"key":"f","value":"1"}\n')
    found = {(side.run("put f 0"), side.run(f"load {pairs}"), side.run("get --prefix f")) for _ in range(6)}
    report.check(found == {("OK\n", "loaded 1\n", "f\n1\n")}, "needletailctl passes over a frozen member", found)
    events = "PUT\nf\nfirst\n" + "PUT\nf\n0\nPUT\nf\n1\n" * 6
    moved = eventually(lambda: all(watcher.log() == events for watcher in watchers))
    report.check(moved, "its watches leave that member, and get each event once", [watcher.log() for watcher in watchers])
    frozen.kill()
    other.kill()
    listed = side.run("member list --consistency=s")
    report.check(listed.count("started") == 3, "it lists the members without a majority", listed)
    for timeout in ("500ms", "10s"):
        done = subprocess.run(side.command(f"endpoint status --cluster --dial-timeout={timeout}"), capture_output=True, text=True, timeout=120)
        if done.stdout:
            break
    report.check(done.stdout.startswith(last.url), "and shows the status of the one that is left", done)


def thread_failed(failure: threading.ExceptHookArgs) -> None:
    """etcd3 has no way to end its thread for watches: it dies of its closed channel."""
    if "Channel closed" not in str(failure.exc_value):
        threading.__excepthook__(failure)


def play(program: str, ctl: str, folder: str) -> tuple[Side, list[tuple[str, object]]]:
    side = Side(program, ctl, folder)
    return side, [*membership(side), *across_the_kill(side)]


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    etcd, etcdctl = debian_etcd(), shutil.which("etcdctl")
    if not etcd or not etcdctl:
        skip_script("Debian's etcd is not installed; `make deps-test` installs it")
    threading.excepthook = thread_failed
    with ThreadPoolExecutor() as pool:
        folders = [os.path.join(folder, name) for name in ("etcd", "etcdctl", "needletailctl")]
        (_, wanted), *ours = pool.map(play, [etcd, programs.server, programs.server], [etcdctl, etcdctl, programs.ctl], folders)
    for side, outputs in ours:
        with report.part(f"{os.path.basename(side.ctl)} and etcd3 see what they see of etcd"):
            for (name, found), (_, expected) in zip(outputs, wanted, strict=True):
                report.check(found == expected, name, f"etcd: {expected!r}\nhere: {found!r}")
    in_trouble(report, ours[-1][0])


if __name__ == "__main__":
    main("clients with three endpoints, beside a cluster of etcd", run, in_memory=True)
