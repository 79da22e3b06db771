"""`needletail-bench server` does what its flags say. The measured server's own metrics and history are the evidence."""

import base64
import re
import shlex
import subprocess
import tempfile
from pathlib import Path

import pytest
from bench.benchrun import Bench
from harness import Process, eventually, prefix_end
from harness.launcher import Launcher
from harness.node import Node
from harness.testbed import STABLE_ELECTIONS
from harness.users import Caller, enable_users
from harness.web import metric

PROTOCOLS = ["native", "etcd"]
SERVERS = ["needletail", "needletail-grpc"]
PASSWORD = "s3cr3t:hunter2"
RANGES = "etcd_mvcc_range_total"
HANDSHAKES = 'needletail_tls_handshakes_total{result="ok"}'


@pytest.fixture
def node(launcher: Launcher) -> Node:
    return launcher.node().start("--bcrypt-cost=4").ready()


def target(node: Node, protocol: str = "etcd") -> str:
    return f"--target {node.url} --protocol {protocol}"


def start_secure(launcher: Launcher, certificates: Path, *flags: str) -> tuple[Node, str]:
    """A member and its HTTPS URL. The test itself uses the member's plaintext URL."""
    node, url = launcher.node(), launcher.node(scheme="https").url
    node.settings["listen-client-urls"] += "," + url
    node.start(f"--cert-file={certificates}/server.pem", f"--key-file={certificates}/server.key", "--bcrypt-cost=4", *flags)
    return node.ready(), url


def revision(node: Node) -> int:
    return int(Caller(node.port).do("maintenance/status")["header"]["revision"])


def last_records(node: Node, count: int) -> dict[bytes, tuple[bytes, int]]:
    """The value and version of each key before a run deleted its `count` records."""
    response = Caller(node.port).do("kv/range", key=b"\0", range_end=b"\0", revision=revision(node) - count)
    return {base64.b64decode(pair["key"]): (base64.b64decode(pair.get("value", "")), int(pair["version"])) for pair in response["kvs"]}


# TLS and authentication


@pytest.mark.parametrize("flags", [
    "--servers needletail --tls",
    "--with 'own=needletail-grpc --cert-file {0}/server.pem --key-file {0}/server.key'",
    "--with 'mutual=needletail --cert-file={0}/server.pem --key-file={0}/server.key --trusted-ca-file={0}/ca.pem'"
    " --cert {0}/alice.pem --key {0}/alice.key",
], ids=["generated", "certificate flags", "client certificate"])
def test_started_server_listens_only_with_tls(bench: Bench, certificates: Path, flags: str) -> None:
    assert bench.server(flags.format(certificates)).values("tls") == [True]
    assert [url[:8] for url in bench.starts()] == ["https://"] and "," not in bench.starts()[0]


def test_started_server_that_requires_a_client_certificate(bench: Bench, certificates: Path) -> None:
    flags = f"--cert-file {certificates}/server.pem --key-file {certificates}/server.key --trusted-ca-file {certificates}/ca.pem"
    text = bench.call(bench.with_options(bench.short(f"--with 'mutual=needletail {flags} --client-cert-auth'")), status=None)
    assert re.search("Error: .*certificate", text) and "not ready" not in text, text


def test_comparison_systems_with_tls_and_auth(bench: Bench) -> None:
    run = bench.server("--servers redis --with 'etcd=etcd --bcrypt-cost 4 --heartbeat-interval 10 --election-timeout 100' "
                       "--tls --auth --tests get,multiget")
    assert run.values("label", "tls", "auth") == [("etcd", True, True)] * 2 + [("redis", True, True)] * 2


def test_flag_warnings_of_the_server_are_shown(bench: Bench) -> None:
    run = bench.server("--with 'odd=needletail --backend-batch-limit 7'")
    assert re.search("odd: .*backend-batch-limit", run.text), run.text


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_tls_target(bench: Bench, launcher: Launcher, certificates: Path, protocol: str) -> None:
    node, url = start_secure(launcher, certificates)
    flags = f"--target {url} --protocol {protocol}"
    for untrusted in (f"--cacert {certificates}/other-ca.pem", ""):
        assert "certificate" in bench.server(f"{flags} {untrusted}", status=1).text
    assert revision(node) == 1
    for trusted in (f"--cacert {certificates}/ca.pem", "--insecure-skip-tls-verify"):
        before = metric(node.url, HANDSHAKES)
        assert bench.server(f"{flags} {trusted}").values("tls") == [True]
        assert metric(node.url, HANDSHAKES) >= before + 2


