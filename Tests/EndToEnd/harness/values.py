"""Stores with values as large as Kubernetes' objects, and what tests observe of them."""

import contextlib
import hashlib
import itertools
import random
import re
from collections.abc import Iterable, Iterator

from .native import DELETE_RANGE, HASH_KV, OK, PUT, RANGE, Client, fields, message, put_request, revision_of
from .node import Node, run
from .released import is_old, previous_server
from .waiting import retrying

# Only the previous release has this flag.
FORMAT_1 = "--store-format=1"
TXN = 4
# Every key of `objects` is in this range.
START, END = b"/registry/", b"/registry0"
# The sizes of each kind at these percentiles. Those of pods and events were recorded from kube-apiserver 1.34.3.
PERCENTILES = (0, 10, 30, 50, 70, 90, 100)
SIZES = {
    "pods": (1715, 1806, 3432, 5438, 6495, 9877, 14249),
    "events": (537, 607, 618, 622, 626, 682, 698),
    # The record fills a page. With its key, as in a log row of format 1, it needs two.
    "pages": (4052,) * 7,
    # A leaf holds two of these, and a deletion copies them.
    "medium": (1600,) * 7,
    "half-pages": (1900,) * 7,
}


def endless_objects(kind: str, seed: int = 1) -> Iterator[tuple[bytes, bytes]]:
    """Incompressible values, in random key order."""
    rng, spans = random.Random(seed), list(itertools.pairwise(SIZES[kind]))
    while True:
        key = b"%b%b/namespace-%03d/object-%012x" % (START, kind.encode(), rng.randrange(200), rng.getrandbits(48))
        yield key, rng.randbytes(rng.randint(*rng.choices(spans, cum_weights=PERCENTILES[1:])[0]))


def objects(kind: str, count: int, seed: int = 1) -> dict[bytes, bytes]:
    return dict(itertools.islice(endless_objects(kind, seed), count))


def connect(node: Node) -> contextlib.closing[Client]:
    return contextlib.closing(Client(node.port))


def call(node: Node, method: int, body: bytes) -> bytes:
    """Repeats the request only while the cluster is unavailable."""
    with connect(node) as client:
        return bytes(retrying(lambda: client.call(method, body)))


def pipeline(client: Client, requests: Iterable[tuple[int, bytes]]) -> list[tuple[int, bytes]]:
    """Sends methods and bodies in one write. Returns the statuses and bodies in the same order."""
    frames = [Client.frame(method, stream, body) for stream, (method, body) in enumerate(requests, client.stream + 1)]
    client.stream += len(frames)
    client.socket.sendall(b"".join(frames))
    return [(status, body) for _, status, body in sorted(client.receive()[2:] for _ in frames)]


def call_all(node: Node, method: int, bodies: Iterable[bytes], in_flight: int = 32) -> None:
    """For a single member, which has no elections."""
    requests = ((method, body) for body in bodies)
    with connect(node) as client:
        while responses := pipeline(client, itertools.islice(requests, in_flight)):
            errors = [body for status, body in responses if status != OK]
            assert not errors, errors[0]


def load(node: Node, pairs: dict[bytes, bytes], lease: int = 0) -> None:
    puts = (message(f2=message(f2=message(f1=key, f2=value, f3=lease))) for key, value in pairs.items())
    while transaction := b"".join(itertools.islice(puts, 50)):
        call(node, TXN, transaction)


def revision(node: Node) -> int:
    return revision_of(call(node, RANGE, message(f1=b"any")))


def digest(pairs: dict[bytes, bytes]) -> tuple[int, str]:
    """The count and a hash, because pytest would print the values."""
    return len(pairs), hashlib.sha256(b"".join(key + pairs[key] for key in sorted(pairs))).hexdigest()


def stored_digest(node: Node, at: int = 0) -> tuple[int, str]:
    """The `digest` of all objects at a revision."""
    pairs = {}
    for number, pair in fields(call(node, RANGE, message(f1=START, f2=END, f4=at))):
        if number == 2 and isinstance(pair, bytes):
            found = dict(fields(pair))
            pairs[bytes(found[1])] = bytes(found.get(5, b""))
    return digest(pairs)


def history_hash(node: Node, at: int) -> int:
    node.read(b"any")
    return int(dict(fields(call(node, HASH_KV, message(f1=at))))[2])


def store_format(node: Node) -> int:
    """User word 6 of the last checkpoint. No start lowers it, so that is the higher one of the two meta pages."""
    program = previous_server() if is_old(node.data / "member/db") else node.program
    pages = run(program, "db", "dump-page", node.data, "0", "1")
    words = re.findall(r"user words +(.*)", pages.stdout)
    assert words, pages.stderr
    return max(int(line.split()[6]) for line in words)


def snapshot_format(snapshot: bytes) -> int:
    """User word 6 in the header."""
    return int.from_bytes(snapshot[104:112], "little")


def file_size(node: Node) -> int:
    return (node.data / "member/db").stat().st_size


def bytes_in_use(node: Node) -> int:
    return int(node.retry("maintenance/status").body["dbSizeInUse"])


def restart(node: Node, *flags: str) -> None:
    """Also makes all data part of a checkpoint."""
    assert node.stop() == 0
    node.start(*flags).read(b"any")


class History:
    """Creates, updates and deletes large and small values, and knows what each of these steps has left."""

    def __init__(self) -> None:
        self.pairs: dict[bytes, bytes] = {}
        self.states: dict[int, tuple[int, str]] = {}

    def extend(self, node: Node) -> "History":
        seed = len(self.states)
        created = objects("pods", 40, seed) | objects("pages", 40, seed) | objects("events", 10, seed)
        load(node, created)
        self.pairs |= created
        self.record(node)
        keys = sorted(self.pairs)
        for key in keys[::3]:
            self.pairs[key] = self.pairs[key][::-1]
            call(node, PUT, put_request(key, self.pairs[key]))
        self.record(node)
        call(node, DELETE_RANGE, message(f1=keys[5], f2=keys[-20]))
        self.pairs = {key: self.pairs[key] for key in keys[:5] + keys[-20:]}
        self.record(node)
        return self

    def record(self, node: Node) -> None:
        self.states[revision(node)] = digest(self.pairs)

    def check(self, *nodes: Node) -> int:
        """Returns the hash on which the members agree."""
        hashes = {node: history_hash(node, max(self.states)) for node in nodes}
        assert len(set(hashes.values())) == 1, hashes
        for node in nodes:
            assert {at: stored_digest(node, at) for at in self.states} == self.states, node
        return hashes[nodes[0]]
