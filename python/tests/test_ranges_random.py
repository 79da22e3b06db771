"""Random ranges on every kind of database, compared with the loops that py-lmdb needs for them. A test's name has its seed."""

import contextlib
import itertools
import random
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import lmdb
import needletail
import pytest
from needletail import _lmdb
from test_duplicates_random import SEEDS, STEPS, vocabulary

pytestmark = pytest.mark.filterwarnings("ignore:in this file the name 'default'")

Item = tuple[bytes, bytes]
# The name, the flags and the size of integer keys. Trees with long names share their pages.
KINDS: dict[str, tuple[bytes | None, list[str], int]] = {
    "main": (None, [], 0), "named": (b"db", [], 0), "packed": (b"db" * 20, [], 0), "compressed": (b"db", ["compressed"], 0),
    "default": (b"default", [], 0), "dupsort": (b"db", ["dupsort"], 0), "packed dupsort": (b"db" * 20, ["dupsort"], 0),
    "integerdup": (b"db", ["integerdup"], 0), "integerkey": (b"db", ["integerkey"], 4),
    "compressed integerkey": (b"db", ["integerkey", "compressed"], 8), "integerkey dupsort": (b"db", ["integerkey", "dupsort"], 8),
    "integerkey integerdup": (b"db", ["integerkey", "integerdup"], 4),
}
# `default` hides these. They lie among the keys, and some are keys.
HIDDEN = [b"\1", b"\1a", b"a", b"a\1b", b"aa", b"b"]
NEIGHBOURS = [b"da" * 20, b"dc" * 20]
each_run = pytest.mark.parametrize(("kind", "seed"), [(kind, seed) for kind in KINDS for seed in SEEDS[: max(2, len(SEEDS) // 3)]])


class Chance(random.Random):
    def prepare(self, kind: str) -> "Chance":
        _, self.flags, self.size = KINDS[kind]
        self.keys: list[bytes] = vocabulary(self.size)
        return self

    def item(self) -> Item:
        if {"dupsort", "integerdup"} & {*self.flags}:
            return self.choice(self.keys), self.choice(vocabulary(8 * ("integerdup" in self.flags))[:12])
        return self.choice(self.keys), self.randbytes(3) * self.choice([0, 1, 300, 3000])

    def bounds(self) -> dict[str, bytes]:
        names = self.choice([["start"], ["stop"], ["start", "stop"], ["start", "stop"], *[["prefix"]] * 3 * (not self.size)])
        return {name: self.choice([b"", *self.keys]) for name in names}

    def has(self, key: bytes, prefix: bytes = b"", start: bytes = b"", stop: bytes | None = None) -> bool:
        def order(key: bytes) -> Any:
            return (int.from_bytes(key, sys.byteorder) if key else -1) if self.size else key

        return key.startswith(prefix) and order(start) <= order(key) and (stop is None or order(key) < order(stop))


@contextlib.contextmanager
def opened(path: Path, kind: str) -> Iterator[tuple[needletail.Environment, needletail._Database]]:
    name, flags, _ = KINDS[kind]
    with needletail.open(path, subdir=False, sync=False) as env, env.begin(write=True) as txn:
        for neighbour in NEIGHBOURS:
            txn.put(b"key", b"", db=env.open_db(neighbour, txn))
    with (_lmdb if kind == "default" else needletail).open(path, subdir=False, sync=False) as env:
        with env.begin(write=True) as txn:
            for hidden in HIDDEN:
                env.open_db(hidden, txn, dupsort=len(hidden) == 2)
            options: dict[str, Any] = dict.fromkeys(flags, True)
            db = env.open_db(name, txn, **options)
        yield env, db


def compare_reads(chance: Chance, txn: needletail.Transaction[Any], db: needletail._Database, stored: list[Item]) -> None:
    for bounds in ({}, *(chance.bounds() for _ in range(4))):
        expected = [item for item in stored if chance.has(item[0], **bounds)]
        options: dict[str, Any] = {"db": db, **bounds}
        reverse, limit = chance.random() < 0.5, chance.choice([None, None, 0, 1, 2, 9])
        assert list(txn.items(**options, reverse=reverse, limit=limit)) == expected[:: -1 if reverse else 1][:limit], (bounds, reverse)
        assert txn.count(**options) == len(expected), bounds


@each_run
def test_random_calls_match_the_loops_of_py_lmdb(tmp_path: Path, kind: str, seed: int) -> None:
    chance, name = Chance(seed).prepare(kind), KINDS[kind][0]
    with opened(tmp_path / "ours", kind) as (env, db), lmdb.open(str(tmp_path / "theirs"), max_dbs=1, map_size=1 << 30) as other:
        options: dict[str, Any] = {flag: True for flag in chance.flags if flag != "compressed"}
        theirs = other.begin(other.open_db(b"db", **options), write=True)
        for _ in range(6):
            with env.begin(write=True) as txn:
                for _ in range(10):
                    items, bounds = [chance.item() for _ in range(chance.choice([0, 5, 80]))], chance.bounds()
                    assert txn.cursor(db).putmulti(items) == theirs.cursor().putmulti(items)
                    if name not in (None, b"default") and chance.random() < 0.2:
                        db = txn.rename(db, name := chance.choice([each for each in (b"db", b"d", b"db" * 20) if each != name]))
                    compare_reads(chance, txn, db, stored := list(theirs.cursor()))
                    doomed = [key for key, _ in stored if chance.has(key, **bounds)]
                    assert txn.delete_range(db=db, **bounds) == len(doomed), bounds
                    assert all(map(theirs.delete, set(doomed)))
                    assert list(txn.cursor(db)) == list(theirs.cursor()), bounds
            with env.begin(buffers=chance.random() < 0.5) as reader:
                compare_reads(chance, reader, db, list(theirs.cursor()))
        env.shrink()
        env.copy(tmp_path / "copy")
        with type(env)(tmp_path / "copy", subdir=False) as copy:
            for each in (env, copy):
                with each.begin() as txn:
                    compare_reads(chance, txn, each.open_db(name, txn), list(theirs.cursor()))
                    assert [txn.count(db=each.open_db(neighbour, txn)) for neighbour in NEIGHBOURS] == [1, 1]
                    assert {*each.dbs()} == {*HIDDEN, *NEIGHBOURS, name} - {None, b"default"}
                    assert kind != "default" or all(txn.contains(hidden) for hidden in HIDDEN)


@each_run
def test_cursors_and_iterators_move_as_after_single_deletions(tmp_path: Path, kind: str, seed: int) -> None:
    """Other tests compare single deletions and a cursor's iterators with py-lmdb."""
    chance = Chance(seed).prepare(kind)
    steps = STEPS if {"dupsort", "integerdup"} & {*chance.flags} else STEPS[:2]
    with opened(tmp_path / "ranges", kind) as (env, db), opened(tmp_path / "loops", kind) as (other, other_db):
        ours, theirs = txns = env.begin(db, write=True), other.begin(other_db, write=True)
        for _ in range(60):
            items = [chance.item() for _ in range(40)]
            scanned: dict[str, Any] = chance.bounds()
            reverse, cursors = chance.random() < 0.5, [txn.cursor() for txn in txns]
            assert all(cursor.putmulti(items) and cursor.set_key(items[0][0]) for cursor in cursors)
            iterator = ours.items(**scanned, reverse=reverse)
            loop = (item for item in (theirs.cursor().iterprev if reverse else theirs.cursor().iternext)() if chance.has(item[0], **scanned))
            for _ in range(4):
                assert (taken := list(itertools.islice(iterator, 2))) == list(itertools.islice(loop, 2))
                near = chance.choice([items[0], *taken])[0]
                bounds: dict[str, Any] = chance.choice([chance.bounds(), {"start": near, "stop": chance.choice(chance.keys)}])
                ours.delete_range(**bounds)
                for key in [key for key in theirs.cursor().iternext_nodup() if chance.has(key, **bounds)]:
                    theirs.delete(key)
                added, step = [chance.item() for _ in range(chance.choice([0, 5]))], chance.choice(steps)
                first, second = ((cursor.txn.cursor().putmulti(added), getattr(cursor, step)(), cursor.item()) for cursor in cursors)
                assert first == second, (bounds, step)
                # After a miss, a cursor may be between two keys, and then the order of the single deletions matters.
                if not first[1] and not any([cursor.first() for cursor in cursors]):
                    break
