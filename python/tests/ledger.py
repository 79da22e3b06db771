"""A workload in which every snapshot contains its own checksum, and the IDs of the transactions that led to it."""

import random
import time
import zlib

from needletail import Environment, Transaction

CHECKSUM, HISTORY = b"checksum", b"history"
# Empty values, values within a page, and values of several pages.
SIZES = (0, 30, 300, 1500, 9000)


def checksum(key: bytes, value: bytes | memoryview | None) -> int:
    return 0 if value is None else zlib.crc32(key + value)


def edit(txn: Transaction, seed: int, count: int = 12) -> int:
    """Inserts, overwrites and deletes records, and returns the transaction's ID."""
    chance = random.Random(seed)
    changes = {b"%03d" % chance.randrange(200): chance.choice([None, *map(chance.randbytes, SIZES)]) for _ in range(count)}
    changes[HISTORY] = b"%b %d" % (bytes(txn.get(HISTORY) or b""), txn.id())
    total = int(txn.get(CHECKSUM) or 0)
    for key, value in changes.items():
        total ^= checksum(key, txn.get(key)) ^ checksum(key, value)
        if value is None:
            txn.delete(key)
        else:
            txn.put(key, value)
    txn.put(CHECKSUM, b"%d" % total)
    return txn.id()


def commit(env: Environment, seed: int) -> int:
    with env.begin(write=True) as txn:
        return edit(txn, seed)


def history(txn: Transaction) -> list[int]:
    """Verifies every record of the snapshot, and returns the IDs of its commits."""
    records = {bytes(key): bytes(value) for key, value in txn.cursor()}
    total = int(records.pop(CHECKSUM, 0))
    for key, value in records.items():
        total ^= checksum(key, value)
    assert total == 0, f"snapshot {txn.id()} does not match its checksum"
    ids = [int(word) for word in records.get(HISTORY, b"").split()]
    assert ids == sorted(set(ids)), f"transaction IDs do not grow: {ids}"
    return ids


def latest(env: Environment) -> list[int]:
    with env.begin() as txn:
        return history(txn)


def acknowledged(log: str) -> list[int]:
    with open(log) as file:
        return [int(line) for line in file if line.endswith("\n")]


def write_forever(env: Environment, seed: int, log: str) -> None:
    """Appends the ID of each commit to the log."""
    chance = random.Random(seed)
    with open(log, "ab", buffering=0) as file:
        while True:
            # A line of 32 bytes never spans two pages, so a kill cannot tear it.
            file.write(b"%31d\n" % commit(env, chance.getrandbits(32)))
            time.sleep(chance.choice([0, 0.005]))


def read_forever(env: Environment, seed: int, log: str) -> None:
    """Each snapshot must contain the commits in the log, and must not change."""
    chance = random.Random(seed)
    while True:
        known = set(acknowledged(log))
        with env.begin() as txn:
            ids = history(txn)
            assert known <= set(ids), f"snapshot {txn.id()} lacks the durable commits {known - set(ids)}"
            time.sleep(chance.uniform(0, 0.1))
            assert history(txn) == ids, f"snapshot {txn.id()} has changed"
