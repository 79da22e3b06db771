"""Runs the tests of programs that use py-lmdb. Each test that passes with py-lmdb must pass with Needletail,
unless DIFFERENCES lists it."""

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
# This test of iscc-search expects the map to fill up, but map_size is ignored.
DIFFERENCES = {"tests.test_indexes_lmdb_index.test_auto_resize_on_map_full"}

# The distributions of solentware-base have no tests. This program creates, edits, reopens and reads an indexed database.
SOLENTWARE = """
import random, sys, unittest.mock
# It imports this for a dialog, and Debian packages it separately.
sys.modules["tkinter"] = unittest.mock.Mock()
from solentware_base import lmdb_database, lmdbdu_database
from solentware_base.core import filespec, record

class Value(record.ValueData):
    def pack(self):
        return self.pack_value(), {"tag": [f"t{self.data % 7}", f"u{self.data % 300}"]}

def row(data, number=None):
    row = record.Record(record.KeyData, Value)
    row.key.recno, row.value.data = number, data
    return row

def opened(module):
    database = module.Database(filespec.FileSpec(rows={"tag"}), folder=sys.argv[1], segment_size_bytes=None)
    database.open_database()
    return database

chance = random.Random(1)
database = opened(lmdbdu_database)
database.set_defer_update()
for data in range(1000):
    database.put_instance("rows", row(data))
database.do_final_segment_deferred_updates()
database.unset_defer_update()
database.close_database()

database = opened(lmdb_database)
database.start_transaction()
for _ in range(500):
    database.put_instance("rows", row(chance.randrange(5000)))
database.commit()
for end in (database.backout, database.commit):
    database.start_transaction()
    for number in chance.sample(range(1000), 600):
        database.delete_instance("rows", row(number, number))
    end()

database.start_read_only_transaction()
for field in ("rows", "tag"):
    cursor = database.database_cursor("rows", field)
    print(cursor.count_records(), list(iter(cursor.next, None)), cursor.last(), list(iter(cursor.prev, None)))
print(database.recordlist_key_startswith("rows", "tag", b"u1").count_records())
"""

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


def python(directory, is_ours, *arguments):
    module_path, run = ([Path(needletail.__file__).parents[1]], ["-m", "needletail", "run"]) if is_ours else ([], [])
    variables = {"PATH": f"{PYTHON.parent}{os.pathsep}{os.defpath}", "PYTHONPATH": os.pathsep.join(map(str, [directory, *module_path])),
                 "TMPDIR": str(directory), "HOME": str(directory)}
    return subprocess.run([PYTHON, *run, *arguments], cwd=directory, env=variables, text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT)


def run_suite(archive, tests, directory, is_ours):
    """Returns the names of the tests that passed, and the output."""
    directory.mkdir()
    subprocess.run(["tar", "--extract", "--strip-components=1", "--file", archive, "--directory", directory], check=True)
    for name in CORRECTIONS.keys() & tests:
        (directory / name).write_text((directory / name).read_text().replace(*CORRECTIONS[name]))
    # The name also selects a test's parameters, which leaves out those that need a database server.
    done = python(directory, is_ours, "-m", "pytest", "-q", "--tb=short", "--timeout=300", "--junit-xml=results.xml", "-k", "lmdb", *tests)
    cases = ElementTree.parse(directory / "results.xml").iter("testcase")
    return {f"{case.get('classname')}.{case.get('name')}" for case in cases if len(case) == 0}, done.stdout


@pytest.mark.parametrize(("archive", "tests"), [
    ("zarr-2.18.7", [f"zarr/tests/test_{name}.py" for name in ("core", "hierarchy", "storage")]),
    ("ase_db_backends-0.11.0", [f"ase_db_backends/tests/test_{name}.py" for name in ("aselmdb_concurrency", "db", "db2")]),
    ("iscc_search-0.3.3", [f"tests/test_indexes_{name}.py" for name in ("lmdb_index", "lmdb_integration", "lmdb_manager", "simprint_lmdb_ops")]),
], ids=["zarr", "ase", "iscc"])
def test_application(archives, tmp_path, capsys, archive, tests):
    source = archives / f"{archive}.tar.gz"
    expected, output = run_suite(source, tests, tmp_path / "theirs", is_ours=False)
    assert expected, output
    passed, output = run_suite(source, tests, tmp_path / "ours", is_ours=True)
    assert not expected - passed - DIFFERENCES, output
    with capsys.disabled():
        print(f"\n{archive}: {len(expected)} tests pass with py-lmdb, and {len(passed)} with Needletail")


def test_solentware_base(archives, tmp_path):
    theirs, ours = (python(tmp_path, is_ours, "-c", SOLENTWARE, f"db-{is_ours}") for is_ours in (False, True))
    assert theirs.returncode == 0, theirs.stdout
    assert (ours.returncode, ours.stdout) == (0, theirs.stdout)
