"""Python processes on a file of the previous release, and the syncs of a short program.

NEEDLETAIL_SITE names the directory in which the wheel is installed.
"""

import contextlib
import os
import re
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


def python(site: Path, program: str, folder: Path, *wrapper: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*wrapper, *command(site, program, folder)], env=environment(), capture_output=True, text=True, timeout=TIMEOUT)


@contextlib.contextmanager
def started(site: Path, program: str, folder: Path) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command(site, program, folder), env=environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture
def old_site(previous_release: Path) -> Path:
    return previous_release.with_name("site")


@pytest.fixture
def file(old_site: Path, tmp_path: Path) -> Path:
    done = python(old_site, FILL, tmp_path / "db")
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


@pytest.mark.parametrize("readonly", [False, True], ids=["old-writer", "old-reader"])
def test_releases_do_not_share_an_old_file(file: Path, old_site: Path, readonly: bool) -> None:
    with started(old_site, f"env = needletail.open(path, readonly={readonly})\n{PAUSE}", file.parent) as older:
        assert older.stdout.readline() == "ready\n"
        before = file.read_bytes()
        for program in (COMMIT, READ):
            assert "stop that process" in python(SITE, program, file.parent).stderr
        assert file.read_bytes() == before
    assert python(SITE, COMMIT, file.parent).returncode == 0


def test_previous_release_rejects_a_new_file_in_use_or_not(file: Path, old_site: Path) -> None:
    def assert_rejected() -> None:
        before = file.read_bytes()
        for program in (COMMIT, READ):
            assert "needletail." in python(old_site, program, file.parent).stderr.splitlines()[-1]
        assert file.read_bytes() == before

    with started(SITE, f"env = needletail.open(path)\n{PAUSE}", file.parent) as newer:
        assert newer.stdout.readline() == "ready\n"
        assert_rejected()
    assert_rejected()
    assert python(SITE, READ, file.parent).stdout.split() == [str(ENTRIES), "0"]


def test_open_commit_and_close_make_at_most_seven_syncs(tmp_path: Path) -> None:
    folder, trace = tmp_path / "db", tmp_path / "trace"
    assert python(SITE, COMMIT, folder).returncode == 0
    done = python(SITE, COMMIT, folder, "strace", "-f", "-qq", "-o", str(trace), "-e", "trace=fsync,fdatasync,msync,syncfs")
    assert done.returncode == 0, done.stderr
    assert 1 <= len(re.findall(r"^\d+ +\w+\(", trace.read_text(), re.MULTILINE)) <= 7, trace.read_text()
