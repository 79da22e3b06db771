"""`needletail db import` and `db export` exchange data with LMDB's mdb_dump and mdb_load."""

import bz2
import gzip
import lzma
import os
import random
import signal
import subprocess
from pathlib import Path

import pytest
from harness.launcher import Launcher

Entries = dict[bytes, bytes]
Result = subprocess.CompletedProcess[bytes]
BINARY = {bytes([byte]) * 2: bytes(range(byte)) for byte in range(256)} | {b"k" * 511: b"v" * 100_000}


def run(*command: str | Path, stdin: bytes = b"") -> Result:
    return subprocess.run(command, input=stdin, capture_output=True, timeout=120, check=False)


def output(result: Result) -> bytes:
    assert (result.returncode, result.stderr) == (0, b"")
    return result.stdout


def error(result: Result) -> str:
    assert (result.returncode, result.stdout) == (1, b"")
    return result.stderr.decode()


def section(entries: Entries, name: str = "", flag: str = "") -> bytes:
    header = ["VERSION=3", "format=bytevalue", name and f"database={name}", "type=btree", "mapsize=268435456", flag]
    data = [f" {item.hex()}" for entry in entries.items() for item in entry]
    return "\n".join([*filter(None, header), "HEADER=END", *data, "DATA=END", ""]).encode()


def parse(dump: bytes) -> dict[str, Entries]:
    """The databases of a dump in bytevalue form, by name."""
    databases = {}
    for text in dump.decode().split("DATA=END\n")[:-1]:
        header, data = text.split("HEADER=END\n")
        items = [bytes.fromhex(line) for line in data.splitlines()]
        name = dict(line.split("=", 1) for line in header.splitlines()).get("database", "")
        databases[name] = dict(zip(items[::2], items[1::2], strict=True))
    return databases


def lmdb(directory: Path, dump: bytes) -> Path:
    directory.mkdir()
    output(run("mdb_load", directory, stdin=dump))
    return directory


class Store:
    def __init__(self, programs: Path, path: Path) -> None:
        self.path = path
        self.db = (programs / "needletail", "db")

    def load(self, dump: bytes, *flags: str) -> Result:
        return run(*self.db, "import", self.path, *flags, stdin=dump)

    def export(self, *flags: str) -> Result:
        return run(*self.db, "export", self.path, *flags)

    def contents(self) -> dict[str, Entries]:
        output(run(*self.db, "check", self.path))
        return parse(output(self.export()))

    def files(self) -> list[Path]:
        return list(self.path.parent.iterdir())


@pytest.fixture
def store(programs: Path, tmp_path: Path) -> Store:
    (tmp_path / "store").mkdir()
    return Store(programs, tmp_path / "store/data.ntdb")


@pytest.mark.parametrize("flags", [[], ["--print"]])
def test_named_databases_round_trip(store: Store, tmp_path: Path, flags: list[str]) -> None:
    databases = {"binary": BINARY, "empty": {}, "é \\=": {b"\n\\": b"\0\\\\41"}} | {f"t{i}": {b"k": b"%d" % i} for i in range(60)}
    source = lmdb(tmp_path / "source", b"".join(section(entries, name) for name, entries in databases.items()))
    output(store.load(output(run("mdb_dump", "-a", source))))
    copy = lmdb(tmp_path / "copy", output(store.export(*flags)))
    assert parse(output(run("mdb_dump", "-a", copy))) == databases


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
@pytest.mark.parametrize("flags", [[], ["-p"]])
def test_unnamed_database_is_the_default_tree(store: Store, tmp_path: Path, flags: list[str], newline: bytes) -> None:
    entries = {key: value.replace(b"\\", b"") for key, value in BINARY.items() if b"\\" not in key}
    dump = output(run("mdb_dump", *flags, lmdb(tmp_path / "source", section(entries))))
    output(store.load(dump.replace(b"\n", newline)))
    assert parse(output(store.export("--tree", "default"))) == {"": entries}


