"""Every way to read a file finds the commits of a killed Python writer with `sync=False`.

NEEDLETAIL_SEED chooses the moments of the kills.
"""

import os
import random
import shutil
import signal
import time
from pathlib import Path

import pytest
from harness.node import run
from storage.test_conversion_python import SITE, started

MODEL = """
import itertools, random
NAMES = None, b"named", b"a name that is too long for a root of its own"

def changes(commit):
    chance = random.Random(commit)
    for _ in range(chance.randint(1, 8)):
        yield chance.choice(NAMES), b"%d" % chance.randrange(100), chance.randbytes(chance.choice([0, 30, 1900, 4096, 30_000]))
    yield None, b"commits", b"%d" % commit
"""
WRITE = MODEL + """
env = needletail.open(path, sync=False)
databases = {name: env.open_db(name) for name in NAMES}
for commit in itertools.count(int(env.begin().get(b"commits", b"0")) + 1):
    with env.begin(write=True) as txn:
        for name, key, value in changes(commit):
            txn.put(key, value, db=databases[name])
    sys.stdout.write(f"{commit}\\n")
    sys.stdout.flush()
"""
# Evaluates one expression for each line.
READ = MODEL + """
def verify(env):
    with env.begin() as txn:
        commits, expected = int(txn.get(b"commits", b"0")), {name: {} for name in NAMES}
        for commit in range(1, commits + 1):
            for name, key, value in changes(commit):
                expected[name][key] = value
        assert {name: dict(txn.cursor(env.open_db(name))) for name in NAMES} == expected
    return commits

def read(source, copy=None, **options):
    with needletail.open(source, readonly=True, **options) as env:
        if copy:
            env.copy(copy)
        return verify(env)

needletail.open(path).close()
for line in sys.stdin:
    print(eval(line), flush=True)
"""


def write_until_killed(folder: Path, rng: random.Random) -> int:
    """Returns the last commit that the writer has reported."""
    with started(SITE, WRITE, folder) as writer:
        reported = [writer.stdout.readline() for _ in range(rng.randint(1, 60))]
        time.sleep(rng.uniform(0, 0.002))
        writer.kill()
        assert writer.wait() == -signal.SIGKILL
        return int([*reported, *writer.stdout][-1])


@pytest.mark.parametrize("has_reader", [False, True], ids=["alone", "beside-a-reader"])
def test_reported_commits_survive_kills(tools: Path, tmp_path: Path, has_reader: bool) -> None:
    folder, rng = tmp_path / "db", random.Random(int(os.environ.get("NEEDLETAIL_SEED", "1")))
    file = folder / "data.ntdb"

    def db(*arguments: str | Path) -> None:
        done = run(tools / "needletail", "db", *arguments)
        assert done.returncode == 0, done.stdout + done.stderr

    def evaluate(expression: str) -> str:
        print(expression, file=reader.stdin, flush=True)
        return reader.stdout.readline().strip()

    with started(SITE, READ, folder) as reader:
        assert evaluate("(kept := needletail.open(path, readonly=True))" if has_reader else "path")
        for number in range(5):
            reported, copies = write_until_killed(folder, rng), tmp_path / str(number)
            before = file.read_bytes()
            (copies / "env.copy").mkdir(parents=True)
            shutil.copytree(folder, copies / "directory")
            shutil.copy(file, copies / "file")
            db("check", folder)
            for name, flags in ("backup", []), ("salvage", ["--skip-damaged"]):
                db("backup", folder, tmp_path / f"{name}{number}", *flags)
                db("restore", tmp_path / f"{name}{number}", copies / name)

            reads = [f"read(path, {str(copies / 'env.copy')!r})", "read(path, lock=False)", *["verify(kept)"] * has_reader]
            reads += [f"read({str(copy)!r}, subdir={copy.is_dir()})" for copy in copies.iterdir()]
            found = {read: evaluate(read) for read in reads}
            # The kill may fall between a commit and its report, and even between its meta page and its publication.
            assert set(found.values()) <= {str(reported), str(reported + 1)}, (reported, found)
            is_unchanged = file.read_bytes() == before
            assert is_unchanged
