"""needletail-bench puts a network between the members, and reports latencies in its round trips.

A latency is checked only in whole round trips, which are long enough for a busy machine."""

import json
import re
import socket
from pathlib import Path

import pytest
from bench.benchrun import Bench, Row
from bench.test_bench_latency_report import Page, browser, entry, page, result  # noqa: F401
from bench.test_bench_matrix import dry_run, matrix, measure
from harness import eventually
from harness.testbed import STABLE_ELECTIONS
from harness.users import Caller
from harness.web import metric

RTT_NS = 500e6
STABLE = f"flags: [{STABLE_ELECTIONS}, --bcrypt-cost=4]"
SITES = "members: 2+1, rtt: 1ms/500ms"
OPEN = "loop: open, connections: 2, rates: 40, seconds: 0.5"


def round_trips(row: Row) -> int:
    """The relay and the server each read the clock, so a latency can be a moment shorter than its round trips."""
    return int(row["p50_ns"] / RTT_NS + 0.01)


@pytest.mark.parametrize(("server", "distant_get"), [("needletail, tls: yes, auth: yes", 1), ("etcd, tls: yes", 2)])
def test_sites_place_the_leader_and_the_clients(bench: Bench, server: str, distant_get: int) -> None:
    configuration = f"server: {server}, {STABLE}, {SITES}, endpoint: b, reads: [linearizable, serializable]"
    run = measure(bench, matrix(configuration, f"{OPEN}, beside: [{{test: put, rate: 20, endpoint: leader}}]"), "--reps 2")
    assert run.values("sites", "leader", "endpoint", "rtt", "rtt_ns", "beside_list") == [("2+1", "a", "b", "1ms/500ms", RTT_NS, "put@20@leader")] * 4
    assert run.values("rep", "distant_ids") == [(1, "high")] * 2 + [(2, "low")] * 2
    for row in run.rows:
        # etcd's reads share the round in flight, so their median lies anywhere from one to two round trips.
        assert round_trips(row) in ({1, distant_get} if row["reads"] == "linearizable" else {0})
        assert round_trips(row["by_operation"][1]) == 0
        assert row["relay_rtt_ns"] >= RTT_NS and row["relay_site_rtt_ns"] >= 1e6
        assert row["relay_late"] or row["relay_site_rtt_ns"] <= 1.1e6 + 1
    # Both configurations use one cluster.
    assert len(bench.starts()) == (3 if "needletail" in server else 0)


def test_a_distant_leader_costs_puts_two_round_trips_also_after_a_restart(bench: Bench) -> None:
    run = measure(bench, matrix(f"server: needletail, {STABLE}, {SITES}, leader: b, endpoint: a", f"{OPEN}, restart: yes", top="test: put"))
    # A busy machine causes further attempts, each with a restart.
    assert [round_trips(row) for row in run.rows] == [2] and len(bench.starts()) >= 6


def test_a_load_with_too_few_slots_does_not_blame_the_server(bench: Bench) -> None:
    run = bench.server(f"--with 'one=needletail {STABLE_ELECTIONS}' --members 3 --rtt 100ms --loads 1x2 --rates 100 --seconds 0.3 --within p50=150ms")
    assert run.values("depth_bound") == [True] and "too few requests in flight" in run.text
    assert re.search("no verdict +depth-bound", run.text), run.text


def test_the_relay_listens_on_loopback_and_ends_with_the_benchmark(bench: Bench) -> None:
    with bench.running(f"--with 'one=needletail {STABLE_ELECTIONS}' --members 3 --rtt 2ms"):
        ports = [int(port) for port in re.findall(r"--initial-advertise-peer-urls http://127.0.0.1:(\d+)", bench.log.read_text())]
        listeners = [line.split()[1] for line in Path("/proc/net/tcp").read_text().splitlines() if line.split()[3] == "0A"]
        assert len(ports) == 3 and all(f"0100007F:{port:04X}" in listeners for port in ports)
        with socket.create_connection(("127.0.0.1", ports[0]), timeout=60) as stranger:
            assert stranger.recv(1) == b""
    listeners = [line.split()[1] for line in Path("/proc/net/tcp").read_text().splitlines() if line.split()[3] == "0A"]
    assert not any(f"0100007F:{port:04X}" in listeners for port in ports)


def test_a_measurement_during_which_the_leader_moved_is_rejected(bench: Bench) -> None:
    log = bench.directory / "bench.log"
    with bench.running(f"--with 'one=needletail-grpc {STABLE_ELECTIONS}' --members 2+1 --reads serializable --seconds 3 --reps 100") as urls:
        callers = [Caller(int(url.rpartition(":")[2])) for url in urls]

        def is_rejected_after_a_transfer() -> bool:
            for url, caller, other in zip(urls, callers, callers[1:] + callers[:1], strict=True):
                if metric(url, "etcd_server_is_leader") and metric(url, "etcd_mvcc_range_total") > 100:
                    caller.error("maintenance/transfer-leadership", targetID=other.do("maintenance/status")["header"]["member_id"])
            return "the leader changed during a measurement" in log.read_text()

        assert eventually(is_rejected_after_a_transfer, 120)


