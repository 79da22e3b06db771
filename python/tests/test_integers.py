"""Databases with integerkey or integerdup. test_duplicates_random.py compares those that have duplicates with py-lmdb."""

import itertools
import pickle
import random
import subprocess
import sys

import lmdb
import needletail
import pytest
from needletail import _lmdb
from test_duplicates_random import SEEDS, vocabulary

# The flags of each mark, by the name of a database.
KINDS = {b"k": ["integerkey"], b"kd": ["integerkey", "dupsort"], b"i": ["integerdup"], b"ki": ["integerkey", "integerdup"]}
each_size = pytest.mark.parametrize("size", [4, 8])


def native(number, size=8):
    return number.to_bytes(size, sys.byteorder)


def fill(env, size):
    numbers = [native(number, size) for number in (256, 1, 1 << 8 * size - 1, 255)]
    with env.begin(write=True) as txn:
        for name, flags in KINDS.items():
            txn.cursor(env.open_db(name, txn, **dict.fromkeys(flags, True))).putmulti(itertools.product(numbers, repeat=2))
    return env


def described(env):
    dbs = [env.open_db(name, create=False) for name in KINDS]
    with env.begin() as txn:
        return [(db.flags(), txn.stat(db)["entries"], list(txn.cursor(db))) for db in dbs]


@pytest.fixture
def theirs(tmp_path):
    with lmdb.open(str(tmp_path / "theirs"), max_dbs=5) as theirs:
        yield theirs


def test_duplicates_sort_as_numbers(env):
    with env.begin(write=True, db=env.open_db(b"index", dupsort=True, dupfixed=True, integerdup=True)) as txn:
        for number in (256, 1, 2**63, 255):
            txn.put(b"k", native(number))
        assert list(txn.cursor().iternext(keys=False)) == [native(number) for number in (1, 255, 256, 2**63)]


@pytest.mark.parametrize(("name", "entry"), [
    (b"k", ("00000102", "0400000000000003")),
    (b"kd", ("00ff00ff0102 0000 0400000000000003", "")),
    (b"i", ("020100ff00ff 0000 0300000000000004", "")),
    (b"ki", ("00ff00ff0102 0000 0300000000000004", "")),
])
def test_the_stored_form(env, name, entry):
    with env.begin(write=True, db=env.open_db(name, **dict.fromkeys(KINDS[name], True))) as txn:
        txn.put(native(0x102, 4), native(0x0300000000000004))
        assert list(txn.cursor(needletail._Database(env, name + b"\0" + name))) == [tuple(map(bytes.fromhex, entry))]


@each_size
def test_copies_pickles_and_conversions_match_py_lmdb(env, theirs, tmp_path, size):
    expected = described(fill(theirs, size))
    assert (described(fill(env, size)), env.dbs()) == (expected, sorted([*KINDS, b"named"]))
    env.copy(tmp_path)
    subprocess.run([sys.executable, "-m", "needletail", "convert", theirs.path(), tmp_path / "new"], check=True)
    for path in (tmp_path, tmp_path / "new"):
        with needletail.open(path) as copy:
            assert described(copy) == expected
    copy, dbs = pickle.loads(pickle.dumps((env, [env.open_db(name) for name in KINDS])))
    with copy, copy.begin() as txn:
        assert [(db.flags(), txn.stat(db)["entries"], list(txn.cursor(db))) for db in dbs] == expected


@pytest.mark.parametrize("flag", ["dupsort", "integerkey", "integerdup"])
def test_an_existing_database_keeps_its_flags(env, theirs, flag):
    for each in (env, theirs):
        fill(each, 4).open_db(b"pairs", dupsort=True)
    for name in [*KINDS, b"pairs"]:
        assert env.open_db(name, **{flag: True}).flags() | {"dupfixed": None} == theirs.open_db(name, **{flag: True}).flags() | {"dupfixed": None}
    with pytest.raises(needletail.IncompatibleError, match=f"exists without .*{flag}"):
        env.open_db(b"named", **{flag: True})


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("flag", ["dupsort", "integerkey", "integerdup"])
def test_default_takes_no_flags_even_in_a_new_file(tmp_path, flag):
    with needletail.open(tmp_path) as env, pytest.raises(needletail.IncompatibleError):
        env.open_db(b"default", **{flag: True})


@pytest.mark.parametrize("marks", [*itertools.combinations([b"", b"\0", *(b"\0" + name for name in KINDS)], 2)], ids=str)
def test_two_trees_with_one_name_are_rejected(env, marks):
    with env.begin(write=True) as txn:
        for mark in marks:
            txn._create_tree(b"twice" + mark)
        with pytest.raises(needletail.IncompatibleError, match="and one without"):
            env.open_db(b"twice", txn)
        assert env.dbs(txn) == [b"named", b"twice"]


def test_a_dropped_database_loses_its_flags_and_its_name(tmp_path):
    with _lmdb.open(tmp_path) as env:
        with fill(env, 4).begin(write=True) as txn:
            assert list(txn.cursor().iternext(values=False)) == sorted(KINDS)
            for name in KINDS:
                txn.drop(env.open_db(name, txn))
        assert (env.dbs(), env.stat()["entries"], any(env.open_db(b"ki").flags().values())) == ([], 0, False)


