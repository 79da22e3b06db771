"""needletail-bench measures each operation, background loads, capacity, pauses of the machine and a server's resources.

Outside `make release-check`, latencies are checked only against the delays that a test injects."""

import contextlib
import csv
import heapq
import json
import os
import select
import shlex
import signal
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from bench.benchrun import Bench, Row, Run
from bench.test_bench_matrix import ENGINE, dry_run, matrix, measure
from harness import eventually
from harness.launcher import Launcher
from harness.users import Caller

PREFACE_BYTES, HEADER_BYTES = 8, 16
RANGE, PUT = 1, 2
SLOW_PUT_NS = 300e6
STOP_NS = 500e6
ENTRY_FIELDS = {"operation", "beside", "requests", "errors", "per_s", "p50_ns", "p99_ns", "p999_ns", "max_ns", "latency_hdr"}


class SlowServer:
    """A relay of the native protocol. It delays each put by `put_seconds`, and passes on one get per `get_seconds`."""

    def __init__(self, target: int) -> None:
        self.target, self.put_seconds, self.get_seconds = target, 0.0, 0.0
        self._busy_until, self._lock = 0.0, threading.Lock()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.flags = f"--target {self.address} --protocol native"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _due(self, method: int) -> float:
        if method != RANGE:
            return time.monotonic() + (self.put_seconds if method == PUT else 0)
        with self._lock:
            self._busy_until = max(self._busy_until, time.monotonic()) + self.get_seconds
            return self._busy_until

    def _hold(self, received: bytearray, held: list[tuple[float, bytes]]) -> None:
        """Moves the complete requests."""
        while len(received) >= HEADER_BYTES:
            length, method = struct.unpack_from("<IH", received)
            if len(received) < (end := HEADER_BYTES + length):
                return
            heapq.heappush(held, (self._due(method), bytes(received[:end])))
            del received[:end]

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.target)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            server.sendall(preface := client.recv(PREFACE_BYTES, socket.MSG_WAITALL))
            received, held = bytearray(), []
            while True:
                wait = max(0, held[0][0] - time.monotonic()) if held else None
                for end in select.select([client, server], [], [], wait)[0]:
                    if not (data := end.recv(1 << 16)):
                        return
                    if end is client and preface.startswith(b"NEEDLE"):
                        received += data
                    else:
                        (server if end is client else client).sendall(data)
                self._hold(received, held)
                while held and held[0][0] <= time.monotonic():
                    server.sendall(heapq.heappop(held)[1])


@pytest.fixture
def port(launcher: Launcher) -> int:
    return launcher.node().start().ready().port


@pytest.fixture
def slow(port: int) -> Iterator[SlowServer]:
    with contextlib.closing(SlowServer(port)) as relay:
        yield relay


def operations(row: Row, beside: bool = False) -> dict[str, Row]:
    return {entry["operation"]: entry for entry in row["by_operation"] if entry["beside"] == beside}


def reported(bench: Bench, options: str = "") -> list[Row]:
    return json.loads(bench.call(f"report out.jsonl --format json {options}"))["results"]


def searches(rows: list[Row]) -> list[Row]:
    return [row for row in rows if "capacity_per_s" in row]


# Operations


@pytest.mark.smoke
def test_slow_updates_do_not_count_as_reads(bench: Bench, slow: SlowServer) -> None:
    slow.put_seconds = SLOW_PUT_NS / 1e9
    (row,) = bench.server(f"{slow.flags} --tests ycsb-a --loads 4x64 --rates 200 --seconds 1").rows
    read, update = operations(row)["read"], operations(row)["update"]
    assert read["p50_ns"] < SLOW_PUT_NS <= update["p50_ns"]
    assert read["requests"] + update["requests"] == row["requests"]
    assert row["max_ns"] == max(read["max_ns"], update["max_ns"])
    for name, entry in operations(row).items():
        (median,) = reported(bench, f"--operation {name} --percentiles 50")
        assert median["value"] == pytest.approx(entry["p50_ns"], rel=0.1)


