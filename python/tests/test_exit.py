"""Programs and workers that end without closing an environment that has unsynced commits."""

import subprocess
import sys

import needletail
import pytest
from platforms import lose_unsynced_commits

PROGRAM = """
import atexit, sys, threading, time, needletail

def put(key):
    with env.begin(write=True) as txn:
        txn.put(key, b"")

def commit():
    global env
    env = needletail.open(sys.argv[1], sync=False)
    put(b"kept")

def start_daemon(action):
    def run():
        txn = env.begin(write=True)
        txn.put(b"aborted", b"")
        started.set()
        while True:
            action(txn)
    commit()
    started = threading.Event()
    threading.Thread(target=run, daemon=True).start()
    started.wait()

def idle_daemon():
    start_daemon(lambda txn: time.sleep(1000))

def busy_daemon():
    start_daemon(lambda txn: txn.get_many([b"kept"] * 10000))

def beginning_daemon():
    def run():
        while True:
            env.begin(write=True).abort()
    commit()
    threading.Thread(target=run, daemon=True).start()

def late_thread():
    commit()
    threading.Thread(target=lambda: (threading.main_thread().join(), put(b"late"))).start()

def late_atexit():
    atexit.register(put, b"late")
    commit()

class Finalizer:
    def __init__(self, env):
        self.env = env
    def __del__(self, error=needletail.LockError):
        for call in (self.env.sync, lambda: self.env.begin(write=True)):
            try:
                call()
            except error:
                pass

def waiting_finalizer():
    idle_daemon()
    sys.finalizer = Finalizer(env)

if __name__ == "__main__":
    work = globals()[sys.argv[2]]
    if sys.argv[3] == "main":
        work()
        assert "multiprocessing" not in sys.modules
    else:
        import multiprocessing
        worker = multiprocessing.get_context(sys.argv[3]).Process(target=work, daemon=True)
        worker.start()
        worker.join(50)
        sys.exit(worker.exitcode != 0)
"""

POOL = """
import multiprocessing, sys, needletail

def start():
    global env
    env = needletail.open("db", sync=False)

def put(number):
    with env.begin(write=True) as txn:
        txn.put(b"%03d" % number, b"")

if __name__ == "__main__":
    with multiprocessing.get_context(sys.argv[1]).Pool(3, start) as pool:
        pool.map(put, range(100))
"""


def keys_after(tmp_path, work, method):
    (tmp_path / "program.py").write_text(PROGRAM)
    subprocess.run([sys.executable, tmp_path / "program.py", tmp_path / "db", work, method], check=True, timeout=60)
    lose_unsynced_commits(tmp_path / "db")
    with needletail.open(tmp_path / "db") as env:
        return [key for key, _ in env.begin().cursor()]


@pytest.mark.parametrize("method", ["main", "fork", "spawn", "forkserver"])
@pytest.mark.parametrize("work", ["commit", "idle_daemon", "busy_daemon", "beginning_daemon", "waiting_finalizer"])
def test_commits_are_kept_and_open_transactions_are_aborted(tmp_path, work, method):
    assert keys_after(tmp_path, work, method) == [b"kept"]


@pytest.mark.parametrize(("work", "method"), [("late_thread", "fork"), ("late_atexit", "main"), ("late_atexit", "spawn")])
def test_commits_during_shutdown_are_kept(tmp_path, work, method):
    assert keys_after(tmp_path, work, method) == [b"kept", b"late"]


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_commits_outlive_the_workers_that_a_pool_terminates(tmp_path, method):
    (tmp_path / "program.py").write_text(POOL)
    subprocess.run([sys.executable, "program.py", method], cwd=tmp_path, check=True, timeout=60)
    with needletail.open(tmp_path / "db") as env:
        assert [key for key, _ in env.begin().cursor()] == [b"%03d" % number for number in range(100)]
