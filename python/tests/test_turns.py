"""Writers in several processes take turns."""

import multiprocessing
import os
import random
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import needletail
import pytest
from platforms import lose_unsynced_commits

FORK = multiprocessing.get_context("fork")
KEYS = [b"copy %03d" % number for number in range(40)]


def increment(env):
    """Every key holds the counter, so a torn read shows."""
    with env.begin(write=True) as txn:
        count = int(txn.get(KEYS[0], b"0")[:9]) + 1
        txn.cursor().putmulti((key, b"%09d" % count * 40) for key in KEYS)
    return count


def counter(txn):
    [value] = {txn.get(key, b"0") for key in KEYS}
    return int(value[:9])


def start(function, *arguments):
    child = FORK.Process(target=function, args=arguments, daemon=True)
    child.start()
    return child


def kill(child):
    """Fails if the child has already ended by itself."""
    child.kill()
    child.join()
    assert child.exitcode == -signal.SIGKILL


def finish(*children):
    for child in children:
        child.join(120)
        child.kill()
    assert [child.exitcode for child in children] == [0] * len(children)


@pytest.mark.parametrize("sync", [True, False])
def test_forked_workers_share_a_counter(tmp_path, sync):
    def work():
        for _ in range(25):
            increment(env)

    with needletail.open(tmp_path / "db", sync=sync) as env:
        increment(env)
        old = env.begin()
        finish(*[start(work) for _ in range(4)])
        assert (counter(old), counter(env.begin())) == (1, 101)


@pytest.mark.parametrize("sync", [True, False])
@pytest.mark.parametrize("idles_in_transaction", [True, False])
def test_sync_saves_the_commits_of_another_process(tmp_path, sync, idles_in_transaction):
    def work():
        unsynced = needletail.open(tmp_path / "db", sync=False)
        increment(unsynced)
        with unsynced.begin(write=idles_in_transaction):
            committed.set()
            time.sleep(120)

    committed = FORK.Event()
    with needletail.open(tmp_path / "db", sync=sync) as env:
        child = start(work)
        assert committed.wait(120)
        env.sync(True)
        kill(child)
        lose_unsynced_commits(tmp_path / "db")
        assert increment(env) == 2


@pytest.mark.parametrize("sync", [True, False])
def test_sync_inside_a_write_transaction_saves_only_earlier_commits(tmp_path, sync):
    def work():
        increment(env)
        with env.begin(write=True) as txn:
            txn.put(KEYS[0], b"7")
            env.sync(True)
            os._exit(0)

    with needletail.open(tmp_path / "db", sync=sync) as env:
        finish(start(work))
        lose_unsynced_commits(tmp_path / "db")
        assert increment(env) == 2


def test_opening_and_reading_leave_the_file_unchanged(env, records):
    file = Path(env.path(), "data.ntdb")
    env.close()
    before = file.read_bytes(), file.stat().st_mtime_ns
    with needletail.open(file.parent) as again, needletail.open(file.parent, readonly=True, lock=False) as unlocked:
        assert dict(again.begin().cursor()) == dict(unlocked.begin().cursor()) == records
    assert (file.read_bytes(), file.stat().st_mtime_ns) == before


def test_an_unsynced_commit_becomes_durable_by_itself(tmp_path):
    def commit_and_wait():
        env = needletail.open(tmp_path / "db", sync=False)
        increment(env)
        committed.set()
        time.sleep(120)

    committed = FORK.Event()
    child = start(commit_and_wait)
    assert committed.wait(60)
    # This open does not ask for the turn. It succeeds once the writer has synced.
    for _ in range(30):
        try:
            unlocked = needletail.open(tmp_path / "db", readonly=True, lock=False)
            break
        except needletail.LockError:
            continue
    kill(child)
    assert counter(unlocked.begin()) == 1
    unlocked.close()
    lose_unsynced_commits(tmp_path / "db")
    assert counter(needletail.open(tmp_path / "db").begin()) == 1


def test_a_worker_syncs_the_environment_of_a_parent_that_imported_multiprocessing_later(tmp_path):
    program = """
import needletail, sys
env = needletail.open(sys.argv[1], sync=False)
import multiprocessing
def work():
    with env.begin(write=True) as txn:
        txn.put(b"key", b"value")
child = multiprocessing.get_context("fork").Process(target=work)
child.start()
child.join()
from platforms import lose_unsynced_commits
lose_unsynced_commits(sys.argv[1])
assert env.begin(write=True).get(b"key") == b"value"
"""
    subprocess.run([sys.executable, "-c", program, tmp_path / "db"], cwd=Path(__file__).parent, check=True, timeout=60)