def test_target_with_a_certificate_for_another_host(bench: Bench, launcher: Launcher, certificates: Path) -> None:
    node, url = start_secure(launcher, certificates, f"--cert-file={certificates}/strange-server.pem",
                             f"--key-file={certificates}/strange-server.key")
    assert "certificate" in bench.server(f"--target {url} --protocol etcd --cacert {certificates}/ca.pem", status=1).text
    assert revision(node) == 1


def test_target_that_requires_a_client_certificate(bench: Bench, launcher: Launcher, certificates: Path) -> None:
    _, url = start_secure(launcher, certificates, "--client-cert-auth", f"--trusted-ca-file={certificates}/ca.pem")
    flags = f"--target {url} --protocol etcd --cacert {certificates}/ca.pem"
    assert "certificate" in bench.server(flags, status=1).text
    bench.server(f"{flags} --cert {certificates}/alice.pem --key {certificates}/alice.key")


def test_auth_is_enabled_on_a_started_server(bench: Bench) -> None:
    with bench.running("--with 'users=needletail-grpc --bcrypt-cost 4' --auth") as (url,):
        assert eventually(lambda: metric(url, RANGES) > 100)
        assert Caller(int(url.rsplit(":", 1)[1])).error("kv/range", key=b"x") == "etcdserver: user name is empty"


@pytest.mark.parametrize(("protocol", "user"), [
    ("native", f"--user alice:{PASSWORD}"), ("etcd", f"--user=alice:{PASSWORD}"), ("etcd", "--user alice"),
], ids=["argument", "equals sign", "variable"])
def test_password_is_in_no_output(bench: Bench, node: Node, protocol: str, user: str) -> None:
    root, _ = enable_users(node.port)
    root.do("auth/user/changepw", name="alice", password=PASSWORD)
    variables = {} if ":" in user else {"ETCDCTL_PASSWORD": PASSWORD}
    run = bench.server(f"{target(node, protocol)} {user} --prefix m/ --csv", **variables)
    assert run.values("auth") == [True]
    text = run.text + bench.call("report out.jsonl --out out.html")
    text += "".join((bench.directory / f"out.{kind}").read_text() for kind in ("jsonl", "csv", "html"))
    assert not any(part in text for part in PASSWORD.split(":"))


@pytest.mark.parametrize("flag", ["--user ", "--user="], ids=["argument", "equals sign"])
def test_password_is_not_in_the_process_list(bench: Bench, launcher: Launcher, flag: str) -> None:
    node = launcher.node().start("--bcrypt-cost=4").ready()
    root, _ = enable_users(node.port)
    root.do("auth/user/changepw", name="alice", password=PASSWORD)
    flags = f"{target(node)} {flag}alice:{PASSWORD} --prefix m/ --rates 10 --seconds 600"
    process = Process(str(bench.directory / "bench.log"))
    process.launch([str(bench.program), *shlex.split(bench.with_options(bench.short(flags)))], cwd=bench.directory)
    with process:
        assert eventually(lambda: "loaded" in process.log() or not process.alive(), 90) and process.alive(), process.log()
        shown = Path(f"/proc/{process.pid}/cmdline").read_text()
        process.stop()
    assert "alice" in shown and "--prefix" in shown
    assert not any(part in shown for part in PASSWORD.split(":"))


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_errors_have_the_servers_message(bench: Bench, launcher: Launcher, protocol: str) -> None:
    node = launcher.node().start("--bcrypt-cost=4", "--max-request-bytes=4096").ready()
    enable_users(node.port)
    for flags, message in [
        ("", "user name is empty"),
        (f"--user alice:{PASSWORD}", "invalid user ID or password"),
        ("--user alice:password", "permission denied"),
        ("--user root:password --value-size 8KiB", "request is too large"),
    ]:
        text = bench.server(f"{target(node, protocol)} {flags}", status=1).text
        assert message in text and PASSWORD not in text, text
    assert protocol == "native" or re.search("invalid.?argument", text, re.IGNORECASE), text


# Clusters


@pytest.mark.smoke
def test_reads_are_linearizable_by_default(bench: Bench) -> None:
    run = bench.server("--servers needletail,needletail-grpc")
    assert run.values("reads") == ["linearizable"] * 2
    assert "linearizable" in bench.call("report out.jsonl")
    bench.call("report out.jsonl --out out.html")
    assert "needletail-grpc" in (bench.directory / "out.html").read_text()


