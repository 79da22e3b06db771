"""Processes that share a compressed database are killed at random moments, also while one of them trains a dictionary."""

import os
import random
import time

import needletail
import pytest
from test_compression import MIB, SEED, stored_share, texts
from test_turns import FORK, kill, start

# The database is cleared and filled with another topic in this many commits. The fourth trains a dictionary.
STEPS = 6
TOPICS = [list(texts(topic, 3 * MIB // 2 + 100_000).items()) for topic in "abc"]


def entries_after(commits):
    generation, step = divmod(commits - 1, STEPS)
    topic = TOPICS[generation % len(TOPICS)]
    return topic[:len(topic) * (step + 1) // STEPS]


def commit(env):
    with env.begin(write=True) as txn:
        commits, db = int(txn.get(b"commits", b"0")) + 1, env.open_db(b"texts", txn, compressed=True)
        if commits % STEPS == 1:
            txn.drop(db, delete=False)
        txn.cursor(db).putmulti(entries_after(commits)[txn.stat(db)["entries"]:])
        txn.put(b"commits", b"%d" % commits)
    return commits


def verify(env):
    with env.begin() as txn:
        commits = int(txn.get(b"commits"))
        assert list(txn.cursor(env.open_db(b"texts", txn, create=False))) == entries_after(commits)
    return commits


@pytest.mark.long
@pytest.mark.parametrize("sync", [True, False])
def test_kills_leave_each_value_with_its_dictionary(tmp_path, sync):
    """A kill takes ten times as long as in test_turns.py, so there is one for every ten of NEEDLETAIL_KILLS."""
    print(f"NEEDLETAIL_SEED={SEED}")
    chance, acknowledged = random.Random(SEED), FORK.RawArray("q", 3)

    def write(number):
        with needletail.open(tmp_path, sync=sync) as env:
            while True:
                acknowledged[number] = commit(env)

    def read():
        with needletail.open(tmp_path, readonly=True) as env:
            while True:
                known = max(acknowledged)
                assert verify(env) >= known
                time.sleep(0.01)

    with needletail.open(tmp_path) as env:
        commit(env)
    roles = [*((write, number) for number in range(3)), (read,)]
    children = [start(*role) for role in roles]
    try:
        for kills in range(int(os.environ.get("NEEDLETAIL_KILLS", "100")) // 10):
            # On a slow machine, the kills could otherwise interrupt every training.
            while max(acknowledged) < kills:
                assert all(child.is_alive() for child in children)
                time.sleep(0.01)
            time.sleep(chance.uniform(0, 0.2))
            place = chance.randrange(len(children))
            kill(children[place])
            children[place] = start(*roles[place])
    finally:
        for child in children:
            kill(child)
    with needletail.open(tmp_path) as env:
        assert verify(env) >= max(acknowledged)
        while (commits := commit(env)) % STEPS:
            pass
        assert verify(env) == commits
        assert stored_share(env, env.open_db(b"texts"), dict(entries_after(commits))) < 0.9
