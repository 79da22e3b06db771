"""The benchmark's records: data files in every format, mixed value sizes, and generated shapes."""

import base64
import itertools
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from bench.benchrun import Bench, Run
from harness.browser import Browser, program
from harness.launcher import FAST_ELECTIONS, Launcher, etcd
from storage.test_compressed_trees import File
from storage.test_mdb_dump import output

READS = ["get", "getfresh", "getsame", "multiget", "zipf", "miss", "seek", "scan100", "full", "count"]
WRITES = ["load", "bulk", "queue", "ow1000", "ow1000sync", "churn", "churnzipf", "churnseq", "commit1", "commit100"]
WRITERS = ["backend", "c", "compressed", "lmdb", "lmdb-writemap", "rocksdb"]
EXTREMES = {
    "mixed": {b"\0": b"", b"a": b"1", b"a\0": b"", b"k" * 510: b"12345678", b"k" * 511: b"v" * 300, b"\xff" * 511: b""},
    "one-short-key": {b"a": b""},
    "one-long-key": {b"k" * 511: b"12345678"},
}
# Some tests do the same work for any number of records, so only `make release-check` runs every combination.
EXHAUSTIVE = [pytest.param(name, READS, WRITES, id=f"{name}-all", marks=pytest.mark.soak) for name in EXTREMES]


def save(bench: Bench, records: dict[bytes, bytes]) -> str:
    """Writes the records in the format of mdb_dump."""
    body = "".join(f" {key.hex()}\n {value.hex()}\n" for key, value in records.items())
    (bench.directory / "data.dump").write_text(f"VERSION=3\nformat=bytevalue\ntype=btree\nHEADER=END\n{body}DATA=END\n")
    return "data.dump"


def engine(bench: Bench, flags: str) -> Run:
    return bench.measure(f"engine --reps 1 --thin 100 {flags}")


def test_every_format_gives_the_same_records(bench: Bench, launcher: Launcher, programs: Path, tmp_path: Path) -> None:
    records = {b"plain": b"text", b"empty": b"", b"\0\xff\n": b"\x80\0\r\n", "é \"".encode(): b"v" * 9000}
    for name, server in (("etcd", etcd()), ("needletail", "")):
        node = launcher.node(name).start(*FAST_ELECTIONS, program=server).ready()
        for key in (b"plain", b"empty", b"deleted"):
            node.write(key, b"old")
        for key in (b"empty", b"deleted"):
            node.retry("kv/deleterange", {"key": key})
        for key, value in records.items():
            node.write(key, value)
        node.ctl("snapshot", "save", str(tmp_path / f"{name}.snapshot"))
    (tmp_path / "lines").write_text(node.ctl("dump"))
    for command in (f"mdb_load -n -f {save(bench, records)}", "mdb_dump -n -f hex", "mdb_dump -n -p -f printable"):
        subprocess.run([*command.split(), "lmdb"], cwd=tmp_path, check=True)
    embedded = File(programs, tmp_path / "embedded")
    output(embedded.load((tmp_path / "lines").read_bytes()))
    embedded.compact("compressed", "--compress").backup()
    launcher.ctl("snapshot", "restore", str(tmp_path / "needletail.snapshot"), "--data-dir", str(tmp_path / "server")).check_returncode()

    def identity(file: str) -> tuple[str, int, str]:
        return engine(bench, f"--engines lmdb --tests full --data-file {file}").values("data", "n", "data_hash")[0]

    files = ("lines", "hex", "printable", "etcd.snapshot", "needletail.snapshot", "compressed", "compressed.snapshot", "server/member/db")
    found = {file: identity(file) for file in files}
    assert set(found.values()) == {("file", len(records), found["lines"][2])}, found
    assert identity(save(bench, records | {b"plain": b"texT"})) != found["lines"]


def test_a_directory_is_rejected_with_advice(bench: Bench) -> None:
    assert "snapshot save" in bench.call("engine --data-file .", status=1)
    subprocess.run(["mdb_load", "-f", save(bench, {b"key": b"value"}), "."], cwd=bench.directory, check=True)
    assert "mdb_dump" in bench.call("engine --data-file .", status=1)


