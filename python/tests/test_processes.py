"""Environments in forked and spawned workers."""

import multiprocessing
import os
import pickle
import shutil
import threading

import needletail
import pytest


def run_in_child(function, *arguments, method="fork"):
    child = multiprocessing.get_context(method).Process(target=function, args=arguments)
    child.start()
    child.join(60)
    child.kill()
    assert child.exitcode == 0


def read_everything(env, named, records):
    with env.begin() as txn:
        assert dict(txn.cursor()) == records
        assert txn.get(b"key", db=named) == b"value"
    with pytest.raises(needletail.ReadonlyError):
        env.begin(write=True)
    env.close()


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_a_worker_reopens(reader, records, method):
    named, txn = reader.open_db(b"named"), reader.begin()
    assert txn.get(b"key", db=named) == b"value"
    run_in_child(read_everything, reader, named, records, method=method)
    assert dict(txn.cursor()) == records


def follow_the_writer(env, named, pipe):
    first = env.begin(named)
    for value in (b"1", b"2"):
        pipe.send("ready")
        pipe.recv()
        assert env.begin(named).get(b"key") == value
    assert first.get(b"key") == b"value"


@pytest.mark.parametrize(("method", "lock"), [("fork", True), ("spawn", True), ("forkserver", True), ("fork", False), ("spawn", False)])
def test_a_worker_follows_the_writer_of_its_parent(env, method, lock):
    path, context = env.path(), multiprocessing.get_context(method)
    env.close()
    pipe, other_end = context.Pipe()
    with needletail.open(path, lock=lock) as writer:
        named = writer.open_db(b"named")
        worker = context.Process(target=follow_the_writer, args=[writer, named, other_end], daemon=True)
        worker.start()
        other_end.close()
        for value in (b"1", b"2"):
            pipe.recv()
            with writer.begin(named, write=True) as txn:
                txn.put(b"key", value)
            pipe.send("committed")
        worker.join(60)
    assert worker.exitcode == 0


@pytest.mark.parametrize("lock", [True, False])
def test_workers_use_an_inherited_transaction_and_its_cursors(env, records, lock):
    path, keys = env.path(), sorted(records)
    env.close()
    with needletail.open(path, readonly=True, lock=lock) as reader:
        named, txn = reader.open_db(b"named"), reader.begin()
        fresh, unused, moved = txn.cursor(), txn.cursor(), txn.cursor()
        assert moved.set_key(keys[5]) and txn.get(b"key", db=named) == b"value"

        def work(depth):
            assert moved.key() == keys[5] and txn.get(b"key", db=named) == b"value"
            if depth:
                run_in_child(work, depth - 1)
            assert list(moved.iternext(values=False)) == keys[5:] and dict(fresh) == records
            unused.close()
            txn.abort()
            with pytest.raises(needletail.Error, match="ended"):
                fresh.first()

        run_in_child(work, 1)
        assert moved.key() == keys[5]


def test_an_inherited_snapshot_outlives_the_parents_transaction(env, records):
    txn, (pipe, other_end) = env.begin(), multiprocessing.Pipe()

    def work():
        other_end.send(txn.id())
        other_end.recv()
        assert dict(txn.cursor()) == records

    child = multiprocessing.get_context("fork").Process(target=work, daemon=True)
    child.start()
    assert pipe.poll(60) and pipe.recv() == txn.id()
    txn.abort()
    for filler in (b"x", b"y", b"z"):
        with env.begin(write=True) as writer:
            writer.cursor().putmulti((key, filler * 100) for key in records)
    pipe.send("overwritten")
    child.join(60)
    assert child.exitcode == 0


def store(path, value):
    with needletail.open(path, mode=0o700) as env, env.begin(write=True) as txn:
        txn.put(b"key", value)


def replace_directory(path, value):
    store(path.with_name("new"), value)
    shutil.rmtree(path)
    path.with_name("new").rename(path)


def descriptors_in(directory):
    return [int(name) for name in os.listdir("/proc/self/fd") if os.path.realpath(f"/proc/self/fd/{name}").startswith(str(directory))]


every_open = pytest.mark.parametrize("options", [{}, {"readonly": True}, {"readonly": True, "lock": False}], ids=str)


@every_open
@pytest.mark.parametrize("parent_closes", [False, True])
def test_workers_read_the_parents_file_after_its_directory_is_replaced(tmp_path, options, parent_closes):
    def work(depth):
        assert may_start.wait(60)
        if depth:
            run_in_child(work, 0)
        assert txn.get(b"key") == b"old"
        if depth:
            run_in_child(work, 0)
        # The others soon move to the new file.
        assert env.begin().get(b"key") == b"old" or options.get("lock", True)

    store(tmp_path / "db", b"old")
    env, context = needletail.open(tmp_path / "db", **options), multiprocessing.get_context("fork")
    txn, may_start = env.begin(), context.Event()
    replace_directory(tmp_path / "db", b"new")
    (child := context.Process(target=work, args=[1])).start()
    if parent_closes:
        env.close()
    may_start.set()
    child.join(60)
    child.kill()
    env.close()
    assert child.exitcode == 0
    assert needletail.open(tmp_path / "db").begin().get(b"key") == b"new"