@pytest.mark.parametrize(("server", "flags", "asked", "is_linearizable"), [
    ("needletail-grpc", "", [1], True),
    ("needletail", "--endpoint follower", [0], True),
    ("needletail-grpc", "--endpoint all --reads serializable", [0, 0, 1], False),
])
def test_endpoint_and_consistency(bench: Bench, server: str, flags: str, asked: list[int], is_linearizable: bool) -> None:
    """`asked` has 1 for the leader and 0 for each follower that serves reads."""
    with bench.running(f"--with 'stable={server} {STABLE_ELECTIONS}' --members 3 --loads 3x1 {flags}") as urls:
        assert len(urls) == 3

        def total(name: str) -> float:
            return sum(metric(url, name) for url in urls)

        assert eventually(lambda: total(RANGES) > 300 and sum(metric(url, RANGES) > 50 for url in urls) >= len(asked))
        assert sorted(metric(url, "etcd_server_is_leader") for url in urls if metric(url, RANGES) > 50) == asked
        rounds, ranges = total("needletail_read_rounds_total"), total(RANGES)
        assert eventually(lambda: total(RANGES) > ranges + 100)
        assert (total("needletail_read_rounds_total") > rounds) == is_linearizable


def test_target_with_several_endpoints(bench: Bench, launcher: Launcher) -> None:
    nodes = [node.start(STABLE_ELECTIONS) for node in launcher.cluster()]
    urls = [node.ready().url for node in nodes]
    bench.server(f"--target {','.join(urls)} --protocol etcd --loads 3x4")
    assert all(metric(url, RANGES) >= 4 for url in urls)


# Records


@pytest.mark.parametrize(("flags", "size"), [
    ("--value-size 1KiB --loads 1x128", 1 << 10),
    ("--value-size 16KiB --loads 1x32", 16 << 10),
    ("--value-size 1MiB --n 3 --loads 1x3", 1 << 20),
])
def test_values_beyond_the_http2_window(bench: Bench, flags: str, size: int) -> None:
    run = bench.server(f"--servers needletail-grpc --with 'etcd=etcd --heartbeat-interval 10 --election-timeout 100' "
                       f"--tests put,get {flags}")
    assert run.values("value_bytes") == [size] * 4
    assert all(run.values("requests"))


def test_key_and_value_sizes(bench: Bench, node: Node) -> None:
    run = bench.server(f"{target(node)} --prefix p/ --n 1 --key-size 10,300 --value-size 1,1k")
    sizes = [(10, 1), (10, 1000), (300, 1), (300, 1000)]
    assert run.values("key_bytes", "value_bytes") == sizes
    # Each dataset is one put and one deletion.
    pairs = [Caller(node.port).do("kv/range", key=b"p/", range_end=b"p0", revision=at)["kvs"][0] for at in (2, 4, 6, 8)]
    assert [tuple(len(base64.b64decode(pair[name])) for name in ("key", "value")) for pair in pairs] == sizes


def test_data_file_from_a_dump(bench: Bench, launcher: Launcher, node: Node) -> None:
    records = {b"plain": b"text", b"\xff\x00binary": bytes(range(256)), b"empty": b"", "größer\n".encode(): b"v" * 70_000}
    source = launcher.node("source").start().ready()
    for key, value in records.items():
        Caller(source.port).do("kv/put", key=key, value=value)
    (bench.directory / "dump.jsonl").write_text(source.ctl("dump"))
    run = bench.server(f"{target(node)} --servers needletail --prefix p/ --data-file dump.jsonl --tests get,put,range,count,multiget")
    assert run.values("data", "n") == [("file", 4)] * 10
    assert {key: value for key, (value, _) in last_records(node, 4).items()} == {b"p/" + key: value for key, value in records.items()}


@pytest.mark.parametrize(("text", "message"), [('{"key": "a", "value": "1"}\n{"key": "b"}\n', "line 2"), ("\n", "no records")])
def test_invalid_data_file(bench: Bench, text: str, message: str) -> None:
    (bench.directory / "dump.jsonl").write_text(text)
    assert message in bench.server("--servers needletail --data-file dump.jsonl", status=1).text
    assert not bench.starts()


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_existing_keys_are_only_read(bench: Bench, node: Node, protocol: str) -> None:
    for number in range(12):
        Caller(node.port).do("kv/put", key=b"app/" + b"k" * number, value=b"v" * number)
    Caller(node.port).do("kv/put", key=prefix_end(b"app/"), value=b"outside")
    flags = f"{target(node, protocol)} --existing"
    run = bench.server(f"{flags} --prefix app/ --tests get,range,count,multiget,ycsb-c")
    assert run.values("data", "n") == [("existing", 12)] * 5
    assert "no keys under the prefix none/" in bench.server(f"{flags} --prefix none/", status=1).text
    assert revision(node) == 14


