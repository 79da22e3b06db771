"""perf/figures in a copy of the checkout, with a stub of needletail-bench that replays stored results."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
# Reads stub.json. A run returns the stored results of server-1m with twice their rates.
BENCH = """#!/usr/bin/env python3
import json, pathlib, sys
stub = {"commit": "0123456789ab", "build": "release", "missing": "", "foreign_cpu": 0.1}
stub |= json.loads(pathlib.Path(__file__).with_name("stub.json").read_text())
if sys.argv[1] == "engine":
    print(json.dumps(stub))
elif "--dry-run" in sys.argv:
    print("configurations:")
    for label in {"needletail", "needletail-grpc", "etcd", "redis", "valkey", "floor"} - {stub["missing"]}:
        print(f"  {label}: {label}")
elif sys.argv[1] == "matrix":
    header, *rows = map(json.loads, open("perf/results/server-1m.jsonl"))
    rows = [row | {"ops_per_s": 2 * row["requests_per_s"], "foreign_cpu": 0} for row in rows]
    rows[-1]["foreign_cpu"] = stub["foreign_cpu"]
    header["programs"]["needletail"]["commit"] = stub["commit"]
    pathlib.Path(sys.argv[sys.argv.index("--out") + 1]).write_text("".join(json.dumps(row) + "\\n" for row in [header, *rows]))
"""


def git(checkout: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments], cwd=checkout, text=True)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for directory in ("perf", "docs"):
        shutil.copytree(ROOT / directory, tmp_path / directory)
    for file in ("README.md", ".gitignore"):
        shutil.copy(ROOT / file, tmp_path)
    (tmp_path / ".build-stub").mkdir()
    for name, text in (("needletail-bench", BENCH), ("needletail", "#!/bin/sh\necho Git SHA: 0123456789ab\n")):
        (tmp_path / ".build-stub" / name).write_text(text)
        (tmp_path / ".build-stub" / name).chmod(0o755)
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "--quiet", "-m", "Copy")
    return tmp_path


def figures(checkout: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([checkout / "perf/figures", *arguments], cwd=checkout, capture_output=True, text=True)


def measure(checkout: Path, only: str = "server-1m", **stub: object) -> subprocess.CompletedProcess[str]:
    (checkout / ".build-stub/stub.json").write_text(json.dumps(stub))
    return figures(checkout, "--only", only, "--programs", ".build-stub")


def replace(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def test_changed_block_fails_the_check(checkout: Path) -> None:
    assert figures(checkout, "--check").returncode == 0
    replace(checkout / "README.md", "| gets/s | ", "| gets/s | 999")
    done = figures(checkout, "--check")
    assert done.returncode == 1 and "\n-| gets/s | 999" in done.stdout
    assert figures(checkout, "--render").returncode == 0
    assert git(checkout, "status", "--porcelain") == ""


def test_changed_result_fails_the_check(checkout: Path) -> None:
    replace(checkout / "perf/results/engine.jsonl", '"ops_per_s":', '"ops_per_s":9')
    done = figures(checkout, "--check")
    assert done.returncode == 1 and "--- README.md" in done.stdout and "--- docs/performance.md" in done.stdout


@pytest.mark.parametrize("old, new, message", [("<!-- /figure -->", "", "malformed"), ("figure: headline-engine", "figure: x", "unknown figure x")])
def test_bad_block_is_an_error(checkout: Path, old: str, new: str, message: str) -> None:
    replace(checkout / "README.md", old, new)
    done = figures(checkout, "--check")
    assert done.returncode == 1 and message in done.stderr


def test_measurement_is_stored_and_rendered(checkout: Path) -> None:
    done = measure(checkout)
    assert done.returncode == 0, done.stderr
    assert git(checkout, "diff", "--name-only").split() == ["README.md", "docs/performance.md", "perf/results/server-1m.jsonl"]
    assert "`server-1m`: Commit 0123456." in (checkout / "README.md").read_text()
    assert figures(checkout, "--check").returncode == 0


def test_modified_checkout_is_rejected(checkout: Path) -> None:
    replace(checkout / "perf/published/server-1m.yaml", "n: 1M", "n: 1k")
    done = measure(checkout)
    assert done.returncode == 1 and "checkout is modified" in done.stderr and "server-1m.yaml" in done.stderr


@pytest.mark.parametrize("stub, message", [
    ({"foreign_cpu": 0.11}, "foreign_cpu is above 10% in 1 of"),
    ({"missing": "valkey"}, "missing comparison system: valkey"),
    ({"commit": "0123456789ab with changes"}, "unmodified checkout"),
    ({"build": "debug"}, "debug build"),
    ({"only": "server-2m"}, "unknown measurement server-2m"),
])
def test_rejected_run_stores_nothing(checkout: Path, stub: dict, message: str) -> None:
    done = measure(checkout, **stub)
    assert done.returncode == 1 and message in done.stderr
    assert git(checkout, "status", "--porcelain") == ""


def test_percentiles_match_the_report(tools: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "perf")
    from publish.results import is_saturated, load, percentile, where

    report = subprocess.check_output([tools / "needletail-bench", "report", ROOT / "perf/results/read-path.jsonl", "--format", "json"])
    rows = load("read-path")
    compared = 0
    for result in json.loads(report)["results"]:
        if result["metric"] in ("p50", "p99") and result["load"].endswith(" reads/s"):
            own = where(rows, label=result["configuration"], target_per_s=int(result["load"].split()[0].replace(",", "")))
            if own:
                value = None if is_saturated(own) else percentile(own, int(result["metric"][1:]))
                assert (value or 0) == pytest.approx(result["value"] or 0, rel=1e-3), result
                compared += 1
    assert compared >= 10