@every_open
@pytest.mark.parametrize("reads", [False, True])
def test_a_worker_needs_no_more_descriptors_than_its_parent(tmp_path, options, reads):
    def work():
        if reads:
            assert env.begin().get(b"key") == b"value"
        assert len(descriptors_in(tmp_path)) == count
        env.close()
        assert not descriptors_in(tmp_path)

    store(tmp_path / "db", b"value")
    with needletail.open(tmp_path / "db", **options) as env:
        count = len(descriptors_in(tmp_path))
        run_in_child(work)


def test_a_worker_follows_a_replaced_file_as_its_parent_does(tmp_path):
    def work():
        assert env.begin().get(b"key") == b"new"

    for name in ("db", "new"):
        store(tmp_path / name, name.encode())
    env = needletail.open(tmp_path / "db", readonly=True)
    os.rename(tmp_path / "new/data.ntdb", tmp_path / "db/data.ntdb")
    needletail.open(tmp_path / "db").close()
    run_in_child(work)
    work()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@every_open
def test_a_worker_that_changes_its_user_has_locks_of_its_own(tmp_path, options):
    def work():
        os.setuid(65534)
        if not env.readonly:
            with env.begin(write=True) as txn:
                txn.put(b"child", b"")
        with env.begin() as txn:
            other_end.send("reading")
            other_end.recv()
            assert txn.get(b"key") == b"old"

    store(tmp_path / "db", b"old")
    # The directory and the -shm file stay inaccessible. On overlayfs, the file itself must be readable.
    os.chmod(tmp_path / "db/data.ntdb", 0o644)
    env, (pipe, other_end) = needletail.open(tmp_path / "db", **options), multiprocessing.Pipe()
    (child := multiprocessing.get_context("fork").Process(target=work, daemon=True)).start()
    other_end.close()
    pipe.recv()
    env.close()
    if options.get("lock", True):
        for value in (b"x", b"y", b"z"):
            store(tmp_path / "db", value)
    else:
        with pytest.raises(needletail.LockError):
            store(tmp_path / "db", b"x")
    pipe.send("written")
    child.join(60)
    assert child.exitcode == 0


def test_an_inherited_transaction_never_reads_another_file(tmp_path):
    def work():
        # As a daemon does, reuse the numbers of the inherited descriptors.
        numbers = descriptors_in(tmp_path)
        for number in numbers:
            os.dup2(os.open(os.devnull, os.O_RDONLY), number)
        with pytest.raises(needletail.Error, match="replaced"):
            txn.get(b"key")
        assert txn.env.begin().get(b"key") == b"new"
        assert {os.readlink(f"/proc/self/fd/{number}") for number in numbers} == {os.devnull}

    store(tmp_path / "db", b"old")
    txn = needletail.open(tmp_path / "db", readonly=True, lock=False).begin()
    replace_directory(tmp_path / "db", b"new")
    run_in_child(work)


def test_outdated_inherited_objects_raise_and_do_not_affect_the_parent(env, records):
    snapshot = env.begin(buffers=True)
    with env.begin(write=True) as txn:
        txn.put(b"newer", b"")
    writer = env.begin(write=True)
    writer.put(b"new", b"")
    objects = [iter(writer.cursor()), snapshot.cursor(), snapshot.get(b"0001")]

    def work():
        for call in (writer.commit, lambda: snapshot.get(b"0001"), objects[0].__next__, objects[1].first):
            with pytest.raises(needletail.Error, match="fork"):
                call()
        writer.abort()
        snapshot.abort()
        objects.clear()
        env.close()

    run_in_child(work)
    writer.commit()
    assert objects[2] == records[b"0001"]
    assert env.begin().get(b"new") == b""


def test_fork_while_a_thread_reads(reader, records):
    named, txn, stop = reader.open_db(b"named"), reader.begin(), threading.Event()

    def read():
        while not stop.is_set():
            txn.get_many(list(records) * 20)

    def work():
        txn.abort()
        read_everything(reader, named, records)

    thread = threading.Thread(target=read)
    thread.start()
    try:
        for _ in range(10):
            run_in_child(work)
    finally:
        stop.set()
        thread.join()


@pytest.mark.parametrize("subdir", [False, True])
def test_a_pickle_has_the_absolute_path_and_is_read_only(tmp_path, monkeypatch, subdir):
    monkeypatch.chdir(tmp_path)
    with needletail.open("relative", subdir=subdir) as env:
        with env.begin(write=True) as txn:
            txn.put(b"key", b"value")
        monkeypatch.chdir(tmp_path.parent)
        pickled = pickle.dumps(env)
    with pickle.loads(pickled) as copy:
        assert copy.readonly and os.path.isabs(copy.path())
        assert copy.begin().get(b"key") == b"value"


def test_transactions_and_closed_environments_cannot_be_pickled(env):
    with pytest.raises(TypeError):
        pickle.dumps(env.begin())
    env.close()
    with pytest.raises(needletail.Error, match="closed"):
        pickle.dumps(env)
