"""python -m needletail run."""

import os
import re
import shlex
import subprocess
import sys

import lmdb
import needletail
import pytest
from test_copy import contents

WRITE = "import lmdb\nwith lmdb.open('db') as env, env.begin(write=True) as txn: txn.put(b'k', b'v')\n"


@pytest.fixture
def python(tmp_path):
    def start(*arguments, **options):
        return subprocess.run([sys.executable, *arguments], cwd=tmp_path, capture_output=True, text=True, **options)

    return start


@pytest.fixture
def run(python):
    return lambda *arguments, **options: python("-m", "needletail", "run", *arguments, **options)


@pytest.mark.parametrize("program", [["tools/job.py"], ["-m", "tools.job"], ["-mtools.job"], ["job.py"]])
def test_a_program_gets_its_arguments_input_and_exit_status(run, tmp_path, monkeypatch, program):
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools/job.py").write_text(WRITE + "import sys\nprint(__name__, sys.argv[1:], input())\nsys.exit(7)")
    (tmp_path / "tools/job.py").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "tools"), prepend=os.pathsep)
    done = run(*program, "--help", "--", "a b", input="text")
    assert (done.returncode, done.stdout, done.stderr) == (7, "__main__ ['--help', '--', 'a b'] text\n", "")
    assert (sorted(os.listdir(tmp_path / "db")), contents(tmp_path / "db")) == (["data.mdb", "data.mdb-shm"], {None: {b"k": b"v"}})


@pytest.mark.parametrize("options", [["-O", "-m", "needletail"], ["-Om", "needletail"], ["-X", "utf8", "-Omneedletail"]])
def test_the_interpreter_keeps_its_options(python, options):
    assert python(*options, "run", "-c", "print(__debug__)").stdout == "False\n"


def test_an_option_that_would_select_py_lmdb_is_rejected(python, run):
    assert "before -m needletail" in run("-I", "job.py").stderr
    assert "name a script" in run().stderr
    site = os.path.dirname(needletail.__path__[0])
    start = f"import runpy, sys; sys.path.insert(0, {site!r}); runpy.run_module('needletail', run_name='__main__')"
    assert "ignore PYTHONPATH" in python("-E", "-c", start, "run", "job.py").stderr


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_workers_get_the_module(run, tmp_path, method):
    (tmp_path / "job.py").write_text(f"""
import lmdb, multiprocessing

def read(env):
    return isinstance(env, lmdb.Environment), env.begin().get(b"k"), lmdb.open("db").begin().get(b"k")

if __name__ == "__main__":
    exec({WRITE!r})
    with multiprocessing.get_context({method!r}).Pool(1) as pool:
        print(*pool.apply(read, [lmdb.open("db")]))
""")
    assert run("job.py").stdout == "True b'v' b'v'\n"


def test_the_module_has_the_names_and_versions_of_py_lmdb(python, run):
    code = """
import lmdb.cpython
from lmdb.cpython import Cursor
env = lmdb.open("db" + lmdb.Cursor.__module__, lib_version=0)
print(lmdb.__version__, lmdb.version(True), lmdb.version(lib_version=1), env.lib_version(), env.max_key_size(), sorted(lmdb.__all__))
"""
    assert run("-c", code).stdout == python("-c", code, check=True).stdout


def test_import_needletail_keeps_its_file_name_and_version(run, tmp_path):
    done = run("-c", "import lmdb, needletail; needletail.open('db').close(); print(needletail.__version__)")
    assert (done.stdout.strip(), (tmp_path / "db/data.ntdb").exists()) == (needletail.__version__, True)


def test_an_earlier_directory_opens_with_a_warning_and_is_copied_as_data_mdb(run, env, tmp_path):
    (tmp_path / "copy").mkdir()
    done = run("-c", "import lmdb\nlmdb.open('db').copy('copy')")
    assert re.match(r"<string>:2: UserWarning: .*db/data.ntdb, so a backup that looks for data.mdb misses it", done.stderr)
    assert (os.listdir(tmp_path / "copy"), contents(tmp_path / "copy")) == (["data.mdb"], contents(env.path()))


def test_the_error_for_an_lmdb_directory_prints_a_command_that_works(python, run, tmp_path):
    python("-c", WRITE, check=True)
    before = (tmp_path / "db/data.mdb").read_bytes()
    [arguments] = re.findall("`python (-m needletail convert .+?)`", run("-c", WRITE).stderr)
    assert (sorted(os.listdir(tmp_path / "db")), (tmp_path / "db/data.mdb").read_bytes()) == (["data.mdb", "lock.mdb"], before)
    python(*shlex.split(arguments), check=True)
    run("-m", "needletail", "convert", "db", "nested", check=True)
    for name in ("NEW", "nested"):
        assert (os.listdir(tmp_path / name), contents(tmp_path / name)) == (["data.mdb"], {None: {b"k": b"v"}})


def test_py_lmdb_rejects_the_new_file_and_leaves_it_unchanged(run, tmp_path):
    run("-c", WRITE, check=True)
    before = (tmp_path / "db/data.mdb").read_bytes()
    with pytest.raises(lmdb.InvalidError):
        lmdb.open(str(tmp_path / "db"))
    assert (tmp_path / "db/data.mdb").read_bytes() == before
    assert contents(tmp_path / "db") == {None: {b"k": b"v"}}


def test_named_databases_are_keys_of_the_main_one(python, run, tmp_path):
    code = """
import lmdb, sys
env = lmdb.open(sys.argv[1], max_dbs=4)
with env.begin(write=True) as txn:
    print(list(txn.cursor().iternext(values=False)))
    txn.put(b"key", b"")
    dbs = [env.open_db(b"%s %d" % (sys.argv[2].encode(), number), txn, dupsort=number % 2 == 1) for number in range(4)]
    for db, delete in zip(dbs, [True, True, False]):
        txn.drop(db, delete)
    print(list(txn.cursor().iternext(values=False)), txn.get(b"old 2") is None, txn.get(b"old 1"), txn.stat(env.open_db(txn=txn))["entries"])
"""
    assert run("-c", code, "ours", "old").stdout == python("-c", code, "theirs", "old", check=True).stdout
    python("-m", "needletail", "convert", "theirs", "converted", "--for-run", check=True)
    assert run("-c", code, "converted", "new").stdout == python("-c", code, "theirs", "new", check=True).stdout


def test_a_key_of_the_program_outlasts_a_database_of_that_name(run, tmp_path):
    run("-c", WRITE + "with lmdb.open('db') as env, env.begin(write=True) as txn: txn.drop(env.open_db(b'k', txn))", check=True)
    assert contents(tmp_path / "db") == {None: {b"k": b"v"}}


def test_the_order_of_sys_path_does_not_select_py_lmdb(run, tmp_path, monkeypatch):
    (tmp_path / "site").mkdir()
    (tmp_path / "site/sitecustomize.py").write_text("print('customized')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"), prepend=os.pathsep)
    code = f"import sys; sys.path.insert(0, {os.path.dirname(lmdb.__path__[0])!r}); import lmdb; print(lmdb.__name__)"
    assert run("-c", code).stdout.splitlines()[-2:] == ["customized", "needletail._lmdb"]


@pytest.mark.parametrize(("program", "message"), [(["-m", "lmdb", "stat"], "not available"), (["python3", "job.py"], "without python3")])
def test_what_cannot_run_says_so(run, program, message):
    done = run(*program)
    assert (done.returncode, message in done.stderr) == (1, True)
