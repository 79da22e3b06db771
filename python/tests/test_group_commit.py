"""Threads share their syncs. A preloaded library counts the syncs, and can hold them up."""

import pytest
from test_sharing import run_with_preload

SYNCS = """
#include <stdatomic.h>
#include <sys/syscall.h>
#include <unistd.h>
atomic_int syncs, is_held, main_syncs;
static int counted(long call, int descriptor) {
  syncs++;
  main_syncs += syscall(SYS_gettid) == getpid();
  /* Without this pause, a sync on tmpfs ends before any other thread could join it. */
  do usleep(2000); while (is_held);
  return syscall(call, descriptor);
}
int fsync(int descriptor) { return counted(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return counted(SYS_fdatasync, descriptor); }
"""

PROLOGUE = """
import ctypes, os, signal, threading, time, needletail
from concurrent.futures import ThreadPoolExecutor, wait
syncs, is_held = (ctypes.c_int.in_dll(ctypes.CDLL(None), name) for name in ("syncs", "is_held"))
env, pool = needletail.open("db"), ThreadPoolExecutor(16)

def increment():
    with env.begin(write=True) as txn:
        txn.put(b"count", b"%d" % (count := int(txn.get(b"count", b"0")) + 1))
    return count

def stored():
    with needletail.open("db") as again:
        return int(again.begin().get(b"count"))

def held(call):
    is_held.value, before = 1, syncs.value
    future = pool.submit(call)
    while syncs.value == before:
        time.sleep(0.001)
    return future

increment()
"""

PROGRAMS = {
    "16 threads make at most one sync for two commits": """
def work():
    for _ in range(20):
        assert increment() <= int(env.begin().get(b"count"))
before = syncs.value
for future in [pool.submit(work) for _ in range(16)]:
    future.result()
assert stored() == 321 and 0 < syncs.value - before <= 160, syncs.value - before
""",
    "opening, committing once and closing takes at most seven syncs": """
env.close()
before = syncs.value
with needletail.open("db") as env:
    increment()
assert 0 < syncs.value - before <= 7, syncs.value - before
""",
    "an unsynced commit makes no sync": """
env.close()
env, main_syncs = needletail.open("db", sync=False), ctypes.c_int.in_dll(ctypes.CDLL(None), "main_syncs")
for number in range(200):
    # Taking the turn may sync, and so does the background thread.
    with env.begin(write=True) as txn:
        before = main_syncs.value
        txn.put(b"%d" % number, bytes(100 * number))
    assert main_syncs.value == before > 0, number
""",
    "the next writer proceeds during a sync, and a reader does not see the commit": """
first = held(increment)
with env.begin(write=True) as txn:
    assert (txn.get(b"count"), env.begin().get(b"count"), first.done()) == (b"2", b"1", False)
    is_held.value = 0
    assert first.result() == 2
    txn.put(b"count", b"3")
assert stored() == 3
""",
    "a database is readable once open_db has returned it": """
first = held(lambda: env.open_db(b"named"))
second = pool.submit(lambda: env.begin(env.open_db(b"named")).get(b"key"))
wait([second], 0.1)
is_held.value = 0
assert first.result() and second.result() is None
""",
    "close waits for the commits": """
first = held(increment)
txn = env.begin(write=True)
txn.put(b"count", b"7")
closing = pool.submit(env.close)
assert not wait([first, closing], 0.1).done
is_held.value = 0
assert (first.result(), closing.result(), stored()) == (2, None, 2)
""",
    "children that are forked among committing threads write": """
def work():
    commits = 0
    while not done.is_set():
        commits += bool(increment())
    return commits
done = threading.Event()
workers = [pool.submit(work) for _ in range(8)]
for _ in range(10):
    if (child := os.fork()) == 0:
        signal.alarm(50)
        os._exit(not increment())
    assert os.waitpid(child, 0)[1] == 0
done.set()
assert sum(worker.result() for worker in workers) + 11 == stored()
""",
    "a commit outlasts the move to another file": """
needletail.open("new").close()
first = held(increment)
os.rename("db", "old")
os.rename("new", "db")
moving = pool.submit(lambda: env.begin(write=True).get(b"count"))
wait([moving], 0.1)
is_held.value = 0
assert moving.result() is None and "replaced" in str(first.exception())
""",
    "the interpreter ends while daemon threads commit": """
def work():
    while True:
        increment()
for _ in range(8):
    threading.Thread(target=work, daemon=True).start()
while int(env.begin().get(b"count")) < 30:
    time.sleep(0.001)
""",
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_program(tmp_path, name):
    run_with_preload(tmp_path, SYNCS, PROLOGUE + PROGRAMS[name])