@pytest.mark.parametrize("system", [
    "server --servers needletail --loads 2x2 --client-threads 2 --seconds 0.5 --tests ycsb-c,ycsb-d,ycsb-e,ycsb-f",
    "ycsb --engines backend --servers needletail --threads 4 --operations 1000 --workloads c,d,e,f",
], ids=["for a time", "for a number of operations"])
def test_operations_of_each_workload(bench: Bench, system: str) -> None:
    """`ycsb` also fails unless engines and servers have read the same records."""
    expected = {"c": {"read"}, "d": {"read", "insert"}, "e": {"scan", "insert"}, "f": {"read", "read-modify-write"}}
    rows = bench.measure(f"{system} --n 1k --reps 1").rows
    assert {row["test"][-1].lower() for row in rows} == set(expected)
    for row in rows:
        entries, total = operations(row), row.get("requests") or row["operations"]
        # A slow machine may not get to a rare operation in time.
        assert set(entries) == expected[row["test"][-1].lower()] or total < 300
        assert all(ENTRY_FIELDS <= set(entry) for entry in entries.values())
        assert sum(entry["requests"] for entry in entries.values()) == total
        assert sum(entry["per_s"] for entry in entries.values()) == pytest.approx(row["ops_per_s"], rel=0.01)


def test_a_single_test_is_its_own_operation(bench: Bench) -> None:
    for row in bench.server("--servers needletail --tests get,put,range").rows:
        (entry,) = row["by_operation"]
        assert (entry["operation"], entry["beside"], entry["latency_hdr"]) == (row["test"], False, row["latency_hdr"])


def test_csv_has_columns_for_each_operation(bench: Bench) -> None:
    (row,) = bench.server("--servers needletail --tests ycsb-a --loads 4x16 --rates 200 --seconds 0.3 --beside range:10@100 --csv").rows
    (cells,) = csv.DictReader((bench.directory / "out.csv").read_text().splitlines())
    for prefix, entry in zip(("read", "update", "beside_range10"), row["by_operation"], strict=True):
        for field in ("requests", "per_s", "p50_ns", "p99_ns", "max_ns"):
            assert float(cells[f"{prefix}_{field}"]) == pytest.approx(entry[field])
    assert "beside_range10_missed_rate" in cells


# Background loads


@pytest.mark.smoke
def test_background_puts_do_not_count_as_gets(bench: Bench, slow: SlowServer) -> None:
    slow.put_seconds = SLOW_PUT_NS / 1e9
    (row,) = bench.server(f"{slow.flags} --loads 4x16 --rates 50 --beside put@200 --seconds 1").rows
    put = operations(row, beside=True)["put"]
    assert row["p50_ns"] < SLOW_PUT_NS <= put["p50_ns"]
    # The seed fixes the due times, and every due request is counted.
    assert row["samples"] == row["offered"] == pytest.approx(50, abs=25)
    assert put["samples"] == pytest.approx(200, abs=50) and put["target_per_s"] == 200
    assert not {"rss_peak_bytes", "disk_bytes_per_write"} & set(row), "a target's resources are unknown"


def test_each_combination_of_background_rates_is_measured(bench: Bench) -> None:
    load = "connections: 2, seconds: 0.2, beside: [{test: put, rate: [0, 100]}, {test: range, limit: 10, rate: [50, 100]}]"
    run = measure(bench, matrix(load=load))
    assert run.values("beside_list") == sorted(f"put@{puts},range:10@{ranges}" for puts in (0, 100) for ranges in (50, 100))
    for row in run.rows:
        found = operations(row, beside=True)
        assert set(found) == ({"range"} if "put@0" in row["beside_list"] else {"put", "range"})
        assert found["range"]["limit"] == 10 and row["loop"] == "closed"


def test_flag_replaces_the_background_loads_of_a_matrix(bench: Bench) -> None:
    plan = dry_run(bench, matrix(load="beside: [{test: count, rate: 7}]"), "--beside put@0/1k,range:10k@0.5")
    assert "beside 0 puts/s and 0.5 10,000-key ranges/s" in plan and "beside 1,000 puts/s and 0.5" in plan
    assert "counts/s" not in plan


def test_a_missed_background_rate_is_marked(bench: Bench, slow: SlowServer) -> None:
    # A background load has 256 requests in flight at most, so it cannot exceed 853 puts/s.
    slow.put_seconds = SLOW_PUT_NS / 1e9
    run = bench.server(f"{slow.flags} --rates 50 --beside put@2k --seconds 1.5")
    put = operations(run.rows[0], beside=True)["put"]
    assert put["missed_rate"] and put["per_s"] < 1000
    assert "missed its rate" in run.text and "a background load missed its rate" in bench.call("report out.jsonl")