# Workloads


def test_every_test_over_both_protocols(bench: Bench) -> None:
    tests = ["get", "put", "range", "count", "multiget", *(f"ycsb-{letter}" for letter in "abcdef")]
    run = bench.server(f"--servers needletail,needletail-grpc --tests {','.join(tests)} --client-threads 2")
    assert run.values("label", "test") == sorted((server, test) for server in SERVERS for test in tests)
    assert all(run.values("requests")) and set(run.values("client_threads")) == {2}


def test_limit_is_the_length_of_a_range(bench: Bench, node: Node) -> None:
    run = bench.server(f"{target(node)} --tests range --limit 5 --n 500 --value-size 1k --loads 4x16")
    assert run.values("limit") == [5]
    assert 4000 < metric(node.url, "etcd_network_client_grpc_sent_bytes_total") / metric(node.url, RANGES) < 6500


@pytest.mark.parametrize("distribution", ["uniform", "zipfian", "latest"])
def test_distribution(bench: Bench, node: Node, distribution: str) -> None:
    # The write limit ends the run after 3,000 updates, however fast the machine is.
    bench.server(f"{target(node, 'native')} --n 100 --tests put --distribution {distribution} --seconds 100 --loads 4x16 "
                 f"--max-write-bytes {3100 * (24 + 256)}")
    updates = [version - 1 for _, version in last_records(node, 100).values()]
    assert sum(updates) == 3000
    assert (max(updates) < 70) == (distribution == "uniform"), updates
    assert (max(updates) == updates[-1] > 300) == (distribution == "latest"), updates


def test_hot_distribution(bench: Bench, node: Node) -> None:
    bench.server(f"{target(node, 'native')} --n 2000 --tests put --distribution hot --seconds 100 --loads 4x16 "
                 f"--max-write-bytes {5000 * (24 + 256)}")
    updated = [at for at, (_, version) in enumerate(last_records(node, 2000).values()) if version > 1]
    assert 90 < len(updated) <= 100 and updated[-1] - updated[0] > 1500, updated


def test_workload_file(bench: Bench, node: Node) -> None:
    lines = ["\ufeff# A comment", "! Another", "", "workload=site.ycsb.workloads.CoreWorkload", "recordcount = 100", "fieldcount:4",
             "fieldlength 50", "readproportion=0.75", "updateproportion=0.25  ", "hotspotdatafraction=0.2", "readallfields=true",
             "operationcount=1000"]
    (bench.directory / "mix").write_bytes("\r\n".join(lines).encode())
    run = bench.server(f"{target(node)} --workload-file mix --key-size 24 --seconds 100 --loads 1x4 --max-write-bytes {600 * 224}")
    assert run.values("test", "n", "value_bytes") == [("ycsb-mix", 100, 200)]
    assert 2.4 < metric(node.url, RANGES) / (metric(node.url, "etcd_mvcc_put_total") - 100) < 3.6
    assert sorted(re.findall(r"warning: mix, line (\d+): (\w+)", run.text)) == [("10", "hotspotdatafraction"), ("12", "operationcount")]


@pytest.mark.parametrize(("text", "message"), [
    ("# mix\r\nreadproportion=most\r\n", "line 2: invalid value 'most'"),
    ("requestdistribution=hotspot", "line 1: invalid value 'hotspot'"),
    ("readproportion=0\nupdateproportion=0", "all proportions are 0"),
    ("fieldcount=1000\nfieldlength=2000", "exceeds 1 MiB"),
    ("\nrecordcount=0", "line 2: invalid value '0'"),
])
def test_invalid_workload_file(bench: Bench, text: str, message: str) -> None:
    (bench.directory / "mix").write_bytes(text.encode())
    assert message in bench.server("--servers needletail --workload-file mix", status=64).text


# Loads


def test_cold_cache_restarts_the_server_for_each_measurement(bench: Bench) -> None:
    run = bench.server("--servers needletail --cache cold,warm --reps 2")
    assert run.values("cache") == ["cold", "cold", "warm", "warm"]
    assert len(bench.starts()) == 3


