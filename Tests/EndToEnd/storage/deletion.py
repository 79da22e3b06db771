"""One request deletes everything there is: what that costs in memory, and that watchers see all of it.

Most of the server's memory would go to pages that the deletion changes, and to the events of watchers who want to know what the keys
held before. Both have a bound, however many keys there are."""

import os
import threading
import time

from harness import ANSWER, DELETE_RANGE, WATCH, Client, fields, main, message, prefix_end, start_server
from harness.servers import LONG_REQUEST_TIMEOUT

TXN = 4
VALUE = 1024
# Changed pages of the open update, a part of the events, buffers, and what the allocator keeps of them.
MEMORY = 128 << 20


def load(port, count):
    """`count` keys of a KiB, in transactions; each value tells its key."""
    with Client(port, timeout=120) as client:
        waiting = 0
        for first in range(0, count, 100):
            body = b""
            for number in range(first, min(first + 100, count)):
                put = message(f1=b"k/%08d" % number, f2=value(number))
                body += message(f2=message(f2=put))
            client.send(TXN, body)
            waiting += 1
            if waiting == 32:
                client.receive()
                waiting -= 1
        for _ in range(waiting):
            client.receive()


def value(number):
    return b"%08d" % number * (VALUE // 8)


class Peak(threading.Thread):
    """The most private memory that a server has had meanwhile."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.server, self.bytes, self.ends = server, 0, False
        self.start()

    def run(self):
        while not self.ends:
            self.bytes = max(self.bytes, self.server.memory("RssAnon"))
            time.sleep(0.01)

    def end(self):
        self.ends = True
        self.join(10)
        return self.bytes


def watch(port):
    """A client that wants to know what was deleted, in fragments, and has not begun to read."""
    client = Client(port, timeout=120)
    client.send(WATCH, message(f1=message(f1=b"k/", f2=prefix_end(b"k/"), f6=1, f8=1)))
    created = dict(fields(client.receive()[4]))
    assert created.get(3) == 1 and not created.get(4), created
    return client


def read_events(client, count):
    """(events that are right, the most bytes of a response, whether the last one says that it is)"""
    right, largest, is_last = 0, 0, False
    while not is_last:
        _, flags, _, status, body = client.receive()
        if status or not flags & ANSWER:
            break
        largest = max(largest, len(body))
        is_last = True
        for number, field in fields(body):
            if number == 7:
                is_last = False
            elif number == 11:
                event = dict(fields(field))
                before = dict(fields(event.get(3, b"")))
                right += before.get(1) == b"k/%08d" % right and before.get(5) == value(right)
    return right, largest, is_last


def run(report, programs, folder, options, rng):
    count = options.keys
    server = start_server(programs.server, os.path.join(folder, "large"), more=["--quota-backend-bytes=64000000000", *LONG_REQUEST_TIMEOUT])
    load(server.port, count)
    watcher = watch(server.port)
    before = server.memory("RssAnon")
    peak = Peak(server)
    with Client(server.port, timeout=300) as client:
        begun = time.monotonic()
        answer = dict(fields(client.call(DELETE_RANGE, message(f1=b"k/", f2=prefix_end(b"k/")))))
        took = time.monotonic() - begun
        report.check(answer.get(2) == count, f"{count} keys of a KiB deleted in {took:.1f} s", answer)
    right, largest, is_last = read_events(watcher, count)
    report.check(right == count and is_last, "a watcher hears of each, and what it held", f"{right}, {is_last}")
    report.check(largest < 4 << 20, "no response is large", largest)
    grown = peak.end() - before
    report.check(grown < MEMORY, f"memory grew by {grown >> 20} MiB meanwhile")
    watcher.close()
    report.check(server.stop() == 0, "stops in order", server.log())
    clean, said = programs.check(os.path.join(folder, "large"))
    report.check(clean, "the store is whole", said)


if __name__ == "__main__":
    main(
        "deleting everything at once", run,
        lambda parser: parser.add_argument("--keys", type=int, default=150_000, help="how many there are"))