@pytest.mark.parametrize("rates, status", [("0/2k", 0), ("2k", 1)])
def test_background_puts_stop_at_the_write_limit(bench: Bench, port: int, rates: str, status: int) -> None:
    records, puts_max = 50, 100
    flags = f"--target 127.0.0.1:{port} --protocol native --max-write-bytes {puts_max * (24 + 256)} --seconds 0.5"
    run = bench.server(f"{flags} --n {records} --rates 50 --beside put@{rates}", status)
    assert "write limit" in run.text
    assert [row["beside_list"] for row in run.rows] == ["put@0"][status:], "gets that outlasted the puts are discarded"
    state = Caller(port).do("kv/range", key=b"\0", range_end=b"\0")
    # Each record is loaded and deleted.
    assert "kvs" not in state and 2 * records < int(state["header"]["revision"]) - 1 <= puts_max + records


def test_existing_keys_exclude_background_puts(bench: Bench, port: int) -> None:
    revision = Caller(port).do("kv/put", key=b"app/key", value=b"value")["header"]["revision"]
    arguments = bench.short(f"--target 127.0.0.1:{port} --protocol native --existing --prefix app/ --beside put@100")
    assert "existing" in bench.call(arguments, status=None).partition("Error")[2]
    assert Caller(port).do("kv/range", key=b"app/key")["header"]["revision"] == revision


# Capacity


@pytest.mark.smoke
def test_capacity_of_a_queue(bench: Bench, slow: SlowServer) -> None:
    slow.get_seconds = 0.005
    *steps, search = bench.server(f"{slow.flags} --loads 4x8 --within p50=300ms --seconds 0.3").rows
    assert searches(steps) == [] and {row["within"] for row in [*steps, search]} == {"p50=300ms"}
    # The queue serves 200 requests/s, but a short step can end before a small backlog shows.
    assert 0 < search["capacity_per_s"] < 700
    assert any(row["target_per_s"] == search["capacity_per_s"] and row["p50_ns"] <= 300e6 and not row["saturated"] for row in steps)
    assert [row["value"] for row in reported(bench) if row["metric"] == "capacity"] == [search["capacity_per_s"]]


def test_no_rate_meets_a_limit_below_the_delay(bench: Bench, slow: SlowServer) -> None:
    slow.put_seconds = 0.05
    run = bench.server(f"{slow.flags} --tests put --within p50=20ms --seconds 0.2")
    assert [row["capacity_per_s"] for row in searches(run.rows)] == [0]
    assert "no rate meets the limit" in run.text and "no rate meets the limit" in bench.call("report out.jsonl")


def test_a_step_without_requests_proves_nothing(bench: Bench, slow: SlowServer) -> None:
    # With the second repetition's seed, no request is due in a step at 8 requests/s or fewer.
    slow.get_seconds = 0.05
    run = bench.server(f"{slow.flags} --loads 1x1 --within p50=1ms --seconds 0.1 --reps 2")
    assert [row["capacity_per_s"] for row in searches(run.rows)] == [0, 0]


def test_a_search_stops_at_the_write_limit(bench: Bench, slow: SlowServer) -> None:
    # The closed loop that precedes the search sends about 20 of the 40 puts that remain after loading.
    slow.put_seconds = 0.1
    run = bench.server(f"{slow.flags} --tests put --within p50=5s --seconds 0.3 --max-write-bytes {90 * (24 + 256)}")
    assert [row["limited_by"] for row in searches(run.rows)] == ["write limit"]
    assert "limited by the write limit" in bench.call("report out.jsonl")


def test_resume_repeats_only_an_unfinished_search(bench: Bench, slow: SlowServer) -> None:
    # A low rate of the closed loop leaves few rates to try.
    slow.get_seconds = 0.05
    text = matrix(f"target: '{slow.address}', protocol: native", "loop: open, connections: 1, depth: 1, seconds: 0.1",
                  top="test: get\nask: {latency: p50, within: 1ms}")
    first = measure(bench, text).rows
    resume = bench.with_options("matrix m.yaml --reps 2 --resume")

    def rows() -> list[Row]:
        return [row for row in map(json.loads, bench.out.read_text().splitlines()) if "test" in row]

    bench.call(resume)
    assert [row for row in rows() if row["rep"] == 1] == first and [row["rep"] for row in searches(rows())] == [1, 2]
    # An interruption leaves the steps of a search without its result.
    bench.out.write_text("".join(bench.out.read_text().splitlines(keepends=True)[:-1]))
    bench.call(resume)
    assert [row for row in rows() if row["rep"] == 1] == first and [row["rep"] for row in searches(rows())] == [1, 2]