def test_records_of_named_databases(store: Store, tmp_path: Path) -> None:
    source = lmdb(tmp_path / "source", section({b"own": b"1"}) + section({b"k": b"v"}, "users") + section({}, "empty"))
    unnamed, named = output(run("mdb_dump", source)), output(run("mdb_dump", "-a", source))
    assert b"mdb_dump -a" in store.load(unnamed, "--allow-incomplete").stderr
    output(store.load(named))
    assert store.contents()[""] == {b"own": b"1"}
    store.path.unlink()
    output(store.load(named + unnamed))
    assert store.contents() == {"": {b"own": b"1"}, "users": {b"k": b"v"}, "empty": {}}
    copy = lmdb(tmp_path / "copy", output(store.export()))
    assert output(run("mdb_dump", "-l", copy)).split() == [b"empty", b"users"]
    assert parse(output(run("mdb_dump", copy)))[""][b"own"] == b"1"


@pytest.mark.parametrize("own", [{}, {b"k": b"new"}], ids=["names alone", "names and keys"])
def test_dump_without_its_named_databases_changes_nothing(store: Store, tmp_path: Path, own: Entries) -> None:
    dump = output(run("mdb_dump", lmdb(tmp_path / "source", section(own) + section({b"k": b"v"}, "users"))))
    assert "mdb_dump -a" in error(store.load(dump))
    assert store.files() == []
    output(store.load(section({b"k": b"old"})))
    assert "--allow-incomplete" in error(store.load(dump))
    assert store.contents() == {"": {b"k": b"old"}}
    assert store.load(dump, "--allow-incomplete").returncode == 0
    assert store.contents()[""].keys() == {b"k", b"users"}


def test_import_adds_to_an_existing_file(store: Store, tmp_path: Path) -> None:
    output(store.load(section({b"z": b"old", b"b": b"old"}, "a") + section({b"k": b"v"}, "b")))
    source = lmdb(tmp_path / "source", section({b"b": b"new", b"c": b"new"}, "a") + section({}, "other"))
    output(store.load(output(run("mdb_dump", "-s", "a", source))))
    assert store.contents() == {"a": {b"b": b"new", b"c": b"new", b"z": b"old"}, "b": {b"k": b"v"}}


def test_map_size_covers_all_trees(store: Store, tmp_path: Path) -> None:
    # Each of these values takes two LMDB pages, and the first tree alone would need almost none.
    entries = {b"%06d" % i: random.Random(i).randbytes(4090) for i in range(10_000)}
    output(store.load(section({b"k": b"v"}, "a") + section(entries, "b")))
    copy = lmdb(tmp_path / "copy", output(store.export()))
    assert b"Entries: 10000\n" in output(run("mdb_stat", "-s", "b", copy))


def duplicates(pairs: list[tuple[bytes, bytes]], name: str, flags: str = "dupsort=1") -> bytes:
    data = "".join(f" {key.hex()}\n {value.hex()}\n" for key, value in pairs)
    return section({}, name, flags).replace(b"DATA=END", data.encode() + b"DATA=END")


def test_duplicates_return_to_lmdb_unchanged(store: Store, tmp_path: Path) -> None:
    words = [b"a", b"a\0", b"\0", b"\0\0", b"\0\xff", b"\xff", b"\0" * 511]
    source = lmdb(tmp_path / "source", duplicates([(key, value) for key in words for value in words], "tags") + section({b"k": b"v"}, "plain"))
    assert b"50 entries imported" in output(store.load(output(run("mdb_dump", "-a", source))))
    assert b"tree tags (dupsort): 49 entries" in output(run(*store.db, "check", store.path))
    for number, (flags, selection) in enumerate([((), ("-a",)), (("--tree", "tags"), ("-s", "tags"))]):
        copy = lmdb(tmp_path / f"copy{number}", output(store.export(*flags)))
        dumps = [output(run("mdb_dump", *selection, path)).splitlines() for path in (source, copy)]
        original, copied = ([line for line in dump if not line.startswith(b"mapsize=")] for dump in dumps)
        assert copied == original and b"dupsort=1" in copied


