"""In a file that does not keep it separate, `run` shows `default` as the main tree without the records of the named databases."""

import pickle
import random

import lmdb
import needletail
import pytest
from needletail import _lmdb
from needletail._trees import DATABASE_RECORD
from test_cursor_edits import EDITS, LOOPS, TARGETS, run
from test_duplicates_random import SEEDS
from test_integers import compare_random_calls

pytestmark = pytest.mark.filterwarnings("ignore:in this file the name 'default'")
# They sort before, among and after the keys of the tests, and some are such keys.
NAMES = [b"!", b"!!", b"001", b"001+", b"002", b"002~", b"003", b"b", b"c", b"m", b"~", b"~~"]
FLAGS = [{}, {"dupsort": True}, {"integerkey": True}, {"integerdup": True}]


class Default:
    """Begins transactions in `default`, as an environment does in the main database."""

    def __init__(self, env):
        for number, name in enumerate(NAMES):
            env.open_db(name, **FLAGS[number % 4])
        self.env, self.db = env, env.open_db(b"default")

    def begin(self, **options):
        return self.env.begin(self.db, **options)


@pytest.fixture
def sides(tmp_path):
    with needletail.open(tmp_path / "ours", subdir=False) as first, first.begin(write=True) as txn:
        assert txn.put(b"key", b"") and txn.delete(b"key")
    with (
        _lmdb.open(tmp_path / "ours", subdir=False, sync=False) as ours,
        lmdb.open(str(tmp_path / "theirs"), max_dbs=20, sync=False) as theirs,
    ):
        yield Default(ours), Default(theirs)


@pytest.mark.parametrize("buffers", [False, True])
def test_default_has_only_its_own_keys(sides, buffers):
    ours = sides[0]
    with ours.begin(write=True) as txn:
        assert not txn.cursor().first() and not txn.cursor().last() and txn.put(b"apple", b"red", append=True)
    for env, db in [(ours.env, ours.db), pickle.loads(pickle.dumps((ours.env, ours.db)))]:
        with env.begin(db, buffers=buffers) as txn:
            assert list(txn.cursor()) == list(txn.cursor().iterprev()) == txn.cursor().getmulti([b"apple", b"m"]) == [(b"apple", b"red")]
            assert (txn.get(b"m"), txn.contains(b"m"), txn.get_many([b"m", b"apple", b"x"])) == (None, False, [None, b"red", None])
            assert txn.stat()["entries"] == txn.stat(pages=True)["entries"] == 1


def test_a_row_with_the_value_of_a_record_is_shown(sides):
    rows = [(key, DATABASE_RECORD) for key in (b"apple", b"b\0", b"default", b"x" * 40_000, b"\xff")]
    with sides[0].begin(write=True) as txn:
        assert txn.cursor().putmulti(rows, append=True) == (5, 5)
        assert (list(txn.cursor()), txn.stat()["entries"]) == (rows, 5)


def test_a_row_outlasts_a_database_of_its_name(sides):
    with sides[0].begin(write=True) as txn:
        assert txn.put(b"new", b"1") and txn.put(b"m", b"2", overwrite=False)
        for name in (b"new", b"m", b"b"):
            txn.drop(txn.env.open_db(name, txn))
        assert list(txn.cursor()) == [(b"m", b"2"), (b"new", b"1")]


@pytest.mark.parametrize("seed", SEEDS)
def test_random_calls_match_py_lmdb_and_keep_the_names(sides, seed):
    ours, theirs = (side.begin(write=True) for side in sides)
    compare_random_calls(random.Random(seed), [*NAMES, b" ", b"a", b"bb", b"n", b"\xff"], ours, theirs)
    cursor = ours.cursor()
    while cursor.first():
        cursor.delete()
    assert list(ours.cursor(ours.env.open_db())) == [(name, DATABASE_RECORD) for name in NAMES]


@pytest.mark.parametrize("loop", LOOPS)
def test_loops_with_edits_move_as_without_the_names(sides, tmp_path, loop):
    with _lmdb.open(tmp_path / "plain", sync=False) as plain:
        for edit in EDITS.keys() - {"txn.drop"}:
            for target, choose in TARGETS.items():
                def body(txn, cursor, other, key, edit=edit, choose=choose):
                    return EDITS[edit](txn, cursor, other, choose(key))

                for size in [(1, 1), (3, 1), (20, 900)]:
                    assert run(sides[0], loop, size, body) == run(plain, loop, size, body), (edit, target, size)
