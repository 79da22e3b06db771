"""Concurrent clients on a real server that is killed now and then, or on a cluster with faults of all kinds; every
request and answer is recorded, and `needletail-sim
check-history` says whether one copy of the store, with its revisions, versions, transactions, compactions and leases, could have
given those answers (Tests/Simulation/checker.md has the format).

The last checks are of the checker: the same history with one answer made stale, and with two answers' revisions exchanged, must
not pass."""

import contextlib
import itertools
import os
import re
import subprocess
import threading
import time

from harness import (
    COMPACT, DELETE_RANGE, LEASE_GRANT, LEASE_REVOKE, LEASE_TIME_TO_LIVE, PUT, RANGE, WATCH, Cluster, Failure, Node, StatusError,
    fields, main, message, revision_of, start_server, wait_for)
from harness.disks import small_disk
from harness.faults import Faults
from harness.hosts import make_hosts
from harness.slowdisk import is_on_disk, slow_disk
from harness.stores import plan_server
from harness.waiting import retrying
from harness.web import metric

TXN, LEASE_KEEP_ALIVE = 4, 10
KEYS = [b"/k/%02d" % number for number in range(12)]
LEASES = range(1, 7)
# The final checks need a history of some length, however slow the machine is.
LIVES_MIN, OPERATIONS_MIN, OPERATIONS_PER_LIFE = 2, 1500, 100
REFUSALS = {
    "etcdserver: mvcc: required revision has been compacted": "compacted",
    "etcdserver: mvcc: required revision is a future revision": "future-revision",
    "etcdserver: requested lease not found": "lease-not-found",
    "etcdserver: lease already exists": "lease-exists",
    "etcdserver: too many requests": "refused",
    "etcdserver: mvcc: database space exceeded": "refused",
    "needletail: the replica is copying its upstream, and forwards no writes meanwhile: retry later": "refused",
}
TARGETS = {"version": (0, "f4"), "create": (1, "f5"), "mod": (2, "f6"), "value": (3, "f7"), "lease": (4, "f8")}
SIGNS = {"=": 0, ">": 1, "<": 2, "!=": 3}


def edn(value):
    """Bytes as a string of the history's."""
    out = '"'
    for byte in value:
        char = chr(byte)
        out += "\\" + char if char in '"\\' else char if 32 <= byte < 127 else f"\\x{byte:02x}"
    return out + '"'


def signed(value):
    return value - (1 << 64) if value >= 1 << 63 else value


class Recorder:
    """The history, in the order in which things happened here: a request is noted before it is sent, an answer after it came."""

    def __init__(self, path):
        self.file = open(path, "w")
        self.lock = threading.Lock()
        self.started = time.monotonic_ns()
        self.count = self.unknown = 0
        self.file.write("{:history :needletail, :version 1}\n")

    def note(self, text, process=None):
        who = "" if process is None else f":process {process}, "
        with self.lock:
            self.file.write("{%s:time %d, %s}\n" % (who, time.monotonic_ns() - self.started, text))

    def close(self):
        self.file.close()


# Requests: what the history says of one, its method and body, and how its answer reads


def pair(data):
    found = dict(fields(data))
    return "[%s %s %d %d %d %d]" % (
        edn(found.get(1, b"")), edn(found.get(5, b"")), found.get(2, 0), found.get(3, 0), found.get(4, 0),
        signed(found.get(6, 0)))


def pairs(answer, number):
    return "[%s]" % " ".join(pair(value) for field, value in fields(answer) if field == number)


def header(answer):
    return f":revision {revision_of(answer)}"


def range_answer(answer):
    return f"{header(answer)}, :count {dict(fields(answer)).get(4, 0)}, :kvs {pairs(answer, 2)}"


def put(rng, key, value):
    lease = rng.choice(LEASES) if rng.random() < 0.2 else 0
    body = message(f1=key, f2=value, f3=lease, f4=1)

    def read(answer):
        previous = dict(fields(answer)).get(2)
        return f"{header(answer)}, :prev {pair(previous) if previous is not None else 'nil'}"

    return f":f :put, :key {edn(key)}, :value {edn(value)}, :lease {lease}", PUT, body, read