@pytest.mark.parametrize("size", [4, 8])
def test_integers_return_to_lmdb_unchanged(store: Store, tmp_path: Path, size: int) -> None:
    numbers = [number.to_bytes(size, "little") for number in (256, 0, 1, 255, 65536, 2 ** (8 * size - 1), 2 ** (8 * size) - 1)]
    pairs = [(key, value) for key in numbers for value in numbers]
    keys, values = "integerkey=1\n", "dupsort=1\ndupfixed=1\nintegerdup=1"
    source = lmdb(tmp_path / "source", section(dict.fromkeys(numbers, b"v"), "k", keys.strip()) + duplicates(pairs, "kd", keys + "dupsort=1")
                  + duplicates(pairs, "i", values) + duplicates(pairs, "ki", keys + values))
    assert b"154 entries imported" in output(store.load(output(run("mdb_dump", source)) + output(run("mdb_dump", "-a", source))))
    for command in ("check", "stats"):
        assert b"tree ki (integerkey, dupsort, integerdup)" in output(run(*store.db, command, store.path))
    exported = output(store.export())
    dumps = [output(run("mdb_dump", "-a", path)).splitlines() for path in (source, lmdb(tmp_path / "copy", exported))]
    original, copied = ([line for line in dump if not line.startswith(b"mapsize=")] for dump in dumps)
    assert copied == original
    # mdb_load would sort the entries, so only the export shows that the trees have LMDB's order.
    assert list(parse(exported)["k"]) == sorted(numbers, key=lambda number: number[::-1])
    assert parse(exported) == {"": {}} | parse(b"\n".join([*original, b""]))


@pytest.mark.parametrize(("first", "second", "message"), [
    (section({}, "a"), duplicates([], "a"), "'a' exists without duplicates"),
    (duplicates([], "a"), section({}, "a"), "'a' exists with duplicates"),
    (section({}, "a"), duplicates([], ""), "'default' cannot have duplicates"),
])
def test_a_name_has_duplicates_or_not(store: Store, first: bytes, second: bytes, message: str) -> None:
    assert message in error(store.load(first + second))
    output(store.load(first))
    assert message in error(store.load(second))


def test_records_of_named_databases_are_not_exported(store: Store) -> None:
    output(store.load(section({b"k": b"v"}, "a")))
    assert store.load(section({b"a": bytes(40) + b"\xff" * 8, b"k": b"v"}), "--allow-incomplete").returncode == 0
    assert store.contents() == {"": {b"k": b"v"}, "a": {b"k": b"v"}}


def test_a_directory_may_have_either_file_name(store: Store, tmp_path: Path) -> None:
    directory = lmdb(tmp_path / "environment", section({b"k": b"lmdb"}))
    assert "is an LMDB database" in error(run(*store.db, "stats", directory))
    output(store.load(section({b"k": b"ours"})))
    for name in ("data.ntdb", "data.mdb"):
        (directory / "data.ntdb").unlink(missing_ok=True)
        (directory / name).write_bytes(store.path.read_bytes())
        assert parse(output(run(*store.db, "export", directory))) == {"": {b"k": b"ours"}}
    (directory / "data.ntdb").write_bytes(store.path.read_bytes())
    assert "two Needletail databases" in error(run(*store.db, "stats", directory))


@pytest.mark.parametrize("flags", [[], ["--skip-damaged=1"]])
def test_a_backup_does_not_replace_an_lmdb_database(store: Store, tmp_path: Path, flags: list[str]) -> None:
    target = lmdb(tmp_path / "environment", section({b"k": b"lmdb"})) / "data.mdb"
    output(store.load(section({b"k": b"ours"})))
    assert "is a database" in error(run(*store.db, "backup", store.path, target, *flags))
    assert parse(output(run("mdb_dump", target.parent))) == {"": {b"k": b"lmdb"}}


@pytest.mark.parametrize("flag", ["reversedup", "reversekey"])
def test_other_key_orders_are_rejected(store: Store, tmp_path: Path, flag: str) -> None:
    source = lmdb(tmp_path / "source", section({b"1234": b"5678"}, "odd", f"{flag}=1" + "\ndupsort=1" * flag.endswith("dup")))
    assert f"database 'odd' uses {flag}" in error(store.load(output(run("mdb_dump", "-a", source))))
    assert store.files() == []


