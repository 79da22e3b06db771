"""Sub-interpreters, thread identifiers, and paths that are not UTF-8."""

import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import needletail
import pytest

APPLICATION = """
import needletail
try:
    needletail.open("absent", readonly=True)
except needletail.NotFoundError:
    pass
with needletail.open("db") as env:
    with env.begin(write=True) as txn:
        txn.put(b"key", b"value", db=env.open_db(b"named", txn))
    txn = needletail.Transaction(env, buffers=True)
    assert type(txn) is needletail.Transaction
    assert list(needletail.Cursor(env.open_db(b"named"), txn)) == [(b"key", b"value")]
    try:
        txn.put(b"key", b"")
    except needletail.ReadonlyError:
        pass
    del txn
"""
# As under mod_wsgi. There are more interpreters than Python has room for exit functions.
HOST = """
import sys
if sys.version_info >= (3, 13):
    import _interpreters as interpreters
    create = lambda: interpreters.create("legacy")
else:
    import _xxsubinterpreters as interpreters
    create = lambda: interpreters.create(isolated=False)
for number in range(34):
    other = create()
    failure = interpreters.run_string(other, sys.argv[1])
    assert not failure, failure
    if number:
        exec(sys.argv[1])
    interpreters.destroy(other)
"""


def test_subinterpreters(tmp_path):
    subprocess.run([sys.executable, "-c", HOST, APPLICATION], cwd=tmp_path, check=True)


def test_a_new_thread_waits_for_the_transaction_of_an_ended_one(env):
    held = []
    first = threading.Thread(target=lambda: held.append(env.begin(write=True)))
    first.start()
    first.join()
    # The identifier is reused once the system's thread has ended too.
    while os.path.exists(f"/proc/self/task/{first.native_id}"):
        time.sleep(0.001)
    with ThreadPoolExecutor() as pool:
        second = pool.submit(lambda: env.begin(write=True).commit())
        try:
            with pytest.raises(TimeoutError):
                second.result(0.2)
        finally:
            held[0].commit()
        second.result()


# The last name looks like the library's internal escape.
@pytest.mark.parametrize("name", [b"caf\xe9", b"\xc3\xa9\xff\x80", "\ufdd0e9".encode()])
@pytest.mark.parametrize("route", ["bytes", "str", "working directory", "link"])
def test_a_path_that_is_not_utf8(tmp_path, monkeypatch, name, route):
    directory = tmp_path / os.fsdecode(name)
    directory.mkdir()
    (tmp_path / "link").symlink_to(directory)
    monkeypatch.chdir(directory)
    path = {"bytes": os.fsencode(directory), "str": str(directory), "working directory": ".", "link": tmp_path / "link"}[route]
    with needletail.open(path) as env, needletail.open(path, readonly=True) as reader:
        with env.begin(write=True) as txn:
            txn.put(b"key", b"old")
        assert reader.begin().get(b"key") == b"old"
        assert sorted(os.listdir(directory)) == ["data.ntdb", "data.ntdb-shm"]
        os.mkdir("copy")
        env.copy(directory / "copy")
        os.rename("copy/data.ntdb", "data.ntdb")
        with needletail.open(path) as replacement, replacement.begin(write=True) as txn:
            txn.put(b"key", b"new")
        assert reader.begin().get(b"key") == b"new"


def test_a_build_for_free_threaded_python_says_so(tmp_path):
    code = "import build_backend, sysconfig; sysconfig.get_config_vars()['Py_GIL_DISABLED'] = 1; build_backend.build_wheel('.')"
    variables = {"PYTHONPATH": str(Path(__file__).resolve().parents[1]), "PYTHONDONTWRITEBYTECODE": "1", "PATH": ""}
    done = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, env=variables, capture_output=True, text=True)
    assert "free-threaded Python is not supported" in done.stderr