def delete(rng, key, _):
    end = rng.choice(KEYS) if rng.random() < 0.1 else b""
    text = f":f :delete, :key {edn(key)}" + (f", :end {edn(end)}" if end else "")

    def read(answer):
        return f"{header(answer)}, :deleted {dict(fields(answer)).get(2, 0)}, :prev {pairs(answer, 3)}"

    return text, DELETE_RANGE, message(f1=key, f3=1) + (message(f2=end) if end else b""), read


def get(_rng, key, _):
    return f":f :range, :key {edn(key)}", RANGE, message(f1=key), range_answer


def ranges(rng, key, _):
    end, limit = rng.choice([b"\0", b"/k/06", b"/l"]), rng.choice([0, 0, 3])
    body = message(f1=key, f2=end, f3=limit)
    return f":f :range, :key {edn(key)}, :end {edn(end)}, :limit {limit}", RANGE, body, range_answer


def past(rng, key, _):
    at = max(1, past.revision - rng.randrange(60) + 2)
    body = message(f1=key, f2=b"/l", f4=at)
    return f':f :range, :key {edn(key)}, :end "/l", :at {at}', RANGE, body, range_answer


past.revision = 1


def comparison(rng, key):
    target, sign = rng.choice(list(TARGETS)), rng.choice(list(SIGNS))
    if target == "value":
        value = b"v%d" % rng.randrange(1000)
    elif target in ("create", "mod"):
        value = max(0, past.revision - rng.randrange(30))
    else:
        value = rng.randrange(4)
    number, field = TARGETS[target]
    body = message(f1=SIGNS[sign], f2=number, f3=key, **{field: value})
    return f"[:{target} {edn(key)} :{sign} {edn(value) if target == 'value' else value}]", body


def branch(rng, value):
    """Operations of a transaction on different keys: (texts, RequestOp bodies)."""
    texts, bodies = [], []
    for number, key in enumerate(rng.sample(KEYS, rng.randrange(4))):
        kind = rng.random()
        if kind < 0.5:
            lease = rng.choice(LEASES) if rng.random() < 0.1 else 0
            text, body, field = f"[:put {edn(key)} {edn(value + b'.%d' % number)} {lease}]", None, "f2"
            body = message(f1=key, f2=value + b".%d" % number, f3=lease)
        elif kind < 0.7:
            text, body, field = f"[:delete {edn(key)}]", message(f1=key), "f3"
        else:
            text, body, field = f'[:range {edn(key)} "/l"]', message(f1=key, f2=b"/l"), "f1"
        texts.append(text)
        bodies.append(message(**{field: body}))
    return " ".join(texts), bodies


def txn(rng, key, value):
    condition, body = comparison(rng, key)
    (then, success), (otherwise, failure) = branch(rng, value), branch(rng, value + b"e")
    request = message(f1=body)
    request += b"".join(message(f2=one) for one in success) + b"".join(message(f3=one) for one in failure)

    def read(answer):
        results = []
        for number, value in fields(answer):
            if number != 3:
                continue
            [(kind, part)] = list(fields(value))
            if kind == 1:
                results.append(f"[:range {dict(fields(part)).get(4, 0)} {pairs(part, 2)}]")
            elif kind == 2:
                results.append("[:put]")
            else:
                results.append(f"[:delete {dict(fields(part)).get(2, 0)}]")
        succeeded = "true" if dict(fields(answer)).get(2) else "false"
        return f"{header(answer)}, :succeeded {succeeded}, :results [{' '.join(results)}]"

    return f":f :txn, :if [{condition}], :then [{then}], :else [{otherwise}]", TXN, request, read


def compact(rng, _key, _):
    at = max(1, past.revision - rng.randrange(100) + 1)
    return f":f :compact, :at {at}", COMPACT, message(f1=at), header


def grant(rng, _key, _):
    lease, ttl = rng.choice(LEASES), rng.randrange(1, 4)
    return f":f :grant, :lease {lease}, :ttl {ttl}", LEASE_GRANT, message(f1=ttl, f2=lease), header