def calls_with_key(txn, key, value):
    cursor = txn.cursor()
    return [
        *(lambda call=call: call(key) for call in (txn.get, txn.contains, txn.delete, txn.pop, cursor.get, cursor.pop, cursor.set_key,
                                                   cursor.set_range)),
        *(lambda call=call: call([key]) for call in (txn.get_many, cursor.getmulti)),
        *(lambda call=call: call(key, value) for call in (txn.put, txn.replace, cursor.put, cursor.replace)),
        lambda: cursor.putmulti([(key, value)], append=True),
    ]


@pytest.mark.parametrize("name", [b"k", b"kd", b"ki"])
@pytest.mark.parametrize(("size", "other"), [(4, 8), (8, 4), (4, 2), (8, 9), (8, 600)])
def test_a_key_of_another_size_changes_nothing(env, name, size, other):
    before = described(fill(env, size))
    with env.begin(write=True, db=env.open_db(name)) as txn:
        for call in calls_with_key(txn, native(1, other), native(1, size)):
            with pytest.raises(needletail.BadValsizeError, match=f"with integerkey, .* not {other}"):
                call()
    assert described(env) == before


@pytest.mark.parametrize("name", [b"i", b"ki"])
@pytest.mark.parametrize(("size", "other"), [(4, 8), (8, 4), (4, 2), (8, 9)])
def test_a_value_of_another_size_changes_nothing(env, name, size, other):
    before = described(fill(env, size))
    with env.begin(write=True, db=env.open_db(name)) as txn:
        cursor = txn.cursor()
        for call in [txn.put, txn.delete, cursor.put, cursor.set_key_dup, cursor.set_range_dup, *([] if other in (4, 8) else [txn.replace])]:
            with pytest.raises(needletail.BadValsizeError, match=f"with integerdup, .* not {other}"):
                call(native(1, size), native(1, other))
    assert described(env) == before


def test_the_size_is_free_where_no_other_integer_remains(env):
    first, second = fill(env, 4).open_db(b"ki"), env.open_db(b"ki")
    with env.begin(write=True, db=first) as txn:
        assert txn.put(native(2, 4), native(7)) and txn.replace(native(1, 4), native(7)) == native(1, 4)
        txn.drop(second, delete=False)
        assert txn.put(native(1), native(1), db=second)
        with pytest.raises(needletail.BadValsizeError, match="8 bytes in this database"):
            txn.put(native(1, 4), native(1))
        assert txn.get(native(1)) == native(1)


@each_size
@pytest.mark.parametrize("name", KINDS)
@pytest.mark.parametrize("buffers", [False, True])
def test_reads(env, theirs, size, name, buffers):
    keys = [native(number, size) for number in (256, 7, 1)]
    txn, other = (each.begin(fill(each, size).open_db(name), buffers=buffers) for each in (env, theirs))
    assert txn.get_many(map(bytearray, keys)) == [*map(txn.get, keys)] == [*map(other.get, keys)]
    assert ([*map(txn.contains, keys)], list(txn.cursor())) == ([True, False, True], list(other.cursor()))
    assert all(isinstance(part, memoryview) == buffers for item in txn.cursor() for part in item)
    for options in [{}, {"dupdata": name != b"k"}, *([{"dupdata": True, "dupfixed_bytes": size, "keyfixed": True}] if b"i" in name else [])]:
        assert txn.cursor().getmulti(keys, **options) == other.cursor().getmulti(keys, **options)


def random_call(chance, keys):
    """Takes a transaction and its cursor. Every cursor call starts from an entry, because LMDB's position after a miss is undefined."""
    key, value, start = chance.choice(keys), chance.randbytes(chance.choice([0, 3, 900])), chance.choice(keys)
    flags, some = chance.choice([{}, {}, {"overwrite": False}, {"append": True}]), chance.sample(keys, 4)
    step = chance.choice(["next", "prev", "next_nodup", "prev_nodup"])
    call = chance.choice([
        lambda txn, _: txn.get(key), lambda txn, _: txn.put(key, value, **flags), lambda txn, _: txn.replace(key, value),
        lambda txn, _: txn.pop(key), lambda txn, _: txn.delete(key), lambda txn, _: txn.stat()["entries"],
        lambda txn, _: txn.cursor().getmulti(some), lambda txn, _: txn.cursor().get(key), lambda txn, _: txn.cursor().pop(key),
        lambda _, cursor: cursor.put(key, value, **flags) and cursor.item(), lambda _, cursor: cursor.delete() and cursor.item(),
        lambda _, cursor: cursor.putmulti([(each, value) for each in some], **flags), lambda _, cursor: cursor.replace(key, value),
        lambda txn, _: (cursor := txn.cursor()).set_key(key) and list(cursor.iternext(values=False)),
        lambda txn, _: list(txn.cursor().iterprev(values=False)),
    ])

    def perform(txn):
        cursor = txn.cursor()
        if not cursor.set_range(start):
            return txn.put(key, value, **flags)
        return cursor.item(), call(txn, cursor), txn.stat()["entries"] > 1 and getattr(cursor, step)() and cursor.item()

    return perform


def compare_random_calls(chance, keys, ours, theirs):
    for step in range(3000):
        call = random_call(chance, keys)
        assert call(ours) == call(theirs), step
    assert list(ours.cursor()) == list(theirs.cursor())


@each_size
@pytest.mark.parametrize("seed", SEEDS)
def test_random_calls_without_duplicates_match_py_lmdb(env, theirs, seed, size):
    txns = [each.begin(each.open_db(b"numbers", integerkey=True), write=True) for each in (env, theirs)]
    compare_random_calls(random.Random(seed), vocabulary(size), *txns)
