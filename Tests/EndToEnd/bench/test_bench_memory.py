"""Records that exceed a memory limit end the benchmark with an error. Each limit is relative to its memory at the start."""

import itertools
import re
import shlex
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from bench.benchrun import Bench
from harness.launcher import FAST_ELECTIONS, Launcher
from harness.native import Client
from harness.servers import environment
from storage.test_disk_reads import cgroup as cgroup
from storage.test_disk_reads import limit_memory

MIB = 1 << 20
ENGINE = "engine --engines lmdb --tests get --reps 1 --thin 1000"
DUMP = b"VERSION=3\nformat=print\nHEADER=END\n"
# The start of each input, and the part that repeats.
INPUTS = {
    "lines": (b"", b'{"key": "k", "value": "%b"}\n' % (b"v" * 20_000)),
    "one-line": (b'{"key": "k", "value": "', b"v" * 20_000),
    "dump": (DUMP, b" k\n %b\n" % (b"v" * 20_000)),
    "one-dump-value": (DUMP + b" k\n ", b"v" * 20_000),
}


def endless(name: str) -> Iterable[bytes]:
    start, part = INPUTS[name]
    return itertools.chain([start], itertools.repeat(part, 50_000))


@contextmanager
def started(bench: Bench, arguments: str, setup: str = "true") -> Iterator[subprocess.Popen[bytes]]:
    command = ["sh", "-c", f'{setup} && exec "$0" "$@"', str(bench.program), *shlex.split(bench.with_options(arguments))]
    with subprocess.Popen(command, cwd=bench.directory, env=environment(), stdin=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def ulimit(bench: Bench, option: str, spare: int = 40 * MIB, arguments: str = ENGINE) -> str:
    """A command that leaves about `spare` bytes for records, besides the benchmark's reserve.

    Dispatch starts more or fewer threads in each run, and each has a stack of 8 MiB. So a test must have the same
    outcome with 24 MiB more or less.
    """
    with started(bench, f"{arguments} --data-file -") as process:
        assert process.stdin
        # This exceeds the pipe's buffer, so the benchmark is parsing when the flush returns.
        process.stdin.write(b" " * (MIB // 2))
        process.stdin.flush()
        field = {"-d": "VmData", "-v": "VmSize"}[option]
        needed = spare + 1024 * int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0])
    return f"ulimit {option} {(needed + min(needed // 4, 64 * MIB)) // 1024}"


def run(bench: Bench, arguments: str, setup: str, chunks: Iterable[bytes] = ()) -> tuple[int, str]:
    with started(bench, arguments, setup) as process:
        assert process.stdin
        with suppress(BrokenPipeError):
            process.stdin.writelines(chunks)
        text = process.communicate()[1].decode()
        return process.returncode, text


def assert_rejected(outcome: tuple[int, str], *causes: str) -> None:
    status, text = outcome
    assert status == 1 and all(part in text for part in ("Error: ", "use fewer records", *causes)), outcome


def save(bench: Bench, sizes: list[int]) -> str:
    (bench.directory / "data").write_bytes(DUMP + b"".join(b" %d\n %b\n" % (i, b"v" * size) for i, size in enumerate(sizes)) + b"DATA=END\n")
    return "--data-file data"


@pytest.mark.parametrize(("option", "name"), [*(("-d", name) for name in INPUTS), ("-v", "lines"), ("-v", "one-line")])
def test_input_exceeds_a_ulimit(bench: Bench, option: str, name: str) -> None:
    assert_rejected(run(bench, f"{ENGINE} --data-file -", ulimit(bench, option), endless(name)), f"`ulimit {option}`")


@pytest.mark.parametrize("name", ["lines", "one-line"])
def test_input_exceeds_the_cgroup(bench: Bench, cgroup: Path, name: str) -> None:
    limit_memory(cgroup, 32 * MIB)
    assert_rejected(run(bench, f"{ENGINE} --data-file -", f"echo $$ > {cgroup}/cgroup.procs", endless(name)), "cgroup")


def test_limit_is_too_low_to_start(bench: Bench) -> None:
    assert_rejected(run(bench, f"{ENGINE} {save(bench, [1])}", f"ulimit -d {24 * 1024}"), "own threads")


def test_records_within_the_limit_are_measured(bench: Bench) -> None:
    status, text = run(bench, f"{ENGINE} {save(bench, [2000] * 1000)}", ulimit(bench, "-d", 64 * MIB))
    assert status == 0, text


@pytest.mark.parametrize("start", [b"[", b"\xef\xbb\xbf\n [", b'{"key": "k", "value": ""}\n' * 200 + b"["], ids=["first", "indented", "later"])
def test_array_is_rejected_before_its_end(bench: Bench, start: bytes) -> None:
    with started(bench, f"{ENGINE} --data-file -") as process:
        assert process.stdin and process.stderr
        # The pipe stays open.
        process.stdin.write(start + b'{"key": "k", "value": ""},' * 200)
        process.stdin.flush()
        assert process.wait(120) == 1
        assert b"convert an array with" in process.stderr.read()


def test_value_of_a_snapshot_exceeds_the_limit(bench: Bench, launcher: Launcher, tmp_path: Path) -> None:
    node = launcher.node().start(*FAST_ELECTIONS, f"--max-request-bytes={32 * MIB}").ready()
    with Client(node.port) as client:
        client.put(b"large", bytes(30 * MIB))
    node.ctl("snapshot", "save", str(tmp_path / "compressed"))
    launcher.ctl("snapshot", "export", str(tmp_path / "compressed"), str(tmp_path / "etcd")).check_returncode()
    for file in ("compressed", "etcd"):
        assert_rejected(run(bench, f"{ENGINE} --data-file {file}", ulimit(bench, "-d")), "parsing a record")


@pytest.mark.parametrize(("arguments", "cause"), [
    ("engine --engines lmdb --tests commit100", "a batch"),
    ("server --servers needletail --tests get --loads 256x1", "256 connections"),
], ids=["batch", "connections"])
def test_measurement_exceeds_the_limit(bench: Bench, arguments: str, cause: str) -> None:
    arguments += " --reps 1"
    # The server has its own memory, so it must not inherit the limit.
    bench.wrapper.write_text(bench.wrapper.read_text().replace("exec ", 'ulimit -S -d "$(ulimit -H -d)"\nexec '))
    limit = ulimit(bench, "-d", 80 * MIB).replace("ulimit", "ulimit -S")
    assert_rejected(run(bench, f"{arguments} {save(bench, [MIB])}", limit), cause)


@pytest.mark.parametrize("engine", ["hash", "rocksdb"])
def test_copy_in_an_engine_exceeds_the_limit(bench: Bench, engine: str) -> None:
    arguments = f"engine --engines {engine} --tests get --reps 1"
    outcome = run(bench, f"{arguments} {save(bench, [10_000] * 6000)}", ulimit(bench, "-d", 92 * MIB, arguments))
    assert_rejected(outcome, f"their copies in {engine}")


def test_rocksdb_runs_out_of_memory(bench: Bench) -> None:
    """The benchmark cannot foresee what the options make RocksDB allocate."""
    (bench.directory / "m.yaml").write_text(
        "configurations: {rocks: {engine: rocksdb, options: [write_buffer_size=8G, arena_block_size=1G]}}\nrecords: {n: 10}\ntests: [load]\n")
    assert_rejected(run(bench, "matrix m.yaml", f"ulimit -d {512 * 1024}"), "rocksdb cannot allocate")
