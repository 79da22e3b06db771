"""needletail-bench tracks running servers: `compare` pairs runs on keys that change, and every `--target` is measured."""

import pytest
from bench.benchrun import Bench, Row
from bench.test_bench_latency_report import result
from harness.launcher import Launcher
from harness.users import Caller


def live(median: float = 1e6, **fields: object) -> list[Row]:
    records = {"data": "existing", "target": "db:2379", "n": 200, "key_bytes": 10, "value_bytes": None, "data_hash": "1",
               "existing_prefix": "app/", "existing_limit": 100_000} | fields
    return [result("db", rep, [median * (1 + rep / 100)] * 100) | records for rep in range(1, 6)]


def of_release_0_6_0(rows: list[Row]) -> list[Row]:
    return [{name: value for name, value in row.items() if not name.startswith("existing_")} for row in rows]


@pytest.mark.parametrize(("change", "warning"), [
    ({"n": 201}, "200 keys of 10 bytes before, and 201 keys of 10 bytes after"),
    ({"key_bytes": 11}, "200 keys of 10 bytes before, and 200 keys of 11 bytes after"),
    ({}, "other keys, but still 200 keys of 10 bytes"),
])
@pytest.mark.parametrize("is_old", [False, True])
def test_compare_finds_a_regression_although_the_keys_changed(bench: Bench, change: Row, warning: str, is_old: bool) -> None:
    done = bench.analyze("compare", of_release_0_6_0(live()) if is_old else live(), live(50e6, data_hash="2", **change))
    assert done.returncode == 1 and f"the records of db differ: {warning}" in done.stdout and "not compared" not in done.stdout


def test_compare_keeps_prefixes_and_limits_apart(bench: Bench) -> None:
    done = bench.analyze("compare", live(), live(existing_prefix="other/"))
    assert done.returncode == 2 and "prefix 'app/'" in done.stderr and "prefix 'other/'" in done.stderr
    assert "differ" not in bench.analyze("compare", live(), live()).stdout
    small = live(n=100, existing_limit=100)
    done = bench.analyze("compare", small + live(), small + live(50e6, n=201), options="--metrics p50")
    assert done.returncode == 1 and "2 metrics, 1 changed" in done.stdout


def test_every_target_and_every_value_of_a_repeated_list_is_measured(bench: Bench, launcher: Launcher) -> None:
    nodes = [launcher.node(name).start().ready() for name in "ab"]
    for node in nodes:
        Caller(node.port).do("kv/put", key=b"app/1", value=b"v")
    targets = " ".join(f"--target {node.url}" for node in nodes)
    run = bench.server(f"{targets} --protocol etcd --existing --prefix app/ --tests get --tests count --reps 2 --reps 1")
    assert run.values("target", "test") == sorted((f"127.0.0.1:{node.port}", test) for node in nodes for test in ("get", "count"))
    assert set(run.values("existing_prefix")) == {"app/"} and "--reps is given 2 times; only the last value counts" in run.text
    assert "--prefix can have only one value" in bench.server(f"{targets} --protocol etcd --prefix a/ --prefix b/", status=64).text