@pytest.mark.parametrize(("dump", "message"), [
    (b"", "the input is empty"),
    (b"VERSION=" + b"x" * 100_000, "line 1: the line is longer"),
    (section({b"k": b"new"}).removesuffix(b"DATA=END\n"), "line 7: the input ends"),
    (section({b"k": b"new", b"": b"v"}), "line 8: the key is empty"),
    (section({b"k": b"new"}) + b"garbage\n", "line 9: expected VERSION=3"),
    (section({}, "default") + section({b"k": b"new"}), "would share one tree"),
    (b"VERSION=3\nformat=print\nHEADER=END\n k\n C:\\Users\nDATA=END\n", "line 5: invalid escape"),
    (b"VERSION=3\nformat=print\nHEADER=END\n k\n a\\\\b\nDATA=END\n", "dump without -p. To import it as it is, add --allow-incomplete"),
    (b"VERSION=3\nformat=print\nHEADER=END\n k\n\nDATA=END\n", "dump without -p. To import it as it is, add --allow-incomplete"),
], ids=["empty", "long", "truncated", "key", "garbage", "default", "backslash", "ambiguous", "trimmed"])
def test_failed_import_changes_nothing(store: Store, dump: bytes, message: str) -> None:
    assert message in error(store.load(dump))
    assert store.files() == []
    output(store.load(section({b"k": b"old"})))
    assert message in error(store.load(dump))
    assert store.contents() == {"": {b"k": b"old"}}


def test_database_named_default_is_separate_only_in_a_new_file(store: Store) -> None:
    dump = section({b"k": b"main"}) + section({b"k": b"named"}, "default")
    output(store.load(dump))
    output(store.load(section({b"later": b"named"}, "default")))
    assert store.contents() == {"": {b"k": b"main"}, "default": {b"k": b"named", b"later": b"named"}}
    store.path.unlink()
    output(store.load(section({b"k": b"old"})))
    assert "would share one tree" in error(store.load(dump))


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_dump_saved_by_an_editor(store: Store, newline: bytes) -> None:
    entries = {b"a": b"", b"b": b"v", b"c": b""}
    dump = b"".join("\ufeff".encode() + section(entries, name) for name in ("", "named")) + b"\t  \n"
    output(store.load(dump.replace(b" \n", b"\n").replace(b"\n", newline)))
    assert store.contents() == {"": entries, "named": entries}


def test_trimmed_printable_dump_gets_a_warning(store: Store) -> None:
    assert b"warning: line 5" in store.load(b"VERSION=3\nformat=print\nHEADER=END\n k\n\nDATA=END\n", "--allow-incomplete").stderr
    assert store.contents() == {"": {b"k": b""}}


def test_other_formats_are_rejected_at_their_first_line(store: Store, tmp_path: Path) -> None:
    dump = section({b"k": b"v"})
    inputs = {"gzip": gzip.compress(dump), "bzip2": bz2.compress(dump), "xz": lzma.compress(dump)}
    inputs |= {name: dump.decode().encode(name) for name in ("UTF-16", "UTF-16LE", "UTF-16BE", "UTF-32")}
    inputs |= {"trailing spaces": dump.replace(b"\n", b"  \n"), "CR alone": dump.replace(b"\n", b"\r")}
    inputs["an LMDB database file"] = (lmdb(tmp_path / "source", dump) / "data.mdb").read_bytes()
    for name, data in inputs.items():
        message = error(store.load(data))
        assert "line 1: expected" in message and "VERSION=3" in message, name
    assert store.files() == []


def test_import_creates_directories_only_on_success(programs: Path, tmp_path: Path) -> None:
    store = Store(programs, tmp_path / "new/db/data.ntdb")
    error(store.load(b"garbage"))
    assert not list(tmp_path.iterdir())
    output(store.load(section({b"k": b"v"})))
    assert store.contents() == {"": {b"k": b"v"}}
    assert [path.name for path in tmp_path.rglob("*")] == ["new", "db", "data.ntdb"]