@pytest.mark.parametrize(("parts", "message"), [
    ({"configuration": "server: etcd, members: 2+1, leader: c"}, "line 3: 'leader' names the site c, but 'members: 2+1' has the sites a and b"),
    ({"configuration": "server: needletail, members: [2+1, 3], endpoint: b"}, "line 3: 'endpoint' names the site b, but 'members: 3' has only"),
    ({"configuration": "server: needletail, members: 2+1, leader: follower"}, "line 3: 'leader' has the invalid value"),
    ({"configuration": "server: needletail, members: 4+4"}, "line 3: 'members' has the invalid value '4+4'"),
    ({"configuration": "server: needletail, members: 3, rtt: 60"}, "line 3: 'rtt' has the invalid value '60': expected a time with its unit"),
    ({"configuration": "server: needletail, members: 2+1, rtt: 60ms/1ms"}, "line 3: 'rtt' has the invalid value '60ms/1ms'"),
    ({"configuration": "server: needletail, rtt: 20ms"}, "line 3: 'rtt' is the round trip between members"),
    ({"configuration": "server: redis, rtt: 20ms"}, "it needs needletail or etcd"),
    ({"configuration": "server: needletail, members: 3, rtt: 1ms/60ms"}, "line 3: 'rtt' has a time between sites, but there is one site"),
    ({"configuration": "server: needletail, members: 3, rtt: 600ms"}, "the flags --election-timeout 6000 --heartbeat-interval 600"),
    ({"configuration": "TARGET, rtt: 20ms"}, "line 3: 'rtt' is not supported"),
    ({"configuration": "server: needletail, members: 2+1", "load": "beside: [{test: put, rate: 1, endpoint: c}]"},
     "line 5: 'beside' does not suit 'one': its endpoint names the site c"),
    ({"configuration": "TARGET", "load": "beside: [{test: put, rate: 1, endpoint: leader}]"}, "cannot select a member of a target"),
])
def test_a_wrong_topology_is_rejected_before_any_server_starts(bench: Bench, parts: dict[str, str], message: str) -> None:
    assert message in measure(bench, matrix(**parts), status=1).text
    assert bench.starts() == []


@pytest.mark.parametrize(("settings", "load", "warning"), [
    ("rtt: 150ms", "loop: closed", "a round trip of 150 ms is long for the election timeout of 1000 ms"),
    ("rtt: 150ms, flags: [--election-timeout, 1500]", "loop: closed", None),
    ("rtt: 60ms", "loop: open, rates: 5k", "line 5: 5,000 requests/s can need 600 in flight"),
    ("rtt: 60ms", "loop: open, rates: 5k, depth: 64", None),
])
def test_advice_on_a_long_delay(bench: Bench, settings: str, load: str, warning: str | None) -> None:
    text = dry_run(bench, matrix(f"server: needletail, members: 3, {settings}", load))
    assert (warning in text) if warning else ("warning" not in text)


def test_each_key_is_an_axis(bench: Bench) -> None:
    text = dry_run(bench, matrix("server: needletail"), "--members 2+1,1+1+1 --rtt 0,1ms/60ms --leader a,b --endpoint leader,b --beside put@5@a/b")
    assert "16 configurations" in text and "5 puts/s at site a" in text and "5 puts/s at site b" in text
    assert "one 1+1+1 members rtt 1ms/60ms leader b endpoint b: needletail; 1+1+1 members, rtt 60ms, leader in site b, endpoint b" in text


# Reports


def delayed(label: str, rep: int, get_ms: float, put_ms: float, **fields: object) -> Row:
    gets = [get_ms * 1e6] * 1000
    operations = [entry("get", gets), entry("put", [put_ms * 1e6] * 100, beside=True, target_per_s=10, missed_rate=False)]
    return result(label, rep, gets, members=3, rtt="20ms", rtt_ns=20e6, relay_rtt_ns=20.1e6, relay_late=False, beside_list="put@10",
                  by_operation=operations) | fields


DELAYED = [row for rep in (1, 2, 3) for row in (delayed("leader", rep, 20, 30), delayed("<b>follower", rep, 40, 50, relay_late=rep == 1))]


def test_report_has_the_round_trips_of_gets_and_puts(bench: Bench) -> None:
    text = bench.report(DELAYED)
    assert re.search(r"\n  leader +100/s +20 ms +1\.00 +20 ms +1\.00 +(29\.9|30) ms +1\.50 ", text), text
    assert re.search(r"\n  <b>follower .* 2\.00 .* 2\.50 .*relay late in 1 of 3", text) and "! The relay was late for <b>follower: a round trip of 20 ms took up to 20.1 ms" in text
    rows = json.loads(bench.report(DELAYED, "--format json"))["results"]
    assert sorted((row["operation"], row["round_trips"]) for row in rows if row["metric"] == "p50") == [("get", 1), ("get", 2), ("put", 1.5), ("put", 2.5)]
    assert re.search(r"\n  leader +20ms +100/s", bench.report([*DELAYED, delayed("far", 1, 60, 70, rtt="60ms", rtt_ns=60e6)]))
    assert "RTT" not in bench.report([result("plain", 1, [1e6] * 100)])


def test_page_has_the_round_trips_and_the_method(page: Page) -> None:  # noqa: F811
    page.open(DELAYED)
    assert page.texts("#round-trips td b") == ["1.00", "1.00", "1.50", "2.00", "2.00", "2.50"]
    assert page.texts("#round-trips .name") == ["leader", "<b>follower"]
    method = " ".join(page.texts("dd"))
    assert "neither loss nor congestion control" in method and "measured round trip 20.1 ms" in method


@pytest.mark.parametrize("other", [{"rtt": "60ms"}, {"sites": "2+1", "leader": "a"}])
def test_other_topologies_are_neither_merged_nor_compared(bench: Bench, other: Row) -> None:
    moved = [row | other for row in DELAYED]
    assert "3 repetitions" in bench.analyze("report", DELAYED, moved).stdout
    assert (bench.compare(DELAYED, DELAYED), bench.compare(DELAYED, moved)) == (0, 2)
