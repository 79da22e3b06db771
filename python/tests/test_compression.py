"""Compressed databases. NEEDLETAIL_SEED selects the data, and each test prints it."""

import itertools
import multiprocessing
import os
import pickle
import random
import shutil
import signal
import struct
import subprocess
import sys

import lmdb
import needletail
import pytest
from needletail import _sampling
from needletail._trees import DATABASE_RECORD
from test_convert import convert, create
from test_copy import contents
from test_processes import run_in_child

pytestmark = pytest.mark.filterwarnings("error::UserWarning")

SEED = int(os.environ.get("NEEDLETAIL_SEED", "0"))
# A tree first trains a dictionary at this size, and again at four times the size.
MIB = 1 << 20


@pytest.fixture(autouse=True)
def print_seed():
    print(f"NEEDLETAIL_SEED={SEED}")


def texts(topic, size):
    """Records with about this many bytes in all. Those of different topics share no words, but have the same keys."""
    generator = random.Random(f"{SEED} {topic}")
    phrases = [generator.randbytes(generator.randint(5, 15)).hex().encode() for _ in range(100)]
    return {b"%06d" % number: b" ".join(generator.choices(phrases, k=generator.randint(10, 40))) for number in range(size // 500)}


def unusual_values():
    generator = random.Random(SEED)
    return {b"empty": b"", b"zero": b"\0", b"noise": generator.randbytes(70_000), b"run": b"\xff" * 300_000, b"k" * 5000: b"long key" * 50}


def load(env, db, entries):
    with env.begin(db, write=True) as txn:
        txn.cursor().putmulti(entries.items())


def read(env, db):
    with env.begin(db) as txn:
        return dict(txn.cursor())


def is_compressed(env, name):
    with env.begin() as txn:
        return txn._is_compressed(env.open_db(name, txn))


def stored_share(env, db, entries):
    """The size of a database's pages, divided by that of its values."""
    with env.begin(db) as txn:
        stat = txn.stat(pages=True)
    return stat["psize"] * (stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]) / sum(map(len, entries.values()))


@pytest.fixture
def empty(tmp_path):
    with needletail.open(tmp_path / "db", sync=False) as env:
        yield env


@pytest.fixture(scope="module")
def model():
    return {None: texts("main", 3 * MIB) | unusual_values(), b"texts": texts("named", 3 * MIB) | unusual_values(),
            b"plain": texts("plain", 50_000), b"unused": {}}


@pytest.fixture(scope="module")
def original(tmp_path_factory, model):
    """A closed file in which all databases but one are compressed. Tests share it, because training takes time."""
    path = tmp_path_factory.mktemp("original")
    with needletail.open(path, sync=False) as env:
        for name, entries in model.items():
            load(env, env.open_db(name, compressed=name != b"plain"), entries)
    return path / "data.ntdb"


@pytest.fixture
def filled(tmp_path, original):
    (tmp_path / "db").mkdir()
    shutil.copy(original, tmp_path / "db")
    with needletail.open(tmp_path / "db", sync=False) as env:
        yield env


def edit(generator, txn, expected, key, value):
    """Puts the value in one of all possible ways, and sometimes deletes another key."""
    match generator.randrange(5):
        case 0:
            assert txn.replace(key, value) == expected.get(key)
        case 1:
            assert txn.cursor().replace(key, value) == expected.get(key)
        case 2:
            assert txn.cursor().put(key, value)
        case 3:
            assert txn.put(key, value, overwrite=False) == (key not in expected)
            value = expected.get(key, value)
        case 4:
            assert txn.put(key, memoryview(value))
    expected[key] = value
    other = b"%06d" % generator.randrange(int(key) + 1)
    match generator.randrange(40):
        case 0:
            assert txn.pop(other) == expected.pop(other, None)
        case 1:
            assert txn.cursor().pop(other) == expected.pop(other, None)
        case 2:
            assert txn.delete(other) == (expected.pop(other, None) is not None)


def test_edits_agree_with_a_dict_across_trainings(empty):
    generator, db, expected = random.Random(SEED), empty.open_db(b"texts", compressed=True), {}
    # The first dictionary does not suit the second topic, so the tree keeps growing quickly.
    for entries in (texts("first", 2 * MIB), texts("second", 10 * MIB)):
        items = list(entries.items())
        generator.shuffle(items)
        for start in range(0, len(items), 3000):
            with empty.begin(db, write=True, buffers=generator.random() < 0.5) as txn:
                for key, value in items[start : start + 3000]:
                    edit(generator, txn, expected, key, value)
            assert read(empty, db) == expected
    assert stored_share(empty, db, expected) < 0.9
    assert contents(empty.path())[b"texts"] == expected


@pytest.mark.parametrize("name", [None, b"texts"])
@pytest.mark.parametrize("write", [False, True])
@pytest.mark.parametrize("buffers", [False, True])
def test_results_outlast_later_reads(filled, model, name, write, buffers):
    expected = model[name]
    items = sorted(expected.items())
    keys = random.Random(SEED).sample(sorted(expected), 500) + list(unusual_values())
    values, pairs = [expected[key] for key in keys], [(key, expected[key]) for key in keys]
    with filled.begin(filled.open_db(name), write=write, buffers=buffers) as txn:
        cursor = txn.cursor()
        checks = [
            ([txn.get(key) for key in keys], values),
            (txn.get_many(keys[:10]), values[:10]),
            (txn.get_many([b"absent", *keys, b"absent"]), [None, *values, None]),
            ([txn.contains(key) for key in (keys[0], b"absent")], [True, False]),
            ([cursor.get(key) for key in keys], values),
            ([cursor.set_key(key) and cursor.value() for key in keys], values),
            ([cursor.set_range(key) and cursor.item() for key in keys], pairs),
            (cursor.getmulti([*keys, b"absent"]), pairs),
            (cursor.getmulti([b"absent", *keys], values=False), keys),
            (list(txn.cursor()), items),
            (list(txn.cursor().iterprev()), items[::-1]),
            (list(txn.cursor().iternext(keys=False, limit=50)), [value for _, value in items[:50]]),
        ]
    filled.close()
    for number, (found, wanted) in enumerate(checks):
        assert found == wanted, number
    assert {type(value) for value in checks[0][0]} == {memoryview if buffers else bytes}


def test_only_the_views_of_a_plain_database_pin_the_snapshot(filled, model):
    plain, named, key = filled.open_db(b"plain"), filled.open_db(b"texts"), b"000001"
    with filled.begin(buffers=True) as txn:
        views = [(name, view) for name, db in [(b"plain", plain), (None, None), (b"plain", plain), (b"texts", named)] * 2
                 for view in (txn.get(key, db=db), txn.get_many([key], db)[0], txn.cursor(db).get(key))]
    assert all(view == model[name][key] for name, view in views)
    assert filled.info()["num_readers"] == 1
    views = [view for name, view in views if name != b"plain"]
    assert filled.info()["num_readers"] == 0


def test_a_large_batch_is_not_decoded_at_once(empty):
    db = empty.open_db(b"texts", compressed=True)
    # The last value follows the training, so it is encoded.
    load(empty, db, {b"%d" % number: b"text " * 20_000 for number in range(40)})
    program = """if True:
        import needletail, re, sys
        def peak():
            return int(re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1]) << 10
        with needletail.open(sys.argv[1], readonly=True) as env, env.begin(env.open_db(b"texts")) as txn:
            before, values = peak(), txn.get_many([b"39"] * 1000)
            print((peak() - before) / sum(map(len, values)))"""
    assert float(subprocess.check_output([sys.executable, "-c", program, empty.path()])) < 1.5


def test_integer_keys(empty):
    entries = {struct.pack("=I", int(key)): value for key, value in texts("numbers", 3 * MIB).items()}
    load(empty, empty.open_db(b"numbers", integerkey=True, compressed=True), entries)
    db = empty.open_db(b"numbers")
    assert db.flags() == empty.open_db(b"plain", integerkey=True).flags()
    assert (empty.dbs(), stored_share(empty, db, entries) < 0.8) == ([b"numbers", b"plain"], True)
    with empty.begin(db, buffers=True) as txn:
        assert list(txn.cursor()) == list(entries.items())
        assert txn.get_many(entries) == [txn.get(key) for key in entries] == list(entries.values())


def test_an_abort_discards_the_dictionary(empty):
    db, lost, kept = empty.open_db(b"texts", compressed=True), texts("lost", 3 * MIB // 2), texts("kept", 3 * MIB // 2)
    txn = empty.begin(db, write=True)
    txn.cursor().putmulti(lost.items())
    assert dict(txn.cursor()) == lost
    txn.abort()
    assert read(empty, db) == {}
    load(empty, db, kept)
    assert read(empty, db) == kept
    run_in_child(expect, empty, db, kept, method="spawn")


@pytest.mark.parametrize(("name", "delete"), [(None, False), (b"texts", False), (b"texts", True)])
def test_an_emptied_database_takes_other_data(filled, model, name, delete):
    db, other = filled.open_db(name), texts("other", 3 * MIB)
    with filled.begin(db) as old:
        assert old.get(b"005000") == model[name][b"005000"]
        with filled.begin(write=True) as txn:
            txn.drop(db, delete)
        assert (b"texts" in filled.dbs()) != delete
        load(filled, filled.open_db(name, compressed=True), other)
        assert (read(filled, db), dict(old.cursor())) == (other, model[name])
    assert stored_share(filled, db, other) < 0.8


def expect(env, db, entries):
    with env.begin(db, buffers=True) as txn:
        assert list(txn.cursor()) == sorted(entries.items())
        assert [txn.get(key) for key in entries] == list(entries.values())


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_worker_reads_with_its_parents_handles(filled, model, method):
    db = filled.open_db(b"texts")
    expect(filled, db, model[b"texts"])
    run_in_child(expect, filled, db, model[b"texts"], method=method)


def test_a_worker_continues_an_inherited_cursor(filled, model):
    def finish():
        assert [first, *rest] == sorted(model[None].items())

    with filled.begin(buffers=True) as txn:
        rest = iter(txn.cursor())
        first = next(rest)
        run_in_child(finish)
        finish()


def test_pickled_and_immutable_environments(filled, model):
    pickled, path = pickle.dumps([filled, filled.open_db(), filled.open_db(b"texts")]), filled.path()
    filled.close()
    env, main, named = pickle.loads(pickled)
    with env, needletail.open(path, readonly=True, lock=False) as immutable:
        assert [read(env, main), read(env, named)] == [model[None], model[b"texts"]]
        assert read(immutable, immutable.open_db(b"texts", compressed=True)) == model[b"texts"]


def follow(env, db, pipe):
    while (entries := pipe.recv()) is not None:
        expect(env, db, entries)
        pipe.send("equal")


def test_another_process_follows_each_change_of_the_encoding(empty):
    db, context = empty.open_db(b"data"), multiprocessing.get_context("spawn")
    pipe, other_end = context.Pipe()
    worker = context.Process(target=follow, args=[empty, db, other_end], daemon=True)
    worker.start()
    other_end.close()
    # Plain; compressed without a dictionary; with one; with another one of the same number; and plain again.
    for compressed, topic, size in [(False, "a", 5000), (True, "b", 5000), (None, "b", 2 * MIB), (True, "c", 2 * MIB), (False, "d", 5000)]:
        with empty.begin(db, write=True) as txn:
            if compressed is not None:
                txn.drop(db)
                empty.open_db(b"data", txn, compressed=compressed)
            txn.cursor().putmulti((entries := texts(topic, size)).items())
        pipe.send(entries)
        assert pipe.recv() == "equal"
    pipe.send(None)
    worker.join()
    assert worker.exitcode == 0


def load_until_killed(path, items, committed):
    env = needletail.open(path, sync=False)
    db = env.open_db(b"texts", compressed=True)
    load(env, db, dict(items[:committed]))
    txn = env.begin(db, write=True)
    txn.cursor().putmulti(items[committed:])
    os.kill(os.getpid(), signal.SIGKILL)


@pytest.mark.parametrize("committed", [1000, 3000], ids=["before the training", "after the training"])
def test_a_killed_load_keeps_its_commits(tmp_path, committed):
    items = list(texts("killed", 2 * MIB).items())
    child = multiprocessing.get_context("fork").Process(target=load_until_killed, args=[tmp_path, items, committed])
    child.start()
    child.join()
    assert child.exitcode == -signal.SIGKILL
    with needletail.open(tmp_path, sync=False) as env:
        assert read(env, db := env.open_db(b"texts")) == dict(items[:committed])
        load(env, db, other := texts("other", 2 * MIB))
        assert read(env, db) == other


@pytest.mark.parametrize("flag", ["dupsort", "dupfixed", "integerdup"])
def test_duplicates_are_rejected(empty, flag):
    with pytest.raises(needletail.IncompatibleError, match="duplicates are stored in keys"):
        empty.open_db(b"pairs", compressed=True, **{flag: True})
    assert empty.dbs() == []
    empty.open_db(b"pairs", **{flag: True})
    with pytest.raises(needletail.IncompatibleError, match="duplicates are stored in keys"):
        empty.open_db(b"pairs", compressed=True)


@pytest.mark.parametrize("name", [None, b"named"])
def test_an_existing_plain_database_stays_so_with_a_warning(env, name):
    before = read(env, env.open_db(name))
    with pytest.warns(UserWarning, match="needletail db compact --compress") as caught:
        db = env.open_db(name, compressed=True)
    load(env, db, {b"new": b"value"})
    assert [warning.filename for warning in caught] == [__file__]
    assert (read(env, db), is_compressed(env, name)) == (before | {b"new": b"value"}, False)


def test_the_main_database_is_created_only_on_request(empty):
    with needletail.open(empty.path(), readonly=True) as reader:
        assert read(reader, reader.open_db(compressed=True)) == read(empty, empty.open_db(create=False, compressed=True)) == {}
    txn = empty.begin(write=True)
    empty.open_db(txn=txn, compressed=True)
    txn.abort()
    assert not is_compressed(empty, None)
    with pytest.warns(UserWarning, match="'default' means the main database"):
        empty.open_db(b"default", compressed=True)
    assert (is_compressed(empty, None), empty.dbs()) == (True, [])


def test_opening_an_existing_database_waits_for_no_writer(filled):
    with filled.begin(write=True):
        for name in (None, b"texts"):
            filled.open_db(name, compressed=True)


@pytest.mark.parametrize("to_descriptor", [False, True])
def test_a_copy_stays_compressed(filled, model, tmp_path, to_descriptor):
    (target := tmp_path / "copy").mkdir()
    if to_descriptor:
        with open(target / "data.ntdb", "wb") as file:
            filled.copyfd(file.fileno())
    else:
        filled.copy(target)
    assert contents(target) == model
    with needletail.open(target) as copy:
        assert [name for name in model if not is_compressed(copy, name)] == [b"plain"]
        for name in (None, b"texts"):
            assert stored_share(copy, copy.open_db(name), model[name]) <= stored_share(filled, filled.open_db(name), model[name])


def test_conversion_compresses_what_it_can(tmp_path):
    # A dictionary from the first keys would not suit the later ones.
    sorted_topics = {topic + key: value for topic in (b"a", b"b", b"c") for key, value in texts(topic, MIB).items()}
    numbers = {struct.pack("=Q", int(key)): value for key, value in texts("numbers", MIB).items()}
    old = create(tmp_path / "old", {None: texts("main", MIB), b"topics": sorted_topics, b"tiny": {b"k": b"v"}, b"empty": {}})
    create(old, {b"index": {b"k": b""}})
    create(old, {b"numbers": numbers}, ["integerkey"])
    create(old, {b"pairs": {b"k": b"v"}}, ["dupsort"])
    plain, done = convert(old, tmp_path / "plain"), convert(old, tmp_path / "new", "--compress")
    assert (done.returncode, done.stderr) == (0, plain.stderr)
    assert contents(tmp_path / "new") == contents(tmp_path / "plain")
    assert (tmp_path / "new/data.ntdb").stat().st_size < 0.5 * (tmp_path / "plain/data.ntdb").stat().st_size
    with needletail.open(tmp_path / "new") as env:
        assert [name for name in [None, *env.dbs()] if is_compressed(env, name)] == [None, b"numbers", b"tiny", b"topics"]


def test_the_names_of_databases_do_not_count_as_entries(tmp_path):
    done = convert(create(tmp_path / "old", {b"default": {b"k": b"v"}}), tmp_path / "new", "--compress", "--for-run")
    assert done.returncode == 0, done.stderr
    assert contents(tmp_path / "new") == {None: {b"default": DATABASE_RECORD}, b"default": {b"k": b"v"}}
    with needletail.open(tmp_path / "new") as env:
        assert (is_compressed(env, None), is_compressed(env, b"default")) == (False, True)


@pytest.mark.parametrize("engine", [needletail, lmdb], ids=["needletail", "lmdb"])
@pytest.mark.parametrize(("count", "size", "piece"), [(4, 50_000, 16_384), (200, 5000, 4096), (20_000, 100, 100)])
def test_a_sample_is_bounded_and_covers_the_source(tmp_path, monkeypatch, engine, count, size, piece):
    monkeypatch.setattr(_sampling, "SAMPLE_BYTES", 1 << 16)
    monkeypatch.setattr(_sampling, "KEYS_MAX", 1000)
    with engine.open(str(tmp_path), map_size=1 << 26, sync=False) as env:
        db = env.open_db()
        load(env, db, {b"%06d" % number: bytes([2 * number // count]) * size for number in range(count)})
        with env.begin(buffers=True) as txn:
            sample = _sampling.draw_sample(txn, db)
            assert sample == _sampling.draw_sample(txn, db)
    assert (sum(map(len, sample.values)), max(map(len, sample.values)), sample.total_bytes) == (1 << 16, piece, count * size)
    assert 0.2 < sum(itertools.chain(*sample.values)) / (1 << 16) < 0.8


def test_a_program_under_run_needs_no_change(filled, model, tmp_path):
    program = """if True:
        import lmdb, pickle, sys
        with lmdb.open("db") as env:
            named, default = env.open_db(b"texts"), env.open_db(b"default")
            env.open_db(b"listed")
            with env.begin(write=True) as txn:
                txn.put(b"copied", txn.get(b"005000"), db=named)
            with env.begin(buffers=True) as txn:
                found = [list(txn.cursor(db)) for db in (None, default, named)]
                assert txn.get_many([b"listed", b"005000"] * 50, default) == [None, txn.get(b"005000")] * 50
        pickle.dump([{bytes(key): bytes(value) for key, value in items} for items in found], sys.stdout.buffer)"""
    found = pickle.loads(subprocess.check_output([sys.executable, "-m", "needletail", "run", "-c", program], cwd=tmp_path))
    assert found == [model[None] | {b"listed": DATABASE_RECORD}, model[None], model[b"texts"] | {b"copied": model[None][b"005000"]}]


def test_a_new_file_under_run_keeps_default_separate(tmp_path):
    program = """if True:
        import lmdb
        with lmdb.open("db") as env:
            for name in (None, b"default"):
                with env.begin(env.open_db(name, compressed=True), write=True) as txn:
                    txn.put(b"name", name or b"main")"""
    subprocess.run([sys.executable, "-W", "error", "-m", "needletail", "run", "-c", program], cwd=tmp_path, check=True)
    assert contents(tmp_path / "db") == {None: {b"default": DATABASE_RECORD, b"name": b"main"}, b"default": {b"name": b"default"}}
    with needletail.open(tmp_path / "db") as env:
        assert is_compressed(env, None) and is_compressed(env, b"default")
