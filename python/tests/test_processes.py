"""Environments in forked and spawned workers."""

import multiprocessing
import os
import pickle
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


def test_an_inherited_transaction_never_reads_another_file(tmp_path):
    for name in ("old", "new"):
        with needletail.open(tmp_path / name, subdir=False) as env, env.begin(write=True) as txn:
            txn.put(b"key", name.encode())
    txn = needletail.open(tmp_path / "old", subdir=False, readonly=True, lock=False).begin()
    os.rename(tmp_path / "new", tmp_path / "old")

    def work():
        with pytest.raises(needletail.Error, match="replaced"):
            txn.get(b"key")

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
