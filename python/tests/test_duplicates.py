"""Databases with sorted duplicates: their stored form, their flag, and what test_duplicates_random.py cannot compare with py-lmdb."""

import json
import os
import pickle
from pathlib import Path

import needletail
import pytest

VECTORS = json.loads((Path(__file__).resolve().parents[2] / "Tests/Unit/Embedding/Tables/keys.json").read_text())
PAIRS = [(b"a", b"1"), (b"a", b"2"), (b"a", b"3"), (b"b", b"1"), (b"c", b"1"), (b"c", b"2")]


@pytest.fixture
def tags(env):
    tags = env.open_db(b"tags", dupsort=True)
    with env.begin(write=True, db=tags) as txn:
        txn.cursor().putmulti(PAIRS)
    return tags


@pytest.fixture
def txn(env, tags):
    with env.begin(write=True, db=tags) as txn:
        yield txn


def stored(env):
    """The tree as Swift and C see it."""
    return needletail._Database(env, b"tags\0")


@pytest.mark.parametrize("vector", [vector for vector in VECTORS if vector["types"] == ["Bytes", "Bytes"] and vector["key"]], ids=str)
def test_a_duplicate_is_a_pair_of_the_swift_tables(env, tags, txn, vector):
    txn.drop(tags, delete=False)
    entry = bytes.fromhex(vector["key"])
    txn.put(entry, b"", db=stored(env))
    if vector["parts"] is None:
        with pytest.raises(needletail.CorruptedError, match="not a duplicate"):
            list(txn.cursor())
        return
    key, value = map(bytes.fromhex, vector["parts"])
    assert list(txn.cursor()) == [(key, value)]
    if key and value:
        txn.drop(tags, delete=False)
        txn.put(key, value)
        assert list(txn.cursor(stored(env))) == [(entry, b"")]


def test_the_file_records_the_flag(env, tags):
    assert env.dbs() == [b"named", b"tags"]
    assert env.open_db(b"tags", create=False).flags() == tags.flags() == env.open_db().flags() | {"dupsort": True}
    assert env.open_db(b"tags", dupfixed=True).flags()["dupfixed"]
    with env.begin(write=True) as txn:
        txn.drop(tags)
    assert not env.open_db(b"tags").flags()["dupsort"]
    with pytest.raises(needletail.InvalidParameterError, match="'tags' does not exist"), env.begin(db=tags) as txn:
        txn.get(b"a")


def test_dupfixed_implies_dupsort(env):
    with env.begin(write=True, db=env.open_db(b"index", dupfixed=True)) as txn:
        assert txn.put(b"k", b"22") and txn.put(b"k", b"11")
        assert list(txn.cursor().iternext(keys=False)) == [b"11", b"22"]


@pytest.mark.parametrize(("name", "flags"), [
    (b"named", ["dupsort"]), (None, ["dupsort"]), (b"named", ["dupfixed"]), (b"named", ["integerdup"]),
    pytest.param(b"default", ["dupsort"], marks=pytest.mark.filterwarnings("ignore")),
])
def test_unsuitable_flags_create_nothing(env, name, flags):
    with pytest.raises(needletail.IncompatibleError if name else ValueError):
        env.open_db(name, **dict.fromkeys(flags, True))
    assert env.dbs() == [b"named"]


def test_two_trees_with_one_name_are_rejected_but_copied(env, txn, tmp_path):
    txn._create_tree(b"tags")
    with pytest.raises(needletail.IncompatibleError, match="with dupsort and one without"):
        env.open_db(b"tags", txn)
    assert env.dbs(txn) == [b"named", b"tags"]
    env.copy(tmp_path, compact=True, txn=txn)
    with needletail.open(tmp_path) as copy, copy.begin() as reader:
        assert {b"tags", b"tags\0"} <= set(reader._tree_names())


def test_the_longest_name_has_no_room_for_the_mark(env):
    env.open_db(b"n" * 32768)
    with pytest.raises(needletail.InvalidParameterError):
        env.open_db(b"d" * 32768, dupsort=True)


def test_copies_and_pickles_keep_duplicates(env, tags, tmp_path):
    env.copy(tmp_path)
    (tmp_path / "streamed").mkdir()
    with (tmp_path / "streamed/data.mdb").open("wb") as file:
        env.copyfd(file.fileno())
    copies = [(copy, copy.open_db(b"tags")) for copy in map(needletail.open, [tmp_path, tmp_path / "streamed"])]
    for copy, db in [*copies, pickle.loads(pickle.dumps((env, tags)))]:
        with copy, copy.begin(db=db) as txn:
            assert list(txn.cursor()) == PAIRS


def test_a_packed_tree_has_only_its_own_values(env):
    with env.begin(write=True) as txn:
        dbs = [env.open_db(b"a name that is too long for the meta page %d" % number, txn, dupsort=True) for number in range(3)]
        for db in dbs:
            txn.cursor(db).putmulti(PAIRS)
        cursor = txn.cursor(dbs[1])
        assert [(key, cursor.count()) for key in cursor.iternext_nodup()] == [(b"a", 3), (b"b", 1), (b"c", 2)]
        assert cursor.last() and cursor.delete(dupdata=True) and not cursor.next()
        assert [(txn.stat(db)["entries"], txn.get(b"c", db=db)) for db in dbs] == [(6, b"1"), (4, None), (6, b"1")]


