"""Results and errors of single calls."""

import array
import itertools
import os
import random
import resource
import subprocess
import sys
from pathlib import Path

import lmdb
import needletail
import pytest


@pytest.mark.parametrize("buffers", [False, True])
@pytest.mark.parametrize("write", [False, True])
@pytest.mark.parametrize("count", [0, 1, 15, 16, 17, 5000])
def test_get_many(env, records, buffers, write, count):
    keys = [b"%04d" % number for number in random.Random(count).choices(range(1200), k=count)]
    with env.begin(write=write, buffers=buffers) as txn:
        values = txn.get_many(iter(keys))
        assert txn.cursor().getmulti(keys) == [(key, records[key]) for key in keys if key in records]
        assert txn.cursor().getmulti(keys, values=False) == [key for key in keys if key in records]
    assert values == [records.get(key) for key in keys]
    assert {type(value) for value in values} <= {memoryview if buffers else bytes, type(None)}


def test_get_many_in_a_named_database(env):
    keys = [b"key", bytearray(b"key"), memoryview(b"k.e.y")[::2], b"0001"]
    assert env.begin().get_many(keys, db=env.open_db(b"named")) == [b"value"] * 3 + [None]


def test_contains_sees_its_own_transaction_and_database(env, records):
    named, old = env.open_db(b"named"), env.begin()
    with env.begin(write=True) as txn:
        txn.delete(b"0001")
        txn.put(b"new", b"")
        assert txn.contains(b"new") is True and txn.contains(b"0001") is False
    assert all(map(old.contains, records)) and not old.contains(b"new")
    assert old.contains(bytearray(b"key"), named) and not old.contains(b"0001", db=named)
    assert env.begin(db=named).contains(b"key") and not old.contains(b"key")


def open_with_corrupt_value(directory, size):
    with needletail.open(directory) as env, env.begin(write=True) as txn:
        txn.put(b"key", b"recognizable".center(size))
    file = directory / "data.ntdb"
    file.write_bytes(file.read_bytes().replace(b"recognizable", b"Recognizable"))
    return needletail.open(directory)


@pytest.mark.parametrize("write", [False, True])
def test_existence_tests_neither_read_nor_verify_a_large_value(tmp_path, write):
    with open_with_corrupt_value(tmp_path, 100_000) as env:
        txn = env.begin(write=write)
        assert txn.contains(b"key") and txn.cursor().set_key(b"key")
        assert list(txn.cursor().iternext(values=False)) == [b"key"]
        if write:
            assert not txn.put(b"key", b"", overwrite=False)
        with pytest.raises(needletail.CorruptedError):
            txn.get(b"key")


@pytest.mark.parametrize("with_cursor", [False, True])
def test_deletes_do_not_read_a_large_value(tmp_path: Path, with_cursor: bool) -> None:
    with open_with_corrupt_value(tmp_path, 100_000) as env, env.begin(write=True) as txn:
        # Deleting this key moves the cursor to the corrupt value.
        txn.put(b"\0", b"")
        cursor = txn.cursor()
        keys = list(cursor.iternext(values=False))
        assert cursor.first()
        for key in keys:
            assert cursor.delete() if with_cursor else txn.delete(key)
        assert txn.stat()["entries"] == 0


@pytest.mark.parametrize("write", [False, True])
@pytest.mark.parametrize("dupsort", [False, True])
@pytest.mark.parametrize("method", ["iternext", "iterprev", "iternext_dup", "iterprev_dup", "iternext_nodup", "iterprev_nodup"])
def test_a_limit_ends_an_iteration_on_its_last_result(tmp_path: Path, method: str, dupsort: bool, write: bool) -> None:
    with needletail.open(tmp_path) as env:
        db = env.open_db(b"db", dupsort=dupsort)
        with env.begin(db, write=True) as txn:
            txn.cursor().putmulti((b"%d" % key, b"%d" % value) for key in range(9) for value in range(9))
        with env.begin(db, write=write) as txn:
            cursor = txn.cursor()
            for limit in None, 0, 1, 2, 3, 100, 1 << 70:
                results = []
                for arguments in {}, {"limit": limit}:
                    assert cursor.set_key_dup(b"4", b"4") if dupsort else cursor.set_key(b"4")
                    iterator = getattr(cursor, method)(True, True, **arguments)
                    results.append(list(iterator))
                assert results[1] == results[0][:limit] and not list(iterator)
                assert limit not in (1, 2, 3) or cursor.item() == results[1][-1]