@pytest.mark.parametrize("loop", ["", "--rates 2k"], ids=["closed", "open"])
def test_intervals_add_up(bench: Bench, loop: str) -> None:
    (row,) = bench.server(f"--servers needletail --client-threads 2 --seconds 200ms --interval 50ms {loop}").rows
    intervals = row["intervals"]
    # A closed loop that is not scheduled sends nothing in the last intervals. An open loop counts when requests were due.
    assert [part["start_s"] for part in intervals[:4]] == [0, 0.05, 0.1, 0.15][:4 if loop else len(intervals)]
    assert all(set(part) >= {"start_s", "requests", "errors", "p50_ns", "p99_ns", "max_ns"} for part in intervals)
    assert sum(part["requests"] for part in intervals) == row["samples"]
    assert max(part["max_ns"] or 0 for part in intervals) == pytest.approx(row["max_ns"], rel=0.02)


def test_maintenance_events_reach_the_server(bench: Bench) -> None:
    # A cold cache has no warm-up, so the events are due at once.
    with bench.running("--servers needletail --rates 100 --cache cold --events compact@10ms,defrag@20ms,snapshot@30ms") as (url,):
        def has_happened() -> bool:
            try:
                return (all(metric(url, f"etcd_disk_backend_{name}_duration_seconds_count") == 1 for name in ("defrag", "snapshot"))
                        and "compacted" in (Caller(int(url.rsplit(":", 1)[1])).error("kv/range", key=b"x", revision=2) or ""))
            except OSError:
                return False

        assert eventually(has_happened)


def test_events_in_every_repetition(bench: Bench) -> None:
    run = bench.server("--with 'users=needletail-grpc --bcrypt-cost 4' --auth --tls --reps 2 --seconds 0.1 "
                       "--events compact@10ms,defrag@20ms,snapshot@30ms")
    events = [{"event": "compact", "at_s": 0.01}, {"event": "defrag", "at_s": 0.02}, {"event": "snapshot", "at_s": 0.03}]
    assert [(row["events"], row["errors"]) for row in run.rows] == [(events, 0)] * 2


def test_closed_loop_survives_kill_leader(bench: Bench) -> None:
    # On a slow machine the kill can come after the last request. The next attempt then gets more time.
    for seconds in (0.3, 3, 30):
        bench.log.write_text("")
        run = bench.server(f"--servers needletail --members 3 --reps 2 --seconds {seconds} --events kill-leader@100ms")
        if any(run.values("errors")):
            break
    assert run.values("rep") == [1, 2] and any(run.values("errors"))
    # The killed member is restarted after each repetition.
    assert (len(bench.starts()), len(set(bench.starts()))) == (5, 3)


def test_no_requests_have_no_latency(bench: Bench) -> None:
    run = bench.server("--servers floor --rates 1 --seconds 1ms")
    assert run.values("samples", "p50_ns", "p99_ns") == [(0, None, None)]
    assert "null" not in run.text and " 0 ns" not in run.text, run.text


def test_floor(bench: Bench) -> None:
    run = bench.server("--servers floor --value-size 1,64KiB --loads 1x1,4x16")
    assert run.values("label", "value_bytes") == [("floor", 1)] * 2 + [("floor", 64 << 10)] * 2
    assert all(run.values("requests"))


@pytest.mark.parametrize(("flags", "labels"), [
    ("--tls no,yes smoke", ["needletail plaintext", "needletail TLS"]), ("--tls smoke", ["needletail"]),
    ("smoke --auth=no,yes --tls", ["needletail no auth", "needletail auth"]),
    ("smoke --tls --reads both", ["needletail linearizable", "needletail serializable"])])
def test_switches_are_axes_with_the_default_first(bench: Bench, flags: str, labels: list[str]) -> None:
    plan = bench.call(f"matrix --dry-run --only needletail {flags}")
    assert [line.split(":")[0].strip() for line in plan.splitlines() if line.startswith("  needletail")] == labels
    assert "; TLS" in plan


@pytest.mark.parametrize(("flags", "percentage"), [("", "0"), ("--auto-aof-rewrite-percentage 50", "50")])
def test_redis_rewrites_its_log_only_on_request(bench: Bench, flags: str, percentage: str) -> None:
    with tempfile.TemporaryDirectory() as short, bench.running(f"--with 'peer=redis --unixsocket {short}/s {flags}' --rates 10"):
        setting = subprocess.check_output(["redis-cli", "-s", f"{short}/s", "config", "get", "auto-aof-rewrite-percentage"], text=True)
    assert setting.split()[1] == percentage


def test_connections_may_exceed_the_soft_limit_on_open_files(bench: Bench) -> None:
    arguments = bench.with_options(bench.short("--servers needletail --loads 200x1")).split()
    subprocess.run(["prlimit", "--nofile=128:", bench.program, *arguments], cwd=bench.directory, check=True)
    assert '"connections":200' in bench.out.read_text()
