"""`needletail db get`, and JSON lines and prefixes in `db import` and `db export`."""

import base64
import json
from collections.abc import Iterable
from pathlib import Path

import pytest
from harness.launcher import FAST_ELECTIONS, Launcher
from storage.test_compressed_trees import File, sentences
from storage.test_mdb_dump import BINARY, Result, duplicates, error, output, parse, run, section

Pairs = list[tuple[bytes, bytes]]
AWKWARD = [b"\0", b"\0\0", b"\0\xff", b"a", b"a\0", b"a\0b", b"a\xff", b"a\xff\xff", b"b", b"\xff", b"\xff\xff"]


def lines(pairs: Iterable[tuple[bytes, bytes]]) -> bytes:
    return b"".join(b'{"key64": "%b", "value64": "%b"}\n' % (base64.b64encode(key), base64.b64encode(value)) for key, value in pairs)


def records(text: bytes) -> Pairs:
    def part(line: dict[str, str], name: str) -> bytes:
        return line[name].encode() if name in line else base64.b64decode(line[name + "64"])

    return [(part(line, "key"), part(line, "value")) for line in map(json.loads, text.splitlines())]


def get(store: File, *arguments: str, stdin: bytes = b"") -> Result:
    return run(*store.db, "get", store.path, *arguments, stdin=stdin)


def is_missing(result: Result) -> bool:
    return (result.returncode, result.stdout) == (3, b"")


@pytest.fixture
def store(programs: Path, tmp_path: Path) -> File:
    (tmp_path / "store").mkdir()
    return File(programs, tmp_path / "store/data.ntdb")


def test_json_lines_round_trip_and_the_last_value_counts(store: File) -> None:
    long_key = b"k" * 200_000
    entries = BINARY | {long_key: b"long", b"empty": b"", "é\u2028\"".encode(): b"a\r\n"}
    output(store.load(lines([(b"empty", b"old"), *reversed(entries.items())])))
    assert records(output(store.export("--json"))) == sorted(entries.items())
    assert [output(get(store, key)) for key in ("empty", "é\u2028\"", "k" * 511)] == [b"", b"a\r\n", b"v" * 100_000]
    assert output(get(store, "--hex", "FFff")) == bytes(range(255))
    assert output(get(store, stdin=long_key)) == b"long"
    assert is_missing(get(store, "empt")) and is_missing(get(store, stdin=long_key[1:]))
    assert [get(store, *words).returncode for words in ([], [""], ["--hex", "f"], ["--hex", "fg"], ["a", "b"])] == [2] * 5


@pytest.mark.parametrize("bad", [b'{"key": "c", "val', b'{"key": "", "value": ""}', b'{"key": "c", "value": 1}\n', b"\xff\n"])
def test_a_bad_line_changes_nothing(store: File, bad: bytes) -> None:
    text = lines([(b"a", b"new")]) + b"\r\n" + bad
    assert "line 3: " in error(store.load(text))
    assert store.files() == []
    output(store.load(lines([(b"a", b"old")])))
    assert "line 3: " in error(store.load(text))
    assert store.contents() == {"": {b"a": b"old"}}


def test_the_choice_of_a_tree(store: File) -> None:
    output(store.load(lines([(b"k", b"users")]), "--tree", "users"))
    assert output(get(store, "k")) == b"users"
    output(store.load(section({b"k": b"renamed"}, "old"), "--tree", "new"))
    assert "(users, new): select one with --tree" in error(get(store, "k"))
    assert "no tree named" in error(get(store, "k", "--tree", "old"))
    assert "several databases" in error(store.load(section({}, "a") + section({}, "b"), "--tree", "c"))
    output(store.load(lines([(b"k", b"main")])))
    assert [output(get(store, "k", *flags)) for flags in ([], ["--tree=default"], ["--tree=new"])] == [b"main", b"main", b"renamed"]
    assert "select one with --tree" in error(store.export("--json"))


def test_a_separate_database_named_default(store: File) -> None:
    output(store.load(section({b"k": b"old"}) + section({b"k": b"old"}, "default")))
    output(store.load(lines([(b"k", b"main")])))
    output(store.load(lines([(b"k", b"named")]), "--tree=default"))
    assert store.contents() == {"": {b"k": b"main"}, "default": {b"k": b"named"}}
    assert [records(output(store.export("--json", f"--tree={name}"))) for name in ("", "default")] == [[(b"k", b"main")], [(b"k", b"named")]]