@pytest.mark.parametrize("sync", [True, False])
def test_a_child_forked_beside_a_committing_thread_writes_and_exits(tmp_path, sync):
    program = f"""
import needletail, os, signal, sys, threading
env, done = needletail.open("db", sync={sync}), threading.Event()
def put(key):
    with env.begin(write=True) as txn:
        txn.put(key, b"")
def write():
    while not done.is_set():
        put(b"parent")
threading.Thread(target=write, daemon=True).start()
for number in range(10):
    if (child := os.fork()) == 0:
        signal.alarm(60)
        put(b"%d" % number) if number % 2 else env.stat()
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0
done.set()
put(b"parent")
assert env.stat()["entries"] == 6
"""
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=120)


def test_a_child_forked_during_the_first_commit_writes(tmp_path):
    """Only the first commit of a process holds locks of the Swift runtime, so each round needs a new interpreter."""
    program = """
import needletail, os, signal, threading
env, children = needletail.open("db"), []
def write():
    with env.begin(write=True) as txn:
        txn.cursor().putmulti((b"%d" % number, bytes(number * 50)) for number in range(100))
(thread := threading.Thread(target=write)).start()
while thread.is_alive() and len(children) < 12:
    if (child := os.fork()) == 0:
        signal.alarm(60)
        signal.raise_signal(signal.SIGSTOP)
        write()
        os._exit(0)
    children.append(child)
    os.waitpid(child, os.WUNTRACED)
for child in children:
    os.kill(child, signal.SIGCONT)
assert not any([os.waitpid(child, 0)[1] for child in children])
"""
    for _ in range(20):
        subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=120)


def test_freeing_an_inherited_write_transaction_does_not_end_the_childs_own(env):
    def work():
        with ThreadPoolExecutor(1) as pool:
            with env.begin(write=True) as txn:
                inherited.pop().abort()
                second = pool.submit(lambda: env.begin(write=True).get(b"child"))
                with pytest.raises(TimeoutError):
                    second.result(0.1)
                txn.put(b"child", txn.get(b"parent"))
            assert second.result(60) == b"committed"

    inherited = [env.begin(write=True)]
    inherited[0].put(b"parent", b"committed")
    child = start(work)
    inherited[0].commit()
    finish(child)


def test_workers_that_end_normally_keep_the_range_of_transaction_numbers(tmp_path):
    def work():
        unclosed.append(needletail.open(tmp_path / "db"))
        increment(unclosed[0])

    unclosed, ranges = [], set()
    for _ in range(3):
        finish(start(work))
        with needletail.open(tmp_path / "db") as env:
            ranges.add(env.begin().id() >> 40)
    assert len(ranges) == 1


def test_durable_commits_start_no_thread(tmp_path):
    def work():
        with needletail.open(tmp_path / "db") as env:
            increment(env)
            assert len(os.listdir("/proc/self/task")) == 1

    finish(start(work))


@pytest.fixture
def holder(env):
    """Another process, inside a write transaction."""
    def hold():
        txn = env.begin(write=True)
        txn.put(KEYS[0], b"7")
        begun.set()
        time.sleep(120)

    begun = FORK.Event()
    child = start(hold)
    assert begun.wait(60)
    yield child
    kill(child)


def test_a_killed_writer_releases_its_turn(env, holder):
    with ThreadPoolExecutor(1) as pool:
        write = pool.submit(increment, env)
        with pytest.raises(TimeoutError):
            write.result(0.3)
        holder.kill()
        assert write.result(60) == 1


def test_a_stopped_waiter_blocks_nobody(env, holder):
    waiter = start(increment, env)
    time.sleep(0.2)
    os.kill(waiter.pid, signal.SIGSTOP)
    holder.kill()
    assert [increment(env), increment(env)] == [1, 2]
    os.kill(waiter.pid, signal.SIGCONT)
    finish(waiter)
    assert counter(env.begin()) == 3


def test_a_signal_ends_the_wait_for_a_turn(env, holder):
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    timer = threading.Timer(0.1, signal.pthread_kill, [threading.get_ident(), signal.SIGUSR1])
    try:
        with pytest.raises(KeyboardInterrupt):
            timer.start()
            env.begin(write=True)
    finally:
        timer.join()
        signal.signal(signal.SIGUSR1, previous)


def test_close_ends_the_wait_for_a_turn(env, holder):
    with ThreadPoolExecutor(1) as pool:
        write = pool.submit(env.begin, write=True)
        with pytest.raises(TimeoutError):
            write.result(0.05)
        env.close()
        assert "the environment is closed" in str(write.exception(60))


