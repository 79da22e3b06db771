"""perf/figures in a tiny checkout, with a stub of needletail-bench."""

import hashlib
import json
import os
import random
import re
import shutil
import subprocess
from pathlib import Path
from xml.etree import ElementTree

import pytest
from bench.report import histogram, written

ROOT = Path(__file__).resolve().parents[3]
# stub.json overrides the defaults. `foreign_cpu` applies to the last measurement of puts.
BENCH = r"""#!/usr/bin/env python3
import json, os, pathlib, re, subprocess, sys
stub = {"commit": "0123456789ab", "build": "release", "missing": "", "foreign_cpu": 0.1, "rate": 1000, "replica": "0123456789ab", "fields": {}}
stub |= json.loads(pathlib.Path(__file__).with_name("stub.json").read_text())
labels = sorted({"needletail", "needletail-grpc", "etcd", "valkey"} - {stub["missing"]})
if sys.argv[1] == "--version":
    print("Git SHA:", stub["commit"])
elif "--print" in sys.argv:
    print("configurations:\n  rocksdb: {engine: rocksdb}")
elif sys.argv[1] == "report":
    pathlib.Path(sys.argv[-1]).write_text("<html/>\n")
elif "--dry-run" in sys.argv:
    matrix = pathlib.Path(sys.argv[2]).read_text() if sys.argv[2].endswith(".yaml") else "  rocksdb: {engine: rocksdb}"
    print(re.sub(f"  {stub['missing']}:.*", "", matrix))
else:
    etcd = subprocess.getoutput(sys.argv[sys.argv.index("--etcd") + 1]) if "--etcd" in sys.argv else ""
    header = {"schema": 3, "commit": stub["commit"], "build": stub["build"], "cpu": "CPU", "cores": 2, "kernel": "6.1",
              "args": " ".join(sys.argv[1:]), "libraries": os.environ.get("LD_LIBRARY_PATH"),
              "programs": {"etcd": {"version": etcd, "replica_commit": stub["replica"]}}}
    rows = [{"label": label, "server": label, "test": "get", "connections": 1, "depth": 1, "rep": 1, "ops_per_s": stub["rate"],
             "n": 100, "server_cpu_us_per_request": 2, "foreign_cpu": 0} | stub["fields"] for label in labels]
    if "puts" in sys.argv[2]:
        rows[-1]["foreign_cpu"] = stub["foreign_cpu"]
    pathlib.Path(sys.argv[sys.argv.index("--out") + 1]).write_text("".join(json.dumps(row) + "\n" for row in [header, *rows]))
"""
PYTHON = r"""#!/usr/bin/env python3
import json, pathlib, sys
header = {"python": "3.11.7", "programs": {"py-lmdb": {"version": "1.2.3"}}}
rows = [{"label": label, "engine": label, "test": "get", "n": 100, "rep": rep, "ops_per_s": rate}
        for label, rates in (("backend", [900, 1100, 1200]), ("py-lmdb", [1000] * 3)) for rep, rate in enumerate(rates)]
pathlib.Path(sys.argv[-1]).write_text("".join(json.dumps(row) + "\n" for row in [header, *rows]))
"""


def git(checkout: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments], cwd=checkout, text=True)


