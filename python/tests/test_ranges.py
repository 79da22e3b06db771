"""items(), count(), delete_range() and rename(): what test_ranges_random.py cannot compare with py-lmdb."""

import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import needletail
import pytest
from needletail import Environment, Transaction, _lmdb
from needletail._trees import DATABASE_RECORD
from test_processes import run_in_child

Records = dict[bytes, bytes]
each_method = pytest.mark.parametrize("method", ["items", "count", "delete_range"])


@pytest.fixture
def txn(env: Environment) -> Iterator[Transaction[bytes]]:
    with env.begin(write=True) as txn:
        yield txn


def keys(items: Iterator[tuple[bytes, bytes]]) -> list[bytes]:
    return [key for key, _ in items]


@each_method
def test_bad_arguments_change_nothing(env: Environment, txn: Transaction[bytes], tmp_path: Path, method: str) -> None:
    call, numbers = getattr(txn, method), env.open_db(b"numbers", txn, integerkey=True)
    txn.put(bytes(8), b"", db=numbers)
    with pytest.raises(TypeError, match="only keyword arguments"):
        call(b"0")
    with needletail.open(tmp_path / "other") as other:
        cases: list[tuple[type[Exception], dict[str, Any]]] = [
            (TypeError, {"prefix": b"0", "start": b"0"}), (TypeError, {"prefix": b"", "stop": b"1"}), (TypeError, {"prefix": "0"}),
            (TypeError, {"start": b"0", "stop": 1}), (TypeError, {"start": b"", "db": b"named"}), (TypeError, {"end": b"1"}),
            (needletail.BadValsizeError, {"stop": bytes((16 << 20) + 1)}),
            (needletail.InvalidParameterError, {"start": b"", "db": other.open_db()}),
            (needletail.IncompatibleError, {"prefix": bytes(8), "db": numbers}),
            (needletail.BadValsizeError, {"start": bytes(4), "db": numbers}), (needletail.BadValsizeError, {"stop": b"1", "db": numbers}),
        ]
        for error, options in cases:
            with pytest.raises(error):
                call(**options)
    assert (txn.count(), txn.count(prefix=b"", db=numbers)) == (1000, 1)


@each_method
def test_a_dropped_database_raises(env: Environment, txn: Transaction[bytes], method: str) -> None:
    txn.drop(named := env.open_db(b"named"))
    with pytest.raises(needletail.InvalidParameterError, match="does not exist"):
        getattr(txn, method)(stop=b"", db=named)


def test_deleting_everything_must_be_explicit(txn: Transaction[bytes]) -> None:
    with pytest.raises(TypeError, match="requires prefix, start or stop"):
        txn.delete_range(prefix=None)
    assert (txn.delete_range(stop=b""), txn.delete_range(prefix=b""), txn.count()) == (0, 1000, 0)


def test_a_read_transaction_rejects_even_an_empty_edit(env: Environment) -> None:
    with env.begin() as txn:
        with pytest.raises(needletail.ReadonlyError, match="write=True"):
            txn.delete_range(stop=b"")
        with pytest.raises(needletail.ReadonlyError, match="write=True"):
            txn.rename(env.open_db(b"named"), b"named")


def test_a_new_file_is_empty(tmp_path: Path) -> None:
    with needletail.open(tmp_path) as env, env.begin(write=True) as txn:
        assert (list(txn.items(reverse=True)), txn.count(start=b"a", stop=b"b"), txn.delete_range(prefix=b"a")) == ([], 0, 0)


def test_an_iterator_copies_its_bounds_and_begins_at_its_first_result(txn: Transaction[bytes]) -> None:
    forwards, backwards = txn.items(prefix=(prefix := bytearray(b"001")), limit=2), txn.items(prefix=prefix, reverse=True, limit=2)
    prefix[2] += 1
    assert txn.delete(b"0019") and txn.put(b"001", b"")
    assert (keys(forwards), keys(backwards)) == ([b"001", b"0010"], [b"0018", b"0017"])
    with pytest.raises(ValueError, match="negative"):
        txn.items(limit=-1)


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("count", [255, 256, 257, 700])
def test_a_long_scan_ends_at_its_bound_or_limit(env: Environment, records: Records, count: int, reverse: bool) -> None:
    """A read transaction counts the range after 256 results."""
    expected = sorted(records)[100 : 100 + count][:: -1 if reverse else 1]
    with env.begin() as txn:
        for limit in (None, 256, 257, 699, 701):
            assert keys(txn.items(start=b"0100", stop=b"%04d" % (100 + count), reverse=reverse, limit=limit)) == expected[:limit]


def test_a_loop_may_move_each_key(txn: Transaction[bytes]) -> None:
    for key, value in txn.items(prefix=b"001", limit=100):
        assert txn.delete(key) and txn.put(key + b"+", value)
    assert keys(txn.items(prefix=b"001")) == [b"001%d+" % digit for digit in range(10)]


def test_an_iterator_ends_once_and_its_views_outlast_the_transaction(env: Environment, records: Records) -> None:
    with env.begin(buffers=True) as txn:
        finished, unfinished = txn.items(prefix=b"0101"), txn.items()
        [(key, value)] = finished
    assert (type(key), type(value), value, next(finished, None)) == (memoryview, memoryview, records[b"0101"], None)
    with pytest.raises(needletail.Error, match="has ended"):
        next(unfinished)


