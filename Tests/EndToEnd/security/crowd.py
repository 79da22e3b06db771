"""One ordinary client beside many that are greedy, slow or broken: it keeps its leases and hears all of its events,
memory stays within its sum, and the store is whole at the end.

usage: crowd.py [--programs .build/release] [--seconds 10] [--scale 0.2] [--judge]

The greedy ones are processes of their own, each with one way to hold others up, all at once. `--judge` has latencies
judged and not only told; `make release-check` does so for ten minutes, at full scale.
"""

import argparse
import multiprocessing
import os
import random
import resource
import socket
import time
from collections.abc import Callable
from typing import NoReturn

from harness import (
    ALARM, DELETE_RANGE, HASH_KV, LEASE_GRANT, PUT, RANGE, WATCH, Client, Failure, Programs, Report, StatusError, eventually, fields,
    main, message, put_request, start_server)
from harness.servers import LONG_REQUEST_TIMEOUT

try:
    from harness import grpc
except ModuleNotFoundError:
    grpc = None  # One way to be greedy less.

TXN, KEEP_ALIVE, CANCEL, END = 4, 10, 15, 2
MIB = 1 << 20
EVERYTHING = {"f1": b"\0", "f2": b"\0"}
LARGE = {"f1": b"large/", "f2": b"large0"}
CLIENT_BUFFERS, WATCH_BUFFERS = 128 * MIB, 64 * MIB
GET_P99, PUT_P99 = 0.010, 0.100
# Keeping a short lease alive is a matter of latency.
LEASE_SECONDS, UNTIMED_LEASE_SECONDS = 5, 600


# The greedy ones: each is given a port, a scale and a time to end


class Greedy(Client):
    """A client that may be cut off at any time, and does not mind."""

    def push(self, *frames: bytes) -> None:
        """What the sockets take of it, at once."""
        self.socket.setblocking(False)
        try:
            self.socket.send(b"".join(frames))
        except BlockingIOError:
            pass


def hold(port: int, until: float, count: int, *frames: bytes) -> None:
    """So many connections that send this and read nothing; those that are cut off come again."""
    clients: list[Greedy] = []
    while time.monotonic() < until:
        while len(clients) < count and time.monotonic() < until:
            client = Greedy(port)
            client.push(*frames)
            clients.append(client)
        time.sleep(0.5)
        kept = []
        for client in clients:
            try:
                # One that reads nothing hears of its end only by what it sends.
                client.socket.send(b"")
                state = client.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0]
                (kept.append if state == 1 else Greedy.close)(client)
            except OSError:
                client.close()
        clients = kept


def unfinished_requests(port: int, scale: float, until: float) -> None:
    put = Client.frame(PUT, 1, put_request(b"never", b"x" * MIB))
    hold(port, until, int(1_000 * scale), put[:-9])


def untaken_answers(port: int, scale: float, until: float) -> None:
    ranges = b"".join(Client.frame(RANGE, n, message(f1=b"large/0", f2=b"large/1")) for n in range(1, 9))
    hold(port, until, int(200 * scale), ranges)


def slow_readers(port: int, scale: float, until: float) -> None:
    hold(port, until, int(96 * scale), Client.frame(RANGE, 1, message(**LARGE)))


def unread_watches(port: int, scale: float, until: float) -> None:
    create = message(f1=message(**EVERYTHING, f6=1))
    hold(port, until, 50, b"".join(Client.frame(WATCH, n, create) for n in range(1, int(1_000 * scale))))


def many_watches(port: int, scale: float, until: float) -> None:
    """All on one connection, until it has its share."""
    create = Client.frame(WATCH, 1, message(f1=message(f1=b"watched")))
    with Client(port) as client:
        for _ in range(int(150 * scale)):
            client.socket.sendall(create * 1_000)
            for _ in range(1_000):
                client.receive()
        time.sleep(max(0.0, until - time.monotonic()))


def ask(port: int, until: float, draw: Callable[[random.Random], tuple[int, bytes]]) -> None:
    """One request after the other. Half of them are given up: by a Cancel, or with the connection."""
    rng = random.Random(port)
    while time.monotonic() < until:
        with Greedy(port, timeout=60) as client:
            stream = client.send(*draw(rng))
            if rng.random() < 0.5:
                time.sleep(rng.random() / 4)
                if rng.random() < 0.5:
                    client.socket.sendall(Client.frame(CANCEL, stream))
                    client.receive()
            else:
                client.receive()


def long_reads(port: int, scale: float, until: float) -> None:
    """Transactions of filtered ranges, conditions over everything, counts of the past, sorted ranges, hashes."""
    nothing = message(f2=message(f1=message(**EVERYTHING, f10=1 << 40)))
    condition = message(f1=message(f1=3, f2=1, f3=b"\0", f5=1 << 40, f64=b"\0"))

    def draw(rng: random.Random) -> tuple[int, bytes]:
        return rng.choice([
            (TXN, nothing * 128), (TXN, condition * 100), (RANGE, message(**EVERYTHING, f4=rng.randrange(2, 50), f9=1)),
            (RANGE, message(**EVERYTHING, f5=1, f6=4, f3=1)), (HASH_KV, b"")])

    ask(port, until, draw)


