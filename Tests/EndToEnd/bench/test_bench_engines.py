"""The engine benchmarks: optional libraries, small datasets, and the common fields of result rows."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from bench.benchrun import Bench

ROOT = Path(__file__).resolve().parents[3]
QUICK = "--n 100 --reps 1 --threads 1 --tests full"
COMMON_FIELDS = {"label", "test", "n", "value_bytes", "rep", "ops_per_s", "errors"}


def rows(result: subprocess.CompletedProcess[str]) -> list[dict[str, Any]]:
    assert result.returncode == 0, result.stderr
    return [json.loads(line) for line in result.stdout.splitlines()[1:]]


@pytest.fixture
def unloadable(tmp_path: Path) -> str:
    """A directory for LD_LIBRARY_PATH whose empty files hide the installed libraries."""
    for name in ("liblmdb.so.0", "liblmdb.so", "librocksdb.so"):
        (tmp_path / name).touch()
    return str(tmp_path)


def test_default_engines(bench: Bench) -> None:
    assert sorted(row["label"] for row in rows(bench.run(f"engine {QUICK}"))) == ["backend", "lmdb", "lmdb-writemap", "rocksdb"]


def test_default_engines_skip_missing_libraries(bench: Bench, unloadable: str) -> None:
    result = bench.run(f"engine {QUICK}", LD_LIBRARY_PATH=unloadable)
    assert [row["label"] for row in rows(result)] == ["backend"]
    assert re.findall(r"skipping engine (\S+):", result.stderr) == ["lmdb", "lmdb-writemap", "rocksdb"]


@pytest.mark.parametrize("command", [f"engine {QUICK}", "ycsb --n 1000 --reps 1"])
@pytest.mark.parametrize(("engine", "package"), [("lmdb", "liblmdb0"), ("rocksdb", "librocksdb-dev")])
def test_named_engine_is_missing(bench: Bench, unloadable: str, command: str, engine: str, package: str) -> None:
    result = bench.run(f"{command} --engines {engine}", LD_LIBRARY_PATH=unloadable)
    assert result.returncode > 0
    assert f"install {package}" in result.stderr


def test_library_lacks_a_function(bench: Bench, tmp_path: Path) -> None:
    subprocess.run(["cc", "-shared", "-xc", "/dev/null", "-o", tmp_path / "librocksdb.so"], check=True)
    result = bench.run(f"engine {QUICK} --engines rocksdb", LD_LIBRARY_PATH=str(tmp_path))
    assert result.returncode > 0
    assert "install a newer RocksDB" in result.stderr


@pytest.mark.parametrize(("module", "header", "constants"), [
    ("CLMDB", "lmdb.h", "MDB_NEXT == 8 && MDB_SET_RANGE == 17 && MDB_SUCCESS == 0 && MDB_NOTFOUND == -30798"),
    ("CRocksDB", "rocksdb/c.h", "rocksdb_lz4_compression == 4"),
])
def test_declarations_match_the_library(module: str, header: str, constants: str) -> None:
    """The compiler rejects a second declaration of a function with other types."""
    name = module.removeprefix("C")
    source = f"""
        #include <{header}>
        #include "{name.lower()}_functions.h"
        #define DECLARE(result, name, parameters, arguments) result name parameters;
        NT_{name.upper()}_FUNCTIONS(DECLARE)
        _Static_assert({constants}, "constants");
    """
    command = ["cc", "-fsyntax-only", "-I", ROOT / "Benchmarks" / module / "include", "-xc", "-"]
    result = subprocess.run(command, input=source, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("n", [1, 2, 17])
def test_tiny_datasets(bench: Bench, n: int) -> None:
    """The benchmark itself fails if the engines' checksums differ."""
    tests = "load,bulk,get,multiget,zipf,miss,scan100,full,count"
    found = rows(bench.run(f"engine --n {n} --reps 1 --threads 1 --thin 16 --tests {tests} --engines backend,lmdb,rocksdb,hash"))
    assert {row["test"] for row in found} == set(tests.split(","))
    for row in found:
        assert row.keys() >= COMMON_FIELDS
        assert (row["n"], row["key_bytes"], row["value_bytes"], row["errors"]) == (n, 24, 256, 0)


def test_reader_processes(bench: Bench) -> None:
    result = bench.run("engine --processes 2 --commit-rate 200 --tests get,getsame --n 500 --value-size 100 --thin 100 --reps 1")
    found = rows(result)
    arrangements = {"": (None, None), "+processes": (2, None), "+processes+writer": (2, 200)}
    # The engines of each step run in random order.
    found = [row for i in range(0, len(found), 2) for row in sorted(found[i:i + 2], key=lambda row: row["label"])]
    assert [(row["test"], row["label"], row.get("processes"), row.get("commit_rate")) for row in found] == [
        (test + name, label, *fields) for test in ("get", "getsame") for name, fields in arrangements.items() for label in ("backend", "lmdb")]
    # Threads and processes read the same values, and time the same number of gets.
    assert len({(row["test"].split("+")[0], row["checksum"], row["samples"]) for row in found}) == 2
    assert all(row["commits_per_s"] > 0 for row in found if "commit_rate" in row)
    assert "ns per transaction" in result.stderr


def test_failed_reader_process_fails_the_run(bench: Bench, tmp_path: Path) -> None:
    (tmp_path / "setpriv").write_text("#!/bin/sh\nexit 3\n")
    (tmp_path / "setpriv").chmod(0o755)
    result = bench.run("engine --processes 1 --tests get --n 100 --thin 100", PATH=f"{tmp_path}:{os.environ['PATH']}")
    assert result.returncode == 1
    assert "a reader process exited with status 3" in result.stderr


@pytest.mark.parametrize(("arguments", "message"), [
    ("--processes 0", "--processes must be numbers from 1 to 64"),
    ("--processes 1 --threads 2", "cannot be combined with --threads"),
    ("--processes 1 --engines hash", "'hash' has no reader processes"),
    ("--processes 1 --cache cold", "reader processes take no"),
    ("--processes 1 --commit-rate 0", "--commit-rate must be a number"),
    ("--tests getfirst --writer", "takes no 'processes' or 'writer'"),
    ("--commit-rate 5", "--commit-rate requires --processes or --writer"),
])
def test_invalid_reader_processes(bench: Bench, arguments: str, message: str) -> None:
    result = bench.run(f"engine --n 100 {arguments}")
    assert result.returncode > 0
    assert message in result.stderr


@pytest.mark.parametrize(("engine", "resource"), [("backend", "disk space"), ("hash", "memory")])
def test_dataset_does_not_fit(bench: Bench, tmp_path: Path, engine: str, resource: str) -> None:
    if shutil.disk_usage(tmp_path).free > 400_000_000 * 16_384:
        pytest.skip("the file system can hold the largest dataset")
    result = bench.run(f"engine --n 400M --shape value16k --tests get --engines {engine} --dir {tmp_path}")
    assert result.returncode > 0
    assert f"of {resource}" in result.stderr and "use fewer records" in result.stderr


@pytest.mark.parametrize("command", ["mvcc --n 200", "watch --watchers 3"])
def test_common_fields(bench: Bench, command: str) -> None:
    found = rows(bench.run(f"{command} --reps 1 --seconds 0.1 --no-pin"))
    assert found
    for row in found:
        assert row.keys() >= COMMON_FIELDS
        assert (row["label"], row["value_bytes"], row["errors"]) == ("needletail", 256, 0)
        if row["test"] in ("restart", "restartkilled", "memory"):
            assert row["ops_per_s"] is None
        else:
            assert row["ops_per_s"] > 0
