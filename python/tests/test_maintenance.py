"""shrink(), and how it and copy() are interrupted."""

import errno
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import needletail
import pytest
from needletail import Environment, _copy, _interruptible
from test_processes import run_in_child

VALUE = bytes(range(250)) * 4


@pytest.fixture
def bloated(tmp_path: Path) -> Iterator[Environment]:
    """The live entries lie at the end of the file."""
    with needletail.open(tmp_path / "db", subdir=False, sync=False) as env:
        for prefix, count in [(b"dead", 12_000), (b"live", 1000)]:
            with env.begin(write=True) as txn:
                txn.cursor().putmulti(((b"%s %05d" % (prefix, number), VALUE) for number in range(count)), append=True)
        with env.begin(write=True) as txn:
            txn.delete_range(prefix=b"dead")
        yield env


def check_entries(path: str) -> None:
    with needletail.open(path, subdir=False, readonly=True) as env, env.begin() as txn:
        assert [value for _, value in txn.items()] == [VALUE] * 1000


def test_shrink_returns_the_bytes_that_it_has_freed(bloated: Environment) -> None:
    before = os.path.getsize(bloated.path())
    with needletail.open(bloated.path(), subdir=False, readonly=True) as reader:
        assert bloated.shrink() == before - os.path.getsize(bloated.path()) > before // 2
        assert (bloated.shrink(), reader.begin().get(b"live 00999")) == (0, VALUE)
    check_entries(bloated.path())


def test_a_view_keeps_the_file_from_shrinking(bloated: Environment) -> None:
    with bloated.begin(buffers=True) as txn:
        view = txn.get(b"live 00999")
    with pytest.raises(needletail.LockError, match="read transaction"):
        bloated.shrink()
    assert view == VALUE
    del view
    assert bloated.shrink() > 0


def test_shrink_needs_the_turn_of_a_writer(bloated: Environment) -> None:
    with bloated.begin(write=True), pytest.raises(needletail.LockError, match="already has a write transaction"):
        bloated.shrink()
    with needletail.open(bloated.path(), subdir=False, readonly=True) as reader, pytest.raises(needletail.ReadonlyError):
        reader.shrink()
    bloated.close()
    with pytest.raises(needletail.Error, match="closed"):
        bloated.shrink()


def test_a_forked_child_shrinks_the_file(bloated: Environment) -> None:
    before = os.path.getsize(bloated.path())
    run_in_child(bloated.shrink)
    assert os.path.getsize(bloated.path()) < before and bloated.begin().get(b"live 00999") == VALUE


def test_the_calls_work_without_another_thread(bloated: Environment, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def start(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", start)
    assert bloated.shrink() > 0
    bloated.copy(tmp_path / "copy")
    check_entries(str(tmp_path / "copy"))


@pytest.mark.parametrize("closes", [False, True])
@pytest.mark.parametrize("method", ["shrink", "copy"])
def test_a_signal_handler_stops_the_call(
    bloated: Environment, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: str, closes: bool
) -> None:
    run, path, before, errors = _interruptible.run_interruptibly, bloated.path(), os.path.getsize(bloated.path()), []

    def handler(*_: object) -> None:
        assert bloated.begin().get(b"live 00000") == VALUE
        if closes:
            bloated.close()
        raise KeyboardInterrupt

    def run_after_signal(call: Callable[[bytearray], Any]) -> None:
        def delayed(cancelled: bytearray) -> None:
            os.kill(os.getpid(), signal.SIGUSR1)
            while not cancelled[0]:
                os.sched_yield()
            with pytest.raises(needletail.Error) as error:
                call(cancelled)
            errors.append(error.value)
            stopped.set()

        run(delayed)

    stopped, previous = threading.Event(), signal.signal(signal.SIGUSR1, handler)
    for module in (_interruptible, _copy):
        monkeypatch.setattr(module, "run_interruptibly", run_after_signal)
    try:
        with pytest.raises(KeyboardInterrupt):
            bloated.shrink() if method == "shrink" else bloated.copy(tmp_path / "copy")
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert stopped.wait(60) and (closes or errors[0].code == errno.ECANCELED)
    assert (os.path.getsize(path), sorted(os.listdir(tmp_path))) == (before, ["db", "db-shm"])
    check_entries(path)


def test_an_exit_function_may_copy_and_shrink(bloated: Environment, tmp_path: Path) -> None:
    code = """import atexit, needletail, sys
env = needletail.open(sys.argv[1], subdir=False)
atexit.register(lambda: print(env.copy(sys.argv[2]), env.shrink() > 0))"""
    assert subprocess.check_output([sys.executable, "-c", code, bloated.path(), tmp_path / "copy"]) == b"None True\n"
    check_entries(str(tmp_path / "copy"))
