"""Programs under seccomp filters that deny `mincore` and `cachestat`, as systemd's @system-service does."""

import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import needletail
import pytest

SECCOMP = Path(__file__).resolve().parents[2] / "Tests/EndToEnd/harness/seccomp.py"
seccomp = SimpleNamespace(**runpy.run_path(str(SECCOMP)))
CONTAINER = seccomp.wrapper("allow", [])
COUNT = 30_000
PROLOGUE = f"""
import os, random, runpy, sys
install = runpy.run_path({str(SECCOMP)!r})["install"]
def connect():
    import needletail
    return needletail.open(sys.argv[1], map_size=1 << 30, sync=False)
def read(env):
    with env.begin() as txn:
        assert all(txn.get(key) == key * 25 for key in map(b"%08d".__mod__, random.Random(1).sample(range({COUNT}), 3000)))
        assert sum(value == key * 25 for key, value in txn.cursor()) == {COUNT}
def write(env):
    for _ in range(20):
        with env.begin(write=True) as txn:
            txn.put(b"00000000", b"00000000" * 25)
def work(env):
    with env:
        read(env)
        write(env)
"""

needs_strace = pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")


@pytest.fixture
def cold(tmp_path):
    with needletail.open(tmp_path, map_size=1 << 30) as env, env.begin(write=True) as txn:
        for key in map(b"%08d".__mod__, range(COUNT)):
            txn.put(key, key * 25, append=True)
    with (tmp_path / "data.ntdb").open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return tmp_path


def run(path, program, *wrapper):
    """Runs the program after the prologue, and returns its standard error."""
    # If a filter kills only the main thread, the exit status can be 0.
    command = [*wrapper, sys.executable, "-c", f"{PROLOGUE}{program}\nprint('done')", path]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert (done.returncode, done.stdout) == (0, "done\n"), done.stderr[-2000:]
    return done.stderr


def trace(path, program, *wrapper):
    return run(path, program, "strace", "-f", "-qq", *wrapper)


def optional_calls(calls):
    """The child that tries the calls asks about one byte, and has no file. Older versions of strace lack the name `cachestat`."""
    patterns = {"mincore": r"mincore\(\w+, \d{4}", "cachestat": r"(cachestat|syscall_0x1c3)\((0x)?\w{1,3},"}
    return {name for name, pattern in patterns.items() if re.search(pattern, calls)}


@pytest.mark.parametrize("action", ["kill-process", "kill-thread", "trap", "fail", "fake-success"])
def test_a_cold_reader_and_a_writer_survive_an_inherited_filter(cold, action):
    run(cold, "work(connect())", *seccomp.wrapper(action))


CONFINING = {
    "before the import": "install('kill-process'); work(connect())",
    "after the import": "import needletail; install('kill-process'); work(connect())",
    "after the open": "env = connect(); install('kill-process'); work(env)",
    "between two opens": "work(connect()); install('kill-process'); work(connect())",
    "with a ban on processes": f"import needletail; install('kill-process', {(*seccomp.OPTIONAL_CALLS, seccomp.CLONE)}); write(connect())",
    "in one thread": """
from concurrent.futures import ThreadPoolExecutor
env = connect()
write(env)
ThreadPoolExecutor().submit(lambda: (install('kill-process'), work(env))).result()""",
    "in a forked child": """
work(connect())
if not os.fork():
    install('kill-process')
    work(connect())
    os._exit(0)
assert os.wait()[1] == 0""",
}


@pytest.mark.parametrize("wrapper", [[], CONTAINER], ids=["host", "container"])
@pytest.mark.parametrize("how", CONFINING)
def test_a_program_survives_its_own_filter(cold, how, wrapper):
    run(cold, CONFINING[how], *wrapper)


@needs_strace
@pytest.mark.parametrize("denied", [None, "mincore", "cachestat"])
def test_the_calls_that_a_filter_allows_stay_in_use(cold, denied):
    # The calls depend on the kernel and the file system.
    unfiltered = optional_calls(trace(cold, "write(connect())")) - (set() if seccomp.has_cachestat() else {"cachestat"})
    wrapper = seccomp.wrapper("kill-process", [getattr(seccomp, denied.upper())] if denied else [])
    assert optional_calls(trace(cold, "write(connect())", *wrapper)) == unfiltered - {denied}


@needs_strace
def test_only_a_filter_causes_a_child_and_it_has_no_exit_signal_and_shares_nothing(cold):
    def children(*wrapper):
        clones = re.findall(r"clone3?\(.*?flags=([\w|]+)", trace(cold, "write(connect())", *wrapper))
        return [flags for flags in clones if "CLONE_THREAD" not in flags]

    assert children() == ["0"] * seccomp.is_filtered()
    assert children(*CONTAINER) == ["0"]


@pytest.mark.parametrize("action", ["kill-process", "trap"])
def test_the_program_does_not_notice_the_child(cold, action):
    run(cold, f"""
import ctypes, resource, signal
os.chdir(sys.argv[1])
resource.setrlimit(resource.RLIMIT_CORE, (resource.getrlimit(resource.RLIMIT_CORE)[1],) * 2)
# A handler writes to the pipe, even if it runs in the child.
events, handlers = os.pipe2(os.O_NONBLOCK)
signal.set_wakeup_fd(handlers)
for number in signal.SIGSYS, signal.SIGCHLD:
    signal.signal(number, lambda *_: None)
at_fork = ctypes.CFUNCTYPE(None)(lambda: os.write(handlers, b"fork"))
assert ctypes.CDLL(None).__register_atfork(at_fork, None, None, None) == 0
mask = signal.pthread_sigmask(signal.SIG_BLOCK, [])
install({action!r})
work(connect())
os.write(handlers, b"none")
assert os.read(events, 100) == b"none" and signal.pthread_sigmask(signal.SIG_BLOCK, []) == mask
assert not any(name.startswith("core") for name in os.listdir())
try:
    ALL_CHILDREN = 0x40000000
    sys.exit(f"a child remains: {{os.waitpid(-1, os.WNOHANG | ALL_CHILDREN)}}")
except ChildProcessError:
    pass""")


@pytest.mark.parametrize("action, setting", [("fail", "1"), ("fake-success", "1"), ("kill-process", "0")])
def test_without_a_child_the_engine_does_without_the_calls(cold, action, setting):
    no_child = ["env", f"NEEDLETAIL_SECCOMP_PROBE={setting}", *seccomp.wrapper(action, [seccomp.CLONE])]
    run(cold, "write(connect())", *seccomp.wrapper("kill-process"), *no_child)
