"""Processes of release 0.3.0 and of this release on one file. `make test-old-releases` builds the old module."""

import os
import random
import subprocess
import sys
from pathlib import Path

import needletail
import pytest
from test_turns import counter, increment

pytestmark = pytest.mark.soak
SITE = Path(__file__).resolve().parents[2] / ".build-released/d045a74/site"
INTERPRETER = """
import sys, needletail
from test_turns import counter, increment
assert needletail.__version__ == "0.3.0"
for line in sys.stdin:
    try:
        print(eval(line), flush=True)
    except needletail.Error as error:
        print(type(error).__name__, flush=True)
"""


class OldProcess:
    def __init__(self, path, **options):
        variables = os.environ | {"PYTHONPATH": f"{SITE}:{Path(__file__).parent}"}
        self.process = subprocess.Popen([sys.executable, "-c", INTERPRETER], env=variables, text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self(f"bool(env := needletail.open({str(path)!r}, **{options}))") == "True"

    def __call__(self, expression):
        print(expression, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()


def test_writers_of_the_two_releases_reject_each_other(tmp_path):
    with needletail.open(tmp_path) as env:
        with OldProcess(tmp_path) as old:
            assert old("increment(env)") == "1"
            assert counter(env.begin()) == 1
            with pytest.raises(needletail.LockError):
                env.begin(write=True)
        with env.begin(write=True), OldProcess(tmp_path) as old:
            assert old("increment(env)") == "LockError"
        assert increment(env) == 2


def test_snapshots_survive_writers_of_both_releases(tmp_path):
    seed = int(os.environ.get("NEEDLETAIL_SEED", "1"))
    chance = random.Random(seed)
    with needletail.open(tmp_path) as one, needletail.open(tmp_path) as two:
        count = increment(one)
        with OldProcess(tmp_path, readonly=True) as reader:
            for _ in range(40):
                pinned, snapshot = count, two.begin()
                assert reader("counter(txn := env.begin())") == str(pinned), seed
                for _ in range(chance.randrange(6)):
                    count += 1
                    assert increment(chance.choice([one, two])) == count, seed
                with OldProcess(tmp_path) as writer:
                    for _ in range(chance.randrange(4)):
                        count += 1
                        assert writer("increment(env)") == str(count), seed
                    if chance.random() < 0.5:
                        writer("env.close()")
                for _ in range(chance.randrange(6)):
                    count += 1
                    assert increment(chance.choice([one, two])) == count, seed
                assert (reader("counter(txn)"), counter(snapshot)) == (str(pinned), pinned), seed
                snapshot.abort()
    with OldProcess(tmp_path) as old:
        assert old("increment(env)") == str(count + 1)