def long_writes(port: int, scale: float, until: float) -> None:
    """The same transactions with a put, and deletions of very many pairs that are to be returned."""
    nothing = message(f2=message(f1=message(**EVERYTHING, f10=1 << 40)))
    put = message(f2=message(f2=put_request(b"written", b"")))
    while time.monotonic() < until:
        with Client(port, timeout=60) as client:
            try:
                client.call(TXN, nothing * 127 + put)
            except StatusError:
                pass
            client.put_all({b"gone/%06d" % n: b"x" * 1_000 for n in range(int(50_000 * scale))})
            try:
                client.call(DELETE_RANGE, message(f1=b"gone/", f2=b"gone0", f3=1))
            except StatusError:
                client.call(DELETE_RANGE, message(f1=b"gone/", f2=b"gone0"))


def odd_requests(port: int, scale: float, until: float) -> None:
    """Alarms of members that are none, and a transaction of a million operations that are none."""
    nothing = b"\x12\0" * (MIB - 100)
    with Client(port) as client:
        while time.monotonic() < until:
            alarms = [(ALARM, message(f1=1, f2=random.getrandbits(62), f3=1)) for _ in range(100)]
            for method, body in [*alarms, (TXN, nothing)]:
                try:
                    client.call(method, body)
                except StatusError:
                    pass


def ended_watches(port: int, scale: float, until: float) -> None:
    """Thousands of gRPC streams that are reset at once, as programs end that wait for locks."""
    create = message(f1=message(f1=b"watched"))
    while grpc and time.monotonic() < until:
        with grpc.Connection(port) as connection:
            for _ in range(int(4_500 * scale)):
                connection.reset(connection.start("/etcdserverpb.Watch/Watch", create, end=False))
            connection.call("/etcdserverpb.KV/Range", message(f1=b"x"))


GREEDY = [
    unfinished_requests, untaken_answers, slow_readers, unread_watches, many_watches, long_reads, long_writes,
    odd_requests, ended_watches]


def run_greedy(function: Callable[[int, float, float], None], port: int, scale: float, until: float) -> None:
    os.nice(10)
    while time.monotonic() < until:
        try:
            function(port, scale, until)
        except (OSError, Failure, StatusError):
            time.sleep(0.1)


# The ordinary one


class Ordinary:
    """Gets, puts, leases and a watch, one thing after the other."""

    def __init__(self, port: int, lease_seconds: int) -> None:
        self.client, self.watcher = Client(port), Client(port)
        self.watcher.send(WATCH, message(f1=message(f1=b"mine/", f2=b"mine0")))
        self.watcher.receive()
        self.leases = [dict(fields(self.client.call(LEASE_GRANT, message(f1=lease_seconds))))[2] for _ in range(4)]
        self.gets: list[float] = []
        self.puts: list[float] = []
        self.lost: set[int] = set()
        self.written: list[int] = []
        self.seen: list[int] = []

    def timed(self, times: list[float], function: Callable[..., object], *arguments: object) -> object:
        begun = time.monotonic()
        result = function(*arguments)
        times.append(time.monotonic() - begun)
        return result

    def live(self, until: float, each_second: Callable[[], None]) -> None:
        next_second = time.monotonic()
        while time.monotonic() < until or len(self.puts) < 10:
            if time.monotonic() >= next_second:
                next_second += 1
                each_second()
                self.keep_alive()
            key = b"mine/%d" % (len(self.puts) % 100)
            lease = self.leases[len(self.puts) % len(self.leases)]
            put = message(f1=key, f2=b"%d" % len(self.puts), f3=lease)
            answer = self.timed(self.puts, self.client.call, PUT, put)
            self.written.append(dict(fields(dict(fields(answer))[1]))[3])
            for _ in range(4):
                if self.timed(self.gets, self.client.get, key) is None:
                    self.lost.add(lease)
            self.listen(0.002)

    def keep_alive(self) -> None:
        for lease in self.leases:
            self.client.send(KEEP_ALIVE, message(f1=lease), END)
            frame = self.client.receive()
            if frame is None or dict(fields(frame[4])).get(3, 0) <= 0:
                self.lost.add(lease)

    def listen(self, seconds: float) -> None:
        """What the watch has for it."""
        self.watcher.socket.settimeout(seconds)
        try:
            frame = self.watcher.receive()
        except TimeoutError:
            return
        if frame is None:
            raise Failure("the watch's connection was closed")
        for number, event in fields(frame[4]):
            if number == 11:
                self.seen.append(dict(fields(dict(fields(event))[2]))[3])

    def hear_out(self) -> None:
        deadline = time.monotonic() + 120
        while len(self.seen) < len(self.written) and time.monotonic() < deadline:
            self.listen(0.1)


def percentile(times: list[float], part: float) -> float:
    return sorted(times)[min(len(times) - 1, int(part * len(times)))]


# The checks


