"""Benchmarks on the user's own work: other sizes of a data file, a file of requests, shares of memory, and an older library."""

import json
import os
import re
import shutil
from pathlib import Path

import pytest
from bench.benchrun import Bench
from bench.test_bench_axes import cgroups as cgroups
from bench.test_bench_axes import disk as disk

LIBRARY = os.path.abspath(os.environ.get("NEEDLETAIL_LIB") or Path(__file__).parents[3] / ".build-lib")
ENGINE = "engine --reps 1 --threads 1 --thin 100"


@pytest.fixture(autouse=True)
def files(bench: Bench) -> None:
    """A quarter of the requests have no record."""
    save(bench, 200)
    (bench.directory / "log").write_text("user/7\nuser/199\nnone\nuser/7\n")


def save(bench: Bench, count: int) -> None:
    records = ({"key": f"user/{number}", "value": f"Name: user {number}\nShell: /bin/sh\n" * 20} for number in range(count))
    (bench.directory / "data").write_text("".join(json.dumps(record) + "\n" for record in records))


def test_records_are_sampled_or_repeated(bench: Bench) -> None:
    """The benchmark itself fails if the engines read different records."""
    run = bench.measure(f"{ENGINE} --data-file data --n 50,200,700 --tests get,full")
    assert {(row["n"], row.get("source_records")) for row in run.rows} == {(50, 200), (200, None), (700, 200)}
    assert {row["label"] for row in run.rows} == {"backend", "compressed", "lmdb", "rocksdb"}
    assert re.match(r"The fastest for get is \w+ with 50 records \(.*\), \w+ with 200 \(.*\) and \w+ with 700 ", run.text.splitlines()[-1])


def test_answer_states_the_absent_keys_at_each_size(bench: Bench) -> None:
    (bench.directory / "log").write_text("".join(f"user/{number}\n" for number in range(200)))
    run = bench.measure(f"{ENGINE} --engines backend --data-file data --n 50,200 --requests log")
    assert run.text.endswith("; 0 % to 75 % of the requested keys are absent.\n")


@pytest.mark.usefixtures("cgroups")
def test_server_that_exceeds_its_memory_misses_the_goal(bench: Bench) -> None:
    command = "server --servers needletail --tests get --n 50 --loads 1x1 --reps 1 --seconds 0.2 --rates 1k --within p50=5s --memory"
    text = bench.call(bench.with_options(f"{command} 1MiB,256MiB"))
    assert re.search(r"needletail 1 MiB +. +missed +out of memory", text)
    rows = [json.loads(line) for line in bench.out.read_text().splitlines()[1:]]
    assert {(row["label"], row["requests"] > 0) for row in rows} == {("needletail 1 MiB", False), ("needletail 256 MiB", True)}
    assert "killed for exceeding its memory limit" in bench.measure(f"{command} 1MiB", status=1).text


@pytest.mark.usefixtures("cgroups")
def test_records_that_are_too_few_for_any_share_of_memory_are_rejected(bench: Bench) -> None:
    assert "to repeat them" in bench.call("matrix real-data --data-file data --dir .", status=1)


def test_count_of_a_matrix_does_not_apply_to_a_data_file(bench: Bench) -> None:
    assert "the records of data" in bench.call("matrix shapes --data-file data --dry-run")


def test_servers_replay_requests(bench: Bench) -> None:
    run = bench.server("--servers needletail,needletail-grpc,redis --data-file data --requests log --loads 1x1")
    assert run.values("test", "distribution", "request_keys") == [("get", "file", 4)] * 3
    assert all(abs(row["misses"] - row["requests"] / 4) <= 1 for row in run.rows)


@pytest.mark.parametrize("readers", ["--threads 1,2 --engines backend,compressed,lmdb,rocksdb", "--processes 2"])
def test_engines_replay_requests(bench: Bench, readers: str) -> None:
    run = bench.measure(f"engine --reps 1 --thin 100 --tests get --data-file data --requests log {readers}")
    assert all(row["misses"] * 4 == row["requests"] > 0 for row in run.rows)


@pytest.mark.parametrize(("flags", "message"), [
    ("--requests absent", "the requests file absent: cannot open"),
    ("--requests log --tests miss", "the keys of the test get"),
    ("--requests - --data-file -", "a pipe can be read only once"),
    ("--data-file - --n 1,2", "a pipe can be read only once"),
    ("--against log", "cannot load log"),
    (f"--against {LIBRARY}/libneedletail.so --engines lmdb", "--against needs the engine c"),
])
def test_unusable_input_is_rejected(bench: Bench, flags: str, message: str) -> None:
    assert message in bench.measure(f"{ENGINE} {flags}", status=1).text


def test_results_do_not_replace_the_requests(bench: Bench) -> None:
    assert "choose another --out" in bench.call(f"{ENGINE} --requests log --out log", status=1)


def test_engine_against_another_library(bench: Bench) -> None:
    shutil.copy(f"{LIBRARY}/libneedletail.so", bench.directory / "old.so")
    run = bench.measure(f"{ENGINE} --engines backend,compressed --data-file data --tests get --against old.so")
    assert run.values("label") == ["c", "c before", "compressed", "compressed before"]
    programs = json.loads(bench.out.read_text().splitlines()[0])["programs"]
    assert programs["c"]["sha256"] != programs["c before"]["sha256"]


@pytest.mark.usefixtures("cgroups", "disk")
def test_compressed_stores_fit_into_a_share_of_memory(bench: Bench) -> None:
    save(bench, 20_000)
    (bench.directory / "shares.yaml").write_text(
        "configurations: {plain: {engine: c}, compressed: {engine: compressed}, rocksdb: {engine: rocksdb}}\n"
        "tests: [load, get]\nloads: [{memory-share: [1/2, 1/8], thin: 100}]\nrepetitions: 1\n")
    run = bench.measure("matrix shares.yaml --data-file data")
    assert "Skipped: memory for 1/8 of the data" in run.text
    loads, gets = ({row["label"]: row for row in run.rows if row["test"] == test} for test in ("load", "get"))
    assert {label for label, row in loads.items() if row["used_bytes"] < row["data_bytes"] / 2} == {"compressed", "rocksdb"}
    assert all(row["memory"] == row["data_bytes"] // 2 for row in gets.values())
    assert gets["plain"]["disk_bytes_read_per_op"] > 1000 > gets["compressed"]["disk_bytes_read_per_op"]
    assert 0 < gets["rocksdb"]["block_cache_bytes"] < gets["rocksdb"]["memory"]