def interrupt(call, handler=signal.default_int_handler):
    """Signals arrive until the handler has run inside the call. Another thread receives them, so no system call fails."""
    def handle(number, frame):
        if frame.f_code.co_filename != threading.__file__ and frame.f_code is not interrupt.__code__ and not done.is_set():
            done.set()
            handler(number, frame)

    def send():
        while not done.wait(0.05):
            signal.raise_signal(signal.SIGUSR1)

    done, sender = threading.Event(), threading.Thread(target=send)
    previous = signal.signal(signal.SIGUSR1, handle)
    try:
        sender.start()
        call()
    finally:
        done.set()
        sender.join()
        signal.signal(signal.SIGUSR1, previous)


@pytest.fixture
def stopped_writer(env):
    """Another process, stopped before its commit is durable."""
    def work():
        while True:
            increment(env)
            signal.raise_signal(signal.SIGSTOP)

    child = start(work)
    os.waitpid(child.pid, os.WUNTRACED)
    # Its background thread may have synced first. This open fails only while a writer has the turn.
    with pytest.raises(needletail.LockError):
        while True:
            needletail.open(env.path(), readonly=True, lock=False).close()
            os.kill(child.pid, signal.SIGCONT)
            os.waitpid(child.pid, os.WUNTRACED)
    yield child
    kill(child)


def test_the_wait_of_sync_ends_with_a_signal_or_close(env, stopped_writer):
    with pytest.raises(KeyboardInterrupt):
        interrupt(lambda: env.sync())
    with needletail.open(env.path()) as second, pytest.raises(needletail.Error, match="the environment is closed"):
        interrupt(lambda: second.sync(), lambda *_: second.close())
    with needletail.open(env.path()) as third, ThreadPoolExecutor(1) as pool:
        sync = pool.submit(third.sync)
        with pytest.raises(TimeoutError):
            sync.result(0.3)
        third.close()
        assert "the environment is closed" in str(sync.exception(60))
    interrupt(lambda: env.sync(), lambda *_: stopped_writer.kill())


def test_a_signal_ends_the_wait_of_open_db(env, holder):
    with pytest.raises(KeyboardInterrupt):
        interrupt(lambda: env.open_db(b"new"))


def test_a_signal_for_another_thread_ends_the_wait_for_a_thread(env):
    with ThreadPoolExecutor(1) as pool, pool.submit(env.begin, write=True).result(), pytest.raises(KeyboardInterrupt):
        interrupt(lambda: env.begin(write=True))


def test_a_thread_does_not_wait_for_itself(env):
    with needletail.open(env.path()) as second, env.begin(write=True), pytest.raises(needletail.LockError, match="this thread"):
        second.begin(write=True)


def test_a_visible_durable_commit_survives_its_killed_writer(tmp_path):
    def write():
        while True:
            increment(env)

    with needletail.open(tmp_path / "db") as env:
        for _ in range(20):
            before, child = counter(env.begin()), start(write)
            while counter(env.begin()) == before:
                assert child.is_alive()
            kill(child)
            assert counter(env.begin()) < increment(env)


@pytest.mark.parametrize("sync", [True, False])
def test_kills_lose_no_commit_and_tear_no_read(tmp_path, sync):
    """NEEDLETAIL_KILLS sets the number of kills, and NEEDLETAIL_SEED their order."""
    path, chance = tmp_path / "db", random.Random(int(os.environ.get("NEEDLETAIL_SEED", "1")))
    acknowledged = FORK.RawArray("q", 8)

    def write(number):
        with needletail.open(path, sync=sync) as env:
            while True:
                known = max(acknowledged)
                acknowledged[number] = increment(env)
                assert acknowledged[number] > known

    def read(number):
        with needletail.open(path, readonly=True) as env:
            while True:
                known = max(acknowledged)
                with env.begin() as txn:
                    first = counter(txn)
                    time.sleep(0.001 * number)
                    assert counter(txn) == first >= known

    roles = [(write, number) for number in range(8)] + [(read, number) for number in (1, 20)]
    needletail.open(path).close()
    children = [start(*role) for role in roles]
    try:
        for _ in range(int(os.environ.get("NEEDLETAIL_KILLS", "100"))):
            time.sleep(chance.uniform(0, 0.02))
            place = chance.randrange(len(children))
            kill(children[place])
            children[place] = start(*roles[place])
        assert all(child.is_alive() for child in children)
    finally:
        for child in children:
            child.kill()
            child.join()
    with needletail.open(path) as env:
        assert increment(env) > max(acknowledged) > 0
