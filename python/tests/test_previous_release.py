"""Processes of an earlier release and of this one share a database and take turns. `make test-mixed-python` runs these tests with
the previous release, and `make test-old-releases` with 0.4.0 to 0.6.0.

NEEDLETAIL_SEED selects the edits and the steps, and NEEDLETAIL_KILLS sets the number of kills under load.
"""

import contextlib
import os
import random
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from ledger import acknowledged
from releases import BUILDS, CURRENT, PREVIOUS, Process

pytestmark = pytest.mark.mixed
# Stands for the release that the fixture `old_version` names.
OLD = "old"
BOTH = (OLD, CURRENT)
SYNCERS = [(OLD, CURRENT, True), (OLD, CURRENT, False), (CURRENT, OLD, False)]
each_syncer = pytest.mark.parametrize("old_version, writing, syncing, sync", [
    *((PREVIOUS, *syncer) for syncer in [*SYNCERS, (CURRENT, OLD, True)]),
    *(pytest.param(version, *syncer, marks=pytest.mark.release) for version in ("0.6.0", "0.5.0") for syncer in [*SYNCERS, (CURRENT, OLD, True)]),
    # In 0.4.0, `sync()` does nothing unless the environment was opened with `sync=False`.
    *(pytest.param("0.4.0", *syncer, marks=pytest.mark.release) for syncer in SYNCERS),
])


class Database:
    """Runs processes one step at a time, and compares the database with a model of its commits."""

    def __init__(self, path, old_version, chance, stack):
        self.path, self.chance, self.stack = path, chance, stack
        self.versions = {OLD: old_version, CURRENT: CURRENT}
        # The IDs of the commits. A kill of the last writer may undo all but the first `durable` of them.
        self.history, self.durable = [], 0
        self.last_writer, self.may_roll_back = None, False

    def open(self, release, **options):
        return self.stack.enter_context(Process(self.versions[release], "ledger", self.path, **options))

    def seed(self):
        return self.chance.getrandbits(32)

    def verify(self, history):
        required = self.durable if self.may_roll_back else len(self.history)
        assert history == self.history[:max(required, len(history))]

    def commit(self, writer):
        new = writer(f"commit(env, {self.seed()})")
        assert new > max(self.history, default=0), "no ID may be reused, even that of an undone commit"
        *before, last = writer("latest(env)")
        assert last == new
        self.verify(before)
        if writer("env.flags()")["sync"]:
            self.durable = len(before) + 1
        elif writer is not self.last_writer:
            self.durable = len(before)
        self.history, self.last_writer, self.may_roll_back = [*before, new], writer, False

    def begin(self, writer):
        """Leaves a write transaction open that has changed most records."""
        writer(f"edit(txn := env.begin(write=True), {self.seed()}, count=300)")

    def sync(self, process):
        process("env.sync(True)")
        if not self.may_roll_back:
            self.durable = len(self.history)

    def exit(self, process):
        process.exit()

    def close(self, process):
        process("env.close()")
        process.exit()

    def kill(self, process):
        process.kill()
        self.may_roll_back |= process is self.last_writer

    def kill_in_transaction(self, writer):
        self.begin(writer)
        self.kill(writer)

    def write_and_close(self, release):
        writer = self.open(release)
        self.commit(writer)
        self.close(writer)

    def check(self):
        for version in self.versions.values():
            subprocess.run([BUILDS[version] / "needletail", "db", "check", self.path / "data.ntdb"], check=True)


ENDINGS = [Database.close, Database.exit, Database.kill, Database.kill_in_transaction]


@pytest.fixture(params=[PREVIOUS, *(pytest.param(version, marks=pytest.mark.release) for version in ("0.6.0", "0.5.0", "0.4.0"))])
def old_version(request):
    return request.param


@pytest.fixture
def database(tmp_path, old_version):
    """After the test, the remaining processes are killed, and both releases check the file."""
    seed = int(os.environ.get("NEEDLETAIL_SEED", "1"))
    print(f"NEEDLETAIL_SEED={seed}")
    with contextlib.ExitStack() as stack:
        database = Database(tmp_path / "db", old_version, random.Random(seed), stack)
        yield database
    database.check()