def processor_seconds() -> tuple[float, float]:
    """Of everybody on this machine, and of this program with the processes that have ended."""
    with open("/proc/stat", encoding="ascii") as file:
        fields = [int(field) for field in file.readline().split()[1:9]]
    usage = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    everybody = (sum(fields) - fields[3] - fields[4]) / os.sysconf("SC_CLK_TCK")
    return everybody, sum(one.ru_utime + one.ru_stime for one in usage)


def memory_sum(scale: float) -> int:
    """What docs/reference/limits.md allows all of them together, and what the server's other parts may take."""
    connections = int((1_000 + 200 + 96) * scale) + 50
    streams = int(50_000 * scale)
    # A connection's allowance, with what a receive and a buffer that doubles add; a stream's, with its records.
    clients = CLIENT_BUFFERS + connections * 256 * 1024 + WATCH_BUFFERS // 4 * 5 + streams * 8 * 1024
    # Pieces of large ranges; changes kept for watches; sorted ranges; answers of transactions; a deletion's batch.
    return clients + 2 * 112 * MIB + 64 * MIB + 512 * MIB + 128 * MIB + 256 * MIB


def crowd(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    more = [f"--max-client-buffer-bytes={CLIENT_BUFFERS}", f"--max-watch-buffer-bytes={WATCH_BUFFERS}",
            # What is deleted over and over stays in the history for some time.
            "--quota-backend-bytes=17179869184", "--auto-compaction-mode=periodic", "--auto-compaction-retention=1m"]
    options.judge |= options.timed
    more += [] if options.judge else LONG_REQUEST_TIMEOUT
    started, (everybody, own) = time.monotonic(), processor_seconds()
    with start_server(programs.server, os.path.join(folder, "data"), more=more) as server:
        with server.client() as client:
            client.put_all({b"large/%d/%03d" % (n % 10, n): rng.randbytes(MIB - 4_096) for n in range(40)})
            client.put_all({b"small/%07d" % n: b"x" for n in range(int(500_000 * options.scale))})
        begun, peak, until = server.memory("RssAnon"), 0, time.monotonic() + options.seconds
        context = multiprocessing.get_context("fork")
        greedy = [
            context.Process(target=run_greedy, args=(function, server.port, options.scale, until), daemon=True)
            for function in GREEDY]
        for process in greedy:
            process.start()

        def look() -> None:
            nonlocal peak
            peak = max(peak, server.memory("RssAnon"))

        ordinary = Ordinary(server.port, LEASE_SECONDS if options.judge else UNTIMED_LEASE_SECONDS)
        try:
            ordinary.live(until, look)
            ordinary.hear_out()
        finally:
            for process in greedy:
                process.kill()
                process.join()
        judge(report, ordinary, options)
        report.check(server.alive(), "the server lives", server.log()[-2_000:])
        bound = memory_sum(options.scale)
        print(f"        memory: {begun // MIB} MiB before, {peak // MIB} at most, {bound // MIB} allowed", flush=True)
        report.check(peak - begun <= bound, "memory stays within its sum")
        kept = begun + 96 * MIB
        left = eventually(lambda: server.memory("RssAnon") <= kept, 120, 0.5)
        report.check(left, "memory comes back", f"{server.memory('RssAnon') // MIB} MiB")
        report.check(server.stop() == 0, "it stops in order", server.log()[-2_000:])
        # Latencies that they spoil say nothing of the server.
        others = [now - then for now, then in zip(processor_seconds(), (everybody, own), strict=True)]
        share = (others[0] - others[1]) / (time.monotonic() - started) / (os.cpu_count() or 1)
        print(f"        other programs took {max(0.0, share):.0%} of the processors", flush=True)
        clean, text = programs.check(server.directory)
        report.check(clean, "the store is whole", text)


def judge(report: Report, ordinary: Ordinary, options: argparse.Namespace) -> None:
    report.check(not ordinary.lost, f"no lease is lost that is kept alive, of {len(ordinary.leases)}", ordinary.lost)
    report.check(
        ordinary.seen == ordinary.written, f"the watch has all {len(ordinary.written):,} events in order",
        f"{len(ordinary.seen):,}")
    for name, times, most in (("gets", ordinary.gets, GET_P99), ("puts", ordinary.puts, PUT_P99)):
        half, most_of_them = percentile(times, 0.5), percentile(times, 0.99)
        text = f"{len(times):,} {name}: half within {half * 1e3:.1f} ms, 99 % within {most_of_them * 1e3:.1f} ms, " \
               f"the slowest {max(times) * 1e3:.0f} ms"
        if options.judge:
            report.check(most_of_them <= most, text)
        else:
            print(f"        {text}", flush=True)


def arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=float, default=10, help="how long it is crowded (10)")
    parser.add_argument("--scale", type=float, default=0.2, help="part of the full crowd (0.2)")
    parser.add_argument("--judge", action="store_true", help="latencies count, as with --timed")


def run() -> NoReturn:
    main("an ordinary client in a crowd", crowd, arguments)


if __name__ == "__main__":
    run()