def revoke(rng, _key, _):
    lease = rng.choice(LEASES)
    return f":f :revoke, :lease {lease}", LEASE_REVOKE, message(f1=lease), header


def keep_alive(rng, _key, _):
    lease = rng.choice(LEASES)
    return (
        f":f :keepalive, :lease {lease}", LEASE_KEEP_ALIVE, message(f1=lease),
        lambda answer: f":ttl {dict(fields(answer)).get(3, 0)}")


def time_to_live(rng, _key, _):
    lease = rng.choice(LEASES)

    def read(answer):
        keys = " ".join(edn(value) for number, value in fields(answer) if number == 5)
        left = signed(dict(fields(answer)).get(3, 0))
        return f":ttl {left}" + (f", :keys [{keys}]" if left >= 0 else "")

    return f":f :ttl, :lease {lease}", LEASE_TIME_TO_LIVE, message(f1=lease, f2=1), read


KINDS = [get, put, delete, ranges, past, txn, compact, grant, revoke, keep_alive, time_to_live]
WEIGHTS = [30, 30, 6, 6, 6, 12, 2, 3, 0.2, 0.2, 2]


# Clients


class Worker(threading.Thread):
    """One process of the history: one request at a time, over a connection that is made anew after every crash."""

    def __init__(self, number, recorder, rng, gate):
        super().__init__(daemon=True)
        self.number, self.recorder, self.rng, self.gate = number, recorder, rng, gate
        self.done = 0
        self.failure = None

    def run(self):
        try:
            while (servers := self.gate.enter(self)) is not None:
                try:
                    server = self.rng.choice(servers)
                    with server.client() as client:
                        while not self.gate.is_closing and self.rng.random() > 0.005:
                            self.one(client, "replica-of" in server.settings)
                except OSError:
                    time.sleep(0.01)
        except Exception as error:  # The main thread reports it.
            self.failure = error
        self.gate.leave()

    def one(self, client, is_replica=False):
        self.done += 1
        kind = self.rng.choices(KINDS, WEIGHTS)[0]
        if is_replica and kind is past:
            # A replica's compacted revision is its own: it follows the upstream's late, and a base copy raises it.
            kind = ranges
        text, method, body, read = kind(self.rng, self.rng.choice(KEYS), b"v%d.%d" % (self.number, self.done))
        self.recorder.note(":type :invoke, " + text, self.number)
        try:
            answer = client.call(method, body)
        except StatusError as error:
            refusal = REFUSALS.get(error.text)
            if refusal is None and error.code not in (4, 14):
                raise Failure(f"{text}: {error}")
            self.recorder.note(f":type :fail, :error :{refusal}" if refusal else ":type :info", self.number)
        except OSError:
            self.recorder.unknown += 1
            self.recorder.note(":type :info", self.number)
            raise
        else:
            self.recorder.note(":type :ok, " + read(answer), self.number)
            past.revision = max(past.revision, revision_of(answer))


class Watcher(Worker):
    """An event reveals a write, perhaps before its response does. No read that begins afterwards may be older, at any server."""

    def run(self):
        try:
            while (servers := self.gate.enter(self)) is not None:
                try:
                    with self.rng.choice(servers).client() as watching, self.rng.choice(servers).client() as reading:
                        self.follow(watching, reading)
                except (OSError, StatusError):
                    time.sleep(0.01)
        except Exception as error:  # The main thread reports it.
            self.failure = error
        self.gate.leave()

    def follow(self, watching, reading):
        watching.socket.settimeout(1)
        watching.send(WATCH, message(f1=message(f1=b"/k/", f2=b"/k0")))
        # A new watch starts with the member's newest events, which are the likeliest to be missed elsewhere.
        for _ in range(20):
            frame = watching.receive()
            if frame is None or frame[3] or self.gate.is_closing:
                return
            events = [dict(fields(dict(fields(event))[2]))[3] for number, event in fields(frame[4]) if number == 11]
            if not events:
                continue
            read = revision_of(reading.call(RANGE, message(f1=b"never written")))
            if read < max(events):
                raise Failure(f"a read has revision {read} after an event of revision {max(events)}")
            self.done += 1


