"""The way out of a full quota, as every runbook has it, in each order that etcd allows, with etcdctl: here and beside a real etcd.

usage: quota.py [--server .build/release/needletail] [--peer debian] [--all]

A store is filled until the NOSPACE alarm is raised; then everything is deleted and compacted, the store is defragmented and the alarm
disarmed. After that half of what fitted before must fit again. Each order with one filling, or `--all` with each."""

import os
import shutil
import subprocess

from harness import (
    OK, PUT, RESOURCE_EXHAUSTED, Client, Failure, add_peer, add_server, fields, main_beside_etcd, message, optional_packages,
    put_request, skip_script)
from harness.stores import start_store

with optional_packages():
    from harness import grpc

QUOTA = 16 << 20
FLAGS = [f"--quota-backend-bytes={QUOTA}"]
NO_SPACE = "database space exceeded"
ORDERS = [
    "delete compact defrag disarm",
    "disarm delete compact defrag",
    "delete disarm compact-physical defrag",
    "delete compact restart defrag disarm",
    "delete compact-physical disarm defrag kill",
]
# What the store is filled with: bytes of a value, puts of each key, and whether keys have a lease.
FILLINGS = {"large values": (100_000, 1, False), "small values": (300, 1, False), "history and leases": (9_000, 10, True)}


def etcdctl(store, *words):
    """The output of a command that must succeed."""
    command = ["etcdctl", "--endpoints", store.url, "--command-timeout=60s", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=90, env=dict(os.environ, ETCDCTL_API="3"))
    if done.returncode:
        raise Failure(f"{' '.join(words)}: {done.stderr.strip()[-300:]}")
    return done.stdout


def status(connection):
    """(bytes of the file, bytes in use, revision)"""
    code, words, answer = connection.call("/etcdserverpb.Maintenance/Status", b"")
    if code:
        raise Failure(f"status: {code} {words}")
    found = dict(fields(answer))
    return found.get(3, 0), found.get(9, 0), dict(fields(found[1])).get(3, 0)


def fill(store, filling, puts_max=1 << 30, at_once=32):
    """Puts until one is refused, many on their way at a time; how many were not."""
    size, times, is_leased = filling
    lease = int(etcdctl(store, "lease", "grant", "3600").split()[1], 16) if is_leased else 0
    done, refused = 0, False
    with grpc.Connection(store.port) as connection:
        while not refused and done < puts_max:
            streams = []
            for at in range(done, done + at_once):
                body = message(f1=b"fill/%07d" % (at // times), f2=os.urandom(size), f3=lease)
                streams.append(connection.start("/etcdserverpb.KV/Put", body))
            connection.wait(streams)
            for stream in streams:
                if stream.code == 0:
                    done += 1
                    continue
                refused = True
                if NO_SPACE not in stream.message:
                    raise Failure(f"a put: {stream.code} {stream.message}")
        return done


def step(store, name):
    if name == "delete":
        etcdctl(store, "del", "", "--prefix")
    elif name.startswith("compact"):
        with grpc.Connection(store.port) as connection:
            revision = str(status(connection)[2])
        # A defragmentation that overtakes etcd's removal gives nothing back; here it waits.
        is_physical = name.endswith("physical") or store.is_etcd
        etcdctl(store, "compaction", revision, *(["--physical"] if is_physical else []))
    elif name == "defrag":
        etcdctl(store, "defrag")
    elif name == "disarm":
        etcdctl(store, "alarm", "disarm")
    else:
        store.stop(*([9] if name == "kill" else []))
        store.start().ready()


def recover(report, program, filling, order):
    name = f"{os.path.basename(program)}, {filling}: {order.replace(' ', ', ')}"
    with start_store(program, more=FLAGS) as store:
        first = fill(store, FILLINGS[filling])
        alarm = etcdctl(store, "alarm", "list")
        with grpc.Connection(store.port) as connection:
            used = status(connection)[1]
        # A put that still fits may be the one that splits pages.
        is_within = used <= QUOTA + 64 * 1024 or store.is_etcd
        report.check("NOSPACE" in alarm and is_within, f"{name}: full after {first} puts", (alarm, used))
        for word in order.split():
            step(store, word)
        with grpc.Connection(store.port) as connection:
            size, used, _ = status(connection)
        # etcd's own file keeps some free pages, and the rows of what was deleted.
        report.check(size < QUOTA // 2, f"{name}: the file has {size} bytes, {used} in use", (size, used))
        again = fill(store, FILLINGS[filling], puts_max=first // 2)
        report.check(again >= first // 2, f"{name}: {again} more fit", f"of {first} before")
        report.check(not etcdctl(store, "alarm", "list"), f"{name}: without an alarm")


def pipelined(report, program):
    """Many writers at once, each of which would fit by itself."""
    with start_store(program, more=FLAGS) as store:
        with Client(store.port) as client:
            for at in range(900):
                client.send(PUT, put_request(b"%d" % at, os.urandom(20_000)))
            codes = [client.receive()[3] for _ in range(900)]
        done = codes.count(OK)
        report.check(done + codes.count(RESOURCE_EXHAUSTED) == 900, "900 puts at once: each is answered", set(codes))
        with grpc.Connection(store.port) as connection:
            used = status(connection)[1]
        report.check(0.9 * QUOTA < used <= QUOTA, f"{done} of them fit, {used} of {QUOTA} bytes in use", used)


def in_use(report, program):
    """Right when a put is answered, and after a start."""
    with start_store(program) as store:
        with grpc.Connection(store.port) as connection:
            for at in range(20):
                before = status(connection)[1]
                connection.call("/etcdserverpb.KV/Put", put_request(b"k%d" % at, os.urandom(1_000_000)))
                now = status(connection)[1]
                if not 1_000_000 <= now - before <= 1_100_000:
                    break
            report.check(at == 19, "a put's bytes are in use when it is answered", now - before)
        for how in ("restart", "kill"):
            step(store, how)
            with grpc.Connection(store.port) as connection:
                again = status(connection)[1]
            report.check(abs(again - now) <= 100_000, f"the same after a {how}", (now, again))


def run(report, options, folder, rng):
    if not shutil.which("etcdctl"):
        skip_script("etcdctl is not installed; `make deps-test` installs it")
    in_use(report, options.server)
    pipelined(report, options.server)
    for at, order in enumerate(ORDERS):
        for filling in FILLINGS if options.all else [list(FILLINGS)[at % len(FILLINGS)]]:
            for program in filter(None, (options.server, options.peer)):
                recover(report, program, filling, order)


def arguments(parser):
    add_server(parser)
    add_peer(parser)
    parser.add_argument("--all", action="store_true", help="each order with each filling")


if __name__ == "__main__":
    main_beside_etcd("the way out of a full quota", run, arguments, is_peer_needed=False)
