"""Environments follow their path when a job publishes a rebuilt file."""

import contextlib
import os
import shutil
import tempfile
import threading
import time
import warnings
from pathlib import Path

import needletail
import pytest
from platforms import READER, finish, isolated, start
from test_sharing import put

LIVE, NEW = Path("live/data.ntdb"), Path("new/data.ntdb")
SCENARIOS = {}


def build(directory, edition):
    with needletail.open(directory) as env, env.begin(write=True) as txn:
        txn.put(b"edition", edition, db=env.open_db(b"named", txn))
        txn.cursor().putmulti([(b"edition", edition), *((b"%06d" % number, bytes(100)) for number in range(3000))])


def edition(env):
    with env.begin() as txn:
        return txn.get(b"edition")


def eventually(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def as_job(*steps):
    """In another process, which has the user that built the files."""
    def work():
        os.seteuid(os.getuid())
        warnings.simplefilter("ignore")
        for step in steps:
            step()

    isolated(work)


def rename():
    NEW.rename(LIVE)


def open_once():
    with contextlib.suppress(needletail.InvalidError):
        needletail.open("live", readonly=True).close()


def move_all():
    for file in sorted(Path("new").iterdir()):
        file.rename("live" / file.relative_to("new"))


def switch_link():
    os.symlink("new", "link")
    os.rename("link", "live")


def swap_directory():
    os.rename("old", "previous")
    os.rename("new", "old")


def cut_off():
    os.truncate(NEW, 100_000)


def scenario(*variants):
    """Registers a test, which runs in a directory where the link `live` leads to the old edition, beside `new`."""
    def register(function):
        for variant in variants or [()]:
            name = "-".join([function.__name__, *(getattr(part, "__name__", str(part)) for part in variant)])
            SCENARIOS[name] = function, variant
        return function

    return register


@scenario((rename, open_once), (rename,), (move_all, open_once), (switch_link,), (swap_directory,))
def a_reader_follows(*steps):
    env = needletail.open("live", readonly=True)
    named, earlier = env.open_db(b"named"), env.begin()
    as_job(*steps)
    eventually(lambda: edition(env) == b"new")
    assert (env.begin(named).get(b"edition"), earlier.get(b"edition", db=named)) == (b"new", b"old")
    earlier.abort()
    # Closing the old file has not taken the reader away from the new one's writers.
    as_job(lambda: put(needletail.open("live"), b"edition", b"edited"))
    assert edition(env) == b"edited"


def become_another_user():
    if os.geteuid() != 0:
        pytest.skip("needs root")
    os.seteuid(READER)


def open_as_another_user():
    become_another_user()
    with pytest.warns(RuntimeWarning, match="-shm") as warned:
        env = needletail.open("live", readonly=True)
    assert [warning.filename for warning in warned] == [__file__]
    return env


@scenario()
def a_reader_of_another_user_follows():
    env = open_as_another_user()
    as_job(rename, open_once)
    with pytest.warns(RuntimeWarning, match="-shm"):
        eventually(lambda: edition(env) == b"new")


@scenario()
def a_blocked_writer_names_the_reader_of_another_user():
    def write():
        with pytest.raises(needletail.LockError, match="-shm.* write permission"):
            put(needletail.open("live"), b"key", b"")

    with open_as_another_user():
        as_job(write)


def keeps_the_old_edition(env):
    """Returns once the environment has warned."""
    with warnings.catch_warnings(record=True, action="always") as warned:
        eventually(lambda: edition(env) != b"old" or warned)
        assert edition(env) == b"old"
    assert [(warning.category, warning.filename) for warning in warned] == [(RuntimeWarning, __file__)]


@scenario((cut_off, rename, open_once), (LIVE.unlink,))
def a_reader_keeps_its_file_until_another_opens(*steps):
    env = needletail.open("live", readonly=True)
    as_job(*steps)
    keeps_the_old_edition(env)
    as_job(lambda: shutil.rmtree("new"), lambda: build("new", b"repaired"), rename)
    eventually(lambda: edition(env) == b"repaired")


@scenario()
def a_reader_keeps_its_file_until_it_may_read_the_new_one():
    Path("live/data.ntdb-shm").chmod(0o666)
    become_another_user()
    env = needletail.open("live", readonly=True)
    as_job(lambda: NEW.chmod(0o600), rename, open_once)
    keeps_the_old_edition(env)
    as_job(lambda: [file.chmod(0o666) for file in sorted(Path("live").iterdir(), reverse=True)])
    eventually(lambda: edition(env) == b"new")


@scenario()
def a_warning_that_is_an_error_fails_one_begin():
    env = needletail.open("live", readonly=True)
    as_job(cut_off, rename)
    with pytest.raises(RuntimeWarning, match="old file"):
        eventually(lambda: edition(env) != b"old")
    assert (env.info()["num_readers"], edition(env)) == (0, b"old")


@scenario()
def threads_read_throughout():
    def read():
        eventually(lambda: edition(env) == b"new")
        seen.append(edition(env))

    env, seen = needletail.open("live", readonly=True), []
    as_job(rename)
    threads = [threading.Thread(target=read) for _ in range(8)]
    for step in (threading.Thread.start, threading.Thread.join):
        for thread in threads:
            step(thread)
    assert seen == [b"new"] * 8


@scenario()
def without_a_lock_a_reader_keeps_its_file():
    unlocked, witness = needletail.open("live", readonly=True, lock=False), needletail.open("live", readonly=True)
    as_job(rename, open_once)
    eventually(lambda: edition(witness) == b"new")
    assert edition(unlocked) == b"old"


@scenario((rename,), (switch_link,), (swap_directory,))
def a_commit_to_the_old_file_raises_and_the_next_one_moves(step):
    env = needletail.open("live")
    with pytest.raises(needletail.Error, match="replaced or deleted"), env.begin(write=True) as txn:
        txn.put(b"lost", b"")
        as_job(step)
    put(env, b"kept", b"")
    env.close()
    assert needletail.open("live").begin().get_many([b"edition", b"lost", b"kept"]) == [b"new", None, b""]


@scenario()
def a_sync_of_the_old_file_raises():
    env = needletail.open("live", sync=False)
    put(env, b"lost", b"")
    as_job(rename)
    with pytest.raises(needletail.Error, match="replaced or deleted"):
        env.sync()


@scenario()
def a_sync_raises_once_for_commits_to_a_file_that_the_environment_has_left():
    env = needletail.open("live", sync=False)
    put(env, b"lost", b"")
    as_job(rename)
    eventually(lambda: edition(env) == b"new")
    put(env, b"kept", b"")
    with pytest.raises(needletail.Error, match="replaced or deleted"):
        env.sync()
    env.sync()


def empty():
    os.truncate(NEW, 0)


@scenario((cut_off, rename), (empty, rename), (LIVE.unlink,))
def a_write_raises_and_changes_nothing_while_no_file_opens(*steps):
    def write():
        with pytest.raises(needletail.Error, match="deleted, or replaced by a file that does not open"):
            env.begin(write=True)
        assert edition(env) == b"old"

    env = needletail.open("live")
    as_job(*steps)
    before = LIVE.exists() and LIVE.read_bytes()
    warnings.simplefilter("ignore")
    isolated(write)
    write()
    assert (LIVE.exists() and LIVE.read_bytes()) == before


@scenario((b"new", rename), (b"new", switch_link), (b"old", cut_off, rename), (b"old", LIVE.unlink))
def a_forked_child_starts_with_the_file_that_opens(expected, *steps):
    def read():
        assert edition(env) == expected

    env = needletail.open("live", readonly=True)
    as_job(*steps)
    warnings.simplefilter("ignore")
    isolated(read)


@scenario()
def a_forked_child_resumes_its_transaction_and_then_follows():
    def read():
        assert txn.get(b"edition") == b"old"
        eventually(lambda: edition(txn.env) == b"new")
        assert txn.get(b"edition") == b"old"

    txn = needletail.open("live", readonly=True).begin()
    as_job(swap_directory)
    isolated(read)


def run_scenario(directory, function, variant):
    os.umask(0o022)
    os.mkdir(directory)
    os.chdir(directory)
    build("old", b"old")
    build("new", b"new")
    os.symlink("old", "live")
    warnings.simplefilter("error")
    function(*variant)


@pytest.fixture(scope="module")
def children(request):
    """The selected scenarios run at once, because most of them wait for the check of each second."""
    names = [item.callspec.params["name"] for item in request.session.items if item.module is request.module]
    # Another user cannot enter pytest's directories.
    with tempfile.TemporaryDirectory() as root:
        os.chmod(root, 0o755)
        yield {name: start(run_scenario, f"{root}/{name}", *SCENARIOS[name]) for name in names}


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario(children, name):
    finish(children[name])