class Gate:
    """Where clients wait while there is no server."""

    def __init__(self, count):
        self.condition = threading.Condition()
        self.outside = count
        self.count = count
        self.servers = []
        self.is_closing = True
        self.is_over = False

    def enter(self, worker):
        with self.condition:
            self.outside += 1
            self.condition.notify_all()
            self.condition.wait_for(lambda: self.is_over or not self.is_closing)
            self.outside -= 1
            return None if self.is_over else self.servers

    def leave(self):
        with self.condition:
            self.outside += 1
            self.condition.notify_all()

    def open(self, servers):
        with self.condition:
            self.servers, self.is_closing = servers, False
            self.condition.notify_all()

    def close(self):
        self.is_closing = True

    def wait_until_empty(self):
        with self.condition:
            if not self.condition.wait_for(lambda: self.outside == self.count, timeout=120):
                raise Failure("a client hangs although the server is gone")

    def end(self):
        with self.condition:
            self.is_over = True
            self.condition.notify_all()


# The run


class Lone:
    """A server, life by life."""

    def __init__(self, programs, folder, options, rng):
        self.program, self.directory, self.life, self.rng = programs.server, os.path.join(folder, "data"), options.life, rng

    def start(self):
        return [start_server(self.program, self.directory)]

    def live(self, seconds):
        time.sleep(min(self.rng.uniform(min(0.3, self.life / 4), self.life), max(0.1, seconds)))


class Several:
    """The same of a cluster: each life has three faults, all kinds in turn. Pauses are those of etcd's 20418."""

    ELECTION = 0.5

    def __init__(self, programs, folder, options, rng, disks, hosts):
        flags = [*Faults.flags(self.ELECTION), f"--read-leases={options.leases}"]
        self.cluster = Cluster(
            programs.server, f"{folder}/cluster", options.members, relayed=not hosts, more=flags, disks=disks, hosts=hosts)
        self.faults = faults = Faults(self.cluster, rng, self.ELECTION)
        kinds = [faults.pause, faults.mute, faults.kill, faults.transfer, faults.deafen, faults.replace]
        if hosts:
            kinds = [faults.isolate, faults.lose_packets, faults.kill, faults.lose_packets, faults.pause, faults.transfer]
        self.kinds = itertools.cycle(kinds + ([faults.fill_disk, faults.stall_disk] if disks else []))

    def start(self):
        for member in self.cluster.members:
            if not member.alive():
                self.cluster.start(member)
        self.cluster.wait()
        return self.cluster.members

    def live(self, _seconds):
        for kind in itertools.islice(self.kinds, 3):
            time.sleep(0.3)
            print(f"        {self.faults.strike(kind)}", flush=True)


class WithReplica:
    """Adds a replica to a store. It is killed with the members, and twice more in each life."""

    def __init__(self, store, programs, folder, rng):
        self.store, self.program, self.directory, self.rng = store, programs.server, os.path.join(folder, "replica"), rng

    def start(self):
        members = self.store.start()
        self.replica = plan_server(self.program, self.directory).replicate(*(one.url for one in members))
        self.replica.probe = Node.answers
        return [*members, self.replica.start().ready()]

    def live(self, seconds):
        for _ in range(2):
            time.sleep(self.rng.uniform(0.1, 0.5))
            end_life([self.replica])
            self.replica.start().ready()
        self.store.live(seconds)


def end_life(servers):
    for server in servers:
        if not server.alive():
            raise Failure(f"a server ended by itself:\n{server.log()[-2000:]}")
        server.kill()


