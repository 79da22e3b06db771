"""Local reads beside a real replica, through the Python wheel and the C library. Tests/Unit has those without a server.

NEEDLETAIL_SITE names the directory in which the wheel is installed, and NEEDLETAIL_LIB that of the library.
"""

import base64
import bisect
import contextlib
import gc
import importlib
import json
import os
import pickle
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import eventually, free_port
from harness.launcher import FAST_ELECTIONS, etcd
from harness.relay import Relay
from harness.servers import ROOT
from harness.users import Caller, enable_users
from harness.web import metric
from replica.testbed import wait_until_accepted

SITE = os.environ.get("NEEDLETAIL_SITE") or os.path.join(ROOT, ".build-test/python/site")
LIBRARY = os.environ.get("NEEDLETAIL_LIB") or os.path.join(ROOT, ".build-lib")
SHARED = "--local-reads"


@pytest.fixture
def needletail(monkeypatch):
    """Imported late, because runs that deselect these tests have no wheel."""
    assert os.path.isdir(SITE), "the wheel is not installed; run `make build-test-lib`"
    monkeypatch.syspath_prepend(SITE)
    monkeypatch.setenv("PYTHONPATH", SITE)
    return importlib.import_module("needletail")


@pytest.fixture
def upstream(launcher):
    node = launcher.node("upstream").start().ready()
    put(node, b"k", b"v")
    return node


def replica_of(launcher, port):
    return launcher.node("replica").replicate(f"http://127.0.0.1:{port}")


@pytest.fixture
def replica(launcher, upstream):
    node = replica_of(launcher, upstream.port).start(SHARED).ready()
    wait_until_accepted(node)
    return node


def put(node, key, value, **more):
    return int(Caller(node.port).do("kv/put", key=key, value=value, **more)["header"]["revision"])


def outcome(store, key=b"k"):
    """The key's value, or the name of the exception."""
    try:
        found = store.get(key)
        return found and found.value
    except Exception as error:
        return type(error).__name__


def becomes(store, expected):
    return eventually(lambda: outcome(store) == expected)


@pytest.mark.parametrize(("flags", "message"), [
    ([SHARED], "--local-reads requires --replica-of"),
    (["--replica-of={url}", "--local-reads-group=0"], "--local-reads-group requires --local-reads"),
    (["--replica-of={url}", SHARED, "--local-reads-group=no such group"], "there is no group named"),
])
def test_invalid_flags(launcher, flags, message):
    node = replica_of(launcher, free_port())
    url = node.settings.pop("replica-of")
    assert node.start(*(flag.format(url=url) for flag in flags)).exit_status() and message in node.output()


def test_python_interface(needletail, upstream, replica):
    Caller(upstream.port).do("lease/grant", ID=-7, TTL=3600)
    put(upstream, b"a", b"")
    put(upstream, b"b", b"x" * 100_000)
    revision = put(replica, b"k", b"w", lease=-7)
    with needletail.LocalStore(replica.data, max_staleness=None) as store:
        found = store.get(bytearray(b"k"), min_revision=revision)
        assert found == (b"k", b"w", 2, revision, 2, -7) == pickle.loads(pickle.dumps(found))
        assert (found.create_revision, found.mod_revision, found.version, found.lease) == found[2:]
        a, absent, b = store.get_many(iter([b"a", b"absent", b"b"]))
        assert (a.value, absent, b.value) == (b"", None, b"x" * 100_000)
        assert store.range(b"a", b"k") == store.range(b"", b"\0", limit=2) == (revision, [a, b])
        assert store.range(b"k", b"")[1] == store.range(b"c", b"\0")[1] == [found]
        for error, call in [
            (needletail.StaleError, lambda: store.get_many([], min_revision=revision + 1)),
            (needletail.BadValsizeError, lambda: store.get(b"")),
            (needletail.InvalidParameterError, lambda: store.range(b"a", b"z", limit=-1)),
            (needletail.InvalidParameterError, lambda: needletail.LocalStore(replica.data, 0)),
            (needletail.UnavailableError, lambda: needletail.LocalStore(upstream.data)),
            (TypeError, lambda: store.get_many([b"k", "text"])),
            (OverflowError, lambda: store.get(b"k", min_revision=2**63)),
            (OverflowError, lambda: store.range(b"a", b"z", limit=2**63)),
            (needletail.BadValsizeError, lambda: store.range(b"a", bytes(2**24 + 1))),
            (needletail.InvalidParameterError, lambda: needletail.LocalStore(replica.data, float("nan"))),
            (needletail.InvalidParameterError, lambda: needletail.LocalStore(replica.data, 2**32)),
            (ValueError, lambda: needletail.LocalStore(f"{replica.data}\0")),
        ]:
            pytest.raises(error, call)
        assert store.get(b"k" * 2**24) is None
    pytest.raises(needletail.Error, store.get, b"k").match("closed")
    assert not (upstream.data / "member/db-shm").exists()


