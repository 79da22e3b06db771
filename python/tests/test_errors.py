"""The classes of errors, which must match the `except` clauses of programs for py-lmdb."""

import errno
import os
import pickle
import shutil
import subprocess
import sys

import needletail
import pytest

WRITE = """
import needletail, pickle, sys
try:
    with needletail.open(sys.argv[1]).begin(write=True) as txn:
        txn.put(b"key", b"value")
except needletail.Error as error:
    sys.stdout.buffer.write(pickle.dumps(error))
"""


@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
@pytest.mark.parametrize("calls", ["open,openat", "fdatasync"])
@pytest.mark.parametrize(("code", "name"), [
    ("EACCES", "ReadonlyError"), ("EINVAL", "InvalidParameterError"), ("ENOMEM", "MemoryError"), ("EIO", "DiskError"),
])
def test_a_failed_system_call(tmp_path, calls, code, name):
    needletail.open(tmp_path).close()
    strace = ["strace", "-f", "-o", os.devnull, "-P", tmp_path / "data.ntdb", "-e", f"inject={calls}:error={code}"]
    error = pickle.loads(subprocess.check_output([*strace, sys.executable, "-c", WRITE, tmp_path]))
    assert type(error).__name__ == name
    assert isinstance(error, getattr(needletail, name)) and isinstance(error, needletail.DiskError)
    assert os.strerror(getattr(errno, code)) in str(error) and "byte 0" not in str(error)


@pytest.mark.parametrize(("name", "builtin"), [("absent/db", FileNotFoundError), ("file/db", NotADirectoryError), ("x" * 300, OSError)])
def test_a_directory_that_cannot_be_created(tmp_path, name, builtin):
    (tmp_path / "file").touch()
    with pytest.raises(builtin, match="cannot create the directory") as error:
        needletail.open(tmp_path / name)
    assert isinstance(pickle.loads(pickle.dumps(error.value)), needletail.Error)
    assert error.value.filename == str(tmp_path / name)


@pytest.mark.parametrize("delete", [True, False])
def test_the_name_default_cannot_drop_the_main_database(env, records, delete):
    with pytest.warns(UserWarning, match="main database") as warned:
        alias = env.open_db(b"default")
    assert warned[0].filename == __file__
    with env.begin(write=True) as txn, pytest.raises(needletail.IncompatibleError, match="main database"):
        txn.drop(alias, delete=delete)
    assert dict(env.begin(db=alias).cursor()) == records
