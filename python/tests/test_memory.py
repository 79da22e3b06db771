"""Limits on memory cause errors, and a value is copied once. Each test has a process of its own."""

import os
import subprocess
import sys
import textwrap

import pytest

PRELUDE = """
import resource
import needletail

MIB = 1 << 20

def status(name):
    with open("/proc/self/status") as lines:
        return next(int(line.split()[1]) << 10 for line in lines if line.startswith(name))

def limit(name, size):
    resource.setrlimit(getattr(resource, name), (size, resource.getrlimit(getattr(resource, name))[1]))

def leave(name, size):
    limit(name, status({"RLIMIT_DATA": "VmData", "RLIMIT_AS": "VmSize"}[name]) + size)

def put(env, key):
    with env.begin(write=True) as txn:
        txn.put(key, b"value")

def check_fails(error, call):
    try:
        call()
    except error:
        return
    raise AssertionError("the call succeeded")

limit("RLIMIT_CORE", 0)
"""
LIMITS = ["RLIMIT_DATA", "RLIMIT_AS"]
PUTS = [
    "txn.put(key, value)", "txn.replace(key, value)", "txn.cursor().put(key, value)", "txn.cursor().replace(key, value)",
    "txn.cursor().putmulti([(key, value)])",
]


def run(directory, program):
    # glibc briefly maps 128 MiB for a new thread's arena. If `leave` saw that, it would leave 64 MiB too much.
    env = {**os.environ, "MALLOC_ARENA_MAX": "1"}
    command = [sys.executable, "-c", PRELUDE + textwrap.dedent(program)]
    subprocess.run(command, cwd=directory, env=env, check=True, timeout=300)


@pytest.mark.parametrize("name", LIMITS)
@pytest.mark.parametrize("key_size", [3, 5000])
def test_a_value_beyond_the_limit_raises(tmp_path, name, key_size):
    run(tmp_path, f"""
        env, key, value = needletail.open("db", sync=False), b"k" * {key_size}, bytes(64 * MIB)
        put(env, b"before")
        leave({name!r}, 24 * MIB)
        for call in {PUTS}:
            txn = env.begin(write=True)
            txn.put(b"aborted", txn.get(b"before"))
            check_fails(needletail.MemoryError, lambda: eval(call))
            txn.abort()
            put(env, b"after")
        env.close()
        assert dict(needletail.open("db").begin().cursor()) == {{b"before": b"value", b"after": b"value"}}
    """)


@pytest.mark.parametrize("name", LIMITS)
def test_small_puts_that_exhaust_the_limit_raise(tmp_path, name):
    run(tmp_path, f"""
        env, value = needletail.open("db", sync=False, txn_memory=1024 * MIB), bytes(900)
        put(env, b"before")
        leave({name!r}, 16 * MIB)
        txn = env.begin(write=True)
        items = ((b"%08d" % (number * 7919 % 200_000), value) for number in range(200_000))
        check_fails(needletail.MemoryError, lambda: txn.cursor().putmulti(items))
        txn.abort()
        put(env, b"after")
        assert dict(env.begin().cursor()) == {{b"before": b"value", b"after": b"value"}}
    """)


@pytest.mark.parametrize(("count", "mib"), [(10, 1024), (1, 200)])
def test_empty_databases_open_under_a_data_limit(tmp_path, count, mib):
    run(tmp_path, f"""
        limit("RLIMIT_DATA", {mib} * MIB)
        envs = [needletail.open(str(number)) for number in range({count})]
        for env in envs:
            put(env, b"key")
            assert env.begin().get(b"key") == b"value"
    """)


@pytest.mark.parametrize(("read", "call", "key_size"), [
    ("txn.get(key)", PUTS[0], 3), ("txn.get(key)", PUTS[0], 5000), ("txn.cursor().first()", PUTS[0], 3),
    *[("txn.get(b'before')", call, 3) for call in PUTS[1:]], ("txn.get(b'before')", PUTS[4], 5000),
    ("value = memoryview(value)", PUTS[2], 3),
])
def test_a_value_is_copied_once(tmp_path, read, call, key_size):
    run(tmp_path, f"""
        env, key, value = needletail.open("db", sync=False, txn_memory=MIB), b"k" * {key_size}, b"v" * (64 * MIB)
        put(env, b"before")
        txn = env.begin(write=True)
        {read}
        before = status("VmHWM")
        {call}
        assert status("VmHWM") - before < 80 * MIB, (status("VmHWM") - before) // MIB
        assert txn.get(key) == value
    """)


def test_a_result_beyond_the_limit_leaves_the_transaction_usable(tmp_path):
    run(tmp_path, """
        txn = needletail.open("db", sync=False).begin(write=True)
        txn.put(b"key", bytes(64 * MIB))
        cursor = txn.cursor()
        assert cursor.first()
        leave("RLIMIT_DATA", 24 * MIB)
        for call in ["txn.get(b'key')", "txn.get_many([b'key'])", "txn.pop(b'key')", "txn.replace(b'key', b'')",
                     "cursor.item()", "cursor.pop(b'key')", "cursor.getmulti([b'key'])", "list(cursor)"]:
            check_fails(MemoryError, lambda: eval(call))
            assert cursor.key() == b"key"
    """)


def test_an_oversized_key_is_rejected_without_a_copy(tmp_path):
    run(tmp_path, """
        txn, key = needletail.open("db").begin(), bytearray(64 * MIB)
        leave("RLIMIT_DATA", 24 * MIB)
        check_fails(needletail.BadValsizeError, lambda: txn.get(key))
    """)
