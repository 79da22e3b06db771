"""Processes of the previous release and of this one share a database and take turns. `make test-mixed-python` runs these tests.

NEEDLETAIL_SEED selects the edits and the steps, and NEEDLETAIL_KILLS sets the number of kills under load.
"""

import contextlib
import os
import random
import subprocess
import time

import pytest
from ledger import acknowledged
from releases import BUILDS, CURRENT, PREVIOUS, Process

pytestmark = pytest.mark.mixed
BOTH = (PREVIOUS, CURRENT)
each_syncer = pytest.mark.parametrize("writing, syncing, sync", [(*pair, sync) for pair in (BOTH, BOTH[::-1]) for sync in (True, False)])


class Database:
    """Runs processes one step at a time, and compares the database with a model of its commits."""

    def __init__(self, path, chance, stack):
        self.path, self.chance, self.stack = path, chance, stack
        # The IDs of the commits. A kill of the last writer may undo all but the first `durable` of them.
        self.history, self.durable = [], 0
        self.last_writer, self.may_roll_back = None, False

    def open(self, release, **options):
        return self.stack.enter_context(Process(release, "ledger", self.path, **options))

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
        for release in BOTH:
            subprocess.run([BUILDS[release] / "needletail", "db", "check", self.path / "data.ntdb"], check=True)


ENDINGS = [Database.close, Database.exit, Database.kill, Database.kill_in_transaction]


@pytest.fixture
def database(tmp_path):
    """After the test, the remaining processes are killed, and both releases check the file."""
    seed = int(os.environ.get("NEEDLETAIL_SEED", "1"))
    print(f"NEEDLETAIL_SEED={seed}")
    with contextlib.ExitStack() as stack:
        database = Database(tmp_path / "db", random.Random(seed), stack)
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
def test_sync_covers_a_commit_before_an_open_transaction_of_the_other_release(database, writing, syncing, sync):
    writer, syncer = database.open(writing, sync=False), database.open(syncing, sync=sync)
    database.commit(writer)
    database.begin(writer)
    database.sync(syncer)
    database.kill(writer)
    database.commit(syncer)


@pytest.mark.parametrize("aborts", [False, True])
def test_old_release_continues_from_a_checkpoint_during_a_transaction(database, aborts):
    writer, old = database.open(CURRENT, sync=False), database.open(PREVIOUS)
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


@pytest.mark.parametrize("one, other", [BOTH, BOTH[::-1]])
def test_both_releases_edit_the_same_duplicates(tmp_path, one, other):
    with Process(one, "ledger", tmp_path / "db") as first, Process(other, "ledger", tmp_path / "db") as second:
        first('[(txn := env.begin(env.open_db(b"tags", dupsort=True), write=True)).put(b"k", b"3"), txn.put(b"k", b"2"), txn.commit()]')
        second('[(txn := env.begin(env.open_db(b"tags"), write=True)).put(b"k", b"1"), txn.delete(b"k", b"2"), txn.commit()]')
        for process in (first, second):
            assert process('[value.decode() for _, value in env.begin(env.open_db(b"tags")).cursor()]') == ["1", "3"]