@pytest.mark.parametrize("one, other", [BOTH, BOTH[::-1]])
@pytest.mark.parametrize("end", ENDINGS)
def test_a_clean_close_hides_no_later_write_or_crash_of_the_other_release(database, one, other, end):
    """Each process is alone, so the database file carries all that the next one knows."""
    database.write_and_close(one)
    for commits, sync in ((0, True), (1, True), (2, False)):
        writer = database.open(other, sync=sync)
        for _ in range(commits):
            database.commit(writer)
        end(database, writer)
        database.write_and_close(one)


@each_syncer
def test_sync_covers_a_commit_of_the_other_release(database, writing, syncing, sync):
    writer, syncer = database.open(writing, sync=False), database.open(syncing, sync=sync)
    database.commit(writer)
    database.sync(syncer)
    database.kill(writer)
    database.commit(syncer)


@each_syncer
def test_sync_covers_a_commit_before_an_open_transaction_of_the_other_release(database, old_version, writing, syncing, sync):
    """With 0.4.0 on either side, the sync may wait for that transaction. If it returns earlier, the commit must be durable."""
    writer, syncer = database.open(writing, sync=False), database.open(syncing, sync=sync)
    database.commit(writer)
    database.begin(writer)
    with ThreadPoolExecutor(1) as pool, writer:
        call = pool.submit(database.sync, syncer)
        if old_version == "0.4.0" and wait([call], 0.3).not_done:
            writer("txn.abort()")
        call.result(120)
        database.kill(writer)
    database.commit(syncer)


@pytest.mark.parametrize("aborts", [False, True])
def test_old_release_continues_from_a_checkpoint_during_a_transaction(database, aborts):
    writer, old = database.open(CURRENT, sync=False), database.open(OLD)
    for _ in range(10):
        database.commit(writer)
    database.begin(writer)
    database.sync(writer)
    if aborts:
        writer("txn.abort()")
    else:
        database.kill(writer)
    # These reuse any page that the checkpoint wrongly lists as free.
    for _ in range(10):
        database.commit(old)


@pytest.mark.parametrize("creator", BOTH)
def test_snapshots_and_durable_commits_survive_turns_and_restarts(database, creator):
    chance = database.chance
    database.write_and_close(creator)
    writers = {(release, sync): database.open(release, sync=sync) for release in BOTH for sync in (True, False)}
    readers = [database.open(release, readonly=True) for release in BOTH]
    snapshots = {reader: reader("history(txn := env.begin())") for reader in readers}
    for _ in range(80):
        (release, sync), writer = chance.choice(list(writers.items()))
        for _ in range(chance.randrange(3)):
            database.commit(writer)
        if chance.random() < 0.15:
            database.sync(writers[chance.choice(BOTH), False])
        if chance.random() < 0.25:
            chance.choice(ENDINGS)(database, writer)
            writers[release, sync] = database.open(release, sync=sync)
        for reader in readers:
            assert reader("history(txn)") == snapshots[reader]
            database.verify(reader("latest(env)"))
            if chance.random() < 0.2:
                reader("txn.abort()")
                snapshots[reader] = reader("history(txn := env.begin())")


def test_kills_under_load_lose_no_durable_commit_and_tear_no_read(database, tmp_path):
    durable, unsynced = tmp_path / "durable", tmp_path / "unsynced"
    kinds = [("write_forever", durable, {}), ("write_forever", unsynced, {"sync": False}), ("read_forever", durable, {"readonly": True})]
    roles = [(release, *kind) for release in BOTH for kind in kinds]

    def start(release, loop, log, options):
        log.touch()
        process = database.open(release, **options)
        process.send(f"{loop}(env, {database.seed()}, {str(log)!r})")
        return process

    def await_commit(log):
        size, deadline = log.stat().st_size, time.monotonic() + 120
        while log.stat().st_size == size:
            assert time.monotonic() < deadline, f"the {log.name} writers make no progress"
            time.sleep(0.001)

    processes = [start(*role) for role in roles]
    for _ in range(int(os.environ.get("NEEDLETAIL_KILLS", "30"))):
        await_commit(database.chance.choice([durable, unsynced]))
        time.sleep(database.chance.uniform(0, 0.01))
        place = database.chance.randrange(len(roles))
        processes[place].kill()
        processes[place] = start(*roles[place])
    for process in processes:
        process.kill()

    ids = acknowledged(durable) + acknowledged(unsynced)
    assert len(ids) == len(set(ids))
    for release in BOTH:
        with database.open(release) as writer:
            assert writer(f"commit(env, {database.seed()})") > max(ids)
            assert set(acknowledged(durable)) <= set(writer("latest(env)"))