def test_python_releases_its_references_and_pins(needletail, replica):
    key = bytes(bytearray(b"a key of this test"))
    put(replica, key, b"value")
    with needletail.LocalStore(replica.data, None) as store:
        def calls():
            for _ in range(1000):
                store.get(key), store.get_many([key, bytearray(key), b"absent"]), store.range(key, b"\0")
                with contextlib.suppress(TypeError):
                    store.get_many([key, None])
                with contextlib.suppress(needletail.StaleError):
                    store.range(key, key, min_revision=2**63 - 1)
            gc.collect()
            return sys.getrefcount(key), sys.getrefcount(needletail.KeyValue), sys.getallocatedblocks()

        before, after = calls(), calls()
        assert after[:2] == before[:2] and after[2] < before[2] + 500
        command = [replica.program, "db", "readers", replica.data / "member/db"]
        assert re.search(rf"^ *{os.getpid()} +0 ", subprocess.check_output(command, text=True), re.M), "a transaction is open"


CLOSES_DURING_A_SCAN = """
import gc, needletail, sys
store = needletail.LocalStore(sys.argv[1], None)
expected = store.range(b"", b"\\0")
scan, arguments = store.range, (b"", b"\\0")
gc.collect()
gc.callbacks.append(lambda *_: store.close())
# Up to Python 3.11, the scan's own allocations start this collection.
gc.set_threshold(20)
assert scan(*arguments) == expected
"""


def test_closing_during_a_scan(needletail, replica):
    Caller(replica.port).do("kv/txn", success=[{"request_put": {"key": b"%d" % number, "value": bytes(5000)}} for number in range(100)])
    subprocess.run([sys.executable, "-c", CLOSES_DURING_A_SCAN, replica.data], check=True)


FORKS_BESIDE_THREADS = """
import needletail, os, sys, threading
store = needletail.LocalStore(sys.argv[1], None)
def read():
    while True:
        store.get(b"k"), needletail.LocalStore(sys.argv[1], None).close()
def child():
    values = []
    threads = [threading.Thread(target=lambda: values.append(store.get(b"k").value)) for _ in range(4)]
    for step in threading.Thread.start, threading.Thread.join:
        for thread in threads:
            step(thread)
    store.close()
    return values != [b"v"] * 4
threading.Thread(target=read, daemon=True).start()
for _ in range(10):
    if os.fork() == 0:
        os._exit(child())
    assert os.wait()[1] == 0 and store.get(b"k").value == b"v"
"""


def test_threads_reopen_the_store_after_a_fork(needletail, replica):
    subprocess.run([sys.executable, "-c", FORKS_BESIDE_THREADS, replica.data], check=True)


def test_a_delivered_event_is_visible(needletail, upstream, replica):
    watch = Caller(replica.port).send("watch", {"create_request": {"key": b"k"}})
    with contextlib.closing(watch), needletail.LocalStore(replica.data, None) as store, ThreadPoolExecutor() as pool:
        responses = map(json.loads, watch.getresponse())
        assert next(responses)["result"]["created"]
        for _ in range(100):
            written = pool.submit(put, upstream, b"k", b"v")
            [event] = next(response["result"]["events"] for response in responses if "events" in response["result"])
            assert store.get(b"k").mod_revision == int(event["kv"]["mod_revision"]) == written.result()


def test_defragmentation_keeps_the_readers_and_the_modes(needletail, launcher, upstream):
    replica = replica_of(launcher, upstream.port).start(SHARED, f"--local-reads-group={os.getegid()}").ready()
    with needletail.LocalStore(replica.data, None) as store:
        for _ in range(8):
            put(replica, b"large", bytes(1_000_000))
        Caller(replica.port).do("kv/compaction", revision=put(replica, b"large", b""), physical=True)
        replica.ctl("defrag")
        assert store.get(b"k", min_revision=put(replica, b"large", b"small")).value == b"v"
    assert (replica.data / "member/db").stat().st_mode & 0o777 == 0o640


def example(language):
    [text] = re.findall(rf"^```{language}\n(.*?)^```", Path(ROOT, "docs/develop/local-reads.md").read_text(), re.M | re.S)
    return text


