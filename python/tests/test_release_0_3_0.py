"""Processes of release 0.3.0 and of this release on one file. `make test-old-releases` builds the old module."""

import os
import random

import needletail
import pytest
from releases import Process
from test_turns import counter, increment

pytestmark = pytest.mark.release


def old_process(path, **options):
    return Process("0.3.0", "test_turns", path, **options)


def test_writers_of_the_two_releases_reject_each_other(tmp_path):
    with needletail.open(tmp_path) as env:
        with old_process(tmp_path) as old:
            assert old("increment(env)") == 1
            assert counter(env.begin()) == 1
            with pytest.raises(needletail.LockError):
                env.begin(write=True)
        with env.begin(write=True), old_process(tmp_path) as old, pytest.raises(RuntimeError, match="LockError"):
            old("increment(env)")
        assert increment(env) == 2


def test_snapshots_survive_writers_of_both_releases(tmp_path):
    seed = int(os.environ.get("NEEDLETAIL_SEED", "1"))
    chance = random.Random(seed)
    with needletail.open(tmp_path) as one, needletail.open(tmp_path) as two:
        count = increment(one)
        with old_process(tmp_path, readonly=True) as reader:
            for _ in range(40):
                pinned, snapshot = count, two.begin()
                assert reader("counter(txn := env.begin())") == pinned, seed
                for _ in range(chance.randrange(6)):
                    count += 1
                    assert increment(chance.choice([one, two])) == count, seed
                with old_process(tmp_path) as writer:
                    for _ in range(chance.randrange(4)):
                        count += 1
                        assert writer("increment(env)") == count, seed
                    if chance.random() < 0.5:
                        writer("env.close()")
                for _ in range(chance.randrange(6)):
                    count += 1
                    assert increment(chance.choice([one, two])) == count, seed
                assert (reader("counter(txn)"), counter(snapshot)) == (pinned, pinned), seed
                snapshot.abort()
    with old_process(tmp_path) as old:
        assert old("increment(env)") == count + 1