def test_a_forked_child_continues_an_iterator(reader: Environment) -> None:
    def child() -> None:
        assert (keys(begun), keys(fresh), txn.count(prefix=b"00")) == ([b"0011", b"0012"], [b"0001", b"0000"], 100)

    with reader.begin() as txn:
        begun, fresh = txn.items(start=b"0010", stop=b"0013"), txn.items(stop=b"0002", reverse=True)
        next(begun)
        run_in_child(child)
        child()


def test_threads_share_a_transaction_and_an_iterator(txn: Transaction[bytes]) -> None:
    def work(items: Iterator[tuple[bytes, bytes]]) -> int:
        return sum(txn.delete_range(prefix=key) for key, _ in items)

    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(work, [txn.items(prefix=b"0", limit=900)] * 4)) == 900
    assert txn.count(start=b"0900") == txn.count() == 100


def test_a_deletion_checks_the_size_of_integers_that_another_handle_has_put(env: Environment, txn: Transaction[bytes]) -> None:
    first, second = (env.open_db(b"numbers", txn, integerkey=True) for _ in range(2))
    assert txn.put(bytes(4), b"", db=first) and txn.count(start=bytes(4), db=first) == txn.delete_range(prefix=b"", db=second) == 1
    txn.put(bytes(8), b"", db=second)
    with pytest.raises(needletail.BadValsizeError):
        txn.delete_range(start=bytes(4), db=first)


def test_a_handle_stands_for_its_name(env: Environment) -> None:
    old = env.open_db(b"named")
    with env.begin() as before:
        with env.begin(write=True) as txn:
            cursor, new = txn.cursor(old), txn.rename(old, bytearray(b"new"))
            assert (txn.get(b"key", db=new), env.dbs(txn), cursor.first(), txn.count(start=b"a")) == (b"value", [b"new"], False, 0)
            with pytest.raises(needletail.InvalidParameterError, match="'named' does not exist"):
                txn.get(b"key", db=old)
            txn.abort()
        with env.begin(write=True) as txn:
            txn.put(b"key", b"edition", db=(edition := env.open_db(b"edition", txn)))
            txn.drop(old)
            txn.rename(edition, b"named")
        assert (before.get(b"key", db=old), env.begin().get(b"key", db=old), env.dbs()) == (b"value", b"edition", [b"named"])


@pytest.mark.parametrize("flag", ["dupsort", "dupfixed", "integerkey", "integerdup", "compressed"])
def test_a_rename_keeps_the_flags_and_replaces_nothing(env: Environment, txn: Transaction[bytes], flag: str) -> None:
    options: dict[str, Any] = {flag: True}
    db, named = env.open_db(b"db", txn, **options), env.open_db(b"named", txn)
    for source, name in [(db, b"named"), (db, b"db"), (named, b"db")]:
        with pytest.raises(needletail.KeyExistsError, match="exists"):
            txn.rename(source, name)
    new = txn.rename(db, b"new")
    assert (new.flags(), txn._is_compressed(new), env.dbs(txn)) == (db.flags(), flag == "compressed", [b"named", b"new"])


def test_a_renamed_database_keeps_the_size_of_its_integers(env: Environment, txn: Transaction[bytes]) -> None:
    wide, narrow = (env.open_db(name, txn, integerkey=True) for name in (b"wide", b"narrow"))
    assert txn.put((1).to_bytes(8, sys.byteorder), b"", db=wide) and txn.put(bytes(4), b"", db=narrow)
    txn.drop(narrow)
    with pytest.raises(needletail.BadValsizeError, match="8 bytes in this database"):
        txn.put(bytes(4), b"", db=txn.rename(wide, b"narrow"))


@pytest.mark.filterwarnings("ignore:in this file the name 'default'")
def test_a_bad_rename_changes_nothing(env: Environment, txn: Transaction[bytes]) -> None:
    named = env.open_db(b"named")
    cases: list[tuple[type[Exception], Any, Any]] = [
        (TypeError, named, "new"), (TypeError, named, None), (TypeError, None, b"new"), (needletail.BadValsizeError, named, b""),
        (needletail.BadValsizeError, named, b"new\0"), (needletail.InvalidParameterError, named, b"\xff"),
        (needletail.InvalidParameterError, named, b"n" * 40_000), (needletail.IncompatibleError, named, b"default"),
        (needletail.IncompatibleError, env.open_db(), b"new"), (needletail.IncompatibleError, env.open_db(b"default"), b"new"),
    ]
    for error, db, name in cases:
        with pytest.raises(error):
            txn.rename(db, name)
    assert (env.dbs(txn), txn.count(db=named), txn.count()) == ([b"named"], 1, 1000)


@pytest.mark.parametrize("module", [needletail, _lmdb], ids=["plain", "run"])
def test_the_main_database_lists_the_new_name(tmp_path: Path, module: Any) -> None:
    with _lmdb.open(tmp_path / "db", subdir=False) as creator:
        creator.open_db(b"old", dupsort=True)
    with module.open(tmp_path / "db", subdir=False) as env, env.begin(write=True, buffers=True) as txn:
        db = env.open_db(b"old", txn)
        for name in (b"default", b"new"):
            db = txn.rename(db, name)
            assert (list(txn.items()), env.dbs(txn), env.open_db(name, txn).flags()["dupsort"]) == ([(name, DATABASE_RECORD)], [name], True)
