"""Runs py-lmdb's own tests under `python -m needletail run`. py_lmdb/exclusions.toml lists those that do not apply."""

import os
import re
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.long

SUPPORT = Path(__file__).resolve().with_name("py_lmdb")
DOWNLOADS = SUPPORT.parents[2] / ".build-python/downloads"


@pytest.fixture(scope="module")
def archive():
    requirements = SUPPORT / "requirements.txt"
    path = DOWNLOADS / "lmdb-{}.tar.gz".format(*re.findall(r"lmdb==(\S+)", requirements.read_text()))
    if not path.exists():
        if os.environ.get("OFFLINE") == "1":
            pytest.skip(f"OFFLINE=1, and {path} has not been downloaded")
        subprocess.run([sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "-r", requirements, "-d", DOWNLOADS], check=True)
    return path


def run_suite(archive, directory, *options, omit=None):
    """Only the tests are extracted, so they cannot import the real module."""
    with tarfile.open(archive) as source:
        for member in source:
            if (found := re.fullmatch(r"[^/]+/tests/(\w+\.py)", member.name)) and found[1] != omit:
                (directory / found[1]).write_bytes(source.extractfile(member).read())
    (directory / "pytest.ini").touch()
    variables = os.environ | {"PYTHONPATH": os.pathsep.join([str(SUPPORT), os.environ.get("PYTHONPATH", "")]), "TMPDIR": str(directory)}
    return subprocess.run([sys.executable, "-m", "needletail", "run", "-m", "pytest", "-p", "exclude", "-q", "-rfEs", "--tb=short", "--timeout=300",
                           *options], cwd=directory, env=variables, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def test_suite(archive, tmp_path, capsys):
    done = run_suite(archive, tmp_path)
    assert done.returncode == 0, done.stdout
    with capsys.disabled():
        print("\npy-lmdb's tests:", done.stdout.splitlines()[-1])


def test_an_exclusion_that_matches_nothing_is_an_error(archive, tmp_path):
    done = run_suite(archive, tmp_path, "--collect-only", omit="txn_test.py")
    assert done.returncode != 0
    assert re.search("these exclusions match no test: .*txn_test.py", done.stdout)