@pytest.mark.smoke
def test_the_example_of_the_manual(needletail, replica, tmp_path):
    (tmp_path / "example.py").write_text(example("python"))
    for key, value in [(b"routes/a.example", b"10.0.0.1"), (b"routes/b.example", b"10.0.0.2")]:
        put(replica, key, value)
    output = subprocess.check_output([sys.executable, tmp_path / "example.py", replica.data], text=True)
    assert output == "['10.0.0.1', '10.0.0.2', None]\n"


def compile_c(source, program):
    subprocess.run(["cc", "-O1", "-Wall", "-Werror", source, f"-I{LIBRARY}", f"-L{LIBRARY}", f"-Wl,-rpath,{LIBRARY}",
                    "-lneedletail", "-o", program], check=True)
    return program


def test_the_c_example_of_the_manual(replica, tmp_path):
    (tmp_path / "example.c").write_text(example("c"))
    program = compile_c(tmp_path / "example.c", tmp_path / "example")
    put(replica, b"routes/a.example", b"10.0.0.1")
    assert subprocess.check_output([program, replica.data], text=True) == "10.0.0.1\n"


def test_c_interface_and_its_costs(replica, tmp_path):
    c_program = compile_c(Path(__file__).with_name("local-reads.c"), tmp_path / "local-reads")
    put(replica, b"other", b"")
    subprocess.run([c_program, "calls", replica.data], check=True)
    # On a busy machine the replica can fall 3 s behind. The reader then checks the path, which is a system call.
    output = eventually(lambda: subprocess.run([c_program, "costs", replica.data], stdout=subprocess.PIPE).stdout, pause=1)
    assert output == b"0\n"


def test_a_stopped_and_restarted_replica(needletail, upstream, replica):
    with needletail.LocalStore(replica.data, 2) as strict, needletail.LocalStore(replica.data, None) as lenient:
        replica.stop()
        assert becomes(strict, "StaleError") and outcome(lenient) == b"v"
        put(upstream, b"k", b"second")
        replica.start().ready()
        assert outcome(lenient) == "UnavailableError"
        replica.kill()
        replica.start(SHARED).ready()
        assert outcome(lenient) == b"second" and becomes(strict, b"second")
        replica.stop()
    pytest.raises(needletail.UnavailableError, needletail.LocalStore, replica.data)


def test_reads_continue_across_a_clean_restart(needletail, upstream, replica):
    put(replica, b"k", b"second")
    done = threading.Event()
    with needletail.LocalStore(replica.data, 3600) as strict, needletail.LocalStore(replica.data, None) as lenient:
        def outcomes():
            seen = set()
            while not done.wait(0.0005):
                seen |= {outcome(strict), outcome(lenient)}
            return seen

        with ThreadPoolExecutor() as pool:
            reader = pool.submit(outcomes)
            try:
                replica.stop()
                replica.start(SHARED).ready()
                replica.stop()
                upstream.kill()
                assert replica.start(SHARED).wait_until_started()
                assert outcome(strict) == outcome(lenient) == b"second"
            finally:
                done.set()
            assert reader.result() == {b"second"}


def test_a_restart_does_not_renew_the_confirmation(needletail, upstream, replica):
    with needletail.LocalStore(replica.data, 2) as strict, needletail.LocalStore(replica.data, None) as lenient:
        replica.stop()
        upstream.kill()
        assert becomes(strict, "StaleError")
        assert replica.start(SHARED).wait_until_started()
        assert (outcome(strict), outcome(lenient)) == ("StaleError", b"v")


def test_a_start_with_another_identity_ends_the_reads(needletail, upstream, replica, tmp_path):
    (tmp_path / "password").write_text("secret")
    with needletail.LocalStore(replica.data, None) as store:
        replica.stop()
        upstream.kill()
        assert outcome(store) == b"v"
        assert replica.start(SHARED, "--replica-user=other", f"--replica-password-file={tmp_path}/password").wait_until_started()
        assert outcome(store) == "UnavailableError"


def test_a_restart_without_the_upstream_is_stale(needletail, upstream, replica):
    """The start without --local-reads ends the reads, and discards the confirmation that a restart would keep."""
    with needletail.LocalStore(replica.data, 3600) as strict, needletail.LocalStore(replica.data, None) as lenient:
        replica.stop()
        upstream.kill()
        assert replica.start().wait_until_started()
        assert outcome(strict) == outcome(lenient) == "UnavailableError"
        replica.stop()
        replica.start(SHARED)
        assert becomes(strict, "StaleError") and outcome(lenient) == b"v"


