"""The removal of compacted revisions keeps up with any rate of writes that the server accepts."""

import itertools
import os
import time
from collections.abc import Iterator

import pytest
from harness import COMPACT, OK, message, put_request, revision_of, wait_for
from harness.frontends import FRAMES
from harness.launcher import Launcher
from harness.node import Node
from harness.reading import MIB, Native, start
from harness.servers import LONG_REQUEST_TIMEOUT
from harness.testbed import STABLE_ELECTIONS, leader_first
from harness.web import metric

TXN = FRAMES["KV.Txn"]
KEYS, PUTS, VALUE, IN_FLIGHT = 5_000, 100, bytes(100), 32
SECONDS, COMPACTION_SECONDS = int(os.environ.get("NEEDLETAIL_SECONDS", "120")), 10


def put(key: bytes) -> bytes:
    return message(f2=message(f2=put_request(key, VALUE)))


def rewrites() -> Iterator[bytes]:
    """Transactions that overwrite the same keys without end."""
    return itertools.cycle([b"".join(put(b"key/%05d" % (first + n)) for n in range(PUTS)) for first in range(0, KEYS, PUTS)])


def rewrites_and_unique_keys() -> Iterator[bytes]:
    """Each transaction also creates 25 keys, and deletes those of the one before."""
    # Templates keep the client faster than the server.
    create = b"".join(put(b"unique/##########/%02d" % n) for n in range(25))
    delete = message(f2=message(f3=message(f1=b"unique/", f2=b"unique/##########")))
    for number, rewrite in enumerate(rewrites()):
        yield rewrite + (create + delete).replace(b"##########", b"%010d" % number)


class Writer(Native):
    """Keeps transactions in flight, also during compactions, so that the server has no idle time for the removal."""

    def __init__(self, node: Node, transactions: Iterator[bytes]) -> None:
        super().__init__(node)
        self.transactions, self.revision = transactions, 0
        for _ in range(IN_FLIGHT):
            self.send(TXN, next(transactions))

    def write(self, count: int) -> None:
        while count:
            frame = self.receive()
            assert frame and frame[3] == OK, frame
            if frame[0] == TXN:
                self.revision = max(self.revision, revision_of(frame[4]))
                self.send(TXN, next(self.transactions))
                count -= 1

    def compact(self) -> None:
        self.send(COMPACT, message(f1=self.revision))


def in_use(node: Node) -> float:
    """In MiB."""
    return round(metric(node.url, "etcd_mvcc_db_total_size_in_use_in_bytes") / MIB, 1)


def test_space_in_use_stays_bounded_on_a_member(launcher: Launcher) -> None:
    node = start(launcher, *LONG_REQUEST_TIMEOUT)
    series = []
    with Writer(node, rewrites()) as writer:
        for _ in range(12):
            writer.write(300)
            series.append(in_use(node))
            writer.compact()
    print(series)
    # The first sample has the live data and the history of one round.
    assert max(series) <= 2 * series[0], series


def test_space_in_use_stays_bounded_on_a_replica(launcher: Launcher) -> None:
    upstream = start(launcher, *LONG_REQUEST_TIMEOUT)
    replica = launcher.replica([upstream]).start().ready()

    def revision(name: str) -> int:
        return int(metric(replica.url, f"etcd_debugging_mvcc_{name}_revision"))

    def write_until(name: str, least: int) -> None:
        wait_for(f"the replica's {name} revision to reach {least}", lambda: writer.write(IN_FLIGHT) or revision(name) >= least, pause=0)

    with Writer(upstream, rewrites()) as writer:
        write_until("current", 1_000)
        per_revision = in_use(replica) / revision("current")
        # A replica looks for compactions only every 5 s, so the test follows one. A revision that it has needs no new base copy.
        for _ in range(200):
            writer.send(COMPACT, message(f1=(applied := revision("current"))))
            write_until("current", applied + 300)
            if compacted := revision("compact"):
                break
        assert compacted
        # Each added row pays for the removal of two.
        write_until("current", revision("current") + compacted * 2 // 3)
        used, retained = in_use(replica), revision("current") - compacted
    print(f"{used} MiB in use for {retained} revisions, after the removal of {compacted}; {per_revision * retained:.1f} MiB expected")
    assert used <= 1.25 * per_revision * retained
    assert metric(replica.url, "needletail_replica_copies_total") == 1


@pytest.mark.soak
@pytest.mark.alone
@pytest.mark.timeout(SECONDS + 600)
@pytest.mark.parametrize("names", ["a", "abc"], ids=["one-member", "three-members"])
def test_space_in_use_stops_growing(launcher: Launcher, names: str) -> None:
    nodes = [node.start(STABLE_ELECTIONS, f"--quota-backend-bytes={8 << 30}") for node in launcher.cluster(names)]
    nodes = leader_first([node.ready() for node in nodes])
    # For each interval: its transactions, and the most space in use on a member at its end.
    series: list[tuple[int, float]] = []
    print()
    with Writer(nodes[0], rewrites_and_unique_keys()) as writer:
        for number in range(1, max(4, SECONDS // COMPACTION_SECONDS) + 1):
            first, end = writer.revision, time.monotonic() + COMPACTION_SECONDS
            while time.monotonic() < end:
                writer.write(1)
            sizes = [*map(in_use, nodes)]
            writer.compact()
            series.append((writer.revision - first, max(sizes)))
            print(f"{number * COMPACTION_SECONDS:4} s: {series[-1][0]:6} transactions, MiB in use: {sizes}", flush=True)
    # The first interval shows what a transaction's history takes. The rate varies, so the bound follows the busiest interval.
    bound = 1.25 * series[0][1] / series[0][0] * max(count for count, _ in series)
    assert max(size for _, size in series) <= bound, series