def test_prefixes_refer_to_the_users_keys(store: File) -> None:
    # A name of this length has no root of its own.
    plain = "p" * 40
    pairs = [(key, value) for key in AWKWARD for value in (b"\0", b"b")]
    output(store.load(section({}, plain) + duplicates([], "tags")))
    for tree in (plain, "tags"):
        output(store.load(lines(reversed(pairs)), "--tree", tree))
    for prefix in (b"", b"\0", b"a", b"a\0", b"a\xff", b"ab", b"\xff"):
        flags = ("--hex", "--prefix", prefix.hex())
        expected = [pair for pair in pairs if pair[0].startswith(prefix)]
        exported = store.export("--json", "--tree=tags", *flags)
        assert records(exported.stdout) == expected and b"only the last value" in exported.stderr
        assert parse(output(store.export(*flags))) == {plain: dict(reversed(expected)), "tags": dict(expected)}
    assert output(get(store, "a", "--tree=tags")) == b"\0\nb\n"
    assert records(output(get(store, "a", "--tree=tags", "--json"))) == [(b"a", b"\0"), (b"a", b"b")]


@pytest.mark.parametrize(("size", "flags"), [(4, "integerkey=1"), (8, "integerkey=1\ndupsort=1\nintegerdup=1")])
def test_integer_keys(store: File, size: int, flags: str) -> None:
    numbers = [number.to_bytes(size, "little") for number in (0, 1, 256, 257, 1234)]
    pairs = list(zip(numbers, numbers, strict=True))
    output(store.load(section({}, "ids", flags)))
    output(store.load(lines(reversed(pairs)), "--tree=ids"))
    assert "line 2: database 'ids' has an integer key of 2 bytes" in error(store.load(lines([pairs[0], (b"12", numbers[0])]), "--tree=ids"))
    assert records(store.export("--json").stdout) == pairs
    assert "has integer keys, which have no prefixes" in error(store.export("--json", "--prefix=1"))
    for words in (["1234"], ["--hex", numbers[4].hex()]):
        assert records(output(get(store, "--json", *words))) == [pairs[4]]
    assert is_missing(get(store, "2")) and is_missing(get(store, str(2**32 + 1)))
    assert get(store, "one").returncode == 2


def test_compressed_trees(store: File) -> None:
    entries = sentences(0, 300)
    output(store.load(lines(entries.items()), "--tree=text"))
    compressed = store.compact("compressed", "--compress")
    changes = {b"000101": entries[b"000007"], b"0001": b"\xc1"}
    output(compressed.load(lines(changes.items()), "--tree=text"))
    assert list(compressed.ratios()) == ["text"]
    assert output(get(compressed, "000101")) == entries[b"000007"]
    expected = sorted(pair for pair in (entries | changes).items() if pair[0].startswith(b"0001"))
    assert records(output(compressed.export("--json", "--prefix=0001"))) == expected


def test_a_server_and_a_file_exchange_their_records(store: File, launcher: Launcher, tmp_path: Path) -> None:
    entries = {b"a": b"text", b"b\0\xff": b"\x80\n", b"gone": b""}
    output(store.load(lines(entries.items())))
    (tmp_path / "lines").write_bytes(output(store.export("--json")))
    node = launcher.node().start(*FAST_ELECTIONS).ready()
    node.ctl("load", str(tmp_path / "lines"))
    assert node.ctl("dump").encode() == (tmp_path / "lines").read_bytes()
    node.ctl("del", "gone")
    dump = node.ctl("dump").encode()
    node.ctl("snapshot", "save", str(tmp_path / "snapshot"))
    launcher.ctl("snapshot", "restore", str(tmp_path / "snapshot"), "--data-dir", str(tmp_path / "restored")).check_returncode()
    server = File(store.db[0].parent, tmp_path / "restored")
    assert output(server.export("--json")) == dump
    assert output(get(server, "a")) == b"text" and is_missing(get(server, "gone"))