def record(report, store, options, rng, path):
    recorder = Recorder(path)
    gate = Gate(options.clients + 1)
    gate.outside = 0
    workers = [Worker(number, recorder, rng.__class__(rng.getrandbits(64)), gate) for number in range(options.clients)]
    watcher = Watcher("with the watch", recorder, rng.__class__(rng.getrandbits(64)), gate)
    for worker in [*workers, watcher]:
        worker.start()
    gate.wait_until_empty()
    deadline = time.monotonic() + options.seconds
    kills = disk_waits = leased_commits = 0

    def operations():
        return sum(worker.done for worker in workers)

    def is_too_short():
        return kills < LIVES_MIN or not recorder.unknown

    while time.monotonic() < deadline or (is_too_short() and kills < 20):
        servers = store.start()
        if kills and rng.random() < 0.8:
            # The dead server's successor has recovered all there was: what was given up is over.
            recorder.note(":type :barrier")
        gate.open(servers)
        store.live(deadline - time.monotonic())
        wanted = max(OPERATIONS_MIN, OPERATIONS_PER_LIFE * (kills + 1))
        wait_for(f"{wanted} operations", lambda wanted=wanted: operations() > wanted or any(worker.failure for worker in workers))
        if options.evict:
            disk_waits += sum(metric(server.url, "needletail_disk_waits_total") for server in servers)
        if options.leases == "all":
            members = [server for server in servers if server.bootstrap_flags]
            leased_commits += sum(member.metric("needletail_read_lease_commit_delay_seconds_count") for member in members)
        end_life(servers)
        gate.close()
        gate.wait_until_empty()
        kills += 1
    gate.end()
    servers = store.start()
    with servers[0].client() as client:
        workers[0].one(client)
        recorder.note(':type :invoke, :f :range, :key "", :end "\\x00"', options.clients)
        answer = retrying(lambda: client.call(RANGE, message(f1=b"\0", f2=b"\0")))
        recorder.note(":type :ok, " + range_answer(answer), options.clients)
    end_life(servers)
    recorder.close()
    for worker in [*workers, watcher]:
        worker.join(10)
        if worker.failure:
            raise Failure(f"client {worker.number}: {worker.failure!r}")
    done = operations()
    report.check(
        done > OPERATIONS_PER_LIFE * kills and recorder.unknown > 0,
        f"{done} operations of {options.clients} clients over {kills} kills, {recorder.unknown} never answered")
    report.check(watcher.done > 0, f"{watcher.done} reads had the revision of an earlier watch event")
    if options.leases == "all":
        report.check(leased_commits > 0, f"{leased_commits:.0f} commits while followers held read leases")
    if options.evict:
        report.check(disk_waits > 0, f"{disk_waits:.0f} reads waited for the disk")


def judge(options, path):
    started = time.monotonic()
    done = subprocess.run(
        [options.sim, "check-history", "--explain", path], capture_output=True, text=True, timeout=900)
    words = done.stdout.split()
    word = words[-1] if words else f"nothing, exit {done.returncode}"
    return word, time.monotonic() - started, done.stderr.strip()


def without_unseen_writes(lines):
    """Omits the calls without a response whose values no response contains. Such a call may never have taken effect, so an
    order of the remaining calls is also an order of the whole history. The lack of one proves nothing."""
    values = re.compile(r'"v\d+\.[^"]*"')
    seen = {value for line in lines if ":type :ok" in line for value in values.findall(line)}
    invoked, omitted = {}, set()
    for number, line in enumerate(lines):
        found = re.match(r"\{:process (\d+), .*:type :(invoke|info)", line)
        if found and found[2] == "invoke":
            invoked[found[1]] = number
        elif found:
            written = values.findall(lines[invoked[found[1]]])
            if written and seen.isdisjoint(written):
                omitted |= {invoked[found[1]], number}
    return [line for number, line in enumerate(lines) if number not in omitted]


def judge_recorded(options, path):
    """Many writes without a response at one moment have more orders than the checker can try within its limits."""
    word, seconds, said = judge(options, path)
    if word != "unknown":
        return word, seconds, said
    with open(path) as whole, open(path + ".reduced", "w") as reduced:
        reduced.writelines(without_unseen_writes(whole.readlines()))
    is_linearizable = judge(options, path + ".reduced")[0] == "linearizable"
    return "linearizable" if is_linearizable else word, seconds, said