def test_without_hard_links(store: Store) -> None:
    strace = ("strace", "-f", "-o", os.devnull, "-e", "trace=link,linkat", "-e", "inject=link,linkat:error=EPERM")
    copy = store.path.with_name("copy")
    output(run(*strace, *store.db, "import", store.path, stdin=section({b"k": b"v"})))
    output(run(*strace, *store.db, "compact", store.path, copy))
    assert sorted(store.files()) == [copy, store.path]
    assert parse(output(run(*store.db, "export", copy))) == {"": {b"k": b"v"}}


def test_path_that_is_not_utf8_is_not_misread(programs: Path, tmp_path: Path) -> None:
    result = Store(programs, tmp_path / os.fsdecode(b"caf\xe9/data.ntdb")).load(section({}))
    assert result.returncode != 0
    assert b"is not UTF-8" in result.stderr
    assert not list(tmp_path.iterdir())


def test_ambiguous_backslash_gets_a_warning(store: Store) -> None:
    assert b"warning: line 5" in store.load(b"VERSION=3\nformat=print\nHEADER=END\n k\n a\\\\b\nDATA=END\n", "--allow-incomplete").stderr
    assert store.contents() == {"": {b"k": b"a\\b"}}


def test_interrupted_import_leaves_no_file(store: Store) -> None:
    with subprocess.Popen([*store.db, "import", store.path], stdin=subprocess.PIPE) as process:
        assert process.stdin
        # This exceeds the pipe's capacity, so the import has started when the write returns.
        process.stdin.write(section({b"k": bytes(1 << 20)}))
        process.stdin.flush()
        assert store.files()
        process.terminate()
        assert process.wait(60) == -signal.SIGTERM
    assert store.files() == []


@pytest.mark.parametrize(("dump", "message"), [
    (section({b"a": b"v", b"k" * 512: b"v"}), "a key of 512 bytes"),
    (section({}, "n" * 512), "at most 511 bytes"),
    (section({b"users": b"v"}) + section({}, "users"), "both a tree and a key"),
], ids=["key", "name", "collision"])
def test_export_rejects_what_lmdb_cannot_store(store: Store, dump: bytes, message: str) -> None:
    output(store.load(dump))
    assert message in error(store.export())


@pytest.mark.parametrize("default_sigpipe", [True, False])
def test_closed_pipe_is_quiet(store: Store, default_sigpipe: bool) -> None:
    output(store.load(section({b"k": bytes(1 << 20)})))
    with subprocess.Popen([*store.db, "export", store.path], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          restore_signals=default_sigpipe) as process:
        assert process.stdout
        assert process.stderr
        process.stdout.close()
        assert process.stderr.read() == b""
    assert process.returncode in (-signal.SIGPIPE, 128 + signal.SIGPIPE)


def test_server_database_is_rejected(programs: Path, launcher: Launcher, tmp_path: Path) -> None:
    snapshot, directory = tmp_path / "snapshot", tmp_path / "restored"
    launcher.node().start().ready().ctl("snapshot", "save", str(snapshot))
    assert launcher.ctl("snapshot", "restore", str(snapshot), "--data-dir", str(directory)).returncode == 0
    before = (directory / "member/db").read_bytes()
    for path in (directory, directory / "member/db"):
        assert "server's" in error(Store(programs, path).load(section({b"k": b"v"})))
    assert (directory / "member/db").read_bytes() == before


@pytest.mark.parametrize("control", "\x1b\r\b\x7f\x85\x9b\u2028\u202e", ids=lambda control: f"{ord(control):x}")
def test_names_are_printed_without_control_characters(store: Store, control: str) -> None:
    name = f"é{control}tail"
    output(store.load(section({b"k": b"v"}, name)))
    texts = [output(run(*store.db, command, store.path)).decode() for command in ("check", "stats")]
    texts += [error(store.load(duplicates([], name))), error(store.export("--tree", name + "2"))]
    for text in texts:
        assert "é\\" in text and "tail" in text and control not in text
