"""Cold caches, memory limits, datasets and YCSB workloads in needletail-bench."""

import base64
import json
import re
import subprocess
import zlib
from pathlib import Path

import pytest
from bench.benchrun import Bench
from harness import eventually
from harness.launcher import Launcher

ENGINE = "engine --reps 1 --threads 1 --tests get --thin 16"
YCSB = "ycsb --workloads b --n 1k --reps 1"
LIMIT = 192 << 20


@pytest.fixture
def disk(tmp_path: Path) -> None:
    if subprocess.check_output(["stat", "-f", "-c", "%T", tmp_path], text=True).strip() == "tmpfs":
        pytest.skip("tmpfs has no disk")


@pytest.fixture
def cgroups(bench: Bench) -> None:
    text = bench.call(f"{ENGINE} --engines backend --n 1 --memory {LIMIT}", status=None)
    if "cannot create the cgroup" in text:
        pytest.skip("cannot create a cgroup")


def cgroup_of(process: int | str) -> Path | None:
    """The directory of the cgroup, if the benchmark created it."""
    found = re.search(r"^\d+:(memory|):(.*/needletail-bench-.*)$", Path(f"/proc/{process}/cgroup").read_text(), re.M)
    return Path(f"/sys/fs/cgroup/{found[1]}{found[2]}") if found else None


def limit_of(group: Path) -> int:
    return next(int(path.read_text()) for path in (group / "memory.max", group / "memory.limit_in_bytes") if path.exists())


def write_matrix(bench: Bench, records: str, top: str) -> None:
    (bench.directory / "m.yaml").write_text(
        "configurations:\n  lmdb: {engine: lmdb}\n  backend: {engine: backend}\n" f"records: {{{records}}}\nrepetitions: 1\n{top}\n")


@pytest.mark.usefixtures("disk")
@pytest.mark.parametrize("engine", ["backend", "lmdb"])
def test_cold_engine_reads_from_disk(bench: Bench, engine: str) -> None:
    run = bench.measure(f"{ENGINE} --engines {engine} --n 2k --value-size 1KiB --cache cold,warm")
    (_, cold), (_, warm) = run.values("cache", "disk_bytes_read")
    assert cold > 10 * warm