def test_invalid_limits(env: needletail.Environment) -> None:
    with env.begin() as txn:
        for limit, error in (-1, ValueError), (-1 << 70, ValueError), (1.0, TypeError), ("1", TypeError):
            with pytest.raises(error):
                txn.cursor().iternext(limit=limit)


def test_existence_tests_report_a_corrupt_leaf(tmp_path):
    with open_with_corrupt_value(tmp_path, 20) as env:
        with pytest.raises(needletail.CorruptedError):
            env.begin().contains(b"key")


@pytest.mark.parametrize(("count", "small_records"), [(30, 0), (150, 50)])
def test_existence_tests_read_little_from_a_cold_cache(tmp_path, count, small_records):
    keys = [b"%03d" % number for number in range(count)]
    with needletail.open(tmp_path, map_size=1 << 30, sync=False) as env:
        for key in keys:
            with env.begin(write=True) as txn:
                txn.put(key, bytes(1_000_000))
                for number in range(small_records):
                    txn.put(b"%s/%d" % (key, number), bytes(50))

    def cold_bytes(method):
        with (tmp_path / "data.ntdb").open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        before = resource.getrusage(resource.RUSAGE_SELF).ru_inblock
        with needletail.open(tmp_path, readonly=True) as env, env.begin() as txn:
            assert all(method(txn, key) for key in keys[::count // 30])
        return 512 * (resource.getrusage(resource.RUSAGE_SELF).ru_inblock - before)

    if cold_bytes(needletail.Transaction.get) < 30_000_000:
        pytest.skip("tmpfs has no disk")
    assert cold_bytes(needletail.Transaction.contains) < 6_000_000


@pytest.mark.parametrize(("error", "call"), [
    (TypeError, lambda txn: txn.contains("text")),
    (needletail.BadValsizeError, lambda txn: txn.contains(b"")),
    (TypeError, lambda txn: txn.get("text")),
    (TypeError, lambda txn: txn.get(5)),
    (TypeError, lambda txn: txn.get()),
    (TypeError, lambda txn: txn.get(b"a", None, None, None)),
    (TypeError, lambda txn: txn.get(*[b"a"] * 20)),
    (TypeError, lambda txn: txn.get(b"a", unknown=1)),
    (TypeError, lambda txn: txn.get(b"a", db=b"named")),
    (TypeError, lambda txn: txn.get_many(b"keys")),
    (TypeError, lambda txn: txn.get_many([b"a", [1, 2]])),
    (TypeError, lambda txn: txn.put(b"a", 5)),
    (TypeError, lambda txn: txn.delete(b"0001", txn.env.open_db(b"named"))),
    (TypeError, lambda txn: txn.drop(None)),
    (TypeError, lambda txn: txn.cursor().putmulti([(b"a",)])),
    (BufferError, lambda txn: txn.put(b"a", memoryview(b"abc")[::2])),
    (ZeroDivisionError, lambda txn: txn.get_many(b"%d" % (1 // number) for number in (1, 0))),
    (needletail.BadValsizeError, lambda txn: txn.get_many([b"a", b""])),
    (needletail.BadValsizeError, lambda txn: txn.put(bytes(txn.env.max_key_size() + 1), b"")),
    (needletail.BadValsizeError, lambda txn: txn.env.open_db(b"a\0b", txn=txn)),
    (needletail.InvalidParameterError, lambda txn: txn.env.open_db(b"\xff", txn=txn)),
    (needletail.IncompatibleError, lambda txn: txn.env.begin(parent=txn, write=True)),
    (needletail.IncompatibleError, lambda txn: txn.env.open_db(b"named", txn=txn, integerkey=True)),
    (needletail.IncompatibleError, lambda txn: txn.env.open_db(b"a", txn=txn, reverse_key=True)),
    (ValueError, lambda txn: txn.env.open_db(txn=txn, dupsort=True)),
    (needletail.LockError, lambda txn: txn.env.begin(write=True)),
    (needletail.NotFoundError, lambda txn: txn.env.open_db(b"absent", create=False)),
])
def test_a_bad_call_leaves_the_transaction_usable(env, records, error, call):
    with env.begin(write=True) as txn:
        with pytest.raises(error):
            call(txn)
        txn.put(b"new", array.array("B", b"value"))
    assert dict(env.begin().cursor()) == records | {b"new": b"value"}


@pytest.mark.parametrize("call", [
    lambda txn: txn.put(b"0001", b""), lambda txn: txn.delete(b"0001"), lambda txn: txn.pop(b"absent"),
    lambda txn: txn.replace(b"0001", b""), lambda txn: txn.drop(txn.env.open_db()),
    lambda txn: txn.cursor().putmulti([(b"a", b"")]), lambda txn: (cursor := txn.cursor()).first() and cursor.delete(),
])
def test_a_read_transaction_rejects_writes(env, call):
    with pytest.raises(needletail.ReadonlyError, match="write=True"):
        call(env.begin())


def test_handles_of_another_environment(env, tmp_path):
    with needletail.open(tmp_path / "other") as other:
        with pytest.raises(needletail.InvalidParameterError, match="another environment"):
            other.begin().get(b"key", db=env.open_db(b"named"))
        with pytest.raises(needletail.InvalidParameterError, match="another environment"):
            other.open_db(b"named", txn=env.begin())


def test_a_dropped_database_stays_in_older_snapshots(env):
    named, old = env.open_db(b"named"), env.begin()
    with env.begin(write=True) as txn:
        txn.drop(named)
    assert old.get(b"key", db=named) == b"value"
    with pytest.raises(needletail.InvalidParameterError, match="does not exist"):
        env.begin().get(b"key", db=named)


def test_stat_and_ids(env, records):
    stat = env.stat(pages=True)
    assert stat["entries"] == env.stat()["entries"] == len(records)
    assert stat["depth"] > 1
    assert (stat["leaf_pages"] + stat["overflow_pages"]) * stat["psize"] > sum(map(len, records.values()))
    before = env.begin().id()
    with env.begin(write=True) as txn:
        txn.put(b"new", b"")
        written = txn.id()
    assert before < written == env.begin().id() == env.info()["last_txnid"]


def test_an_lmdb_directory_is_rejected(tmp_path):
    lmdb.open(str(tmp_path)).close()
    with pytest.raises(needletail.InvalidError, match="needletail db import"):
        needletail.open(tmp_path)
    assert not (tmp_path / "data.ntdb").exists()


@pytest.mark.parametrize("readonly", [False, True])
@pytest.mark.parametrize(("name", "subdir", "error", "message"), [
    ("ours/data.ntdb", True, needletail.InvalidParameterError, "subdir=False"),
    ("ours", False, needletail.InvalidParameterError, "subdir=True"),
    ("theirs/data.mdb", True, needletail.InvalidError, "needletail db import"),
    ("theirs/data.mdb", False, needletail.InvalidError, "needletail db import"),
    ("absent", True, needletail.NotFoundError, "absent/data.ntdb: No such file or directory$"),
    ("absent/file", False, needletail.NotFoundError, "absent/file: No such file or directory$"),
    ("ours/data.ntdb/file", False, needletail.DiskError, "data.ntdb/file: Not a directory$"),
])
def test_a_wrong_path_is_explained(tmp_path, name, subdir, error, message, readonly):
    needletail.open(tmp_path / "ours").close()
    lmdb.open(str(tmp_path / "theirs")).close()
    with pytest.raises(error, match=message):
        needletail.open(tmp_path / name, subdir=subdir, readonly=readonly, create=False)


@pytest.mark.parametrize("method", ["put", "replace"])
def test_none_is_the_empty_value(env, method):
    with env.begin(write=True) as txn:
        getattr(txn, method)(b"0001", None)
        getattr(txn.cursor(), method)(b"0002", None)
        assert txn.get_many([b"0001", b"0002"]) == [b"", b""]


def test_mode(tmp_path):
    previous = os.umask(0o022)
    try:
        needletail.open(tmp_path / "db", mode=0o770).close()
    finally:
        os.umask(previous)
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("db", "db/data.ntdb", "db/data.ntdb-shm")] == [0o750, 0o640, 0o640]


def test_an_uninitialized_environment_raises():
    with pytest.raises(needletail.Error):
        needletail.Environment.__new__(needletail.Environment).begin()


CURSOR_ARGUMENTS = {"set_key": 1, "set_range": 1, "get": 1, "pop": 1, "put": 2, "replace": 2}


def call_once(txn, cursor, operation, key, value):
    if operation in ("put", "replace"):
        result = getattr(txn, operation)(key, value)
    elif operation in ("get", "pop", "delete"):
        result = getattr(txn, operation)(key)
    else:
        name = operation.removeprefix("cursor.")
        result = getattr(cursor, name)(*(key, value)[:CURSOR_ARGUMENTS.get(name, 0)])
    return result


def apply(txn, cursor, operation, key, value, steps):
    """Reading the position can change the next step, so `steps` come before it.

    LMDB leaves the position after a miss undefined, so each miss ends with a move to the first entry.
    """
    result = call_once(txn, cursor, operation, key, value)
    may_have_missed = operation in ("set_key", "set_range", "cursor.get", "cursor.pop") and result in (None, False)
    moves = [] if may_have_missed else [getattr(cursor, step)() for step in steps]
    return result, moves, cursor.item(), bool(cursor.key()) or cursor.first()


@pytest.mark.parametrize("seed", range(5))
def test_random_calls_match_py_lmdb(tmp_path, seed):
    operations = """put put put replace get pop delete set_key set_range next next prev first last next_nodup prev_nodup prev_dup
        cursor.put cursor.replace cursor.get cursor.pop cursor.delete""".split()
    choices = random.Random(seed)
    with needletail.open(tmp_path / "ours") as ours, lmdb.open(str(tmp_path / "theirs")) as theirs:
        sides = [(txn, txn.cursor()) for txn in (ours.begin(write=True), theirs.begin(write=True))]
        # A move that fails in an empty database is a documented difference.
        assert all(cursor.putmulti((b"%d" % number, b"") for number in range(50)) and cursor.first() for _, cursor in sides)
        for step in range(10_000):
            # Edits of the cursor's own entry are the most likely to differ.
            key = choices.random() < 0.2 and sides[1][1].key() or b"%d" % choices.randrange(400)
            call = choices.choice(operations), key, choices.randbytes(choices.choice([0, 9, 300, 5000]))
            steps = choices.choices(["next", "prev"], k=choices.choice([0, 0, 1, 2]))
            assert apply(*sides[0], *call, steps) == apply(*sides[1], *call, steps), (step, call[:2], steps)
        assert list(sides[0][0].cursor()) == list(sides[1][0].cursor())


MOVES = {
    "next": lambda cursor: cursor.next(), "prev": lambda cursor: cursor.prev(), "forwards": list,
    "backwards": lambda cursor: list(cursor.iterprev()), "beyond": lambda cursor: cursor.set_range(b"z"),
}


@pytest.mark.parametrize("write", [False, True])
@pytest.mark.parametrize("count", [1, 3])
def test_steps_at_the_ends_match_py_lmdb(tmp_path, write, count):
    with needletail.open(tmp_path / "ours") as ours, lmdb.open(str(tmp_path / "theirs")) as theirs:
        for env in (ours, theirs):
            with env.begin(write=True) as txn:
                txn.cursor().putmulti((b"%d" % number, b"value") for number in range(count))
        transactions = ours.begin(write=write), theirs.begin(write=write)
        for names in itertools.product(MOVES, repeat=4):
            cursors = [txn.cursor() for txn in transactions]
            results = [[(MOVES[name](cursor), cursor.item()) for name in names] for cursor in cursors]
            assert results[0] == results[1], names


def test_prev_after_deleting_the_last_entry_skips_nothing(env):
    with env.begin(write=True) as txn:
        cursor = txn.cursor()
        assert cursor.last() and txn.delete(b"0999") and not cursor.next()
        assert cursor.prev() and cursor.key() == b"0998"


@pytest.mark.parametrize(("txn_memory", "writes_early"), [(None, False), (0, False), (1 << 40, False), (1 << 20, True)])
def test_txn_memory_applies_to_every_write_transaction(tmp_path: Path, txn_memory: int | None, writes_early: bool) -> None:
    with needletail.open(tmp_path, sync=False, txn_memory=txn_memory) as env:
        # Unique values, so that only this transaction can have put one in the file.
        for value in (os.urandom(500), os.urandom(500)):
            with env.begin(write=True) as txn:
                txn.cursor().putmulti((b"%05d" % number, value) for number in range(10_000))
                assert (value in (tmp_path / "data.ntdb").read_bytes()) == writes_early
            with env.begin() as txn:
                assert list(txn.cursor().iternext(keys=False)) == [value] * 10_000


@pytest.mark.parametrize("txn_memory", [-1, 1 << 64, 1e9, "1G"])
def test_invalid_txn_memory_creates_nothing(tmp_path: Path, txn_memory: object) -> None:
    with pytest.raises(OverflowError if isinstance(txn_memory, int) else TypeError):
        needletail.open(tmp_path / "db", txn_memory=txn_memory)
    assert not (tmp_path / "db").exists()


def test_stubs_match_the_module(tmp_path):
    subprocess.run([sys.executable, "-m", "mypy.stubtest", "needletail"], cwd=tmp_path, check=True)