def script(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def figures(checkout: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """The stub of etcd is newer than any real one, and last on PATH."""
    path = os.pathsep.join([str(checkout / ".build-old"), os.environ["PATH"], str(checkout / ".build-stub")])
    return subprocess.run([checkout / "perf/figures", *arguments], cwd=checkout, capture_output=True, text=True, env=os.environ | {"PATH": path})


def measure(checkout: Path, only: str = "puts", *arguments: str, **stub: object) -> subprocess.CompletedProcess[str]:
    (checkout / ".build-stub/stub.json").write_text(json.dumps(stub))
    return figures(checkout, "--only", only, "--programs", ".build-stub", *arguments)


def rebuild(checkout: Path, commit: str) -> dict:
    """Gives the server another commit. Returns the matching settings of the benchmark's stub."""
    script(checkout / ".build-stub/needletail", f"#!/bin/sh\necho Git SHA: {commit}\n")
    return {"commit": commit, "replica": commit}


def replace(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.fixture
def checkout(template: Path, tmp_path: Path) -> Path:
    return shutil.copytree(template, tmp_path, dirs_exist_ok=True)


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Has committed results and figures of gets, puts and local."""
    tmp_path = tmp_path_factory.mktemp("checkout")
    shutil.copytree(ROOT / "perf", tmp_path / "perf", ignore=shutil.ignore_patterns("results"))
    shutil.copy(ROOT / ".gitignore", tmp_path)
    for directory in ("perf/results", "docs", ".build-stub"):
        (tmp_path / directory).mkdir()
    for page, figure in (("README.md", "puts"), ("docs/performance.md", "gets")):
        (tmp_path / page).write_text(f"<!-- figure: {figure} -->\n<!-- /figure -->\n")
    script(tmp_path / ".build-stub/needletail-bench", BENCH)
    script(tmp_path / ".build-stub/etcd", "#!/bin/sh\necho etcd Version: 30.10.1\n")
    script(tmp_path / ".build-old/etcd", "#!/bin/sh\necho etcd Version: 30.9.2\n")
    script(tmp_path / ".build-stub/librocksdb.so", "")
    rebuild(tmp_path, "0123456789ab")
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "--quiet", "-m", "Copy")
    done = measure(tmp_path, "gets,puts,local")
    assert done.returncode == 0, done.stderr
    shutil.rmtree(tmp_path / ".build-bench")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "--quiet", "-m", "Measure")
    return tmp_path


def test_changed_block_fails_the_check(checkout: Path) -> None:
    assert figures(checkout, "--check").returncode == 0
    replace(checkout / "README.md", "1.00 k", "9.00 k")
    done = figures(checkout, "--check")
    assert done.returncode == 1 and "\n-| get, 1 × 1 | 9.00 k" in done.stdout
    assert figures(checkout, "--render").returncode == 0
    assert git(checkout, "status", "--porcelain") == ""


@pytest.mark.parametrize("path, old, new, message", [
    ("README.md", "<!-- /figure -->", "", "malformed"),
    ("README.md", "figure: puts", "figure: x", "unknown figure x"),
    ("README.md", "figure: puts", "figure: ranges", "perf/results/ranges.jsonl is missing"),
    ("README.md", "figure: puts", "figure: python", "make figures ONLY=python"),
    ("perf/results/puts.jsonl", '"ops_per_s":', '"ops_per_s":9', "differ from the stored results"),
    ("perf/results/puts.jsonl", '"ops_per_s":', '"other":', "puts: a measurement lacks ops_per_s"),
    ("perf/results/puts.jsonl", "0123456789ab", "0123456789ab with changes", "an exact commit is required"),
    ("perf/results/puts.jsonl", '"foreign_cpu":0.1', '"foreign_cpu":0.2', "above 10% in 1 of 4"),
    ("perf/results/puts.jsonl", '"foreign_cpu":0.1', '"handicap":"slowed"', "puts: valkey is slowed"),
    ("perf/results/local.jsonl", '"rep":1', '"rep":2', "docs/latency.html was not generated from the stored result"),
    ("perf/results/puts.jsonl", '"commit":"0123', '"commit":"abcd', "different commits: 0123456789ab (gets, local, puts), abcd456789ab (puts)"),
    ("perf/results/local.jsonl", '"replica_commit":"0123', '"replica_commit":"abcd', "abcd456789ab (local)"),
    ("perf/results/puts.jsonl", '"replica_commit":"0123456789ab', '"replica_commit":"unknown', "an exact commit is required"),
    ("README.md", "<!-- /figure -->", "<!-- /figure -->\n![](docs/latency.svg)", "the picture needs gets of needletail gRPC"),
])
def test_check_fails(checkout: Path, path: str, old: str, new: str, message: str) -> None:
    replace(checkout / path, old, new)
    done = figures(checkout, "--check")
    assert done.returncode == 1 and message in done.stderr, done.stderr


def engine_rows(checkout: Path, name: str, speeds: dict[str, dict[str, int]], test: str = "get", by: str = "shape") -> None:
    """Stores a result of the published commit. `speeds` is by the field `by`, and by label."""
    header = (ROOT / "perf/results/engine.jsonl").read_text().splitlines()[0]
    rows = [{"label": label, "engine": label, "test": test, by: case, "n": 100, "rep": 1, "ops_per_s": speed}
            for case, own in speeds.items() for label, speed in own.items()]
    if not (checkout / "perf/results/engine.jsonl").exists():
        shutil.copytree(ROOT / "perf/results", checkout / "perf/results", dirs_exist_ok=True, ignore=shutil.ignore_patterns("README.md"))
    shutil.copy(ROOT / "docs/latency.html", checkout / "docs")
    (checkout / f"perf/results/{name}.jsonl").write_text("\n".join([header, *map(json.dumps, rows)]) + "\n")


def cells(checkout: Path, page: str, figure: str) -> list[list[str]]:
    """Renders the figure alone on the page, and returns its rows without the head."""
    (checkout / page).write_text(f"<!-- figure: {figure} -->\n<!-- /figure -->\n")
    done = figures(checkout, "--render")
    assert done.returncode == 0, done.stderr
    return [line[2:-2].split(" | ") for line in (checkout / page).read_text().splitlines() if line.startswith("|")][2:]


@pytest.mark.parametrize("line, name, test", [(0, "first", "getfirst"), (1, "shapes", "get")])
@pytest.mark.parametrize("rocksdb, expected", [(9, ["22.0", "LMDB: 20.0"]), (15, ["12.0", "RocksDB: 15.0"])])
def test_headline_has_the_worst_shape_and_page_size(checkout: Path, line: int, name: str, test: str, rocksdb: int, expected: list[str]) -> None:
    engine_rows(checkout, name, {"a": {"lmdb": 10, "rocksdb": rocksdb, "backend": 30, "small-pages": 12},
                                 "b": {"lmdb": 20, "rocksdb": 1, "backend": 25, "small-pages": 22}}, test)
    assert cells(checkout, "README.md", "headline")[line][2:] == expected


@pytest.mark.parametrize("name", ["engine", "first", "shapes", "uncached", "larger-than-memory", "python", "duplicates-python"])
def test_worst_read_is_that_of_any_measurement_beside_its_fastest_peer(checkout: Path, name: str) -> None:
    speeds = {"lmdb": 5, "lmdb-nordahead": 80, "rocksdb": 160_000, "backend": 2}
    engine_rows(checkout, name, {"get": speeds | {"backend": 100_000}, "getfirst": speeds | {"backend": 100_000}, "full": speeds,
                                 "load": speeds | {"backend": 1}}, by="test")
    assert cells(checkout, "README.md", "headline")[-1] == ["Worst read of all: records in a full scan", "per second", "2.00", "RocksDB: 160 k"]


def test_worst_read_may_be_a_served_one_and_has_a_peer_of_the_same_read_mode(checkout: Path) -> None:
    engine_rows(checkout, "first", {"a": {"backend": 1, "lmdb": 1}}, "getfirst")
    store(checkout, "replica", [
        {"label": f"{replicas} {reads}", "server": "etcd", "test": "get", "connections": 1, "depth": 1, "reads": reads, "replicas": replicas,
         "ops_per_s": rate} for replicas, reads, rate in ((0, "linearizable", 100_000), (1, "linearizable", 1), (0, "serializable", 200_000))])
    assert cells(checkout, "README.md", "headline")[-1][2:] == ["1.00", "etcd: 100 k"]


def test_tables_compare_with_the_fastest_configuration_of_any_peer(checkout: Path) -> None:
    engine_rows(checkout, "engine", {"get": {"lmdb": 5, "lmdb-nordahead": 80, "rocksdb": 8, "backend": 40, "small-pages": 400},
                                     "miss": {"lmdb": 5, "rocksdb": 160, "backend": 40}}, by="test")
    assert [line[-1].split()[0] for line in cells(checkout, "docs/performance.md", "engine")] == ["0.500×", "0.250×"]


def network_rows(checkout: Path) -> None:
    """Gives each published measurement latencies that tell its settings apart."""
    def latencies(milliseconds: float) -> dict:
        return {"latency_hdr": histogram([milliseconds * 1e6] * 1_000), "saturated": False, "missed_rate": False}

    engine_rows(checkout, "first", {"a": {"backend": 1, "lmdb": 1}}, "getfirst")
    path = checkout / "perf/results/network.jsonl"
    header, *rows = map(json.loads, path.read_text().splitlines())
    for row in rows:
        [puts] = [one for one in row["by_operation"] if one["beside"]]
        doublings = (row["members"] == 5) + 2 * (row["server"] == "etcd") + 3 * (puts["target_per_s"] > 10) - ("=all" in row["flags"])
        row |= latencies(20.05 * 2**doublings if row["endpoint"] != "leader" else 2)
        puts |= latencies(6)
    path.write_text("".join(json.dumps(line) + "\n" for line in [header, *rows]))


def test_network_latencies_are_in_round_trips_by_mode_size_and_put_rate(checkout: Path) -> None:
    network_rows(checkout)
    table = {(line[0].partition(" 3.")[0], line[1]): line[2:] for line in cells(checkout, "docs/performance.md", "network")
             if "serializable" not in line[0]}
    numbers = {row: [float(word.strip("()")) for cell in line for word in cell.split()] for row, line in table.items()}
    assert numbers["Needletail", "follower"] == pytest.approx([1, 2, 1, 2, 8, 16, 0.3, 0.3], rel=0.01)
    assert [numbers[row][0] for row in [("Needletail", "leader"), ("Needletail, `--read-leases=all`", "follower"), ("etcd", "follower")]] \
        == pytest.approx([0.1, 0.5, 4], rel=0.01)


def test_headline_has_a_follower_of_three_members_beside_rare_puts(checkout: Path) -> None:
    network_rows(checkout)
    *_, ours, theirs = cells(checkout, "README.md", "headline")[3]
    assert [float(number) for number in re.findall(r"([\d.]+) ms", ours + theirs)] == pytest.approx([20, 10, 80], rel=0.01)


def test_a_short_and_a_long_run_from_disk_have_a_line_each(checkout: Path) -> None:
    engine_rows(checkout, "uncached", {"1": {"lmdb": 10, "backend": 900}, "250": {"lmdb": 10, "backend": 8}}, by="variant")
    path = checkout / "perf/results/uncached.jsonl"
    header, *rows = map(json.loads, path.read_text().splitlines())
    path.write_text("".join(json.dumps(line) + "\n" for line in [header, *(row | {"conditions": {"thin": row["variant"]}} for row in rows)]))
    replace(checkout / "docs/performance.md", "figure: gets", "figure: uncached")
    assert figures(checkout, "--render").returncode == 0
    short, long = (line for line in (checkout / "docs/performance.md").read_text().splitlines() if line.startswith("| gets"))
    assert short.startswith("| gets, short run | 8.00 | 10.0 | 0.800× ") and long.startswith("| gets, long run | 900 | 10.0 | 90.0× ")


def test_picture_follows_the_stored_results(checkout: Path) -> None:
    engine_rows(checkout, "engine", {"a": {"rocksdb": 1, "lmdb": 2, "small-pages": 3, "backend": 4}})
    (checkout / "README.md").write_text("![](docs/latency.svg)\n")
    assert figures(checkout, "--render").returncode == 0
    widths = [float(bar.get("width")) for bar in ElementTree.parse(checkout / "docs/latency.svg").findall("{*}g/{*}rect")]
    assert len(widths) == 10 and [width / widths[6] for width in widths[6:]] == [1, 2, 3, 4]
    replace(checkout / "docs/latency.svg", "LMDB", "other")
    assert "docs/latency.svg (from perf/results)" in figures(checkout, "--check").stdout


def test_caption_names_only_a_machine_that_differs_from_the_common_one(checkout: Path) -> None:
    replace(checkout / "docs/performance.md", "figure: gets", "figure: machine")
    replace(checkout / "perf/results/puts.jsonl", '"cores":2', '"cores":4')
    assert figures(checkout, "--render").returncode == 0
    assert "\nCommit 0123456. CPU, 2 cores, Linux 6.1.\n" in (checkout / "docs/performance.md").read_text()
    assert "`puts`: Commit 0123456. CPU, 4 cores, Linux 6.1." in (checkout / "README.md").read_text()


def test_accepted_measurement_is_stored_although_another_fails(checkout: Path) -> None:
    done = measure(checkout, "puts,gets", rate=2000, foreign_cpu=0.11)
    assert done.returncode == 1 and "not stored: puts" in done.stderr
    assert git(checkout, "diff", "--name-only").split() == ["docs/performance.md", "perf/results/gets.jsonl"]
    # The uncommitted results do not prevent the next run.
    done = measure(checkout, rate=2000)
    assert done.returncode == 0, done.stderr
    text = (checkout / "README.md").read_text()
    assert "| 2.00 k (2.00 µs) |" in text and "`puts`: etcd 30.10.1." in text
    assert figures(checkout, "--check").returncode == 0


def test_modified_checkout_is_rejected(checkout: Path) -> None:
    (checkout / "perf/published/puts.yaml").write_text("")
    done = measure(checkout)
    assert done.returncode == 1 and "checkout is modified" in done.stderr and "puts.yaml" in done.stderr


@pytest.mark.parametrize("stub, message", [
    ({"foreign_cpu": 0.11}, "foreign_cpu is above 10% in 1 of"),
    ({"missing": "needletail"}, "missing comparison system: needletail."),
    ({"commit": "0123456789ab with changes"}, "unmodified checkout"),
    ({"build": "debug"}, "debug build"),
    ({"only": "other"}, "unknown measurement other"),
    ({"only": "puts,engine"}, "engine: set ROCKSDB to"),
])
def test_rejected_run_stores_nothing(checkout: Path, stub: dict, message: str) -> None:
    done = measure(checkout, rate=2000, **stub)
    assert done.returncode == 1 and message in done.stderr
    assert git(checkout, "status", "--porcelain") == ""


def test_figures_of_two_commits_fail_the_check(checkout: Path) -> None:
    stub = rebuild(checkout, "ba9876543210")
    measure(checkout, "puts", **stub)
    done = figures(checkout, "--check")
    # Every block matches its result, so the commits are the only problem.
    assert done.returncode == 1 and done.stdout == ""
    assert "different commits: 0123456789ab (gets, local), ba9876543210 (puts)." in done.stderr
    assert measure(checkout, "gets,local", **stub).returncode == 0
    assert figures(checkout, "--check").returncode == 0


def test_finished_measurement_is_repeated_only_on_request(checkout: Path) -> None:
    for arguments, rate, shown in (([], 2000, "2.00 k"), ([], 3000, "2.00 k"), (["--again"], 3000, "3.00 k")):
        assert measure(checkout, "puts", *arguments, rate=rate).returncode == 0
        assert shown in (checkout / "README.md").read_text()


def test_binaries_are_kept_after_the_results_are_committed(checkout: Path) -> None:
    stub = rebuild(checkout, git(checkout, "rev-parse", "HEAD")[:12])
    assert measure(checkout, "gets,puts,local", **stub).returncode == 0
    git(checkout, "commit", "--quiet", "-am", "Measure again")
    shutil.copytree(checkout / ".build-stub", checkout / ".build/release")
    # The checkout has no Makefile, so a build would fail.
    done = figures(checkout, "--only", "puts", "--again")
    assert done.returncode == 0, done.stderr


def test_named_etcd_replaces_the_newest(checkout: Path) -> None:
    assert measure(checkout).returncode == 0
    assert measure(checkout, "puts", "--etcd", ".build-old/etcd").returncode == 0
    assert "etcd 30.9.2." in (checkout / "README.md").read_text()
    assert str(checkout) not in (checkout / "perf/results/puts.jsonl").read_text()


def header_of(checkout: Path, name: str) -> dict:
    return json.loads((checkout / f"perf/results/{name}.jsonl").read_text().partition("\n")[0])


def test_only_measurements_of_rocksdb_get_its_directory(checkout: Path) -> None:
    done = measure(checkout, "engine,puts", "--rocksdb", ".build-stub")
    assert done.returncode == 0, done.stderr
    assert header_of(checkout, "engine")["libraries"] == str(checkout / ".build-stub")
    assert header_of(checkout, "puts")["libraries"] == os.environ.get("LD_LIBRARY_PATH")


def test_rocksdb_with_assertions_is_not_stored(checkout: Path) -> None:
    done = measure(checkout, "engine", "--rocksdb", ".build-stub", fields={"label": "rocksdb", "handicap": "a build with assertions"})
    assert done.returncode == 1 and "engine: rocksdb is a build with assertions: set ROCKSDB" in done.stderr
    assert git(checkout, "status", "--porcelain") == ""


def test_real_data_is_the_largest_list_of_packages(checkout: Path) -> None:
    stanzas = ["Package: a\nMaintainer: Zoë", "Package: b\nDescription: one\n two"]
    lists = checkout / ".build-old"
    (lists / "main").write_text("\n\n".join(stanzas) + "\n\n", encoding="utf-8")
    (lists / "updates").write_text("Package: c\n")
    script(lists / "apt-get", f"#!/bin/sh\nprintf '%s\\t%s\\n' {lists}/updates 12-updates {lists}/main 12.1\n")
    done = measure(checkout, "real-data", "--rocksdb", ".build-stub")
    assert done.returncode == 0, done.stderr
    header = header_of(checkout, "real-data")
    assert header["package_list"] == {"name": "Debian 12.1", "sha256": hashlib.sha256((lists / "main").read_bytes()).hexdigest()}
    data_file = checkout / header["args"].partition("--data-file ")[2].split()[0]
    assert [*map(json.loads, data_file.read_bytes().splitlines())] == [{"key": key, "value": value} for key, value in zip("ab", stanzas)]
    script(lists / "apt-get", "#!/bin/sh\n")
    assert "run `apt-get update`" in measure(checkout, "real-data", "--rocksdb", ".build-stub").stderr


def store(checkout: Path, name: str, rows: list[dict], **header: object) -> None:
    lines = [header_of(checkout, "gets") | header, *({"n": 100, "rep": 1} | row for row in rows)]
    (checkout / f"perf/results/{name}.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))


def test_real_data_compares_both_kinds_of_trees_with_the_best_peer(checkout: Path) -> None:
    engines = {"lmdb": (160, 10), "backend": (120, 20), "compressed": (50, 80), "rocksdb": (25, 40)}
    store(checkout, "real-data", [
        {"label": label, "engine": label, "data_bytes": 100} | fields for label, (size, rate) in engines.items()
        for fields in ({"test": "load", "used_bytes": size, "ops_per_s": 2 * size}, {"test": "get", "memory_share": 0.125, "ops_per_s": rate},
                       {"test": "get", "memory_share": 1, "ops_per_s": 100})], package_list={"name": "Debian 12.1"})
    size, inserts, everything, eighth = cells(checkout, "docs/performance.md", "real-data")
    assert size[1:] == ["1.20", "0.500", "1.60", "0.250", "4.80× the size", "2.00× the size"]
    assert inserts[1:] == ["240", "100", "320", "50.0", "0.750× (0.750–0.750)", "0.312× (0.312–0.312)"]
    assert everything[0] == "gets, memory for all"
    assert eighth == ["gets, memory for 1/8", "20.0", "80.0", "10.0", "40.0", "0.500× (0.500–0.500)", "2.00× (2.00–2.00)"]
    page = (checkout / "docs/performance.md").read_text()
    assert "| LMDB without read-ahead |" in page and "The packages of Debian 12.1." in page


@pytest.mark.parametrize("bound, expected", [(False, "3.00× (3.00–3.00)"), (True, "10.0× (10.0–10.0) per CPU second")])
def test_client_bound_rate_has_no_ratio(checkout: Path, bound: bool, expected: str) -> None:
    store(checkout, "replica", [
        {"label": server, "server": server, "test": "get", "connections": 1, "depth": 1, "reads": "linearizable", "replicas": replicas,
         "ops_per_s": rate, "server_cpu_us_per_request": cpu, "upstream_cpu_us_per_request": 1, "client_bound": bound and rate > 100}
        for server, replicas, rate, cpu in (("etcd", 0, 100, 20), ("etcd", 1, 300, 2), ("floor", 0, 400, 1))])
    replica, floor = cells(checkout, "docs/performance.md", "replica")
    assert replica[2] == expected and floor[:2] == ["No work: get, 1 × 1", f"400{' †' * bound} (1.00 µs)"]


@pytest.mark.parametrize("bound, expected", [(False, ["gets/s", "1.00 k", "Valkey: 900"]), (True, ["CPU time", "2.00 µs", "etcd: 3.00 µs"])])
def test_headline_has_the_fastest_server_and_no_client_bound_rate(checkout: Path, bound: bool, expected: list[str]) -> None:
    engine_rows(checkout, "first", {"a": {"backend": 1, "lmdb": 1}}, "getfirst")
    store(checkout, "gets", [
        {"label": label, "server": label, "test": "get", "connections": 1, "depth": 1, "ops_per_s": rate, "server_cpu_us_per_request": cpu,
         "client_bound": bound and label != "etcd"}
        for label, rate, cpu in (("needletail-grpc", 1000, 2), ("etcd", 300, 3), ("valkey", 900, 4), ("floor", 2000, 1))],
        programs={})
    assert cells(checkout, "README.md", "headline")[2][1:] == expected


def test_headline_has_both_kinds_of_trees_with_memory_for_half(checkout: Path) -> None:
    engine_rows(checkout, "first", {"a": {"backend": 1, "lmdb": 1}}, "getfirst")
    store(checkout, "real-data", [
        {"label": label, "engine": label, "test": "get", "memory_share": share, "ops_per_s": rate * share}
        for label, rate in {"lmdb": 10, "backend": 20, "compressed": 80, "rocksdb": 30, "rocksdb-zstd": 40}.items() for share in (1, 0.5)])
    *_, ours, theirs = cells(checkout, "README.md", "headline")[4]
    assert ours.startswith("10.0; 40.0 [compressed]") and theirs == "RocksDB, zstd: 20.0"


def test_python_has_the_commit_of_its_sources(checkout: Path) -> None:
    script(checkout / ".venv-test/bin/python", PYTHON)
    (checkout / "Makefile").write_text("install-test-wheel:\n")
    replace(checkout / "README.md", "figure: puts", "figure: python")
    # The machine that runs this test is not idle.
    replace(checkout / "perf/publish/results.py", "MAX_FOREIGN_CPU = 0.1", "MAX_FOREIGN_CPU = 10")
    git(checkout, "add", ".")
    git(checkout, "commit", "--quiet", "-m", "Stub")
    done = measure(checkout, "python")
    assert done.returncode == 1 and "the binaries are of other sources" in done.stderr
    commit = git(checkout, "rev-parse", "HEAD")[:12]
    done = measure(checkout, "python", **rebuild(checkout, commit))
    assert done.returncode == 1 and f"0123456789ab (gets, local, puts), {commit} (python)" in done.stderr
    text = (checkout / "README.md").read_text()
    assert "| gets | 1.10 k | 1.00 k | 1.10× (0.900–1.20) |" in text and "py-lmdb 1.2.3. CPython 3.11.7. 3 repetitions." in text


def test_percentiles_match_the_report(tools: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "perf")
    from publish.results import percentile

    rng = random.Random(1)
    rows = [{"suite": "server", "server": "needletail", "label": "one", "test": "get", "connections": 1, "depth": 1, "rep": rep, "samples": 999,
             "requests_per_s": 1_000, "p50_us": 1, "p99_us": 1, "latency_hdr": histogram([rng.lognormvariate(10 + rep, 1) for _ in range(999)])}
            for rep in (1, 2, 3)]
    report = subprocess.check_output([tools / "needletail-bench", "report", written(str(tmp_path), "rows", rows), "--format", "json", "--percentiles", "50,99"])
    reported = {result["metric"]: result["value"] for result in json.loads(report)["results"]}
    for percent in (50, 99):
        assert percentile(rows, percent) == pytest.approx(reported[f"p{percent}"], rel=1e-3)