def test_denial(needletail, upstream, replica):
    with needletail.LocalStore(replica.data, None) as store:
        root, _ = enable_users(upstream.port)
        assert becomes(store, "UnavailableError")
        root.do("kv/put", key=b"k", value=b"written while denied")
        assert b"written while denied" not in (replica.data / "member/db").read_bytes()
        root.do("auth/disable")
        assert becomes(store, b"written while denied")


def test_a_directory_that_is_created_again(needletail, upstream, replica):
    with needletail.LocalStore(replica.data, None) as store:
        replica.kill()
        shutil.rmtree(replica.data)
        put(upstream, b"k", b"second")
        replica.start(SHARED).ready()
        assert becomes(store, b"second")


STOPS_IN_A_TRANSACTION = """
import ctypes, os, signal, sys
library, db, txn = ctypes.CDLL(sys.argv[1]), ctypes.c_void_p(), ctypes.c_void_p()
assert library.nt_local_open(os.fsencode(sys.argv[2]), 0, ctypes.byref(db)) == 0
assert library.nt_local_begin(db, ctypes.c_int64(0), ctypes.byref(txn)) == 0
signal.raise_signal(signal.SIGSTOP)
"""


def test_a_reader_holds_its_pin_until_it_dies(replica):
    name = "needletail_readers_holding_back"
    with subprocess.Popen([sys.executable, "-c", STOPS_IN_A_TRANSACTION, f"{LIBRARY}/libneedletail.so.0", replica.data]) as reader:
        try:
            assert os.WIFSTOPPED(os.waitpid(reader.pid, os.WUNTRACED)[1])
            put(replica, b"k", b"second")
            assert eventually(lambda: metric(replica.url, name) == 1)
        finally:
            reader.kill()
    assert eventually(lambda: metric(replica.url, name) == 0)