@pytest.mark.parametrize("one, other", [
    (PREVIOUS, CURRENT), (CURRENT, PREVIOUS),
    *(pytest.param(*pair, marks=pytest.mark.release) for pair in [("0.6.0", CURRENT), (CURRENT, "0.6.0")]),
])
def test_both_releases_edit_the_same_duplicates(tmp_path, one, other):
    with Process(one, "ledger", tmp_path / "db") as first, Process(other, "ledger", tmp_path / "db") as second:
        first('[(txn := env.begin(env.open_db(b"tags", dupsort=True), write=True)).put(b"k", b"3"), txn.put(b"k", b"2"), txn.commit()]')
        second('[(txn := env.begin(env.open_db(b"tags"), write=True)).put(b"k", b"1"), txn.delete(b"k", b"2"), txn.commit()]')
        for process in (first, second):
            assert process('[value.decode() for _, value in env.begin(env.open_db(b"tags")).cursor()]') == ["1", "3"]


@pytest.mark.release
def test_release_0_5_0_neither_misreads_nor_loses_duplicates(tmp_path):
    """docs/upgrading.md states each of these results."""
    (tmp_path / "copy").mkdir()
    with Process(CURRENT, "ledger", tmp_path / "db") as new, Process("0.5.0", "ledger", tmp_path / "db") as old:
        new('[(txn := env.begin(env.open_db(b"tags", dupsort=True), write=True)).put(b"k", b"1"), txn.put(b"k", b"2"), txn.commit()]')
        for call in ('env.open_db(b"tags", create=False)', f"env.copy({str(tmp_path / 'copy')!r})"):
            with pytest.raises(RuntimeError, match="does not exist"):
                old(call)
        assert (old('list(env.begin(plain := env.open_db(b"tags")).cursor())'), os.listdir(tmp_path / "copy")) == ([], [])
        with pytest.raises(RuntimeError, match="with dupsort and one without"):
            new('env.open_db(b"tags")')
        old("[(txn := env.begin(write=True)).drop(plain), txn.commit()]")
        assert new('[value.decode() for _, value in env.begin(env.open_db(b"tags")).cursor()]') == ["1", "2"]


@pytest.mark.release
@pytest.mark.parametrize("flag", ["integerkey", "integerdup"])
def test_release_0_6_0_neither_misreads_nor_loses_integers(tmp_path, flag):
    """docs/upgrading.md states each of these results."""
    (tmp_path / "copy").mkdir()
    read = '[value.decode() for _, value in env.begin(env.open_db(b"ids")).cursor()]'
    with Process(CURRENT, "ledger", tmp_path / "db") as new, Process("0.6.0", "ledger", tmp_path / "db") as old:
        new(f'[(txn := env.begin(env.open_db(b"ids", {flag}=True), write=True)).put(b"1234", b"5678"), txn.commit()]')
        assert old("env.dbs()") == [repr(b"ids\0k" if flag == "integerkey" else b"ids\0i")]
        for options, message in (("create=False", "does not exist"), (f"{flag}=True", "not supported")):
            with pytest.raises(RuntimeError, match=message):
                old(f'env.open_db(b"ids", {options})')
        old(f"env.copy({str(tmp_path / 'copy')!r})")
        with Process(CURRENT, "ledger", tmp_path / "copy") as copy:
            assert copy(read) == ["5678"]
        assert old('list(env.begin(plain := env.open_db(b"ids")).cursor())') == []
        with pytest.raises(RuntimeError, match=f"{flag} and one without"):
            new(read)
        old("[(txn := env.begin(write=True)).drop(plain), txn.commit()]")
        assert new(read) == ["5678"]
