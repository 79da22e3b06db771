"""python -m needletail convert."""

import os
import re
import shlex
import subprocess
import sys

import lmdb
import needletail
import pytest
from needletail import _convert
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
    assert contents(old) == {None: {}, b"default": {b"k": b"v"}}


@pytest.mark.parametrize(("databases", "flags", "message"), [
    ({b"a": {b"k": b"12"}}, ["integerdup"], "'a' has integer values of 2 bytes"),
    ({b"a": {b"12345678": b"v", b"1233": b"v"}}, ["integerkey"], "'a' has integer keys of 4 and 8 bytes"),
    ({b"a": {}}, ["reverse_key"], "'a' uses reverse_key"),
    ({b"\xff": {}}, [], "is not UTF-8"),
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
    assert contents(tmp_path / "new") == others | {None: dict.fromkeys([*others, b"default"], DATABASE_RECORD), b"default": own}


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


def mode_of(path):
    return oct(path.stat().st_mode & 0o7777)


def create_with_modes(path, directory_mode, file_mode):
    create(path, {None: {b"k": b"v"}})
    (path / "data.mdb").chmod(file_mode)
    path.chmod(directory_mode)
    return path


@pytest.mark.parametrize(("directory", "file", "umask"), [
    (0o700, 0o644, 0o022), (0o755, 0o600, 0o022), (0o750, 0o640, 0), (0o2770, 0o660, 0o022), (0o755, 0o644, 0o077)], ids=oct)
@pytest.mark.parametrize(("options", "name"), [([], "data.ntdb"), (["--for-run"], "data.mdb")])
def test_the_new_database_has_the_modes_of_the_old(tmp_path, directory, file, umask, options, name):
    old, new = create_with_modes(tmp_path / "old", directory, file), tmp_path / "parent/new"
    assert convert(old, f"{new}/", *options, umask=umask).returncode == 0
    assert [mode_of(path) for path in (new.parent, new, new / name)] == [oct(0o777 & ~umask), oct(directory), oct(file)]


@pytest.mark.parametrize(("mode", "expected"), [(0o600, 0o600), (0o660, 0o660), (0o644, 0o644), (0o400, 0o600)], ids=oct)
def test_a_single_file_keeps_its_mode(tmp_path, mode, expected):
    create(tmp_path / "old", {None: {b"k": b"v"}}, subdir=False).chmod(mode)
    assert convert("old", "new", cwd=tmp_path, umask=0o022).returncode == 0
    assert mode_of(tmp_path / "new") == oct(expected)


@pytest.mark.parametrize(("directory", "expected"), [(0o700, 0o600), (0o750, 0o640), (0o755, 0o644)], ids=oct)
@pytest.mark.parametrize(("source", "target"), [("old", "public"), ("old/data.mdb", "public/data.ntdb")])
def test_a_public_directory_keeps_its_mode_and_exposes_nothing(tmp_path, directory, expected, source, target):
    create_with_modes(tmp_path / "old", directory, 0o644)
    (public := tmp_path / "public").mkdir()
    public.chmod(0o755)
    assert convert(source, target, cwd=tmp_path, umask=0o022).returncode == 0
    assert (mode_of(public), mode_of(public / "data.ntdb")) == (oct(0o755), oct(expected))


def test_a_private_database_is_private_throughout(tmp_path):
    """An audit hook lists the modes before each file operation of the command."""
    create_with_modes(tmp_path / "old", 0o700, 0o600)
    program = """if True:
        import os, runpy, sys
        def show(event, _):
            if event in ("open", "os.mkdir", "os.chown", "os.chmod", "os.link", "os.rename", "os.remove", "os.rmdir"):
                for directory, _, names in os.walk("new"):
                    for path in [directory, *(os.path.join(directory, name) for name in names)]:
                        print("mode", oct(os.stat(path).st_mode & 0o777), path)
        sys.addaudithook(show)
        runpy.run_module("needletail", run_name="__main__")"""
    printed = subprocess.check_output([sys.executable, "-c", program, "convert", "old", "new"], cwd=tmp_path, umask=0, text=True)
    assert re.search(r"new/needletail-partial-\w+/data$", printed, re.M)
    assert set(re.findall(r"^mode (\w+)", printed, re.M)) == {"0o700", "0o600"}


@pytest.mark.parametrize("may_assign", [True, False])
def test_no_other_group_gains_access(tmp_path, monkeypatch, may_assign):
    def refuse(*_):
        raise PermissionError

    groups = {os.getegid() + 1} if os.geteuid() == 0 else set(os.getgroups()) - {os.getegid()}
    if not groups:
        pytest.skip("needs root")
    old, new, group = create_with_modes(tmp_path / "old", 0o770, 0o660), tmp_path / "new", min(groups)
    for path in (old, old / "data.mdb"):
        os.chown(path, -1, group)
    if not may_assign:
        monkeypatch.setattr(os, "chown", refuse)
    _convert.convert(str(old), str(new), for_run=False)
    found = [(mode_of(path), path.stat().st_gid == group) for path in (new, new / "data.ntdb")]
    assert found == ([("0o770", True), ("0o660", True)] if may_assign else [("0o700", False), ("0o600", False)])
