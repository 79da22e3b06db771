"""perf/figures in a tiny checkout, with a stub of needletail-bench."""

import json
import os
import random
import shutil
import subprocess
from pathlib import Path

import pytest
from report import histogram, written

ROOT = Path(__file__).resolve().parents[2]
# stub.json overrides the defaults. `foreign_cpu` applies to the last measurement of puts.
BENCH = r"""#!/usr/bin/env python3
import json, pathlib, sys
stub = {"commit": "0123456789ab", "build": "release", "missing": "", "foreign_cpu": 0.1, "rate": 1000}
stub |= json.loads(pathlib.Path(__file__).with_name("stub.json").read_text())
labels = sorted({"needletail", "needletail-grpc", "etcd", "redis", "valkey", "floor"} - {stub["missing"]})
if sys.argv[1] == "--version":
    print("Git SHA:", stub["commit"])
elif sys.argv[1] == "report" and len(sys.argv) == 3:
    print(f"server, 1 repetition\n\nreads: needletail, {stub['rate']}/s.\n  needletail  client-bound\n\n! A warning.")
elif "--print" in sys.argv:
    print("configurations:\n  valkey: {server: valkey}")
elif sys.argv[1] == "report":
    pathlib.Path(sys.argv[-1]).write_text("<svg/>\n")
elif "--dry-run" in sys.argv:
    print("configurations:", *(f"  {label}: {label}" for label in labels), sep="\n")
else:
    header = {"schema": 3, "commit": stub["commit"], "build": stub["build"], "cpu": "CPU", "cores": 2, "kernel": "6.1",
              "args": " ".join(sys.argv[1:]), "programs": {"etcd": {"version": "etcd Version: 3.5.1"}}}
    rows = [{"label": label, "server": label, "test": "get", "connections": 1, "depth": 1, "rep": 1, "ops_per_s": stub["rate"],
             "value_bytes": 4096, "server_cpu_us_per_request": 2, "foreign_cpu": 0} for label in labels]
    if "puts" in sys.argv[2]:
        rows[-1]["foreign_cpu"] = stub["foreign_cpu"]
    pathlib.Path(sys.argv[sys.argv.index("--out") + 1]).write_text("".join(json.dumps(row) + "\n" for row in [header, *rows]))
"""
PEERS = r"""#!/usr/bin/env python3
import json, pathlib, sys
header = {"schema": 3, "commit": "0123456789ab", "build": "release", "cpu": "CPU", "cores": 2, "kernel": "6.1"}
rows = [{"label": "lmdb", "server": "lmdb", "test": "get", "metric": "gets", "rep": rep, "ops_per_s": rate, "own_client_per_s": 1000,
         "foreign_cpu": 0} for rep, rate in enumerate([900, 1100, 1200])]
pathlib.Path(sys.argv[-1]).write_text("".join(json.dumps(row) + "\n" for row in [header, *rows]))
"""


def git(checkout: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments], cwd=checkout, text=True)


