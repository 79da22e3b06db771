"""A matrix applies every setting, or warns about it or rejects it with its line number before anything starts."""

import itertools
import json
import re
from pathlib import Path

import pytest
from bench.benchrun import Bench, Run
from bench.test_bench_servers import HANDSHAKES, PASSWORD, start_secure
from harness import free_port
from harness.launcher import Launcher
from harness.users import Caller
from harness.web import metric

ENGINE = {"configuration": "engine: backend", "load": "threads: 1"}
YCSB = ENGINE | {"records": "n: 1k", "top": "test: ycsb-a"}
SCHEMA_3 = {
    "label": str, "test": str, "n": int, "value_bytes": int, "key_bytes": int, "rep": int, "ops_per_s": int | float, "errors": int,
    "p50_ns": int, "p99_ns": int, "p999_ns": int | None, "max_ns": int, "latency_hdr": str, "members": int, "tls": bool, "auth": bool,
    "endpoint": str, "reads": str, "distribution": str, "cache": str, "client_threads": int, "client_bound": bool,
    "config": str,
}


def matrix(configuration: str = "server: needletail", load: str = "connections: 2", records: str = "n: 50", top: str = "test: get") -> str:
    """The arguments are in lines 3, 5, 6 and from 7. TARGET stands for an address where nothing listens."""
    configuration = configuration.replace("TARGET", f'target: "127.0.0.1:{free_port()}", protocol: etcd')
    return f"repetitions: 1\nconfigurations:\n  one: {{{configuration}}}\nloads:\n  - {{{load}}}\nrecords: {{{records}}}\n{top}\n"


def dry_run(bench: Bench, text: str, flags: str = "", status: int = 0) -> str:
    (bench.directory / "m.yaml").write_text(text)
    return bench.call(f"matrix m.yaml --dry-run {flags}", status)


def measure(bench: Bench, text: str, flags: str = "", status: int = 0, **variables: str) -> Run:
    (bench.directory / "m.yaml").write_text(text)
    return bench.measure(f"matrix m.yaml {flags}", status, **variables)


def page(bench: Bench) -> str:
    bench.call("report out.jsonl --out out.html")
    return (bench.directory / "out.html").read_text()


# Settings