@pytest.mark.parametrize("write", [False, True])
def test_keys_with_few_and_many_values(env, tags, write):
    """A move to another key changes between steps and searches."""
    counts = {b"k%03d" % number: 5000 if number == 50 else number * 7 % 12 + 1 for number in range(200)}
    with env.begin(write=True, db=tags) as txn:
        txn.drop(tags, delete=False)
        txn.cursor().putmulti(((key, b"%04d" % number) for key, count in counts.items() for number in range(count)), append=True)
    with env.begin(write=write, db=tags) as txn:
        cursor = txn.cursor()
        assert [(*item, cursor.count()) for item in cursor.iternext_nodup(values=True)] == [(key, b"0000", counts[key]) for key in counts]
        assert list(cursor.iterprev_nodup(values=True)) == [(key, b"%04d" % (counts[key] - 1)) for key in reversed(counts)]


@pytest.mark.parametrize(("key", "value"), [(b"a", b""), (b"a", bytes(512)), (bytes(512), b"1")])
def test_a_size_beyond_lmdbs_limits_changes_nothing(txn, key, value):
    for put in (txn.put, txn.replace, txn.cursor().put, txn.cursor().replace, lambda *pair: txn.cursor().putmulti([pair])):
        with pytest.raises(needletail.BadValsizeError, match="1 to 511 bytes"):
            put(key, value)
    assert (txn.delete(key, value or b"absent"), txn.get(bytes(5000)), list(txn.cursor())) == (False, None, PAIRS)


def test_a_read_transaction_rejects_edits(env, tags):
    with env.begin(db=tags) as txn:
        cursor = txn.cursor()
        assert cursor.first()
        for edit in (lambda: txn.put(b"a", b"1", overwrite=False), lambda: txn.delete(b"absent"), lambda: txn.pop(b"a"), cursor.delete):
            with pytest.raises(needletail.ReadonlyError):
                edit()


def test_the_additional_reads_return_first_values(txn):
    assert txn.get_many([b"c", b"absent", b"a"]) == [b"1", None, b"1"]
    assert (txn.contains(b"b"), txn.contains(b"b\0"), txn.get(b"absent", 7)) == (True, False, 7)


def test_buffers_outlast_moves(env, tags):
    with env.begin(db=tags, buffers=True) as txn:
        results = [*txn.cursor(), (memoryview(b"c"), txn.get(b"c")), *txn.cursor().getmulti([b"b"], dupdata=True)]
    assert all(isinstance(part, memoryview) for pair in results for part in pair)
    assert results == [*PAIRS, (b"c", b"1"), (b"b", b"1")]


def test_getmulti_with_fixed_sizes(txn):
    cursor = txn.cursor()
    assert cursor.getmulti([b"c", b"absent", b"b"], dupdata=True, dupfixed_bytes=1, keyfixed=True) == b"c1c2b1"
    with pytest.raises(ValueError, match="a value has 1 bytes"):
        cursor.getmulti([b"a"], dupdata=True, dupfixed_bytes=2)


def test_methods_for_duplicates_need_them_and_a_position(env, txn):
    plain, new = txn.cursor(env.open_db(b"named", txn)), txn.cursor()
    assert plain.first()
    for name, *arguments in (["count"], ["first_dup"], ["last_dup"], ["set_key_dup", b"key", b"v"], ["set_range_dup", b"key", b"v"]):
        with pytest.raises(needletail.IncompatibleError, match="dupsort=True"):
            getattr(plain, name)(*arguments)
    for method in (new.count, new.first_dup, new.last_dup):
        with pytest.raises(needletail.InvalidParameterError, match="position it first"):
            method()
    assert list(new.iternext_dup()) == []


@pytest.mark.parametrize("key", [b"A", b"aa", b"z"])
def test_after_a_miss_no_move_in_the_key_shows_another(txn, key):
    cursor = txn.cursor()
    for name in ("next_dup", "prev_dup", "first_dup", "last_dup", "count", "delete"):
        assert not cursor.set_key(key) and not getattr(cursor, name)(), name
    assert not cursor.set_key(key) and list(cursor.iternext_dup()) == []


def test_deleting_the_last_value_of_a_key_does_not_expose_the_next_key(txn):
    cursor = txn.cursor()
    assert cursor.set_key_dup(b"a", b"2")
    while cursor.delete():
        pass
    assert cursor.set_key_dup(b"c", b"2") and txn.put(b"d", b"1") and txn.delete(b"c", b"2") and not cursor.delete()
    assert list(txn.cursor()) == [(b"a", b"1"), (b"b", b"1"), (b"c", b"1"), (b"d", b"1")]


@pytest.mark.parametrize("iterator", ["iternext", "iterprev", "iternext_nodup", "iterprev_nodup"])
def test_a_loop_visits_each_entry_once_where_lmdb_repeats_it(txn, iterator):
    expected = list(getattr(txn.cursor(), iterator)(values=True))
    visited = []
    for key, value in getattr(txn.cursor(), iterator)(values=True):
        visited.append((key, value))
        assert txn.put(b"0", b"1") and txn.delete(b"0") and len(visited) <= len(expected)
        if iterator.endswith("nodup"):
            txn.replace(key, b"0")
    assert visited == expected


def test_iterprev_after_deleting_the_last_value_of_a_key_yields_the_earlier_entries(txn):
    cursor = txn.cursor()
    assert cursor.set_key_dup(b"a", b"3") and txn.delete(b"a", b"3")
    assert list(cursor.iterprev()) == [(b"a", b"2"), (b"a", b"1")]


def test_a_forked_child_continues_in_the_key(env, tags):
    with env.begin(db=tags) as txn:
        cursor = txn.cursor()
        assert cursor.set_key_dup(b"a", b"2") and txn.get(b"a")
        if (child := os.fork()) == 0:
            try:
                os._exit(int((cursor.count(), list(cursor.iternext_dup()), txn.get(b"c")) != (3, [b"2", b"3"], b"1")))
            finally:
                os._exit(2)
        assert os.waitpid(child, 0)[1] == 0
