"""`watch` and the `mvcc` tests in a matrix, and the built-in matrices."""

import itertools
import json

import pytest

MATRIX = """\
configurations:
  default: {server: needletail}
  epoll: {server: needletail, flags: [--reactor, epoll]}
records: {n: 300, value-size: 100}
tests: [watch, range100]
loads: [{watchers: [1, 20], layouts: one, connections: 2}]
repetitions: 2
seconds: 50ms
"""


def test_each_scenario_is_measured_once_across_a_resume(bench, tmp_path):
    (tmp_path / "m.yaml").write_text(MATRIX)
    results = tmp_path / "m.jsonl"
    assert bench.run("matrix m.yaml --out m.jsonl").returncode == 0
    kept = results.read_text().splitlines(keepends=True)[:6]
    results.write_text("".join(kept))
    assert bench.run("matrix m.yaml --out m.jsonl --resume").returncode == 0

    lines = results.read_text().splitlines(keepends=True)
    assert lines[:6] == kept
    rows = [json.loads(line) for line in lines[1:]]
    expected = itertools.product(["default", "epoll"], [("one", 1), ("one", 20), ("range100", 0)], [1, 2])
    assert sorted((row["label"], (row["test"], row.get("watchers", 0)), row["rep"]) for row in rows) == list(expected)
    assert {row["value_bytes"] for row in rows} == {100}
    assert {row["flags"] for row in rows if row["label"] == "epoll"} == {"--reactor epoll"}


@pytest.mark.parametrize(
    ("flags", "cause"),
    [("--tests watch,get", "cannot be mixed"), ("--tls", "without members, tls"), ("--cache cold", "take no"), ("--n 5", "100 or more")],
)
def test_unsupported_settings_are_rejected(bench, tmp_path, flags, cause):
    (tmp_path / "m.yaml").write_text(MATRIX)
    result = bench.run(f"matrix m.yaml --dry-run {flags}")
    assert result.returncode != 0 and cause in result.stderr, result.stderr


def test_built_in_matrices_are_valid_and_fit_their_budgets(bench):
    names = [line.split()[0] for line in bench.run("matrix --list").stdout.splitlines()]
    assert {"read-path", "tls-cost", "grpc", "larger-than-memory", "failover"} <= set(names)
    for name in names:
        result = bench.run(f"matrix {name} --dry-run")
        assert result.returncode == 0 and "warning" not in result.stderr, (name, result.stderr)
