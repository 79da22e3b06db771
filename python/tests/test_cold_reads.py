"""Reads of a file that is not in the page cache, through the C library. The tests count system calls and bytes."""

import itertools
import os
import resource
import shutil
import subprocess
import sys
from pathlib import Path

import needletail
import pytest

COUNT = 150_000
PROLOGUE = f"""
import needletail, os, random, resource, sys
env = needletail.open(sys.argv[1], readonly=True)
random.seed(1)
keys = [b"%08d" % number for number in random.sample(range({COUNT}), 20_000)]
def check(keys):
    with env.begin() as txn:
        assert txn.get_many(keys) == [key * 25 for key in keys]
def bytes_read():
    return resource.getrusage(resource.RUSAGE_SELF).ru_inblock * 512
"""

needs_strace = pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    path = tmp_path_factory.mktemp("cold")
    with needletail.open(path, map_size=1 << 30) as env, env.begin(write=True) as txn:
        for key in map(b"%08d".__mod__, range(COUNT)):
            txn.put(key, key * 25, append=True)
    return path


@pytest.fixture
def cold(written):
    with (written / "data.ntdb").open("rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        before = resource.getrusage(resource.RUSAGE_SELF).ru_inblock
        # The first page stays cached, as after another short program.
        file.read(1)
        if resource.getrusage(resource.RUSAGE_SELF).ru_inblock == before:
            pytest.skip("tmpfs has no disk")
    return written


def run(path, program, *strace):
    """Runs the program after the prologue, and returns its trace."""
    wrapper = ["strace", "-f", "--seccomp-bpf", "-qq", *strace] if strace else []
    done = subprocess.run([*wrapper, sys.executable, "-c", PROLOGUE + program, path], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr[-2000:]
    return done.stderr.splitlines()


def test_ten_gets_read_little(cold):
    before = resource.getrusage(resource.RUSAGE_SELF).ru_inblock
    with needletail.open(cold, readonly=True) as env, env.begin() as txn:
        assert all(txn.get(b"%08d" % number) for number in range(0, COUNT, COUNT // 10))
    assert 512 * (resource.getrusage(resource.RUSAGE_SELF).ru_inblock - before) < 1_000_000


@pytest.mark.parametrize("opening", ["needletail.open(sys.argv[1], readonly=True, warm=False)",
                                     "pickle.loads(pickle.dumps(needletail.open(sys.argv[1], readonly=True, warm=False)))"])
def test_warming_can_be_turned_off(cold, opening):
    run(cold, f"""
import pickle
env.close()
env = {opening}
assert "warm" not in env.flags()
before = bytes_read()
with env.begin() as txn:
    assert all(map(txn.get, keys[:2000]))
assert bytes_read() - before < 2300 * 4096
""")


@pytest.mark.parametrize("write", [False, True])
@pytest.mark.parametrize("method", ["iternext", "iterprev"])
def test_an_iterator_with_a_limit_reads_only_its_pages(cold: Path, method: str, write: bool) -> None:
    # A leaf has 19 entries.
    run(cold, f"""
env.close()
env = needletail.open(sys.argv[1], warm=False)
with env.begin(write={write}) as txn:
    cursor = txn.cursor()
    assert cursor.set_key(b"00070000")
    before = bytes_read()
    assert sum(value == key * 25 for key, value in cursor.{method}(limit=1000)) == 1000
    assert bytes_read() - before < 60 * 4096, bytes_read() - before
""")


@pytest.mark.parametrize("reverse", [False, True])
def test_a_range_reads_only_its_pages(cold: Path, reverse: bool) -> None:
    run(cold, f"""
with needletail.open(sys.argv[1], readonly=True, warm=False).begin() as txn:
    assert txn.contains(b"00070000")
    before = bytes_read()
    assert sum(value == key * 25 for key, value in txn.items(prefix=b"00070", reverse={reverse})) == 1000
    assert txn.count(start=b"00010000", stop=b"00140000") == 130_000
    assert bytes_read() - before < 70 * 4096, bytes_read() - before
""")


@pytest.mark.parametrize("read", ["txn.get", "txn.contains", "txn.cursor().set_range", "lambda key: txn.get_many([key])"])
def test_a_cold_reader_releases_the_gil(cold, read):
    # With this switch interval, another thread runs only when a call releases the GIL.
    run(cold, f"""
import threading
sys.setswitchinterval(1000)
gate, ran = threading.Event(), []
thread = threading.Thread(target=lambda: ran.append(gate.wait()))
thread.start()
gate.set()
with env.begin() as txn:
    assert all(map({read}, keys)) and ran
""")


@needs_strace
@pytest.mark.parametrize("forks", [False, True])
def test_a_batch_requests_all_its_leaves_at_once(cold, forks):
    fork = "if os.fork():\n    sys.exit(os.wait()[1] != 0)\n"
    calls = run(cold, fork * forks + "check(keys[:800])", "-e", "trace=madvise,getrusage")
    # The engine looks at its reads after each round of requests.
    rounds = [len(list(group)) for is_request, group in itertools.groupby(calls, lambda call: "WILLNEED" in call) if is_request]
    assert max(rounds) > 500


@needs_strace
def test_a_cold_reader_marks_a_sample_of_its_pages_as_used(cold):
    assert 100 < sum("RWF_NOWAIT" in call for call in run(cold, "check(keys[:800])", "-e", "trace=preadv2")) < 400


@needs_strace
@pytest.mark.parametrize("denied", ["madvise", "fadvise64,mincore,preadv2", "getrusage", "clone,clone3"])
def test_results_do_not_depend_on_advice_or_threads(cold, denied):
    scan = f"assert sum(value == key * 25 for key, value in env.begin().cursor()) == {COUNT}"
    calls = run(cold, f"check(keys)\n{scan}", "-e", f"trace={denied}", "-e", f"inject={denied}:error=EPERM")
    assert any("INJECTED" in call for call in calls)


def test_children_that_are_forked_during_the_warming_read_and_exit(cold):
    run(cold, """
for first in range(0, 1600, 100):
    check(keys[first:first + 100])
    if not os.fork():
        check(keys[-2000:])
        env.close()
        sys.exit()
env.close()
assert [os.wait()[1] for _ in range(16)] == [0] * 16
""")


@needs_strace
def test_a_reader_that_has_become_warm_makes_no_requests(cold):
    calls = run(cold, """
def read():
    check(keys)
    with env.begin() as txn:
        assert all(map(txn.get, keys)) and all(txn.cursor())
# The kernel may evict pages at any time.
for attempt in range(100):
    before = bytes_read()
    read()
    os.getppid()
    read()
    if bytes_read() == before:
        os._exit(0)
sys.exit("the file does not stay cached")
""", "-e", "trace=madvise,getppid")
    assert any("WILLNEED" in call for call in calls)
    assert not any("WILLNEED" in call for call in itertools.takewhile(lambda call: "getppid" not in call, reversed(calls)))
