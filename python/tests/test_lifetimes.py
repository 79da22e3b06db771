"""Views outlive their transaction, and no use of an ended object crashes the interpreter."""

import contextlib
import gc
import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import needletail
import pytest
from platforms import lose_unsynced_commits

ENDINGS = {"abort": lambda txn: txn.abort(), "commit": lambda txn: txn.commit(), "close": lambda txn: txn.env.close()}
endings = pytest.mark.parametrize("end", ENDINGS.values(), ids=ENDINGS)


def overwrite(env, records):
    """Reuses every page that no snapshot pins."""
    for filler in (b"x", b"y", b"z"):
        with env.begin(write=True) as txn:
            txn.cursor().putmulti((key, filler * len(value)) for key, value in records.items())
        env.sync()


@pytest.mark.parametrize("write", [False, True])
@pytest.mark.parametrize("source", [
    lambda txn, keys: map(txn.get, keys), lambda txn, keys: txn.get_many(keys),
    lambda txn, keys: txn.cursor().iternext(keys=False),
], ids=["get", "get_many", "cursor"])
def test_views_survive_abort_overwrite_and_close(env, records, source, write):
    txn = env.begin(buffers=True, write=write)
    slices = [view[1:] for view in source(txn, records)]
    keys = list(txn.cursor().iternext(values=False))
    txn.abort()
    del txn
    overwrite(env, records)
    env.close()
    assert slices == [value[1:] for value in records.values()]
    assert keys == list(records)
    assert all(view.readonly for view in slices + keys)


def test_the_last_view_of_an_unlocked_reader_admits_writers(env):
    path = env.path()
    env.close()
    with needletail.open(path, readonly=True, lock=False) as reader:
        view = reader.begin(buffers=True).get(b"0001")
    with needletail.open(f"{path}/../db") as second:
        with pytest.raises(needletail.LockError, match="locked by a memoryview"):
            second.begin(write=True)
        view.release()
        second.begin(write=True).commit()


def test_dropping_a_transaction_aborts_it(env):
    env.begin(write=True).put(b"lost", b"")
    assert env.begin(write=True).get(b"lost") is None


def test_close_inside_a_with_block_reports_the_lost_writes(env):
    with pytest.raises(needletail.Error, match="aborted"), env.begin(write=True) as txn:
        txn.put(b"lost", b"")
        env.close()


@endings
@pytest.mark.parametrize("write", [False, True])
@pytest.mark.parametrize("dupsort", [False, True])
def test_every_method_raises_after_the_end(env, end, write, dupsort):
    named = env.open_db(b"tags", dupsort=dupsort)
    txn = env.begin(write=write, db=named if dupsort else None)
    cursor = txn.cursor()
    iterator = iter(cursor)
    end(txn)
    arguments = dict.fromkeys(["get", "contains", "pop", "set_key", "set_range", "delete"], (b"0001",)) | dict.fromkeys(
        ["put", "replace", "set_key_dup", "set_range_dup"], (b"a", b"1")) | {
        "get_many": ([],), "getmulti": ([],), "putmulti": ([],), "drop": (named,), "rename": (named, b"new")}
    for owner in (txn, cursor):
        for name in {name for name in dir(owner) if name[0] != "_"} - {"abort", "close", "env", "txn"}:
            with pytest.raises(needletail.Error, match="ended|aborted"):
                getattr(owner, name)(*arguments.get(name, ()), **({"prefix": b""} if name == "delete_range" else {}))
    with pytest.raises(needletail.Error):
        next(iterator)


@endings
@pytest.mark.parametrize("call", [
    lambda txn, keys: txn.get_many(keys), lambda txn, keys: txn.cursor().getmulti(keys),
    lambda txn, keys: txn.cursor().putmulti((key, b"") for key in keys),
], ids=["get_many", "getmulti", "putmulti"])
def test_an_iterable_ends_the_transaction(env, end, call):
    txn = env.begin(write=True)

    def keys():
        yield b"0001"
        end(txn)
        yield b"0002"

    with pytest.raises(needletail.Error):
        call(txn, keys())