def test_all_engines_skip_keys_that_one_cannot_store(bench: Bench) -> None:
    run = engine(bench, f"--tests load --data-file {save(bench, {b'k' * length: b'value' for length in (1, 511, 512, 5000)})}")
    assert run.values("label", "n", "skipped_records") == [(label, 2, 2) for label in ("backend", "compressed", "lmdb", "rocksdb")]
    for text in (run.text, bench.call("report out.jsonl")):
        assert "skip 2 records" in text and "511 bytes" in text


@pytest.mark.parametrize(("name", "reads", "writes"), [
    pytest.param("mixed", ["multiget", "multiget256", "miss", "seek", "scan10k", "getfirst", "getseq"], ["load", "bulk", "queue"], id="mixed"),
    pytest.param("one-short-key", ["get"], ["queue"], id="one-short-key"), *EXHAUSTIVE])
def test_engines_agree_on_extreme_records(bench: Bench, name: str, reads: list[str], writes: list[str]) -> None:
    engines = [*WRITERS, "hash"]
    run = engine(bench, f"--data-file {save(bench, EXTREMES[name])} --tests {','.join(reads + writes)} --engines {','.join(engines)}")
    assert run.values("test", "label") == sorted([*itertools.product(reads, engines), *itertools.product(writes, WRITERS)])
    assert set(run.values("n")) == {len(EXTREMES[name])}
    assert len(set(run.values("test", "checksum"))) == len(reads + writes)


@pytest.mark.parametrize(("name", "reads"), [
    pytest.param("mixed", ["get"], id="mixed"), *(pytest.param(name, READS, id=f"{name}-all", marks=pytest.mark.soak) for name in EXTREMES)])
def test_reader_processes_agree_on_extreme_records(bench: Bench, name: str, reads: list[str]) -> None:
    run = engine(bench, f"--data-file {save(bench, EXTREMES[name])} --tests {','.join(reads)} --processes 1")
    # Two engines in three arrangements.
    assert list(Counter((test.split("+")[0], checksum) for test, checksum in run.values("test", "checksum")).values()) == [6] * len(reads)


@pytest.mark.parametrize("command", [
    "engine --engines backend,lmdb --tests load,get --thin 100", "server --servers needletail --tests get,put,range --loads 1x1 --seconds 20ms"], ids=["engine", "server"])
def test_no_output_contains_a_key_or_a_value(bench: Bench, command: str) -> None:
    key, value = b"KeyOfAnn", b"Hunter22"
    file = save(bench, {key: value, key * 100: value})
    text = bench.measure(f"{command} --data-file {file} --reps 1 --csv").text + bench.call("report out.jsonl --out out.html")
    text += "".join(bench.out.with_suffix(suffix).read_text() for suffix in (".jsonl", ".csv", ".html"))
    for secret in (key[:6], value[:6]):
        for form in (secret.decode(), secret.hex(), secret[::-1].hex(), base64.b64encode(secret).decode()):
            assert form not in text


def stored_sizes(bench: Bench, launcher: Launcher, flags: str) -> tuple[Run, list[int]]:
    """Reads the sizes of 200 values from the history of a target."""
    node = launcher.node().start().ready()
    run = bench.server(f"--target 127.0.0.1:{node.port} --protocol native --n 200 {flags}")
    pairs = node.retry("kv/range", {"key": b"\0", "range_end": b"\0", "revision": 201}).body["kvs"]
    assert len(pairs) == 200
    return run, [len(base64.b64decode(pair["value"])) for pair in pairs]


def test_value_sizes_follow_their_weights(bench: Bench, launcher: Launcher) -> None:
    flags = "--value-size 100:90/10000:10"
    run, sizes = stored_sizes(bench, launcher, flags)
    assert Counter(sizes) == pytest.approx({100: 180, 10_000: 20}, abs=2)
    engines = engine(bench, f"{flags} --n 200 --engines backend,lmdb --tests load")
    assert [(row["value_bytes"], row["value_sizes"]) for row in run.rows + engines.rows] == [(1090, "100:90/10000:10")] * 3