def mean_latency(encoded: str) -> float:
    """The mean of a `latency_hdr`, in seconds."""
    index, counts = 0, {}
    for varint in re.findall(rb"[\x80-\xff]*[\0-\x7f]", zlib.decompress(base64.b64decode(encoded)[8:])[40:]):
        count, is_gap = divmod(sum((byte & 127) << 7 * i for i, byte in enumerate(varint)), 2)
        power = max(0, index // 128 - 1)
        counts[index - 128 * power << power] = 0 if is_gap else count
        index += count + 1 if is_gap else 1
    return sum(value * count for value, count in counts.items()) / sum(counts.values()) / 1e9


def test_cold_latencies_agree_with_the_rate(bench: Bench) -> None:
    """Both come from the same readings of the clock, so this holds on a busy machine too."""
    keys = {"get": 1, "multiget": 16, "full": 500, "getfirst": 1}
    run = bench.measure(f"engine --reps 1 --n 500 --thin 32 --threads 2 --cache cold --tests {','.join(keys)}")
    assert {("lmdb", ""), ("lmdb", "MDB_NORDAHEAD")} < set(run.values("engine", "flags"))
    for row in run.rows:
        assert mean_latency(row["latency_hdr"]) * row["ops_per_s"] == pytest.approx(2 * keys[row["test"]], rel=0.02), row
    assert "sampled" not in run.text


@pytest.mark.usefixtures("disk")
def test_every_engine_reads_a_whole_large_value_from_disk(bench: Bench) -> None:
    run = bench.measure(f"{ENGINE} --tests getfirst --n 20 --value-size 256KiB --cache cold")
    assert min(run.values("disk_bytes_read")) >= 20 * 256 << 10
    assert "bytes read per operation" in bench.call("report out.jsonl")


@pytest.mark.usefixtures("disk")
def test_cold_gets_read_the_disk_even_if_the_open_has_read_the_whole_store(bench: Bench) -> None:
    run = bench.measure(f"{ENGINE} --engines backend,lmdb --tests get,getfirst --n 20 --cache cold")
    assert min(run.values("disk_bytes_read_per_op")) > 0


def test_loads_that_differ_in_thin_are_ranked_apart(bench: Bench) -> None:
    write_matrix(bench, "n: 1k", "tests: [get]\nloads: [{cache: cold, thin: 250}, {cache: cold, thin: 10}]")
    run = bench.measure("matrix m.yaml")
    assert sorted(run.values("label", "thin")) == [("backend", 10), ("backend", 250), ("lmdb", 10), ("lmdb", 250)]
    assert "get, thin 250" in run.text and "get, thin 10" in run.text and "(thin" not in run.text


def test_a_load_of_engines_has_its_own_tests_and_records(bench: Bench) -> None:
    write_matrix(bench, "n: 100", "tests: [full, getseq]\nloads: [{tests: full}, {tests: getseq, records: {n: 7}}]")
    assert set(bench.measure("matrix m.yaml --n 50").values("test", "n")) == {("full", 50), ("getseq", 7)}
    rows = bench.measure("matrix m.yaml --tests full").rows
    assert [row["n"] for row in rows] == [100, 100] and rows[-1]["finished"]
    assert "no load runs the test zipf" in bench.call("matrix m.yaml --tests zipf", status=1)
    assert "cannot be a pipe" in bench.call("matrix cold --data-file -", status=1)


@pytest.mark.usefixtures("disk")
def test_cold_server_reads_from_disk(bench: Bench) -> None:
    cold, warm = sorted(bench.server("--servers needletail --cache cold,warm --value-size 4KiB").rows, key=lambda row: row["cache"])
    assert cold["disk_bytes_read"] >= 50 * 4096 and cold["restart_ms"] > 0
    assert cold["disk_bytes_read_per_op"] * cold["requests"] == pytest.approx(cold["disk_bytes_read"], rel=0.01)
    assert not warm.keys() & {"disk_bytes_read", "restart_ms"}
    assert all(0 < row["rss_anonymous_bytes"] < row["rss_bytes"] for row in (cold, warm))


@pytest.mark.usefixtures("cgroups", "disk")
def test_loads_under_a_memory_limit_do_not_repeat_their_keys(bench: Bench) -> None:
    """A third of the values fit in memory, and so would all that one load reads."""
    run = bench.server(f"--with 'quiet=needletail --experimental-scrub-rate=0' --memory {LIMIT} --n 9k --value-size 64KiB "
                       "--tests get --loads 1x1,2x1 --rates 200 --seconds 0.5")
    assert len(run.rows) == 2
    assert all(row["disk_bytes_read_per_op"] > 16 << 10 for row in run.rows), run.values("requests", "disk_bytes_read_per_op")


@pytest.mark.usefixtures("cgroups")
def test_server_runs_in_a_cgroup(bench: Bench) -> None:
    pid = bench.directory / "pid"
    bench.wrapper.write_text(bench.wrapper.read_text().replace("exec ", f"[ \"$1\" = --version ] || echo $$ > '{pid}'\nexec "))
    with bench.running(f"--servers needletail --rates 10 --memory {LIMIT}"):
        group = cgroup_of(pid.read_text().strip())
        assert group and limit_of(group) == LIMIT
    assert not group.exists()


@pytest.mark.usefixtures("cgroups")
def test_engine_runs_in_a_cgroup(bench: Bench) -> None:
    # Each of the many repetitions creates the cgroup, so the test cannot miss it.
    arguments = bench.with_options(f"engine --engines backend --n 100 --threads 1 --tests get --reps 1000 --memory {LIMIT}").split()
    seen: dict[Path, int] = {}
    with subprocess.Popen([bench.program, *arguments], cwd=bench.directory, stderr=subprocess.DEVNULL) as process:
        def observe() -> bool:
            try:
                if group := cgroup_of(process.pid):
                    seen[group] = limit_of(group)
            except (OSError, StopIteration):
                pass  # The group was removed between two measurements.
            return bool(seen)

        try:
            assert eventually(lambda: observe() or process.poll() is not None, 300, 0.001)
        finally:
            process.terminate()
    assert list(seen.values()) == [LIMIT] and not any(group.exists() for group in seen)


@pytest.mark.usefixtures("cgroups")
def test_memory_is_an_axis_of_engines(bench: Bench) -> None:
    run = bench.measure(f"{ENGINE} --engines backend --n 100 --memory 192MiB,256MiB")
    assert run.values("label", "memory") == [("backend 192 MiB", LIMIT), ("backend 256 MiB", 256 << 20)]
    assert all(row["samples"] == 4000 and "disk_bytes_read_per_op" in row for row in run.rows)


@pytest.mark.smoke
def test_datasets_of_engines_resume(bench: Bench) -> None:
    write_matrix(bench, "n: [10, 20], value-size: [16, 32]", "test: full\nloads: [{thin: 16}]")
    expected = [(label, n, size) for label in ("backend", "lmdb") for n in (10, 20) for size in (16, 32)]
    assert bench.measure("matrix m.yaml").values("label", "n", "value_bytes") == expected
    kept = bench.out.read_text().splitlines(True)[:4]
    bench.out.write_text("".join(kept))
    bench.call(bench.with_options("matrix m.yaml --resume"))
    lines = bench.out.read_text().splitlines(True)
    assert lines[:4] == kept
    assert sorted((row["label"], row["n"], row["value_bytes"]) for row in map(json.loads, lines) if "test" in row) == expected


def test_repeated_value_counts_once(bench: Bench) -> None:
    assert bench.server("--servers needletail --n 5,5").values("n") == [5]


def test_header_has_library_versions(bench: Bench) -> None:
    bench.measure(f"{ENGINE} --n 10 --engines backend,rocksdb --with mine=lmdb")
    programs = json.loads(bench.out.read_text().partition("\n")[0])["programs"]
    assert programs.keys() == {"mine", "rocksdb"}
    assert all(re.fullmatch(r"\d+\.\d+\.\d+", program["version"]) for program in programs.values())


@pytest.mark.smoke
def test_version_names_the_commit(bench: Bench) -> None:
    bench.measure(f"{ENGINE} --n 10 --engines backend")
    assert bench.call("--version") == f"Git SHA: {json.loads(bench.out.read_text().splitlines()[0])['commit']}\n"


@pytest.mark.parametrize(("top", "count"), [("tests: [ycsb-a, ycsb-d]", 2), ("workload-file: workloadb", 1)])
def test_ycsb_in_a_matrix_of_engines(bench: Bench, top: str, count: int) -> None:
    write_matrix(bench, "n: 1k", f"{top}\noperations: 1200")
    run = bench.measure("matrix m.yaml")
    assert run.values("label", "suite", "operations") == [("backend", "ycsb", 1200)] * count + [("lmdb", "ycsb", 1200)] * count
    assert len(set(run.values("test", "checksum"))) == count


@pytest.mark.parametrize(("flags", "loop", "rate"), [("", "closed", None), ("--rates 500", "open", 500)])
def test_timed_ycsb(bench: Bench, flags: str, loop: str, rate: int | None) -> None:
    (row,) = bench.measure(f"{YCSB} --seconds 0.05 --threads 2 {flags}").rows
    assert (row["server"], row["test"], row["value_bytes"], row["connections"]) == ("needletail", "ycsb-b", 1000, 2)
    assert (row["loop"], row.get("target_per_s")) == (loop, rate)


def test_ycsb_on_a_target(bench: Bench, launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    (row,) = bench.measure(f"{YCSB} --seconds 0.05 --target {node.url} --protocol etcd").rows
    assert row["test"] == "ycsb-b" and row["target"] in node.url and not bench.starts()


@pytest.mark.parametrize(("flags", "message"), [
    ("--seconds 1 --engines backend", "take only --n"), ("--seconds 1 --operations 2k", "take only --n"),
    ("--rates 100 --durable", "take only --n"), ("--tests get", "--workloads"), ("--workload-file workloada", "not both"),
])
def test_ycsb_rejects(bench: Bench, flags: str, message: str) -> None:
    assert message in bench.measure(f"{YCSB} {flags}", status=64).text and not bench.starts()
