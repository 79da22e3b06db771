"""The `needletail db` commands make, copy and read compressed trees, and never show their codes."""

import random
import re
from pathlib import Path

import pytest
from harness.launcher import Launcher
from storage.test_mdb_dump import BINARY, Entries, Store, duplicates, error, output, run, section

PAGE = 4096


def sentences(seed: int, count: int = 1000) -> Entries:
    """The values of different seeds have no words in common."""
    rng = random.Random(seed)
    words = [rng.randbytes(5).hex().encode() for _ in range(50)]
    return {b"%06d" % i: b" ".join(rng.choices(words, k=rng.randrange(80))) for i in range(count)}


# C1 marks the stored values that have codes.
AWKWARD = BINARY | {b"marker%d" % i: value for i, value in enumerate([b"\xc1", b"\xc1\0", b"\xc1\x11ab", b"\xc1" * 5000])}
DATABASES = {"": sentences(0), "text": sentences(1) | AWKWARD, "a name that is too long for a root of its own": sentences(2), "empty": {}}
DUMP = b"".join(section(entries, name) for name, entries in DATABASES.items())
WITH_VALUES = {name or "default" for name, entries in DATABASES.items() if entries}


class File(Store):
    def beside(self, name: str) -> "File":
        return File(self.db[0].parent, self.path.with_name(name))

    def compact(self, name: str, *flags: str) -> "File":
        copy = self.beside(name)
        output(run(*self.db, "compact", self.path, copy.path, *flags))
        return copy

    def backup(self) -> Path:
        snapshot = self.path.with_suffix(".snapshot")
        output(run(*self.db, "backup", self.path, snapshot))
        return snapshot

    def restore(self, snapshot: Path) -> "File":
        copy = self.beside("restored")
        output(run(*self.db, "restore", snapshot, copy.path))
        return copy

    def stats(self) -> dict[str, str]:
        trees = output(run(*self.db, "stats", self.path)).decode()
        return dict(re.findall(r"^tree (.*)\n((?:  .*\n)+)", trees, re.MULTILINE))

    def ratios(self) -> dict[str, float]:
        """Those of the compressed trees."""
        return {name: float(found[1]) for name, text in self.stats().items() if (found := re.search(r"ratio (\d+\.\d\d)\n", text))}

    def damage(self, word: bytes) -> None:
        """Changes a byte in each page that contains the word."""
        data = bytearray(self.path.read_bytes())
        pages = {found.start() // PAGE: found.start() for found in re.finditer(re.escape(word), data)}
        assert pages
        for offset in pages.values():
            data[offset] ^= 1
        self.path.write_bytes(data)


@pytest.fixture
def file(programs: Path, tmp_path: Path) -> File:
    return File(programs, tmp_path / "plain")


@pytest.fixture
def plain(file: File) -> File:
    output(file.load(DUMP))
    return file


@pytest.fixture
def compressed(plain: File) -> File:
    return plain.compact("compressed", "--compress")


def test_a_compressed_copy_is_smaller_and_has_the_same_contents(file: File) -> None:
    output(file.load(DUMP + section(sentences(3, 20_000), "large")))
    copy = file.compact("compressed", "--compress")
    assert copy.path.stat().st_size < file.compact("compacted").path.stat().st_size / 2
    assert copy.ratios().keys() == WITH_VALUES | {"large"} and min(copy.ratios().values()) > 2
    assert {name: text.splitlines()[0] for name, text in copy.stats().items()} == {
        name: text.splitlines()[0] for name, text in file.stats().items()
    }
    report = output(run(*copy.db, "check", copy.path))
    assert b"tree text (compressed): " in report and report.endswith(b": clean\n")
    for flags in ([], ["--print"], ["--tree", "text"], ["--tree", "default"]):
        assert output(copy.export(*flags)) == output(file.export(*flags))


def test_tree_changes_only_the_named_trees(plain: File) -> None:
    one = plain.compact("one", "--compress", "--tree", "text")
    two = one.compact("two", "--compress", "--tree", "default")
    other = two.compact("other", "--decompress", "--tree", "text")
    assert [set(copy.ratios()) for copy in (one, two, other)] == [{"text"}, {"text", "default"}, {"default"}]
    assert one.contents() == two.contents() == other.contents() == DATABASES
    assert set(plain.compact("both", "--compress", "--tree", "text", "--tree", "default").ratios()) == {"text", "default"}
    assert plain.export("--tree", "text", "--tree", "default").returncode == 2


def test_databases_with_flags(file: File) -> None:
    numbered = {int(key).to_bytes(4, "little"): value for key, value in sentences(0).items()}
    output(file.load(section(numbered, "ids", "integerkey=1") + duplicates([(b"k", key) for key in sentences(1)], "tags")))
    for name, flags in (("all", []), ("one", ["--tree", "ids"])):
        copy = file.compact(name, "--compress", *flags)
        assert list(copy.ratios()) == ["ids (integerkey)"]
        assert output(copy.export()) == output(file.export())
    more = section({bytes(4): b"replaced"}, "ids", "integerkey=1") + duplicates([(b"k", b"added")], "tags")
    for target in (file, copy):
        output(target.load(more))
    assert output(copy.export()) == output(file.export())
    assert "exists with integerkey" in error(copy.load(section({}, "ids")))


def test_more_trees_than_roots(file: File) -> None:
    databases = {f"t{i}": sentences(i, 100) for i in range(60)}
    output(file.load(b"".join(section(entries, name) for name, entries in databases.items())))
    copy = file.compact("compressed", "--compress")
    last = file.compact("last", "--compress", "--tree", "t59")
    assert copy.ratios().keys() == databases.keys() and min(copy.ratios().values()) > 2
    # Here the dictionaries have no root of their own either.
    assert list(last.ratios()) == ["t59"]
    for each in (copy, last.restore(last.backup()), copy.compact("decompressed", "--decompress")):
        assert each.contents() == databases


def test_import_adds_to_a_compressed_tree(compressed: File) -> None:
    before = compressed.ratios()
    # Enough for another dictionary, and unsorted at first.
    added = dict(reversed(sentences(9, 10).items())) | {b"z" + key: value for key, value in sentences(9, 20_000).items()}
    output(compressed.load(section(added, "text") + section(AWKWARD) + section(AWKWARD, "new")))
    assert compressed.contents() == DATABASES | {"text": DATABASES["text"] | added, "": DATABASES[""] | AWKWARD, "new": AWKWARD}
    assert compressed.ratios().keys() == before.keys() and compressed.ratios()["text"] > 2
    retrained = compressed.compact("retrained", "--compress")
    assert retrained.ratios()["text"] > compressed.ratios()["text"]
    assert retrained.contents() == compressed.contents()


def test_copies_stay_compressed(compressed: File) -> None:
    restored = compressed.restore(compressed.backup())
    for copy in (restored, compressed.compact("compacted"), compressed.compact("larger pages", "--page-size", "16384")):
        assert copy.ratios() == compressed.ratios()
        assert copy.contents() == DATABASES


def test_decompress_leaves_no_trace(compressed: File) -> None:
    copy = compressed.compact("decompressed", "--decompress")
    assert copy.ratios() == {}
    assert b"dictionaries" not in output(run(*copy.db, "check", copy.path))
    assert copy.contents() == DATABASES


@pytest.mark.parametrize(("flags", "status", "message"), [
    (["--compress", "--decompress"], 2, "either --compress or --decompress"),
    (["--tree", "text"], 2, "--tree needs"),
    (["--compress", "--tree"], 2, "--tree"),
    (["--compress", "--tree", "missing"], 1, "no tree named"),
    (["--decompress", "--tree", ""], 1, "no tree named"),
])
def test_bad_arguments_write_nothing(plain: File, flags: list[str], status: int, message: str) -> None:
    result = run(*plain.db, "compact", plain.path, plain.path.with_name("copy"), *flags)
    assert result.returncode == status and message in result.stderr.decode()
    assert plain.files() == [plain.path]


def test_an_existing_output_is_kept(plain: File, compressed: File) -> None:
    before = compressed.path.read_bytes()
    assert "exists" in error(run(*plain.db, "compact", plain.path, compressed.path, "--decompress"))
    assert compressed.path.read_bytes() == before


def test_server_database_is_rejected(file: File, launcher: Launcher, tmp_path: Path) -> None:
    snapshot, directory = tmp_path / "snapshot", tmp_path / "restored"
    launcher.node().start().ready().ctl("snapshot", "save", str(snapshot))
    assert launcher.ctl("snapshot", "restore", str(snapshot), "--data-dir", str(directory)).returncode == 0
    for flag in ("--compress", "--decompress"):
        assert "server's" in error(run(*file.db, "compact", directory, file.path, flag))
    assert not file.path.exists()


def test_previous_release_restores_only_plain_trees(compressed: File, previous_release: Path) -> None:
    old = File(previous_release.parent, compressed.path.with_name("old"))
    assert "version" in error(run(*old.db, "restore", compressed.backup(), old.path))
    assert not old.path.exists()
    assert old.restore(compressed.compact("decompressed", "--decompress").backup()).contents() == DATABASES


def test_a_file_of_the_previous_release_can_be_compressed(file: File, previous_release: Path) -> None:
    output(File(previous_release.parent, file.path).load(DUMP))
    before, copy = file.path.read_bytes(), file.beside("compressed")
    result = run(*file.db, "compact", file.path, copy.path, "--compress")
    assert result.returncode == 0 and b"temporary copy" in result.stderr
    assert copy.ratios().keys() == WITH_VALUES and copy.contents() == DATABASES
    assert file.path.read_bytes() == before


def salvage(file: File) -> tuple[str, File]:
    snapshot, before = file.path.with_name("salvaged"), set(file.files())
    report = output(run(*file.db, "backup", file.path, snapshot, "--skip-damaged")).decode()
    assert set(file.files()) == before | {snapshot}
    return report, file.restore(snapshot)


def test_a_damaged_dictionary_costs_only_the_values_that_need_it(file: File) -> None:
    lost, kept, noise = sentences(0), sentences(1), {b"noise": random.Random(0).randbytes(500)}
    lost = {key: value for key, value in lost.items() if len(value) > 200}
    output(file.load(section(lost | noise, "lost") + section(kept, "kept")))
    copy = file.compact("compressed", "--compress")
    # Only the dictionary has the word itself.
    copy.damage(max(lost.values())[:10])
    for command in (["export", copy.path], ["backup", copy.path, "-"], ["compact", copy.path, copy.path.with_name("x"), "--decompress"]):
        result = run(*copy.db, *command)
        assert result.returncode == 1 and b"corrupt" in result.stderr
    assert run(*copy.db, "check", copy.path).returncode == 1
    assert output(copy.export("--tree", "kept")) == output(file.export("--tree", "kept"))
    report, restored = salvage(copy)
    assert f"skipped {len(lost)} entries of tree lost" in report
    assert restored.contents() == {"lost": noise, "kept": kept}
    assert restored.ratios().keys() == {"lost", "kept"}


def test_a_salvaged_tree_takes_puts_without_its_unused_dictionary(file: File) -> None:
    entries = sentences(0)
    output(file.load(section(entries, "t")))
    copy = file.compact("compressed", "--compress")
    short = dict.fromkeys(entries, b"v")
    output(copy.load(section(short, "t")))
    copy.damage(max(entries.values())[:10])
    _, restored = salvage(copy)
    assert restored.contents() == {"t": short}
    output(restored.load(section(entries, "t")))
    assert restored.contents() == {"t": entries}