@pytest.mark.parametrize(("distribution", "mean"), [("uniform", 55), ("zipfian", 27), ("histogram", 30)])
def test_ycsb_field_lengths_follow_their_distribution(bench: Bench, launcher: Launcher, distribution: str, mean: int) -> None:
    (bench.directory / "hist.txt").write_text("BlockSize\t10\n0\t3\n8\t1\n")
    (bench.directory / "workload").write_text(
        f"readproportion=1\nupdateproportion=0\nfieldcount=1\nminfieldlength=10\nfieldlength=100\nfieldlengthdistribution={distribution}\n")
    run, sizes = stored_sizes(bench, launcher, "--workload-file workload")
    assert 10 <= min(sizes) < 15 and 80 < max(sizes) <= 100
    assert [sum(sizes) / len(sizes), *run.values("value_bytes")] == pytest.approx([mean, mean], abs=2)
    assert "fieldlength" not in run.text


def test_released_shapes_keep_their_records(bench: Bench) -> None:
    """The key lengths and the checksums of `get` and `full` are those of release 0.4.0."""
    released = {
        "pods": (24, "6cb18a19da21389b", "f678662a6bbbd39a"), "random8": (8, "6cb18a19da21389b", "fe31383ad1c5401a"),
        "paths": (120, "6cb18a19da21389b", "f678662a6bbbd39a"), "uuid": (36, "6cb18a19da21389b", "45d2b51a34baf77a"),
        "value16": (24, "c2affc72ed1673a4", "7cb91d97ec39b264"), "value1k": (24, "31163264f83db159", "47982285393914b8"),
        "value16k": (24, "f9b1a50ba66b54cf", "2d83951367025530"), "ycsb": (24, "2d831e87980428ca", "701be2be1dc5d504"),
    }
    run = engine(bench, f"--n 300 --shape {','.join(released)} --engines lmdb --threads 1 --tests get,full")
    assert run.values("shape", "key_bytes", "test", "checksum") == sorted(
        (shape, length, *pair) for shape, (length, *checksums) in released.items() for pair in zip(("get", "full"), checksums))


@pytest.mark.parametrize(("matrix", "tests"), [
    pytest.param("thin.yaml --tests load,seek", ["load", "seek"], id="sample"),
    pytest.param("shapes", ["load", "queue", "get", "seek", "scan100"], id="all", marks=pytest.mark.soak)])
def test_shapes_page_shows_every_ratio_within_the_screen(bench: Bench, matrix: str, tests: list[str]) -> None:
    path = program() or pytest.skip("chromium is not installed")
    shapes = ["kubernetes", "files", "series", "uuids", "integers"]
    (bench.directory / "thin.yaml").write_text(bench.call("matrix shapes --print") + "loads: [{threads: 1, thin: 100}]\n")
    run = bench.measure(f"matrix {matrix} --n 1k --reps 1")
    assert run.values("shape", "test", "label") == sorted(itertools.product(shapes, tests, ["backend", "lmdb", "rocksdb"]))
    with Browser(path) as browser:
        for width in (390, 1280):
            browser.open(bench.out.with_suffix(".html").as_uri(), width)
            captions = browser.run("[...document.querySelectorAll('.ratios caption')].map(part => part.textContent)")
            assert sorted(captions) == sorted([*tests, "size on disk (less is better)"])
            boxes = browser.run("[...document.querySelectorAll('.ratios tbody td > div > b')].map(part => part.getBoundingClientRect().toJSON())")
            assert len(boxes) == len(captions) * len(shapes) * 2
            assert all(0 <= box["left"] < box["right"] <= width for box in boxes)
            assert browser.run("document.documentElement.scrollWidth") <= width
            assert not browser.run("/NaN|undefined|Infinity/.test(document.body.innerText)")
        assert not browser.complaints


def test_results_do_not_replace_the_data_file(bench: Bench) -> None:
    data = bench.directory / save(bench, {b"a": b"1"})
    before = data.read_bytes()
    assert "another --out" in bench.call(f"engine --engines backend --tests get --data-file {data.name} --out {data}", status=1)
    assert data.read_bytes() == before