def figures(checkout: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([checkout / "perf/figures", *arguments], cwd=checkout, capture_output=True, text=True)


def measure(checkout: Path, only: str = "puts", **stub: object) -> subprocess.CompletedProcess[str]:
    (checkout / ".build-stub/stub.json").write_text(json.dumps(stub))
    return figures(checkout, "--only", only, "--programs", ".build-stub")


def replace(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def published(checkout: Path, name: str) -> str:
    """Adds a block to README.md, measures it, and returns the page."""
    replace(checkout / "README.md", "<!-- figure: puts -->", f"<!-- figure: {name} -->")
    done = measure(checkout, name)
    assert done.returncode == 0, done.stderr
    assert figures(checkout, "--check").returncode == 0
    return (checkout / "README.md").read_text()


@pytest.fixture
def checkout(template: Path, tmp_path: Path) -> Path:
    return shutil.copytree(template, tmp_path, dirs_exist_ok=True)


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Has committed results and figures of puts, server-1m and read-path."""
    tmp_path = tmp_path_factory.mktemp("checkout")
    shutil.copytree(ROOT / "perf", tmp_path / "perf", ignore=shutil.ignore_patterns("results"))
    shutil.copy(ROOT / ".gitignore", tmp_path)
    for directory in ("perf/results", "docs", ".build-stub"):
        (tmp_path / directory).mkdir()
    for page, figure in (("README.md", "puts"), ("docs/performance.md", "server-1m")):
        (tmp_path / page).write_text(f"<!-- figure: {figure} -->\n<!-- /figure -->\n")
    for name, text in (("needletail-bench", BENCH), ("needletail", "#!/bin/sh\necho Git SHA: 0123456789ab\n")):
        (tmp_path / ".build-stub" / name).write_text(text)
        (tmp_path / ".build-stub" / name).chmod(0o755)
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "--quiet", "-m", "Copy")
    done = measure(tmp_path, "puts,server-1m,read-path")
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
    ("README.md", "figure: puts", "figure: tls", "perf/results/tls.jsonl is missing"),
    ("README.md", "figure: puts", "figure: crowd", "make figures ONLY=crowd"),
    ("perf/results/puts.jsonl", '"ops_per_s":', '"ops_per_s":9', "differ from the stored results"),
    ("perf/results/puts.jsonl", '"ops_per_s":', '"other":', "puts: a measurement lacks ops_per_s"),
    ("perf/results/puts.jsonl", "0123456789ab", "0123456789ab with changes", "an exact commit is required"),
    ("perf/results/puts.jsonl", '"foreign_cpu":0.1', '"foreign_cpu":0.2', "above 10% in 1 of 6"),
    ("perf/results/read-path.jsonl", '"rep":1', '"rep":2', "docs/read-path.html was not generated from the stored result"),
    ("docs/read-path.svg", "SHA-256", "", "docs/read-path.svg was not generated"),
])
def test_check_fails(checkout: Path, path: str, old: str, new: str, message: str) -> None:
    replace(checkout / path, old, new)
    done = figures(checkout, "--check")
    assert done.returncode == 1 and message in done.stderr, done.stderr


def test_accepted_measurement_is_stored_although_another_fails(checkout: Path) -> None:
    done = measure(checkout, "puts,server-1m", rate=2000, foreign_cpu=0.11)
    assert done.returncode == 1 and "not stored: puts" in done.stderr
    assert git(checkout, "diff", "--name-only").split() == ["docs/performance.md", "perf/results/server-1m.jsonl"]
    # The uncommitted results do not prevent the next run.
    done = measure(checkout, rate=2000)
    assert done.returncode == 0, done.stderr
    text = (checkout / "README.md").read_text()
    assert "| 2.00 k (2.00 µs) |" in text and "`puts`: Commit 0123456. CPU, 2 cores, Linux 6.1. etcd 3.5.1." in text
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
    ({"only": "server-2m"}, "unknown measurement server-2m"),
])
def test_rejected_run_stores_nothing(checkout: Path, stub: dict, message: str) -> None:
    done = measure(checkout, rate=2000, **stub)
    assert done.returncode == 1 and message in done.stderr
    assert git(checkout, "status", "--porcelain") == ""


def test_example_shows_the_terminal_report(checkout: Path) -> None:
    text = published(checkout, "comparison-example")
    assert "```text\nreads: needletail, 1000/s.\n  needletail  client-bound\n```\n\n`client-bound`: " in text
    assert "`comparison-example`: Commit 0123456. CPU, 2 cores" in text
    # A newer binary rewrites the report without measuring.
    (checkout / ".build-stub/stub.json").write_text('{"rate": 7}')
    assert figures(checkout, "--render", "--programs", ".build-stub").returncode == 0
    assert "needletail, 7/s." in (checkout / "README.md").read_text()


@pytest.mark.parametrize("path, old, new, message", [
    ("README.md", "1000/s", "9000/s", "differ from the stored results"),
    ("perf/results/comparison-example.jsonl", '"ops_per_s":', '"ops_per_s":9', "was not generated from the stored result"),
    ("perf/results/comparison-example.jsonl", "--reps 5", "--reps 3", "the result is not that of `needletail-bench server"),
])
def test_changed_example_fails_the_check(checkout: Path, path: str, old: str, new: str, message: str) -> None:
    published(checkout, "comparison-example")
    replace(checkout / path, old, new)
    done = figures(checkout, "--check")
    assert done.returncode == 1 and message in done.stderr, done.stderr


def test_rejected_example_stores_nothing(checkout: Path) -> None:
    done = measure(checkout, "comparison-example", build="debug")
    assert done.returncode == 1 and "not stored: comparison-example" in done.stderr
    assert git(checkout, "status", "--porcelain") == ""


def test_readme_has_the_measured_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "perf")
    from publish.results import EXAMPLE_ARGUMENTS

    assert f"needletail-bench {EXAMPLE_ARGUMENTS}" in " ".join((ROOT / "README.md").read_text(encoding="utf-8").replace("\\\n", " ").split())


def test_read_sweep(checkout: Path) -> None:
    assert "| 4,096-byte values, 1 × 1 | 2.00 µs |" in published(checkout, "read-sweep")


def test_peers(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (checkout / "perf/peers/run").write_text(PEERS)
    git(checkout, "commit", "--quiet", "-am", "Stub")
    for name in ("etcd", "go", "redis-server", "redis-benchmark", "c++"):
        (checkout / ".build-stub" / name).touch(0o755)
    monkeypatch.setenv("PATH", str(checkout / ".build-stub"), prepend=os.pathsep)
    text = published(checkout, "peers")
    assert "| LMDB, gets | 1.00 k | 1.10 k | 1.10× (0.900–1.20) |" in text and "`peers`: Commit 0123456. CPU, 2 cores" in text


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
