"""In a file that `run` has begun, `default` is a database like any other. test_run_default.py has the other files."""

import pickle

import lmdb
import needletail
import pytest
from needletail import _lmdb
from needletail._trees import DATABASE_RECORD
from test_convert import convert, create
from test_copy import contents
from test_processes import run_in_child
from test_sharing import put

every_flag = pytest.mark.parametrize("flags", [[], ["dupsort"], ["integerkey"], ["integerkey", "integerdup"]], ids=str)


@every_flag
@pytest.mark.parametrize("main_is_first", [False, True])
def test_default_behaves_as_in_py_lmdb(tmp_path, flags, main_is_first):
    def observe(module, path):
        with module.open(path, max_dbs=5) as env:
            with pytest.raises(module.NotFoundError):
                env.open_db(b"default", create=False)
            env.begin(write=True).abort()
            if main_is_first:
                put(env, b"1234", b"main")
        with module.open(path, max_dbs=5) as env:
            db = env.open_db(b"default", **dict.fromkeys(flags, True))
            put(env, b"1234", b"main")
            for value in (b"1111", b"2222"):
                put(env, b"1234", value, db)
            with env.begin(write=True) as txn:
                for delete in (False, True):
                    yield db.flags(txn), list(txn.cursor(db)), txn.stat(db)["entries"]
                    txn.drop(db, delete)
                    yield list(txn.cursor().iternext(values=False)), txn.get(b"1234")
            with pytest.raises(module.NotFoundError):
                env.open_db(b"default", create=False)

    assert list(observe(_lmdb, tmp_path / "ours")) == list(observe(lmdb, str(tmp_path / "theirs")))


def read_default(env, db):
    assert dict(env.begin(db).cursor()) == {b"key": b"named"}


def test_workers_and_the_plain_module_see_the_same_database(tmp_path):
    with _lmdb.open(tmp_path) as env:
        put(env, b"key", b"main")
        assert env.dbs() == []
        put(env, b"key", b"named", db := env.open_db(b"default"))
        run_in_child(read_default, env, db)
        read_default(*pickle.loads(pickle.dumps((env, db))))
    assert contents(tmp_path) == {None: {b"default": DATABASE_RECORD, b"key": b"main"}, b"default": {b"key": b"named"}}


@pytest.mark.filterwarnings("ignore:in this file the name")
@pytest.mark.parametrize("copier", [needletail, _lmdb], ids=["plain", "run"])
@pytest.mark.parametrize(("creator", "expected"), [(needletail, b"main"), (_lmdb, None)], ids=["alias", "separate"])
def test_a_copy_keeps_the_meaning_of_the_name(tmp_path, creator, copier, expected):
    with creator.open(tmp_path / "db", subdir=False) as env:
        put(env, b"key", b"main")
    with copier.open(tmp_path / "db", subdir=False) as env:
        put(env, b"other", b"")
        env.copy(tmp_path / "copy")
    with _lmdb.open(tmp_path / "copy", subdir=False) as env:
        put(env, b"third", b"")
        assert env.begin(env.open_db(b"default")).get(b"key") == expected


def test_an_alias_never_reads_a_file_with_a_separate_default(tmp_path):
    with _lmdb.open(tmp_path) as first, needletail.open(tmp_path) as second:
        with pytest.warns(UserWarning, match="main database"):
            alias = second.open_db(b"default")
        put(first, b"key", b"main")
        with pytest.raises(needletail.InvalidParameterError, match=r"call open_db\(\) again"):
            second.begin(alias).get(b"key")


@every_flag
@pytest.mark.parametrize("options", [[], ["--for-run"]], ids=str)
def test_default_is_converted_beside_the_main_database(tmp_path, flags, options):
    old = create(create(tmp_path / "old", {None: {b"1234": b"main"}}), {b"default": {b"1234": b"5678"}}, flags)
    done = convert(old, tmp_path / "new", *options)
    assert done.returncode == 0, done.stderr
    listed = {b"default": DATABASE_RECORD} if options else {}
    assert contents(tmp_path / "new") == {None: {b"1234": b"main"} | listed, b"default": {b"1234": b"5678"}}
    with needletail.open(tmp_path / "new") as env:
        assert all(env.open_db(b"default").flags()[flag] for flag in flags)


def test_default_can_be_added_to_a_conversion_for_run(tmp_path):
    assert convert(create(tmp_path / "old", {None: {b"key": b"main"}}), tmp_path / "new", "--for-run").returncode == 0
    with _lmdb.open(tmp_path / "new") as env:
        assert env.begin(env.open_db(b"default")).get(b"key") is None
