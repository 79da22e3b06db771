"""The benchmark on a user's own stores: it writes to none that has foreign keys, and it counts reads that find nothing."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest
from bench.benchrun import Bench
from bench.test_bench_target import start_redis
from harness.launcher import Launcher
from harness.node import Node

# The benchmark's own keys have the same prefix and length.
KEY = b"/registry/pods/default/a"


def contents(node: Node, token: str = "") -> tuple[object, object]:
    body = node.read_all(token).body
    return body["header"]["revision"], body["kvs"]


def test_data_directory_with_foreign_keys_is_rejected_and_unchanged(bench: Bench, launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    node.write(KEY, b"mine")
    before = contents(node)
    (bench.directory / "dump.jsonl").write_text(node.ctl("dump"))
    node.stop()
    (bench.directory / "m.yaml").write_text(f"configurations: {{one: {{server: needletail, flags: [--data-dir={node.data}]}}}}\ntest: watch\n")
    # The second attempt with the dump shows that the first has not claimed the keys.
    commands = [bench.short(f"--with 'one=needletail --data-dir {node.data}' {flags}")
                for flags in ("", "--auth", "--data-file dump.jsonl", "--data-file dump.jsonl")]
    commands += [f"matrix m.yaml --tests {test} --n 100 --reps 1 --seconds 20ms" for test in ("watch", "compact")]
    for command in commands:
        text = bench.measure(command, 1).text
        assert "--data-dir" in text and "1 key that the benchmark did not write" in text, command
    assert contents(node.start().ready()) == before


def test_data_directory_with_authentication_is_rejected_and_unchanged(bench: Bench, launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    node.write(KEY, b"mine")
    before = contents(node)
    node.enable_auth()
    node.stop()
    for flags in ("", "--auth"):
        assert "(--data-dir)" in bench.server(f"--with 'one=needletail --data-dir {node.data}' {flags}", 1).text
    assert contents(node.start().ready(), node.login("root")) == before


def test_redis_directory_with_foreign_keys_is_rejected_and_unchanged(bench: Bench, tmp_path: Path) -> None:
    (directory := tmp_path / "redis").mkdir()
    with ExitStack() as stack:
        redis = start_redis(stack, directory, 0)
        redis.put(KEY, b"mine")
        redis.call(b"SAVE")
    before = {path: path.is_file() and path.read_bytes() for path in directory.rglob("*")}
    assert "(--dir)" in bench.server(f"--with 'one=redis --dir {directory}'", 1).text
    assert {path: path.is_file() and path.read_bytes() for path in directory.rglob("*")} == before


def test_data_directory_of_earlier_runs_is_accepted(bench: Bench, tmp_path: Path) -> None:
    (tmp_path / "data.jsonl").write_text('{"key": "a", "value": "1"}\n')
    for flags in ("--n 80 --shape pods,uuid,kubernetes", "--data-file data.jsonl --tests get", "--n 20 --key-size 40", "--n 10"):
        bench.server(f"--with 'one=needletail --data-dir {tmp_path}/store' {flags}")


def test_absent_keys_are_misses_and_empty_values_are_not(bench: Bench, launcher: Launcher, tmp_path: Path) -> None:
    full, empty = (launcher.node(name).start().ready() for name in ("full", "empty"))
    with ExitStack() as stack:
        full_redis, empty_redis = (start_redis(stack, tmp_path, 0) for _ in range(2))
        for number in range(20):
            full.write(b"/app/%d" % number, b"")
            full_redis.put(b"/app/%d" % number, b"")
        for protocol, tests, ports in (
            ("etcd", ["get", "multiget", "range"], (full.port, empty.port)), ("native", ["get"], (full.port, empty.port)),
            ("redis", ["get", "multiget"], (full_redis.port, empty_redis.port)),
        ):
            targets = {label: {"target": f"127.0.0.1:{port}", "protocol": protocol} for label, port in zip(("full", "empty"), ports)}
            (tmp_path / "m.yaml").write_text(f"configurations: {json.dumps(targets)}\ntests: {tests}\nloads: [{{connections: 1}}]\n")
            run = bench.measure("matrix m.yaml --existing --prefix /app/ --reps 1 --seconds 50ms")
            assert run.values("label", "test") == [(label, test) for label in ("empty", "full") for test in tests]
            for row in run.rows:
                assert row["misses"] == (row["requests"] if row["label"] == "empty" else 0), (protocol, row["test"])
            assert "misses are faster than hits: empty" in run.text
            assert not [line for line in run.text.splitlines() if line.startswith("  empty") and "×" in line]


@pytest.mark.parametrize(("spare", "status"), [(0, 0), (-1, 1)])
def test_write_limit_charges_the_actual_bytes(bench: Bench, launcher: Launcher, spare: int, status: int) -> None:
    node = launcher.node().start().ready()
    records = {str(number): "v" * (10 if number else 900_000) for number in range(100)}
    (bench.directory / "data.jsonl").write_text("".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in records.items()))
    size = sum(len(f"/p/{key}{value}") for key, value in records.items())
    run = bench.server(f"--target 127.0.0.1:{node.port} --protocol etcd --data-file data.jsonl --prefix /p/ --tests get "
                       f"--max-write-bytes {size + spare}", status)
    assert ("cannot load 100 records" in run.text) == (status == 1)


def test_default_loads_on_a_target_are_announced_first(bench: Bench, launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    node.write(KEY)
    command = f"server --target 127.0.0.1:{node.port} --protocol etcd --existing --prefix /registry/ --reps 1 --seconds 50ms"
    run = bench.measure(command)
    assert run.values("connections", "depth") == [(1, 1), (8, 1), (64, 16)]
    assert all(words in run.text.splitlines()[0] for words in ("warning", "1,024", "--loads"))
    assert "--loads" not in bench.measure(f"{command} --loads 1x1").text
