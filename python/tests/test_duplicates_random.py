"""Random calls on a database with sorted duplicates, also of integers, compared with py-lmdb. A test's name has its seed."""

import itertools
import os
import random

import lmdb
import needletail
import pytest

FIRST_SEED = int(os.environ.get("NEEDLETAIL_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("NEEDLETAIL_SEEDS", "6")))
# They are prefixes of each other, and contain the bytes of the encoding. The longest exceed what a leaf stores inline.
WORDS = [bytes(word) for size in (1, 2, 3) for word in itertools.product(b"\0\1a\xff", repeat=size)] + [
    b"\0" * 511, b"\0" * 510 + b"\1", b"a" * 511, b"\xff" * 300]
# The sizes of integer keys and of integer values. 0 means words.
SIZES = [(0, 0), (4, 0), (8, 0), (0, 4), (0, 8), (4, 8), (8, 4)]
# Words get every seed, and each kind of integers a sixth of them, in rotation.
RUNS = [(seed, sizes) for seed in SEEDS for at, sizes in enumerate(SIZES) if at == 0 or (seed // 6 + at - seed) % 6 == 0]
STEPS = ["next", "prev", "next_dup", "prev_dup", "next_nodup", "prev_nodup", "first_dup", "last_dup"]
SEARCHES = ["set_key", "set_range", "set_key_dup", "set_range_dup", "get", "pop", "replace", "next_nodup", "prev_nodup"]
ITERATORS = ["iternext", "iterprev", "iternext_dup", "iterprev_dup", "iternext_nodup", "iterprev_nodup"]


def vocabulary(size):
    """These integers sort differently as numbers and as bytes, and some have the top bit."""
    return [bytes([low, second, *[0] * (size - 3), high]) for low, second, high in itertools.product(b"\0\1a\xff", repeat=3)] if size else WORDS


class Side:
    """One engine's write transaction, with the cursor under test and another one."""

    def __init__(self, env, sizes):
        db = env.open_db(b"pairs", dupsort=True, integerkey=sizes[0] > 0, integerdup=sizes[1] > 0)
        self.txn = env.begin(write=True, db=db)
        self.cursor, self.other = self.txn.cursor(), self.txn.cursor()
        self.history, self.absent_key = [], b"?" * (sizes[0] or 6)


@pytest.fixture
def sides(tmp_path, sizes):
    with needletail.open(tmp_path / "ours") as ours, lmdb.open(str(tmp_path / "theirs"), max_dbs=1, map_size=1 << 30) as theirs:
        yield Side(ours, sizes), Side(theirs, sizes)


class Words:
    """A seed has few keys with many values, or the reverse."""

    def __init__(self, seed, sizes):
        self.random = random.Random(seed)
        keys, values = map(vocabulary, sizes)
        self.keys = self.random.sample(keys, [3, 20, len(keys)][seed % 3])
        self.values = self.random.sample(values, [len(values), 6, 3][seed % 3])

    def pair(self):
        return self.random.choice(self.keys), self.random.choice(self.values)

    def near(self, item, probability):
        """Edits of the cursor's own key and value are the most likely to differ."""
        return (own if self.random.random() < probability else other for own, other in zip(item, self.pair(), strict=True))

    def put_flags(self):
        return self.random.choice([{}, {}, {}, {"dupdata": False}, {"overwrite": False}, {"append": True}])


def both(sides, call):
    ours, theirs = map(call, sides)
    assert ours == theirs, sides[0].history[-5:]
    return ours


def refill(sides, words, count):
    pairs = [words.pair() for _ in range(count)]
    both(sides, lambda side: side.txn.cursor().putmulti(pairs))


def edits(words, key, value):
    """Those that go through the transaction or the other cursor."""
    flags = words.put_flags()
    return {
        "txn.put": lambda side: side.txn.put(key, value, **flags),
        "txn.replace": lambda side: side.txn.replace(key, value),
        "txn.pop": lambda side: side.txn.pop(key),
        "txn.delete": lambda side: side.txn.delete(key, value),
        "txn.delete all": lambda side: side.txn.delete(key),
        "other.put": lambda side: side.other.put(key, value, **flags),
        "other.delete": lambda side: side.other.set_key_dup(key, value) and side.other.delete(),
        "other.delete all": lambda side: side.other.set_key(key) and side.other.delete(dupdata=True),
    }


def cursor_calls(words, key, value):
    flags, pairs, keys = words.put_flags(), [words.pair() for _ in range(3)], [words.pair()[0] for _ in range(3)]
    return {name: lambda side, name=name: getattr(side.cursor, name)() for name in [*STEPS, "first", "last", "count", "delete"]} | {
        "set_key": lambda side: side.cursor.set_key(key),
        "set_range": lambda side: side.cursor.set_range(key),
        "set_key_dup": lambda side: side.cursor.set_key_dup(key, value),
        "set_range_dup": lambda side: side.cursor.set_range_dup(key, value),
        "get": lambda side: side.cursor.get(key),
        "getmulti": lambda side: [side.txn.cursor().getmulti(keys, **options) for options in ({}, {"dupdata": True}, {"values": False})],
        "put": lambda side: side.cursor.put(key, value, **flags),
        "putmulti": lambda side: side.cursor.putmulti(pairs, **flags),
        "replace": lambda side: side.cursor.replace(key, value),
        "pop": lambda side: side.cursor.pop(key),
        "delete all": lambda side: side.cursor.delete(dupdata=True),
        "txn.get": lambda side: side.txn.get(key),
    }


def survives(name, key, value, item, first):
    """Whether the cursor's entry outlasts an edit through another handle. first is the first value of key."""
    deleted = {"txn.replace": item[1], "txn.delete all": item[1], "other.delete all": item[1], "txn.pop": first,
               "txn.delete": value, "other.delete": value}.get(name)
    return (key, deleted) != item


def perform(sides, name, call, key, value, item):
    """An edit through another handle can make LMDB's cursor repeat a value or miscount, so that cursor seeks its entry again."""
    assert sides[1].cursor.set_key_dup(*item)
    is_repaired = "." in name and survives(name, key, value, item, sides[1].txn.get(key))
    result = both(sides, call)
    if is_repaired:
        assert sides[1].cursor.set_key_dup(*item)
    return result


def position(side):
    """After first_dup() and last_dup(), py-lmdb can show a stale key until the next edit."""
    if value := side.cursor.value():
        side.txn.delete(side.absent_key)
    return side.cursor.key(), value


def is_comparable(sides, move, item, is_replaced):
    """Once its key is deleted, LMDB's cursor has no values to move in. A step back starts from the next key, and meets a new one."""
    if is_replaced:
        return move.endswith(("next", "next_nodup"))
    return move.endswith("next_dup") or not move.endswith("_dup") or sides[0].txn.get(item[0]) is not None


@pytest.mark.parametrize(("seed", "sizes"), RUNS, ids=str)
def test_random_calls_match_py_lmdb(sides, seed, sizes):
    words, item = Words(seed, sizes), (b"", b"")
    for step in range(10_000):
        if sides[0].txn.stat()["entries"] < 12:
            refill(sides, words, 100)
            item = (b"", b"")
        if not item[0]:
            start = words.pair()[0]
            item = both(sides, lambda side, start=start: (side.cursor.set_range(start) or side.cursor.first()) and side.cursor.item())
        key, value = words.near(item, 0.3)
        name, call = words.random.choice([*(cursor_calls(words, key, value) | edits(words, key, value)).items()])
        sides[0].history.append((step, item, name, key, value))
        result = perform(sides, name, call, key, value, item)
        is_replaced = name == "txn.replace" and key == item[0]
        # LMDB's position is undefined after a search has missed. Reading the position can change a step, so steps come first.
        has_missed = name in SEARCHES and result in (None, False)
        if name == "pop" and result:
            item = (key, result)
        # LMDB applies a deletion to the wrong step if the first one has failed or was a jump.
        is_deleted = is_replaced or not sides[0].txn.cursor().set_key_dup(*item)
        for move in [] if has_missed else words.random.choices(STEPS, k=words.random.choice([0, 1, 1, 1 if is_deleted else 2])):
            if not is_comparable(sides, move, item, is_replaced):
                break
            sides[0].history.append(move)
            if not both(sides, lambda side, move=move: getattr(side.cursor, move)()) and move in SEARCHES:
                break
        # py-lmdb does not show the entry that replace() has created.
        item = (b"", b"") if name == "replace" and has_missed else both(sides, position)
        if is_replaced:
            item = (b"", b"")
    both(sides, lambda side: (list(side.txn.cursor()), side.txn.stat()["entries"]))


@pytest.mark.parametrize("iterator", ITERATORS)
@pytest.mark.parametrize(("seed", "sizes"), RUNS, ids=str)
def test_iteration_with_random_edits_matches_py_lmdb(sides, seed, sizes, iterator):
    words = Words(seed, sizes)
    for turn in range(60):
        refill(sides, words, 60)
        start = words.pair()[0]
        for side in sides:
            side.cursor = side.txn.cursor()
        if both(sides, lambda side, start=start: side.cursor.set_range(start)) and "prev_dup" in iterator:
            both(sides, lambda side: side.cursor.last_dup())
        for side in sides:
            side.loop = getattr(side.cursor, iterator)(keys=True, values=True)
        for _ in range(200):
            if not (item := both(sides, lambda side: next(side.loop, None))):
                break
            key, value = words.near(item, 0.6)
            calls = edits(words, key, value) | {name: cursor_calls(words, key, value)[name] for name in ("count", "delete", "delete all")}
            name, call = words.random.choice([*calls.items()])
            sides[0].history.append((turn, item, name, key, value))
            perform(sides, name, call, key, value, item)
            if not is_comparable(sides, iterator, item, name == "txn.replace" and key == item[0]):
                break
        both(sides, lambda side: list(side.txn.cursor()))
