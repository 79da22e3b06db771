"""Which file of a directory is the database."""

import fcntl
import os
import pickle
import threading

import lmdb
import needletail
import pytest
from needletail import _files, _lmdb
from test_copy import contents

pytestmark = pytest.mark.filterwarnings("ignore:the database is")
MODULES = pytest.mark.parametrize("module", [needletail, _lmdb], ids=["needletail", "run"])


def create(module, path, value=b"v", **options):
    with module.open(str(path), **options) as env, env.begin(write=True) as txn:
        txn.put(b"k", value)
    return path


def files(directory):
    return {file.name: file.read_bytes() for file in directory.iterdir()}


@MODULES
@pytest.mark.parametrize("creator", [needletail, _lmdb])
def test_both_modules_use_the_existing_file(tmp_path, creator, module):
    names = set(files(create(creator, tmp_path)))
    assert set(files(create(module, tmp_path, b"new"))) == names
    with creator.open(tmp_path) as env, pickle.loads(pickle.dumps(env)) as copy:
        assert copy.begin().get(b"k") == b"new"


@MODULES
@pytest.mark.parametrize("version", [0, 1])
@pytest.mark.parametrize("options", [{}, {"readonly": True}, {"readonly": True, "lock": False}], ids=str)
@pytest.mark.parametrize("damage", ["none", "renamed", "beside an empty file"])
def test_an_lmdb_database_is_neither_changed_nor_hidden(tmp_path, module, version, options, damage):
    create(lmdb, tmp_path, lib_version=version)
    if damage == "renamed":
        (tmp_path / "data.mdb").rename(tmp_path / "data.ntdb")
    elif damage != "none":
        (tmp_path / "data.ntdb").touch()
    before = files(tmp_path)
    with pytest.raises(needletail.InvalidError, match="python -m needletail convert"):
        module.open(tmp_path, **options)
    assert files(tmp_path) == before


@MODULES
def test_a_foreign_file_is_neither_changed_nor_hidden(tmp_path, module):
    (tmp_path / "data.mdb").write_bytes(b"Standard Jet DB" * 1000)
    with pytest.raises(needletail.InvalidError, match="not a Needletail database"):
        module.open(tmp_path)
    assert files(tmp_path) == {"data.mdb": b"Standard Jet DB" * 1000}


@MODULES
@pytest.mark.parametrize("creator", [needletail, _lmdb, lmdb])
def test_a_copy_needs_a_directory_without_a_database(tmp_path, module, creator):
    before = files(create(creator, tmp_path / "target"))
    with module.open(tmp_path / "source") as env, pytest.raises(needletail.Error, match="File exists"):
        env.copy(tmp_path / "target")
    assert files(tmp_path / "target") == before


@MODULES
def test_two_databases_are_an_error_but_two_names_of_one_are_not(tmp_path, module):
    with needletail.open(create(needletail, tmp_path)) as env, (tmp_path / "data.mdb").open("wb") as file:
        pickled = pickle.dumps(env)
        env.copyfd(file.fileno())
    with pytest.raises(needletail.InvalidError, match="two Needletail databases"):
        module.open(tmp_path)
    assert pickle.loads(pickled).begin().get(b"k") == b"v"
    (tmp_path / "data.mdb").unlink()
    (tmp_path / "data.mdb").symlink_to("data.ntdb")
    assert contents(create(module, tmp_path, b"new")) == {None: {b"k": b"new"}}


def test_a_file_that_is_renamed_over_data_mdb_replaces_it(tmp_path):
    create(_lmdb, tmp_path / "db", b"old")
    (create(_lmdb, tmp_path / "staged", b"new") / "data.mdb").replace(tmp_path / "db/data.mdb")
    assert contents(tmp_path / "db") == {None: {b"k": b"new"}}


@pytest.mark.parametrize("action", ["open", "copy"])
def test_a_second_creator_waits_and_finds_the_first_ones_file(env, tmp_path, monkeypatch, action):
    is_waiting, try_lock, errors = threading.Event(), _files.try_lock, []
    monkeypatch.setattr(_files, "LOCK_SECONDS", 3600)
    monkeypatch.setattr(_files, "try_lock", lambda descriptor: try_lock(descriptor) or is_waiting.set())

    def second():
        try:
            needletail.open(tmp_path).close() if action == "open" else env.copy(tmp_path)
        except needletail.Error as error:
            errors.append(error)

    with _files.choosing_file(str(tmp_path), "data.mdb") as file:
        (thread := threading.Thread(target=second)).start()
        assert is_waiting.wait(60)
        create(needletail, file, subdir=False)
    thread.join()
    assert ((tmp_path / "data.ntdb").exists(), len(errors)) == (False, action == "copy")


def test_a_program_may_hold_the_directorys_lock_itself(tmp_path, monkeypatch):
    monkeypatch.setattr(_files, "LOCK_SECONDS", 0)
    descriptor = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    assert contents(create(_lmdb, tmp_path)) == {None: {b"k": b"v"}}
    os.close(descriptor)
