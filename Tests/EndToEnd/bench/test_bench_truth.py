"""needletail-bench reports the latencies that a relay injects. These tests measure time, so only `make release-check` runs them."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from bench.benchrun import Bench, Run
from bench.test_bench_servers import PROTOCOLS
from harness.launcher import launching
from harness.relay import Relay
from harness.users import Caller

pytestmark = [pytest.mark.soak, pytest.mark.alone]
PERCENTILES = [50, 99, 99.9]


@pytest.fixture
def relay(programs: Path, tmp_path: Path) -> Iterator[Relay]:
    with launching(programs, tmp_path) as launcher:
        node = launcher.node().start().ready()
        for number in range(20):
            Caller(node.port).do("kv/put", key=b"app/%d" % number, value=b"value")
        with closing(Relay(node.port)) as relay:
            yield relay


def measure(bench: Bench, relay: Relay, flags: str, protocol: str = "etcd") -> Run:
    return bench.server(f"--target 127.0.0.1:{relay.port} --protocol {protocol} --existing --prefix app/ {flags}")


def check_report(bench: Bench, run: Run, injected: list[float]) -> None:
    """`injected` is the true latency in seconds at each of PERCENTILES."""
    assert not any(row.get("saturated") for row in run.rows), run.text
    results = json.loads(bench.call("report out.jsonl --format json --percentiles 50,99,99.9"))["results"]
    values = {row["metric"]: row["value"] for row in results}
    reported = [values[f"p{percentile}".replace(".", "")] / 1e9 for percentile in PERCENTILES]
    print("", *(f"p{percentile}: {found * 1e3:.1f} ms reported, {true * 1e3:.1f} ms injected"
                for percentile, found, true in zip(PERCENTILES, reported, injected)), sep="\n")
    assert reported == pytest.approx(injected, rel=0.1)


@pytest.mark.parametrize("load", ["--loads 8x128 --rates 1k", "--loads 4x128"], ids=["open", "closed"])
def test_constant_delay(bench: Bench, relay: Relay, load: str) -> None:
    # A busy machine adds about 25 ms to p99.9, which must fit in the tolerance.
    relay.response_delay = 0.5
    check_report(bench, measure(bench, relay, f"{load} --seconds 12", "native"), [relay.response_delay] * 3)


def test_stall_in_one_repetition(bench: Bench, relay: Relay) -> None:
    relay.response_delay, stall, seconds = 0.05, 0.8, 3 * 6
    relay.stall(after=5, seconds=stall)
    # Fewer requests fit in flight than are due during the stall, so the others count only if latency starts when a request is due.
    run = measure(bench, relay, "--loads 4x128 --rates 1k --seconds 6 --reps 3")
    assert sorted(row["max_ns"] > stall * 1e9 for row in run.rows) == [False, False, True]
    # The slowest 1% of requests were due in the first 1% of `seconds` after the stall began.
    tail = [relay.response_delay + stall - seconds * (1 - percentile / 100) for percentile in PERCENTILES[1:]]
    check_report(bench, run, [relay.response_delay, *tail])


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_distant_server_is_not_saturated(bench: Bench, relay: Relay, protocol: str) -> None:
    # A quarter of each repetition's requests are still in flight at its end.
    relay.response_delay = 0.5
    run = measure(bench, relay, "--loads 8x128 --rates 1k --seconds 2 --reps 6", protocol)
    assert all(row["unanswered"] > 400 for row in run.rows)
    check_report(bench, run, [relay.response_delay] * 3)


def test_growing_backlog_is_saturated(bench: Bench, relay: Relay) -> None:
    # Eight requests in flight allow 160 a second.
    relay.response_delay = 0.05
    (row,) = measure(bench, relay, "--loads 2x4 --rates 250 --seconds 4").rows
    assert row["saturated"]
    assert row["ops_per_s"] == pytest.approx(160, rel=0.1)


def record(bench: Bench, relay: Relay, name: str, delay: float) -> None:
    relay.response_delay = delay
    measure(bench, relay, "--loads 4x16 --seconds 0.8 --reps 5")
    bench.out.replace(bench.directory / name)


def test_equal_runs_are_rarely_called_different(bench: Bench, relay: Relay) -> None:
    """A pause of the machine withholds the verdict on a percentile. Such a pair does not count toward the 20."""
    different, pairs, complete = [], 0, 0
    while complete < 20:
        assert pairs < 40, f"only {complete} of {pairs} pairs had all verdicts"
        for name in ("old", "new"):
            record(bench, relay, name, 0.04)
        results = json.loads(bench.call("compare old new --format json", status=None))["results"]
        pairs += 1
        if {row["metric"] for row in results} == {"rate", "p50", "p99"}:
            complete += 1
        else:
            assert "pauses of the machine could explain it" in bench.call("compare old new", status=None)
        if changed := [row for row in results if row["verdict"].endswith(", sure")]:
            different.append(changed)
    print(f"\n{len(different)} of {pairs} pairs of equal runs were called different")
    assert len(different) <= 1, different


def test_slowdown_of_15_percent_is_found(bench: Bench, relay: Relay) -> None:
    record(bench, relay, "old", 0.04)
    record(bench, relay, "new", 0.04 * 1.15)
    results = json.loads(bench.call("compare old new --format json", status=1))["results"]
    (median,) = (row for row in results if row["metric"] == "p50")
    print(f"\np50 is {median['ratio']} times as high: {median['verdict']}")
    assert median["verdict"] == "worse, sure" and median["ratio"] == pytest.approx(1.15, abs=0.03)