def tampered(lines):
    """Copies of the history that no store can have given: (name, lines)."""
    ok = re.compile(r":process (\d+), .*:type :ok, :revision (\d+)(.*)")
    answers, owner = {}, {}
    writes, stale_reads, newest = [], [], 0
    for number, line in enumerate(lines):
        found = re.match(r"\{:process (\d+), .*:type :invoke, (.*)\}", line)
        if found:
            owner[found[1]] = (found[2], newest)
            continue
        found = ok.search(line)
        if not found:
            continue
        (request, acknowledged), revision = owner[found[1]], int(found[2])
        if request.startswith(":f :put"):
            writes.append((revision, number))
            newest = max(newest, revision)
        if request.startswith(":f :range") and ":end" not in request:
            old, first = answers.setdefault(request, (revision, number))
            if acknowledged > old + 100:
                stale_reads.append((first, number))
    writes.sort()
    for (first, a), (second, b) in zip(writes, writes[1:]):
        if second == first + 1 and b > len(lines) // 2:
            copy = list(lines)
            copy[a] = copy[a].replace(f":revision {first},", f":revision {second},")
            copy[b] = copy[b].replace(f":revision {second},", f":revision {first},")
            yield "the revisions of two puts exchanged", copy
            break
    # The earliest, because a refutation must try every order of the unanswered writes before it.
    for a, b in stale_reads[:1]:
        copy = list(lines)
        copy[b] = copy[b][:copy[b].index(":revision ")] + copy[a][copy[a].index(":revision "):]
        yield "a stale read", copy


def run(report, programs, folder, options, rng):
    path = os.path.join(folder, "history.edn")
    if options.evict:
        if not is_on_disk(folder):
            return report.skip("tmpfs has no disk", "nothing can be evicted")
        os.environ.update(slow_disk(folder), EVICT="1")
    try:
        hosts = make_hosts(options.members) if options.hosts else []
    except PermissionError as error:
        return report.skip("members on hosts of their own", str(error))
    with contextlib.ExitStack() as mounts:
        try:
            disks = [mounts.enter_context(small_disk("ext4", folder, 300)) for _ in range(options.members * options.disks)]
        except PermissionError as error:
            disks = []
            report.skip("full and stalled disks", str(error))
        store = Lone(programs, folder, options, rng) if options.members == 1 else Several(programs, folder, options, rng, disks, hosts)
        record(report, WithReplica(store, programs, folder, rng) if options.replica else store, options, rng, path)
    word, seconds, said = judge_recorded(options, path)
    report.check(word == "linearizable", f"the history is linearizable ({seconds:.1f} s)", f"{word}: {said}\n{path}")
    report.check(report.in_time(seconds < 60), f"judged in seconds ({seconds:.1f} s)")
    with open(path) as file:
        # The beginning of a history is one, too. To refuse takes longer than to find an order: all that was never answered
        # has to be tried everywhere.
        lines = file.read().splitlines()[:40000 if options.members == 1 and not options.replica else 3000]
    tried = 0
    for name, copy in tampered(lines):
        tried += 1
        wrong = os.path.join(folder, f"tampered-{tried}.edn")
        with open(wrong, "w") as file:
            file.write("\n".join(copy) + "\n")
        word, seconds, said = judge(options, wrong)
        report.check(word == "not-linearizable", f"{name}: not linearizable ({seconds:.1f} s)", f"{word}: {said}")
    report.check(tried == 2, "there was something to tamper with")


def arguments(parser):
    parser.add_argument("--sim", default=".build/release/needletail-sim", help="needletail-sim")
    parser.add_argument("--seconds", type=float, default=10, help="length of the recording (10)")
    parser.add_argument("--life", type=float, default=4, help="longest life of a server (4)")
    parser.add_argument("--members", type=int, default=1, help="of the cluster (1)")
    parser.add_argument("--leases", choices=["none", "leader", "all"], default="none", help="its members' --read-leases (none)")
    parser.add_argument("--disks", action="store_true", help="its disks fill up and stall, too; needs root")
    parser.add_argument("--hosts", action="store_true", help="its members have a network namespace each, and lose packets; needs root")
    parser.add_argument("--evict", action="store_true", help="the pages of its databases are evicted continuously")
    parser.add_argument("--replica", action="store_true", help="clients also use a replica, which is killed more often")
    parser.add_argument("--clients", type=int, default=8, help="concurrent clients (8)")


if __name__ == "__main__":
    main("Concurrent clients and kill -9, judged as one history", run, arguments)