# Pauses of the machine


def stopped_once(bench: Bench, launcher: Launcher, with_client: bool, as_matrix: bool = False) -> Run:
    """Stops a server during the only measurement. If the client stops too, it cannot tell that from a pause of the machine."""
    node = launcher.node().start().ready()
    (bench.directory / "m.yaml").write_text(
        matrix(f"target: '127.0.0.1:{node.port}', protocol: native", "loop: open, rates: 500, seconds: 2, interval: 100ms"))
    flags = f"--target 127.0.0.1:{node.port} --protocol native --loads 4x64 --rates 600 --seconds 2 --interval 100ms"
    arguments = "matrix m.yaml" if as_matrix else bench.short(flags)
    with subprocess.Popen([bench.program, *shlex.split(bench.with_options(arguments))], cwd=bench.directory, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as client:
        assert eventually(lambda: has_sentinel(client.pid) or client.poll() is not None, 90)
        time.sleep(0.3)
        processes = [node.pid, *([client.pid] if with_client else [])]
        try:
            for process in processes:
                os.kill(process, signal.SIGSTOP)
            time.sleep(STOP_NS / 1e9)
        finally:
            for process in processes:
                os.kill(process, signal.SIGCONT)
        text = client.communicate(timeout=300)[0]
    assert client.returncode == 0, text
    return Run([json.loads(line) for line in bench.out.read_text().splitlines()[1:]], text)


def has_sentinel(process: int) -> bool:
    """Sentinels run only during a measurement, and keep their scheduler statistics open."""
    with contextlib.suppress(OSError):
        return any(link.readlink().name == "schedstat" for link in Path(f"/proc/{process}/fd").iterdir())
    return False


@pytest.mark.smoke
def test_a_pause_is_reported_and_not_subtracted(bench: Bench, launcher: Launcher) -> None:
    run = stopped_once(bench, launcher, with_client=True)
    (row,) = run.rows
    lengths = [pause["length_ns"] for pause in row["machine_pause_list"]]
    assert row["machine_pauses"] == len(lengths) and row["machine_pause_max_ns"] == max(lengths) > STOP_NS / 2
    assert row["machine_pause_share"] > 0.1 and row["max_ns"] > STOP_NS / 2
    assert "the machine paused" in run.text
    assert "Pauses of the machine could explain" in bench.call("report out.jsonl")


def test_a_matrix_repeats_a_paused_measurement(bench: Bench, launcher: Launcher) -> None:
    (row,) = stopped_once(bench, launcher, with_client=True, as_matrix=True).rows
    assert row["tries"] > 1


@pytest.mark.soak
@pytest.mark.alone
def test_a_stall_of_the_server_is_not_a_pause(bench: Bench, launcher: Launcher) -> None:
    (row,) = stopped_once(bench, launcher, with_client=False).rows
    assert row["machine_pause_max_ns"] < STOP_NS / 4 and row["max_ns"] > STOP_NS / 2
    assert "stalled: a request took" in bench.call("report out.jsonl")


def test_pauses_are_unknown_without_detection(bench: Bench) -> None:
    (row,) = bench.server("--servers needletail --no-pause-detection").rows
    assert row["machine_pauses"] is row["machine_pause_max_ns"] is row["machine_pause_share"] is None


# Resources and restarts


def test_memory_and_disk_bytes(bench: Bench) -> None:
    run = bench.server("--servers needletail --rates 100 --beside put@0/100 --seconds 0.4 --interval 100ms")
    idle, writing = sorted(run.rows, key=lambda row: row["beside_list"])
    for row in run.rows:
        assert len(row["intervals"]) == 4
        assert all(1 << 20 < interval["rss_bytes"] <= row["rss_peak_bytes"] for interval in row["intervals"])
    assert idle["disk_bytes_per_write"] is None
    device = bench.directory.stat().st_dev
    if not Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").exists():
        assert writing["disk_bytes_written"] is writing["disk_bytes_per_write"] is None
        return
    puts = operations(writing, beside=True)["put"]["requests"]
    assert 256 <= writing["disk_bytes_per_write"] == pytest.approx(writing["disk_bytes_written"] / puts, rel=0.01)
    assert sum(interval["disk_bytes_written"] for interval in writing["intervals"]) <= writing["disk_bytes_written"] * 1.01


def test_restart_precedes_each_measurement(bench: Bench) -> None:
    rows = measure(bench, matrix(load="connections: 2, seconds: 0.05, restart: yes"), "--reps 2").rows
    assert all(row["restart"] and row["restart_ms"] > 0 and row["cache"] == "warm" for row in rows)
    assert len(rows) == 2 and len(bench.starts()) == 1 + sum(row["tries"] for row in rows)


def test_steady_is_built_in(bench: Bench) -> None:
    assert "compact@45s, beside 2,000 puts/s, restarted" in bench.call("matrix steady --dry-run")


# Settings

SEARCH = "test: get\nask: {within: 1ms}"


@pytest.mark.parametrize("settings, message", [
    ({"load": "beside: [{test: put}]"}, "rate"),
    ({"load": "beside: [{test: watch, rate: 1}]"}, "one of get"),
    ({"load": "beside: [{test: put, rate: -1}]"}, "a rate in requests/s"),
    ({"load": "beside: [{test: put, rate: []}]"}, "rate"),
    ({"load": "beside: [{test: put, rate: 1, speed: 2}]"}, "speed"),
    ({"load": "beside: [{test: range, rate: 1, limit: 0}]"}, "from 1 to 1M"),
    ({"load": "beside: [{test: put, rate: 1}, {test: put, rate: 2}]"}, "names a test twice"),
    ({"load": "beside: [{test: range, rate: 1}]", "configuration": "server: redis"}, "range"),
    (ENGINE | {"load": "beside: [{test: put, rate: 1}]"}, "beside"),
    ({"load": "restart: yes", "configuration": "TARGET"}, "cannot be restarted"),
    ({"load": "loop: open", "top": "ask: {within: 5}"}, "a latency with its unit"),
    ({"top": SEARCH}, "'within' searches for a rate"),
    (ENGINE | {"top": SEARCH}, "'within' searches for a rate"),
    ({"load": "loop: open, restart: yes", "top": SEARCH}, "'within' cannot be combined"),
    ({"load": "loop: open, cache: cold", "top": SEARCH}, "'within' cannot be combined"),
    ({"load": "loop: open, events: [compact@100ms]", "top": SEARCH}, "'within' cannot be combined"),
])
def test_bad_keys_are_rejected(bench: Bench, settings: dict[str, str], message: str) -> None:
    assert message in dry_run(bench, matrix(**settings), status=1)


@pytest.mark.parametrize("flag", [
    *(f"--beside={value}" for value in ("put", "put@", "put@1k/", "put@nan", "put@1e30", "put:5@1", "range:0@1", "nothing@1", "put@1,put@2")),
    *(f"--within={value}" for value in ("1ms", "p99", "p99=5", "p99=0ms", "p99=1h", "rate=1ms", "p100=1ms")),
])
def test_bad_flags_are_rejected(bench: Bench, flag: str) -> None:
    assert flag.partition("=")[0] in bench.server(f"--servers needletail {flag}", status=64).text
    assert bench.starts() == []


# Upper bounds


@pytest.mark.soak
@pytest.mark.alone
def test_injected_delays_are_reported_accurately(bench: Bench, slow: SlowServer) -> None:
    slow.put_seconds = 0.2
    (row,) = bench.server(f"{slow.flags} --tests ycsb-b --loads 8x16 --rates 400 --beside put@150 --seconds 4").rows
    put = operations(row, beside=True)["put"]
    assert operations(row)["read"]["p99_ns"] < 100e6 and row["p99_ns"] >= 200e6
    assert [operations(row)["update"]["p50_ns"], put["p50_ns"]] == pytest.approx([200e6] * 2, rel=0.1)
    assert put["per_s"] == pytest.approx(150, rel=0.2) and not put["missed_rate"]


@pytest.mark.soak
@pytest.mark.alone
def test_capacity_matches_queueing_theory(bench: Bench, slow: SlowServer) -> None:
    # An M/D/1 queue with 2 ms of service keeps its p99 within 20 ms up to about 400 requests/s.
    slow.get_seconds = 0.002
    (search,) = searches(bench.server(f"{slow.flags} --loads 16x16 --within p99=20ms --seconds 2").rows)
    assert 330 <= search["capacity_per_s"] <= 490