READS_AS_NOBODY = """
import needletail, os, sys
os.setgroups([int(group) for group in sys.argv[2:]])
os.setgid(65534)
os.setuid(65534)
try:
    print(needletail.LocalStore(sys.argv[1], None).get(b"k").value.decode())
except needletail.Error as error:
    print("EACCES" if "(errno 13)" in str(error) else error)
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_another_user(needletail, launcher, upstream):
    # The directories of pytest admit no other user.
    parent = Path(launcher.cleanup.enter_context(tempfile.TemporaryDirectory()))
    parent.chmod(0o711)
    data, group = parent / "data", "54321"
    replica = replica_of(launcher, upstream.port)
    replica.settings["data-dir"] = str(data)

    def read(*groups):
        return subprocess.check_output([sys.executable, "-c", READS_AS_NOBODY, data, *groups], text=True).strip()

    def modes():
        return {path.name: mode for path in [data, *data.rglob("*")] if (mode := path.stat().st_mode & 0o777) & 0o077}

    for flags in [(SHARED,), ()]:
        replica.start(SHARED, f"--local-reads-group={group}").ready()
        assert modes() == {"data": 0o710, "member": 0o710, "db": 0o640, "db-shm": 0o660}
        assert (read(group), read()) == ("v", "EACCES")
        (data / "member/db-shm").chmod(0o640)
        assert read(group) == "EACCES"
        replica.kill()
        replica.start(*flags).ready()
        assert (modes(), read(group)) == ({}, "EACCES")
        assert "other users have access" not in replica.output()
        replica.kill()


class Workload:
    """Changes the upstream at random, and records its Range at every revision. One thread uses it at a time."""

    def __init__(self, upstream, rng):
        self.caller, self.rng = Caller(upstream.port), rng
        self.caller.do("lease/grant", ID=7, TTL=86400)
        self.revision, self.states, self.acknowledged = 0, {}, []
        self.record()

    def record(self):
        """A write through the replica that timed out can add a revision at any time."""
        latest = int(self.caller.do("kv/range", key=b"own")["header"]["revision"])
        self.acknowledged.append((time.monotonic(), latest))
        for revision in range(self.revision + 1, latest + 1):
            self.states[revision] = hash(tuple(
                (*(base64.b64decode(pair.get(name, "")) for name in ("key", "value")),
                 *(int(pair.get(name, 0)) for name in ("create_revision", "mod_revision", "version", "lease")))
                for pair in self.caller.do("kv/range", key=b"\0", range_end=b"\0", revision=revision).get("kvs", [])))
        self.revision = latest

    def write(self):
        rng, keys = self.rng, [b"key %02d" % number for number in self.rng.sample(range(40), 3)]
        puts = [{"request_put": {"key": key, "value": rng.randbytes(rng.choice((0, 9, 200, 5000))), "lease": rng.choice((0, 7))}}
                for key in keys[:rng.randint(1, 3)]]
        deletion = [{"request_delete_range": {"key": keys[0], "range_end": keys[0][:-1] + b":"}}]
        self.caller.do("kv/txn", success=deletion if rng.random() < 0.1 else puts)
        self.record()

    def compact(self):
        """Also removes the revision after any that a replica had before this call."""
        target = self.revision + 3
        while self.revision < target:
            self.write()
        self.caller.do("kv/compaction", revision=self.revision)

    def revision_before(self, moment):
        index = bisect.bisect_left(self.acknowledged, (moment,))
        return self.acknowledged[index - 1][1] if index else 0


def read_snapshots(needletail, directory, workload, done):
    """Checks the bound on staleness and that revisions never decrease. Returns each revision with a hash of its keys."""
    seen, last = set(), 0
    with needletail.LocalStore(directory, max_staleness=2) as store:
        while not done.wait(0.001):
            required = workload.revision_before(time.monotonic() - 2)
            with contextlib.suppress(needletail.StaleError, needletail.UnavailableError):
                revision, pairs = store.range(b"\0", b"\0")
                assert revision >= max(last, required)
                seen.add((last := revision, hash(tuple(map(tuple, pairs)))))
    return seen


class Storm:
    """A replica of etcd under continuous writes, and its faults."""

    def __init__(self, launcher, rng):
        self.rng, self.lock, self.done = rng, threading.Lock(), threading.Event()
        upstream = launcher.node("upstream").start(*FAST_ELECTIONS, program=etcd()).ready()
        self.workload, self.link = Workload(upstream, random.Random(rng.random())), Relay(upstream.port)
        launcher.cleanup.callback(self.link.close)
        self.replica = replica_of(launcher, self.link.port).start(SHARED).ready()

    def write(self):
        while not self.done.wait(0.005):
            with self.lock:
                self.workload.write()

    def compact(self):
        with self.lock:
            self.workload.compact()

    def kill(self):
        """Sometimes the start is killed too, or is followed by a base copy."""
        self.replica.kill()
        if self.rng.random() < 0.3:
            self.compact()
        if self.rng.random() < 0.3:
            self.replica.start(SHARED)
            time.sleep(self.rng.uniform(0, 0.2))
            self.replica.kill()
        self.replica.start(SHARED).ready()

    def pause(self, store):
        self.replica.send_signal(signal.SIGSTOP)
        assert becomes(store, "StaleError")
        self.replica.send_signal(signal.SIGCONT)

    def cut(self, store):
        """Ends with a base copy in a replica that serves."""
        copies = metric(self.replica.url, "needletail_replica_copies_total")
        self.link.cut(True)
        assert becomes(store, "StaleError")
        self.compact()
        self.link.cut(False)
        assert eventually(lambda: metric(self.replica.url, "needletail_replica_copies_total") > copies)

    def check_own_write(self, store):
        def attempt():
            with self.lock:
                header = Caller(self.replica.port).ask("kv/put", key=b"own", value=b"").get("header")
                found = header and store.get(b"own")
                self.workload.record()
            assert not header or found.mod_revision == int(header["revision"])
            return header

        assert eventually(attempt)


@pytest.mark.parametrize("kills", [4, pytest.param(100, marks=[pytest.mark.soak, pytest.mark.timeout(2400)])])
def test_snapshots_equal_the_upstream(needletail, launcher, kills):
    seed = int(os.environ.get("NEEDLETAIL_SEED", 1))
    print(f"NEEDLETAIL_SEED={seed}")
    storm = Storm(launcher, random.Random(seed))
    data = storm.replica.data
    with needletail.LocalStore(data, 2) as strict, needletail.LocalStore(data, None) as lenient, ThreadPoolExecutor() as pool:
        writer, reader = pool.submit(storm.write), pool.submit(read_snapshots, needletail, data, storm.workload, storm.done)
        try:
            for number in range(kills):
                for fault in [lambda _: storm.kill(), *{1: [storm.pause], 2: [storm.cut]}.get(number % 20, [])]:
                    fault(strict)
                    storm.check_own_write(lenient)
                    time.sleep(storm.rng.uniform(0, 0.3))
        finally:
            storm.done.set()
        writer.result()
        storm.workload.record()
        seen = reader.result()
    print(f"{len(seen)} snapshots of {len(storm.workload.states)} revisions")
    assert seen and [revision for revision, state in seen if storm.workload.states[revision] != state] == []
