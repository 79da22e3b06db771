"""The text and attributes of exceptions under `run`, compared with py-lmdb's."""

import contextlib
import errno
import os
import pickle
import shutil
import subprocess
import sys
from pathlib import Path

import lmdb
import needletail
import pytest
from needletail import _lmdb

OPTIONS = [{"readonly": True}, {"create": False}, {"subdir": False, "readonly": True}]
WRITE = """
import lmdb, sys
try:
    with lmdb.open(sys.argv[1]).begin(write=True) as txn:
        txn.put(b"key", b"value")
except lmdb.Error as error:
    print(error, error.code, error.what, error.reason)
"""


@pytest.fixture
def failures(tmp_path):
    """Returns py-lmdb's exception and ours. Each module works in a directory of its own."""
    def fail(module, call):
        (directory := tmp_path / module.__name__).mkdir()
        with contextlib.chdir(directory):
            Path("file").write_text("text" * 5000)
            os.makedirs("nested/data.mdb")
            os.symlink("loop", "loop")
            with module.open("db", max_dbs=2) as env, pytest.raises((module.Error, OSError)) as raised:
                call(module, env)
        return raised.value

    return lambda call: (fail(lmdb, call), fail(_lmdb, call))


def attributes(error):
    return error.code, error.what, error.reason


def assert_same(theirs, ours):
    assert (str(ours), ours.args, attributes(ours)) == (str(theirs), theirs.args, attributes(theirs))
    assert isinstance(ours, getattr(_lmdb, type(theirs).__name__)) and len(ours.__notes__) == 1
    assert vars(pickle.loads(pickle.dumps(ours))) == vars(ours)


def test_a_missing_file_has_the_text_that_solentware_base_compares(tmp_path):
    with contextlib.chdir(tmp_path), pytest.raises(_lmdb.NotFoundError) as raised:
        _lmdb.open("absent", subdir=False, readonly=True)
    assert str(raised.value) == "absent: No such file or directory"


@pytest.mark.parametrize(("path", "options"), [
    *((path, options) for path in ("absent", "file/db", "loop", b"\xff/db", "x" * 300) for options in OPTIONS),
    ("file", {}), ("nested", {}), ("nested", {"subdir": False}), ("absent/db", {"subdir": False}), ("", {"subdir": False}),
], ids=lambda value: ascii(value)[:40])
def test_a_failed_open(failures, path, options):
    assert_same(*failures(lambda module, _: module.open(path, **options)))


@pytest.mark.parametrize("path", ["absent/db", "file/db"])
def test_a_directory_that_cannot_be_created(failures, path):
    theirs, ours = failures(lambda module, _: module.open(path))
    assert isinstance(ours, type(theirs)) and (str(ours), ours.args, ours.filename) == (str(theirs), theirs.args, theirs.filename)


@pytest.mark.parametrize("path", ["absent", "file", "db", "loop"])
def test_a_failed_copy(failures, path):
    assert_same(*failures(lambda _, env: env.copy(path)))


@pytest.mark.parametrize(("path", "flags"), [("file", os.O_RDONLY), ("/dev/full", os.O_WRONLY)])
def test_a_failed_copyfd(failures, path, flags):
    def copy(_, env):
        with open(os.open(path, flags), "rb") as file:
            env.copyfd(file.fileno())

    assert_same(*failures(copy))


@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
@pytest.mark.parametrize(("calls", "code"), [("open,openat", "EACCES"), ("open,openat", "EMFILE"), ("fdatasync", "EIO")])
def test_an_injected_failure(tmp_path, calls, code):
    strace = ["strace", "-f", "-o", os.devnull, "-P", tmp_path / "db/data.mdb", "-e", f"inject={calls}:error={code}"]
    outputs = []
    for module, run in ((lmdb, []), (_lmdb, ["-m", "needletail", "run"])):
        module.open(str(tmp_path / "db")).close()
        outputs.append(subprocess.check_output([*strace, sys.executable, *run, "-c", WRITE, tmp_path / "db"], text=True))
        shutil.rmtree(tmp_path / "db")
    # Needletail's first sync is at the start of the transaction.
    assert outputs[0] == outputs[1].replace("mdb_txn_begin", "mdb_txn_commit") and os.strerror(getattr(errno, code)) in outputs[0]


def reopened(module, env):
    env.close()
    return module.open("db", readonly=True, max_dbs=2)


def on_entry(env):
    with env.begin(write=True) as txn:
        txn.put(b"k", b"v")
    cursor = env.begin().cursor()
    cursor.first()
    return cursor


@pytest.mark.parametrize("call", [
    "env.open_db(b'absent', create=False)", "env.open_db(b'')", "env.open_db(b'new', env.begin())",
    "reopened(module, env).begin(write=True)", "reopened(module, env).open_db(b'new')",
    "env.begin().get(b'')", "env.begin().put(b'k', b'v')", "env.begin().delete(b'k')", "env.begin().drop(env.open_db())",
    "env.begin().replace(b'k', b'v')", "on_entry(env) and env.begin().pop(b'k')", "env.begin(write=True).put(b'', b'v')",
    "on_entry(env).put(b'k', b'v')", "on_entry(env).putmulti([(b'k', b'v')])", "on_entry(env).replace(b'k', b'v')",
    "on_entry(env).delete()", "on_entry(env).pop(b'k')", "on_entry(env).set_key(b'')", "on_entry(env).get(b'')",
    "on_entry(env).getmulti([b''])", "env.begin(env.open_db(b'pairs', dupsort=True)).cursor().count()",
])
def test_a_failed_call(failures, call):
    assert_same(*failures(lambda module, env: eval(call, globals(), {"module": module, "env": env})))


@pytest.mark.parametrize("call", [lambda _, env: on_entry(env).count(), lambda module, _: module.open("file", subdir=False)])
def test_a_failure_with_more_causes_than_in_lmdb_keeps_its_text(failures, call):
    theirs, ours = failures(call)
    assert attributes(ours) == attributes(theirs) and "MDB_" not in str(ours)


def test_the_advice_is_a_note_only_under_run(tmp_path):
    with pytest.raises(needletail.InvalidParameterError, match="open it with subdir=True") as plain:
        needletail.open(tmp_path, subdir=False)
    with pytest.raises(needletail.InvalidParameterError) as restated:
        _lmdb.open(tmp_path, subdir=False)
    assert attributes(plain.value) == (errno.EISDIR, str(plain.value), "Is a directory")
    assert restated.value.__notes__ == [str(plain.value)]


def test_an_exception_of_the_program_is_unchanged(tmp_path):
    class OwnError(_lmdb.DiskError):
        def __init__(self):
            super().__init__("own")
            self.what = self.reason = "own"

    def items():
        yield b"k", b"v"
        raise OwnError

    with _lmdb.open(tmp_path) as env, env.begin(write=True) as txn, pytest.raises(OwnError) as raised:
        txn.cursor().putmulti(items())
    assert (str(raised.value), raised.value.what) == ("own", "own")
