"""Runs the tests of programs that use py-lmdb. Each test that passes with py-lmdb must pass with Needletail."""

import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import needletail
import pytest

HERE = Path(__file__).resolve().parent
WORK = HERE.parents[1] / ".build-python/applications"
PYTHON = WORK / "venv/bin/python"

# This test of ASE begins a write transaction, never uses it, and writes through a second environment in the same thread.
# That passes with py-lmdb only because the second open resets LMDB's locks, after which commits can be lost. Needletail
# raises LockError. Both modules therefore run the test without the unused transaction.
CORRECTIONS = {
    "ase_db_backends/tests/test_db2.py": ("with connect(name) as c:\n        c = connect(name)", "if True:\n        c = connect(name)"),
}

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def archives():
    if os.environ.get("OFFLINE") != "1":
        subprocess.run([sys.executable, "-m", "venv", WORK / "venv"], check=True)
        pip = [PYTHON, "-m", "pip", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "install", "-r", HERE / "applications/requirements.txt"], check=True)
        subprocess.run([*pip, "download", "--no-deps", "-r", HERE / "applications/sources.txt", "-d", WORK], check=True)
    elif not PYTHON.exists():
        pytest.skip(f"OFFLINE=1, and {WORK} has not been downloaded")
    return WORK


def run_suite(archive, tests, directory, is_ours):
    """Returns the names of the tests that passed, and the output."""
    directory.mkdir()
    subprocess.run(["tar", "--extract", "--strip-components=1", "--file", archive, "--directory", directory], check=True)
    for name in CORRECTIONS.keys() & tests:
        (directory / name).write_text((directory / name).read_text().replace(*CORRECTIONS[name]))
    module_path, run = ([Path(needletail.__file__).parents[1]], ["-m", "needletail", "run"]) if is_ours else ([], [])
    variables = {"PATH": f"{PYTHON.parent}{os.pathsep}{os.defpath}", "PYTHONPATH": os.pathsep.join(map(str, [directory, *module_path])),
                 "TMPDIR": str(directory)}
    # The name also selects a test's parameters, which leaves out those that need a database server.
    command = [PYTHON, *run, "-m", "pytest", "-q", "--tb=short", "--timeout=300", "--junit-xml=results.xml", "-k", "lmdb", *tests]
    done = subprocess.run(command, cwd=directory, env=variables, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    cases = ElementTree.parse(directory / "results.xml").iter("testcase")
    return {f"{case.get('classname')}.{case.get('name')}" for case in cases if len(case) == 0}, done.stdout


@pytest.mark.parametrize(("archive", "tests"), [
    ("zarr-2.18.7", [f"zarr/tests/test_{name}.py" for name in ("core", "hierarchy", "storage")]),
    ("ase_db_backends-0.11.0", [f"ase_db_backends/tests/test_{name}.py" for name in ("aselmdb_concurrency", "db", "db2")]),
], ids=["zarr", "ase"])
def test_application(archives, tmp_path, capsys, archive, tests):
    source = archives / f"{archive}.tar.gz"
    expected, output = run_suite(source, tests, tmp_path / "theirs", is_ours=False)
    assert expected, output
    passed, output = run_suite(source, tests, tmp_path / "ours", is_ours=True)
    assert not expected - passed, output
    with capsys.disabled():
        print(f"\n{archive}: {len(expected)} tests pass with py-lmdb, and {len(passed)} with Needletail")