@pytest.mark.parametrize(("parts", "flags", "place"), [
    ({"configuration": "server: needletail, flags: [--reactors, 1], options: [page-size=4096]"}, "", "line 3: 'options'"),
    ({"top": "tests: [put]\ntest: get"}, "", "line 8: 'test'"),
    (ENGINE | {"configuration": "engine: backend, server: needletail"}, "", "line 3: 'server'"),
    (ENGINE | {"configuration": "engine: backend, under: [nice]"}, "", "line 3: 'under'"),
    (ENGINE | {"configuration": "engine: backend, reads: linearizable"}, "", "line 3: 'reads'"),
    (ENGINE | {"top": "test: get\nseconds: 2"}, "", "line 8: 'seconds'"),
    ({"configuration": "server: redis, reads: serializable"}, "", "line 3: 'reads'"),
    ({"configuration": "TARGET, flags: [--reactors, 1]"}, "", "line 3: 'flags'"),
    ({}, "--rates 500", "--rates"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_setting_without_effect_is_rejected(bench: Bench, parts: dict[str, str], flags: str, place: str) -> None:
    assert re.findall("m.yaml: (.*) is not supported .*: it needs", dry_run(bench, matrix(**parts), flags, status=1)) == [place]


REJECTED: dict[str, tuple[dict[str, str], str]] = {
    "tls of an engine": (ENGINE | {"configuration": "engine: backend, tls: yes"}, "line 3: 'tls'"),
    "tls of a target": ({"configuration": "TARGET, tls: yes"}, "line 3: 'tls'"),
    "memory of a target": ({"configuration": "TARGET, memory: 1GiB"}, "line 3: 'memory'"),
    "plaintext with a certificate": ({"configuration": "server: needletail, flags: [--cert-file, a.pem], tls: no"}, "line 3: 'tls'"),
    "user of a started server": ({"configuration": f"server: needletail, user: 'a:{PASSWORD}'"}, "line 3: 'user'"),
    "cert without key": ({"configuration": "TARGET, cert: a.pem"}, "line 3: 'cert'"),
    "no protocol": ({"configuration": "target: '127.0.0.1:1'"}, "line 3: 'target' needs a protocol"),
    "http with a CA": ({"configuration": "target: 'http://127.0.0.1:1', protocol: etcd, cacert: ca.pem"}, "line 3: 'target'"),
    "8 members": ({"configuration": "server: needletail, members: 8"}, "line 3: 'members'"),
    "cluster of Redis": ({"configuration": "server: redis, members: 3"}, "line 3: 'members'"),
    "no follower": ({"configuration": "server: needletail, members: [1, 3], endpoint: follower"}, "line 3: 'endpoint'"),
    "value too large": ({"records": "value-size: 2MiB"}, "line 6: 'value-size'"),
    "no records": ({"records": "n: 0"}, "line 6: 'n'"),
    "key shorter than its prefix": ({"records": "prefix: /some/prefix/, key-size: 16"}, "'key-size' must be at least 21"),
    "size of existing values": ({"configuration": "TARGET", "records": "existing: yes, prefix: a, value-size: 1"}, "line 6: 'value-size'"),
    "existing on a started server": ({"records": "existing: yes, prefix: a"}, "'existing'"),
    "existing with writes": ({"configuration": "TARGET", "records": "existing: yes, prefix: a", "top": "test: ycsb-b"}, "writes nothing"),
    "existing with a writer": ({"configuration": "TARGET", "records": "existing: yes, prefix: a", "load": "writer: yes"}, "writes nothing"),
    "empty prefix of a target": ({"configuration": "TARGET", "records": "prefix: ''"}, "'prefix' must not be empty"),
    "inserts into a target": ({"configuration": "TARGET", "top": "test: ycsb-d"}, "inserts records"),
    "limit without ranges": ({"top": "test: get\nlimit: 10"}, "line 8: 'limit'"),
    "ranges of Redis": ({"configuration": "server: redis", "top": "test: range"}, "no key order"),
    "puts on the floor": ({"configuration": "server: floor", "top": "test: put"}, "floor runs only get"),
    "cold target": ({"configuration": "TARGET", "load": "cache: cold"}, "'cache: cold'"),
    "event on a target": ({"configuration": "TARGET", "load": "events: [compact@0.1s]"}, "that the benchmark starts"),
    "only leader killed": ({"load": "events: [kill-leader@0.1s]"}, "3 or more members"),
    "event after the end": ({"load": "events: [defrag@5s]"}, "after the end"),
    "unknown event": ({"load": "events: [reboot@0.1s]"}, "line 5: 'events'"),
    "cold hash table": ({"configuration": "engine: hash", "load": "cache: cold"}, "hash has no files"),
    "memory of a hash table": (ENGINE | {"configuration": "engine: hash, memory: 1GiB"}, "hash has no files"),
    "memory of an engine's writes": (ENGINE | {"configuration": "engine: backend, memory: 1GiB", "top": "test: load"}, "supports only read tests"),
    "YCSB and other tests": (YCSB | {"top": "tests: [ycsb-a, get]"}, "a matrix of their own"),
    "YCSB with a cold engine": (YCSB | {"load": "cache: cold"}, "take one load"),
    "YCSB with an engine's memory": (YCSB | {"configuration": "engine: backend, memory: 1GiB"}, "take one load"),
    "YCSB with two thread counts": (YCSB | {"load": "threads: [1, 2]"}, "take one load"),
    "YCSB with two datasets": (YCSB | {"records": "n: [1k, 2k]"}, "take one value each"),
    "rates of a closed loop": ({"load": "rates: 100"}, "line 5: 'rates'"),
}


@pytest.mark.parametrize("name", REJECTED)
def test_unsupported_combination_starts_nothing(bench: Bench, name: str) -> None:
    parts, message = REJECTED[name]
    text = measure(bench, matrix(**parts), status=1).text
    assert message in text and PASSWORD not in text, text
    assert not bench.starts() and not bench.out.exists()


def test_dry_run_prints_effective_settings(bench: Bench) -> None:
    text = matrix("server: needletail-grpc, flags: [--reactors, 1], under: [nice], members: 3, endpoint: all, auth: yes, memory: 256MiB",
                  "loop: open, rates: 500, connections: 4, depth: 2, client-threads: 2, cache: cold, interval: 100ms, repetitions: 7, "
                  "events: [defrag@1s]", "n: 2k, key-size: 40, value-size: 4KiB",
                  "test: range\nlimit: 10\ndistribution: latest\nseconds: 9")
    plan = dry_run(bench, text, "--tls --reads serializable --limit 25 --seconds 2s")
    for setting in ["--reactors 1", "under nice", "3 members, endpoint all", "serializable reads", "TLS", "authenticated", "256 MiB",
                    "2,000 records", "keys of 40 bytes", "values of 4 KiB", "range 4 × 2 at 500/s", "limit 25", "latest",
                    "2 client threads", "cold cache", "defrag@1s", ", 2 s", "intervals of 100 ms", "7 measurements"]:
        assert setting in plan, plan
    assert "warning" not in plan


def test_dry_run_hides_the_password(bench: Bench) -> None:
    plan = dry_run(bench, matrix(f"TARGET, user: 'alice:{PASSWORD}'"))
    assert "user alice" in plan and PASSWORD not in plan


@pytest.mark.parametrize(("part", "template", "spelled", "plain", "flag"), [
    ("load", "writer: {}", "TRUE", "yes", ""),
    ("configuration", "server: needletail, tls: {}", "On", "true", ""),
    ("top", "ask: {{latency: {}}}", "p99.9", "p999", ""),
    ("load", "connections: {}", "1k", "1000", ""),
    ("load", "loop: open, rates: {}", "16.1k", "16100", "--rates"),
    ("top", "seconds: {}", "30s", "30", "--seconds"),
    ("load", "interval: {}", "250ms", "0.25", "--interval"),
    ("records", "n: {}", "1k", "1000", "--n"),
    ("records", "value-size: {}", "1MiB", "1048576", "--value-size"),
])
def test_spellings(bench: Bench, part: str, template: str, spelled: str, plain: str, flag: str) -> None:
    expected = dry_run(bench, matrix(**{part: template.format(plain)}))
    assert dry_run(bench, matrix(**{part: template.format(spelled)})) == expected
    if flag:
        assert dry_run(bench, matrix(**{part: template.format(7)}), f"{flag} {spelled}") == expected


def test_lists_are_axes(bench: Bench) -> None:
    text = matrix("server: needletail, members: [3, 5], tls: [no, yes], auth: [no, yes], endpoint: [leader, follower], "
                  "reads: [linearizable, serializable], memory: [1GiB, 2GiB]", "client-threads: [1, 2], cache: [warm, cold]",
                  "n: [1, 2], key-size: [30, 40], value-size: [1, 2]", "test: range\nlimit: [1, 2]\ndistribution: [uniform, zipfian]")
    plan = dry_run(bench, text)
    assert "64 configurations" in plan and f"{2 ** 13} measurements" in plan, plan


@pytest.mark.parametrize(("flags", "count"), [("--tls --members 5", 1), ("--members 1,3", 4), ("--only one", 4)])
def test_flag_replaces_an_axis(bench: Bench, flags: str, count: int) -> None:
    plan = dry_run(bench, matrix("server: needletail, members: [1, 3], tls: [no, yes]"), flags)
    configurations = re.findall(r"^  (one.*?): (.*)", plan, re.MULTILINE)
    assert len(configurations) == len({settings for _, settings in configurations}) == count, plan
    for label, settings in configurations:
        assert all(value in settings for value in ("3 members", "plaintext", "TLS") if value in label), plan


def test_more_client_threads_than_connections(bench: Bench) -> None:
    plan = dry_run(bench, matrix(load="connections: 2, client-threads: 4"))
    assert re.search("warning: .*line 5: .*client-threads", plan) and "2 client threads" in plan, plan


def test_repetitions_of_a_load_and_resume(bench: Bench) -> None:
    text = ("configurations: {one: {server: needletail}}\nrecords: {n: [1, 20]}\ntest: get\nseconds: 20ms\nrepetitions: 2\n"
            "loads: [{connections: 1, repetitions: 3}, {connections: 2}, {connections: 3, repetitions: 1}]\n")
    expected = [(n, connections, rep) for n in (1, 20) for connections in (1, 2, 3) for rep in range(1, 5 - connections)]
    assert measure(bench, text).values("n", "connections", "rep") == expected
    bench.out.write_text("".join(bench.out.read_text().splitlines(keepends=True)[:9]))
    bench.call(bench.with_options("matrix m.yaml --resume"))
    rows = [row for row in map(json.loads, bench.out.read_text().splitlines()) if "test" in row]
    assert Run(rows, "").values("n", "connections", "rep") == expected


# Whole matrices, shortened by flags


def test_latency_by_tls_cluster_size_and_value_size(bench: Bench) -> None:
    run = measure(bench, """\
configurations:
  grpc: {server: needletail-grpc, members: [1, 3], tls: [no, yes], flags: [--election-timeout=2000]}
records: {n: 1k, value-size: [256, 64KiB]}
test: get
loads: [{loop: open, rates: 2k}]
ask: {latency: p99.9}
""", "--n 20 --rates 200 --reps 1 --seconds 0.1")
    assert run.values("members", "tls", "value_bytes") == list(itertools.product([1, 3], [False, True], [256, 64 << 10]))
    assert sorted(url.split(":")[0] for url in bench.starts()) == ["http"] * 8 + ["https"] * 8
    assert json.loads(bench.out.read_text().splitlines()[0])["schema"] == 3
    for row in run.rows:
        assert [name for name, kind in SCHEMA_3.items() if name not in row or not isinstance(row[name], kind)] == []
        assert 0 < row["p50_ns"] <= row["p99_ns"] <= row["max_ns"]
        assert not row.keys() & {"requests_per_s", "p50_us", "p99_us", "p999_us"}, "each figure has one name"
    html = page(bench)
    assert len(set(run.values("label"))) == 4 and all(label in html for label in run.values("label"))


def test_existing_cluster_with_a_read_only_user(bench: Bench, launcher: Launcher, certificates: Path) -> None:
    node, url = start_secure(launcher, certificates)
    (bench.directory / "ca.pem").symlink_to(certificates / "ca.pem")
    caller = Caller(node.port)
    for number in range(30):
        caller.do("kv/put", key=b"/registry/pods/%d" % number, value=b"pod")
    for name in ("root", "reader"):
        caller.do("auth/user/add", name=name, password=PASSWORD)
        caller.do("auth/role/add", name=name)
        caller.do("auth/user/grant", user=name, role=name)
    caller.do("auth/role/grant", name="reader", perm={"permType": "READ", "key": b"/registry/", "range_end": b"/registry0"})
    caller.do("auth/enable")
    run = measure(bench, f"""\
configurations:
  staging: {{target: "{url}", protocol: etcd, cacert: ca.pem, user: reader}}
records: {{existing: yes, prefix: /registry/}}
test: range
limit: [10, 500]
loads: [{{loop: open, rates: 200}}]
""", "--reps 1 --seconds 0.1", ETCDCTL_PASSWORD=PASSWORD)
    assert run.values("limit", "n", "tls", "auth") == [(10, 30, True, True), (500, 30, True, True)]
    assert metric(node.url, HANDSHAKES) >= 32
    html = page(bench)
    assert "staging" in html and PASSWORD not in html + run.text + bench.out.read_text()


def test_failover(bench: Bench) -> None:
    run = measure(bench, """\
configurations:
  needletail: {server: needletail-grpc, members: 3, endpoint: all, flags: &timeout [--election-timeout=1000]}
  etcd: {server: etcd, members: 3, endpoint: all, flags: *timeout}
workload-file: workloadb
loads: [{loop: open, rates: 1k, interval: 100ms, events: [kill-leader@10s]}]
seconds: 30s
""", "--n 50 --rates 200 --reps 1 --seconds 1.5 --events kill-leader@200ms")
    assert run.values("label", "test") == [("etcd", "ycsb-b"), ("needletail", "ycsb-b")]
    for row in run.rows:
        assert row["events"] == [{"event": "kill-leader", "at_s": 0.2}] and len(row["intervals"]) >= 15
        assert sum(part["errors"] for part in row["intervals"]) == row["errors"]
        # No request is lost with its connection.
        assert row["samples"] + row["errors"] == row["offered"]
    assert len(bench.starts()) == 4
    assert "kill-leader" in page(bench)
