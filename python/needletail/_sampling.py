"""Draws the values that train a compressed tree before a sorted load. On its own, it would train on its first keys only."""

import itertools
import random
from typing import Any, NamedTuple

# nt_tree_train uses no more.
SAMPLE_BYTES = 8 << 20
# A few large values must not fill the sample.
PIECE_BYTES = 4 << 10
# These bound the memory for the chosen keys. A key of LMDB 0.9 is never truncated.
KEYS_MAX, KEY_BYTES = 1 << 16, 512


class Sample(NamedTuple):
    values: list[bytes]
    # The estimated size of all values of the database.
    total_bytes: int


def random_keys(cursor: Any, count: int, generator: random.Random) -> list[bytes]:
    """Neither engine seeks by rank, so this passes over the keys. It reads no value."""
    rest, chosen, position = cursor.iternext(values=False), [], 0
    for rank in sorted(generator.sample(range(count), min(count, KEYS_MAX))):
        chosen += [bytes(key[:KEY_BYTES]) for key in itertools.islice(rest, rank - position, rank - position + 1)]
        position = rank + 1
    generator.shuffle(chosen)
    return chosen


def draw_sample(txn: Any, db: Any) -> Sample:
    """txn and db are Needletail's or py-lmdb's, without dupsort. The same entries always give the same sample."""
    count, cursor, generator = txn.stat(db)["entries"], txn.cursor(db), random.Random(0)
    piece_bytes, free = max(PIECE_BYTES, SAMPLE_BYTES // max(count, 1)), SAMPLE_BYTES
    pieces, whole_bytes = [], 0
    # The keys are in random order, so the sample covers the whole database wherever this loop ends.
    for key in random_keys(cursor, count, generator):
        cursor.set_range(key)
        value = cursor.value()
        size = min(len(value), piece_bytes, free)
        # The beginnings of large values often have the same header.
        start = generator.randint(0, len(value) - size)
        pieces.append(bytes(value[start : start + size]))
        whole_bytes += len(value)
        if not (free := free - size):
            break
    return Sample(pieces, whole_bytes * count // max(len(pieces), 1))
