"""The `replicas` axis of needletail-bench."""

import csv
import json
import re

import pytest
from bench.benchrun import Bench
from bench.test_bench_servers import RANGES
from harness import eventually
from harness.web import metric

ETCD = "--with 'etcd=etcd --heartbeat-interval 10 --election-timeout 100'"
UPSTREAM, REPLICA, TOTAL = (f"{part}_cpu_us_per_request" for part in ("upstream", "replica", "server"))


def test_etcd_alone_and_behind_a_replica(bench: Bench) -> None:
    run = bench.server(f"{ETCD} --replicas 0,1 --tests get,put --csv")
    assert run.values("label", "replicas") == [("etcd 1 replica", 1)] * 2 + [("etcd direct", 0)] * 2
    assert len(bench.starts()) == 1 and "server CPU  upstream CPU" in run.text
    # p50, p99 and the two CPU times.
    assert len(re.findall(r"\n  etcd 1 replica .*/s(?: +[\d.,]+ [nµm]?s){4} ", run.text)) == 2, run.text
    for row in run.rows:
        if row["replicas"]:
            assert row[UPSTREAM] > 0 and row[REPLICA] > 0 and row[UPSTREAM] + row[REPLICA] == pytest.approx(row[TOTAL], rel=0.01)
        else:
            assert not row.keys() & {UPSTREAM, REPLICA}
    assert {UPSTREAM, REPLICA} <= next(csv.DictReader(bench.out.with_suffix(".csv").read_text().splitlines())).keys()

    # Without a replica, all of etcd's CPU time counts as the upstream's.
    results = json.loads(bench.call("report out.jsonl --format json"))["results"]
    reported = sorted(result["value"] for result in results if result["metric"] == "upstream-cpu")
    assert reported == pytest.approx(sorted(1000 * row.get(UPSTREAM, row[TOTAL]) for row in run.rows), rel=0.01)
    assert "upstream CPU per request" in bench.call("report out.jsonl --format text --out page.html --svg chart.svg")
    assert "Upstream CPU" in (bench.directory / "page.html").read_text()
    assert "upstream-CPU" in (bench.directory / "chart.svg").read_text()


def test_report_without_replicas_has_no_upstream(bench: Bench) -> None:
    bench.server("--servers needletail")
    text = bench.call("report out.jsonl --format csv --out page.html") + (bench.directory / "page.html").read_text()
    assert "upstream" not in text.lower()


def test_load_reaches_every_replica_and_no_member(bench: Bench) -> None:
    with bench.running("--servers needletail --replicas 2 --reads serializable"):
        assert eventually(lambda: len(bench.starts()) == 3 and "replicas are ready" in (bench.directory / "bench.log").read_text())
        member, *replicas = bench.starts()
        before = metric(member, RANGES)
        assert eventually(lambda: all(metric(url, RANGES) > 1000 for url in replicas))
        assert metric(member, RANGES) < before + 100


def test_replica_with_tls_auth_and_a_restart(bench: Bench) -> None:
    run = bench.server("--with 'secure=needletail-grpc --bcrypt-cost 4' --replicas 1 --tls --auth --cache cold --events compact@10ms")
    assert run.values("replicas", "errors") == [(1, 0)]
    assert len(bench.starts()) == 4 and all(url.startswith("https://") for url in bench.starts())


@pytest.mark.parametrize(("arguments", "message"), [
    ("server --servers redis --replicas 1", "applies only to needletail and etcd"),
    ("server --servers etcd --replicas 8", "from 0 to 7"),
    ("server --servers etcd --replicas 2 --auth", "one replica only"),
    ("server --with 'own=etcd --auto-tls' --replicas 1", "needs a generated certificate"),
    ("matrix engine --replicas 1 --dry-run", "not supported for engines"),
    ("matrix reactors --tests watch --replicas 1 --dry-run", "reads and replicas"),
])
def test_unsupported_combinations(bench: Bench, arguments: str, message: str) -> None:
    assert message in bench.call(arguments, status=None)
