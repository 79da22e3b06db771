"""python -m needletail convert."""

import os
import re
import shlex
import subprocess
import sys

import lmdb
import needletail
import pytest
from needletail._trees import DATABASE_RECORD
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
    ({b"a": {b"k": b"12"}}, ["integerdup"], "'a' has integer values of 2 bytes"),
    ({b"default": {b"k": b"v"}}, ["dupsort"], "'default' uses dupsort"),
    ({b"default": {}}, ["integerkey"], "'default' uses integerkey"),
    ({b"a": {b"12345678": b"v", b"1233": b"v"}}, ["integerkey"], "'a' has integer keys of 4 and 8 bytes"),
    ({b"a": {}}, ["reverse_key"], "'a' uses reverse_key"),
    ({b"\xff": {}}, [], "is not UTF-8"),
    ({None: {b"k": b"v"}, b"default": {}}, [], "would share their keys"),
])
def test_an_unsupported_database_leaves_nothing(tmp_path, databases, flags, message):
    done = convert(create(tmp_path / "old", databases, flags), tmp_path / "new/db")
    assert (done.returncode, message in done.stderr, os.listdir(tmp_path)) == (1, True, ["old"]), done.stderr


@pytest.mark.parametrize(("version", "flags"), [(0, {}), (0, {"dupfixed": True}), (1, {})])
def test_duplicates_are_converted(tmp_path, version, flags):
    # LMDB 1.0 accepts keys that a put of Needletail rejects.
    keys = [b"\0", b"a", b"a\0", b"k" * (1000 if version else 511)]
    pairs = [(key, number.to_bytes(2, "big")) for key in keys for number in range(1000)]
    with lmdb.open(str(tmp_path / "old"), max_dbs=1, lib_version=version) as env, env.begin(write=True) as txn:
        txn.cursor(env.open_db(b"tags", txn, dupsort=True, **flags)).putmulti(pairs)
    assert "4000 entries converted" in convert(tmp_path / "old", tmp_path / "new").stdout
    with needletail.open(tmp_path / "new") as env, env.begin(db=env.open_db(b"tags")) as txn:
        assert (list(txn.cursor()), [txn.get(key) for key in keys]) == (pairs, [b"\0\0"] * 4)


def test_default_is_converted_between_other_names(tmp_path):
    own = {b"apple": b"red", b"cache": b"a row with the name of a database", b"plum": b"blue"}
    others = {name: {b"k": name} for name in (b"a", b"cache", b"meta", b"z")}
    done = convert(create(tmp_path / "old", others | {b"default": own}), tmp_path / "new", "--for-run")
    assert done.returncode == 0, done.stderr
    assert contents(tmp_path / "new") == others | {None: dict.fromkeys(others, DATABASE_RECORD) | own}


def test_no_database_in_the_new_directory_is_hidden(tmp_path):
    old, other = create(tmp_path / "old", {None: {b"k": b"v"}}), create(tmp_path / "other", {None: {}})
    assert convert(old, tmp_path / "new", "--for-run").returncode == 0
    assert (os.listdir(tmp_path / "new"), contents(tmp_path / "new")) == (["data.mdb"], {None: {b"k": b"v"}})
    for arguments in ([tmp_path / "new"], [other], [old, "--for-run"]):
        assert "File exists" in convert(old, *arguments).stderr
    assert not list(tmp_path.glob("*/data.ntdb"))


def test_other_input_is_explained(tmp_path):
    (tmp_path / "text").write_text("text")
    assert "is not an LMDB database" in convert(tmp_path / "text", tmp_path / "new").stderr
    assert "No such file" in convert(tmp_path, tmp_path / "new").stderr


def test_py_lmdb_is_needed(tmp_path):
    (tmp_path / "lmdb.py").write_text("raise ImportError('absent')")
    assert "pip install lmdb" in convert(create(tmp_path / "old", {None: {}}), "new", cwd=tmp_path).stderr
