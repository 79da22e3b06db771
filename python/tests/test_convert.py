"""python -m needletail convert."""

import os
import re
import shlex
import subprocess
import sys

import lmdb
import needletail
import pytest
from test_copy import contents


def convert(*arguments, **options):
    return subprocess.run([sys.executable, "-m", "needletail", "convert", *arguments], capture_output=True, text=True,
                          errors="surrogateescape", **options)


def create(path, databases, flags=(), **options):
    with lmdb.open(os.fsencode(path), max_dbs=len(databases), map_size=1 << 28, **options) as env, env.begin(write=True) as txn:
        for name, entries in databases.items():
            txn.cursor(env.open_db(name, txn=txn, **dict.fromkeys(flags, True))).putmulti(entries.items())
    return path


@pytest.mark.parametrize("version", [0, 1])
def test_every_database_is_converted(tmp_path, records, version):
    # These values have the size of LMDB's record of a named database.
    main = records | {b"lookalike": bytes(48), b"users\0x": bytes(48), b"users\0" if version == 0 else b"users": bytes(48)}
    databases = {None: main, b"users": records, b"empty": {}} | {b"n%d" % number: {b"k": b"v"} for number in range(200)}
    done = convert(create(tmp_path / "old", databases, lib_version=version), tmp_path / "new/db")
    assert (done.returncode, done.stdout) == (0, f"{tmp_path}/new/db/data.ntdb: 2203 entries converted\n"), done.stderr
    assert "the database 'users': 1000 of 1000 entries (100%)" in done.stderr
    assert contents(tmp_path / "new/db") == databases


@pytest.mark.parametrize("subdir", [True, False])
def test_the_error_prints_a_command_that_works(tmp_path, subdir):
    old = create(tmp_path / "my data", {None: {b"k": b"v"}}, subdir=subdir)
    with pytest.raises(needletail.InvalidError) as error:
        needletail.open(old, subdir=subdir)
    [arguments] = re.findall("`python -m needletail convert (.+?)`", str(error.value))
    assert convert(*shlex.split(arguments), cwd=tmp_path).returncode == 0
    assert contents(tmp_path / "NEW", subdir=subdir) == {None: {b"k": b"v"}}


def test_conversion_in_place_changes_no_file_of_lmdb(tmp_path):
    old = create(tmp_path / os.fsdecode(b"caf\xe9"), {b"default": {b"k": b"v"}}, lock=False)
    before = (old / "data.mdb").read_bytes()
    assert convert(old, old).returncode == 0
    assert sorted(os.listdir(old)) == ["data.mdb", "data.ntdb"]
    assert (old / "data.mdb").read_bytes() == before
    assert "File exists" in convert(old, old).stderr
    assert contents(old) == {None: {b"k": b"v"}}


@pytest.mark.parametrize(("databases", "flags", "message"), [
    ({b"a": {b"k": b"v"}}, ["dupsort"], "'a' uses dupsort"),
    ({b"a": {b"1234": b"v"}}, ["integerkey"], "'a' uses integerkey"),
    ({b"a": {}}, ["reverse_key"], "'a' uses reverse_key"),
    ({b"\xff": {}}, [], "is not UTF-8"),
    ({None: {b"k": b"v"}, b"default": {}}, [], "would share their keys"),
])
def test_an_unsupported_database_leaves_nothing(tmp_path, databases, flags, message):
    done = convert(create(tmp_path / "old", databases, flags), tmp_path / "new/db")
    assert (done.returncode, message in done.stderr, os.listdir(tmp_path)) == (1, True, ["old"]), done.stderr


def test_other_input_is_explained(tmp_path):
    (tmp_path / "text").write_text("text")
    assert "is not an LMDB database" in convert(tmp_path / "text", tmp_path / "new").stderr
    assert "No such file" in convert(tmp_path, tmp_path / "new").stderr


def test_py_lmdb_is_needed(tmp_path):
    (tmp_path / "lmdb.py").write_text("raise ImportError('absent')")
    assert "pip install lmdb" in convert(create(tmp_path / "old", {None: {}}), "new", cwd=tmp_path).stderr