@endings
def test_a_flag_ends_the_transaction(env, end):
    txn = env.begin(write=True)

    class Flag:
        def __bool__(self):
            end(txn)
            return True

    with pytest.raises(needletail.Error):
        txn.put(b"a", b"", overwrite=Flag())


@pytest.mark.parametrize("buffers", [False, True])
@pytest.mark.parametrize("call", [
    lambda txn, keys: list(zip(keys, txn.get_many(keys))), lambda txn, keys: txn.cursor().getmulti(keys),
    lambda txn, keys: list(txn.cursor()),
], ids=["get_many", "getmulti", "iteration"])
def test_a_finalizer_closes_the_environment(reader, records, call, buffers):
    """Each threshold starts the garbage collector at a later allocation."""
    class Garbage:
        def __init__(self, env):
            self.env, self.cycle = env, self

        def __del__(self):
            self.env.close()

    previous, keys = gc.get_threshold(), list(records)
    for threshold in range(1, 40):
        txn = needletail.open(reader.path(), readonly=True).begin(buffers=buffers)
        gc.collect(0)
        Garbage(txn.env)
        gc.set_threshold(threshold)
        try:
            with contextlib.suppress(needletail.Error):
                assert dict(call(txn, keys)) == records
        finally:
            gc.set_threshold(*previous)


@endings
@pytest.mark.parametrize("write", [False, True])
def test_a_thread_ends_a_busy_transaction(env, records, end, write):
    path, keys, values = env.path(), list(records) * 5, list(records.values()) * 5
    env.close()

    def read_until_error(txn, started):
        with pytest.raises(needletail.Error):
            while True:
                assert txn.get_many(keys) == values
                assert txn.cursor().get(keys[1]) == values[1]
                started.set()

    with ThreadPoolExecutor(3) as pool:
        for _ in range(10):
            with needletail.open(path) as env:
                txn, started = env.begin(write=write), threading.Event()
                readers = [pool.submit(read_until_error, txn, started) for _ in range(3)]
                started.wait(60)
                end(txn)
                for future in readers:
                    future.result()


def test_writers_exclude_each_other(env):
    def increment(_):
        with env.begin(write=True) as txn:
            count = int(txn.get(b"count", b"0"))
            os.sched_yield()
            txn.put(b"count", b"%d" % (count + 1))
        env.sync()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, range(100)))
    assert env.begin().get(b"count") == b"100"


def test_close_wakes_waiting_threads(env):
    txn = env.begin(write=True)
    with ThreadPoolExecutor(2) as pool:
        writers = [pool.submit(env.begin, write=True) for _ in range(2)]
        with env, pytest.raises(TimeoutError):
            env.sync()
            writers[0].result(0.1)
        assert all("closed" in str(writer.exception()) for writer in writers)
    txn.abort()


def test_a_signal_interrupts_the_wait_for_the_writer(env):
    def interrupt(*_):
        raise InterruptedError

    with ThreadPoolExecutor(1) as pool:
        txn = pool.submit(env.begin, write=True).result()
        previous = signal.signal(signal.SIGUSR1, interrupt)
        try:
            with pytest.raises(InterruptedError):
                threading.Timer(0.2, signal.pthread_kill, [threading.get_ident(), signal.SIGUSR1]).start()
                env.begin(write=True)
        finally:
            signal.signal(signal.SIGUSR1, previous)
    txn.abort()
    env.begin(write=True).commit()


SHUTDOWN = """
import sys, threading, needletail
env = needletail.open(sys.argv[1], sync=False)
with env.begin(write=True) as txn:
    txn.put(b"unsynced", b"kept")
txn, started = env.begin(buffers=True), threading.Event()
class Closer:
    def __del__(self, txn=txn):
        txn.abort()
        txn.env.close()
def read():
    while txn.get_many([b"0001"] * 10000):
        started.set()
sys.closer = Closer()
threading.Thread(target=read, daemon=True).start()
started.wait()
"""


def test_shutdown_with_a_busy_daemon_thread(env):
    path = env.path()
    env.close()
    subprocess.run([sys.executable, "-c", SHUTDOWN, path], check=True, timeout=60)
    lose_unsynced_commits(path)
    assert needletail.open(path).begin().get(b"unsynced") == b"kept"
