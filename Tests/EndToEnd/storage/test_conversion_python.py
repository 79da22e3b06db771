"""Python processes on a file of the previous release.

NEEDLETAIL_SITE names the directory in which the wheel is installed.
"""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.released import is_old
from harness.servers import ROOT, environment
from harness.testbed import TIMEOUT

SITE = Path(os.environ.get("NEEDLETAIL_SITE") or Path(ROOT, ".build-test/python/site"))
ENTRIES = 50_000
PROLOGUE = "import sys, needletail\npath = sys.argv[1]\n"
FILL = f"""
with needletail.open(path) as env, env.begin(write=True) as txn:
    txn.cursor().putmulti((b"%08d" % number, bytes(100)) for number in range({ENTRIES}))
"""
COMMIT = """
with needletail.open(path) as env, env.begin(write=True) as txn:
    txn.put(b"commits", b"%d" % (int(txn.get(b"commits", b"0")) + 1))
"""
READ = """
with needletail.open(path, readonly=True) as env, env.begin() as txn:
    print(sum(1 for _ in txn.cursor()), int(txn.get(b"commits", b"0")))
"""
PAUSE = "print('ready', flush=True)\nsys.stdin.readline()\n"


def command(site: Path, program: str, folder: Path) -> list[str]:
    assert site.is_dir(), f"{site} is missing: run `make build-test-lib build-released`"
    return ["env", f"PYTHONPATH={site}", sys.executable, "-c", PROLOGUE + program, str(folder)]


def python(site: Path, program: str, folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command(site, program, folder), env=environment(), capture_output=True, text=True, timeout=TIMEOUT)


@contextlib.contextmanager
def started(site: Path, program: str, folder: Path) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command(site, program, folder), env=environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture
def file(previous_release: Path, tmp_path: Path) -> Path:
    done = python(previous_release.with_name("site"), FILL, tmp_path / "db")
    assert done.returncode == 0, done.stderr
    return tmp_path / "db/data.ntdb"


def test_eight_writers_that_start_together_all_succeed(file: Path) -> None:
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(started(SITE, PAUSE + COMMIT, file.parent)) for _ in range(8)]
        assert [writer.stdout.readline() for writer in writers] == ["ready\n"] * 8
        for writer in writers:
            writer.stdin.close()
        assert [writer.wait(TIMEOUT) for writer in writers] == [0] * 8
    assert not is_old(file) and set(os.listdir(file.parent)) <= {"data.ntdb", "data.ntdb-shm"}
    assert python(SITE, READ, file.parent).stdout.split() == [str(ENTRIES + 1), "8"]


def test_reader_warns_once_and_changes_nothing(file: Path) -> None:
    before = file.read_bytes()
    done = python(SITE, READ, file.parent)
    assert done.stdout.split() == [str(ENTRIES), "0"]
    assert done.stderr.count("temporary copy") == 1, done.stderr
    assert file.read_bytes() == before


def test_missing_temporary_directory_is_not_a_missing_database(file: Path) -> None:
    program = f"import os\nos.environ['TMPDIR'] = {str(file.parent / 'missing')!r}\n" + READ
    done = python(SITE, program, file.parent)
    assert "DiskError" in done.stderr and "TMPDIR" in done.stderr, done.stderr
