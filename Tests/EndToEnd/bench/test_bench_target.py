"""`needletail-bench server --target` leaves the target's data intact and the target writable."""

import base64
import json
import re
import shutil
import signal
import socket
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from bench.benchrun import Bench, with_defaults
from harness import Process, eventually, free_port, prefix_end, start_server
from harness.servers import debian_etcd

PREFIX = b"/bench-records/"
MIB = 1 << 20
RECORD_BYTES = 24 + 256
KINDS = ["native", "grpc", "etcd", "redis"]
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclass
class EtcdTarget:
    """Needletail or etcd, inspected through the JSON gateway."""

    port: int
    protocol: str
    usage_field: str

    def call(self, path: str, **body: bytes | int | str) -> Any:
        fields = {name: base64.b64encode(value).decode() if isinstance(value, bytes) else value for name, value in body.items()}
        with HTTP.open(f"http://127.0.0.1:{self.port}/v3/{path}", json.dumps(fields).encode(), timeout=30) as response:
            return json.load(response)

    def put(self, key: bytes, value: bytes) -> None:
        self.call("kv/put", key=key, value=value)

    def get(self, key: bytes) -> bytes:
        return base64.b64decode(self.call("kv/range", key=key)["kvs"][0]["value"])

    def count(self, prefix: bytes = b"", revision: int = 0) -> int:
        response = self.call("kv/range", key=prefix or b"\0", range_end=prefix_end(prefix), count_only=True, revision=revision)
        return int(response.get("count", 0))

    def writes(self) -> int:
        return int(self.call("kv/range", key=b"x")["header"]["revision"]) - 1

    def used_bytes(self) -> int:
        return int(self.call("maintenance/status")[self.usage_field])


@dataclass
class RedisTarget:
    port: int
    protocol: str = "redis"

    def call(self, *words: bytes) -> bytes:
        """The first line of the response without its type, or the content of a bulk string."""
        with socket.create_connection(("127.0.0.1", self.port), timeout=30) as connection, connection.makefile("rb") as response:
            connection.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
            line = response.readline().strip()
            assert not line.startswith(b"-"), line
            return response.read(int(line[1:])) if line.startswith(b"$") else line[1:]

    def put(self, key: bytes, value: bytes) -> None:
        self.call(b"SET", key, value)

    def get(self, key: bytes) -> bytes:
        return self.call(b"GET", key)

    def count(self, prefix: bytes = b"") -> int:
        return int(self.call(b"KEYS", prefix + b"*"))

    def writes(self) -> int:
        return int(self.call(b"INFO", b"persistence").split(b"rdb_changes_since_last_save:")[1].split()[0])


Target = EtcdTarget | RedisTarget
Start = Callable[..., Any]


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def start_redis(stack: ExitStack, directory: Path, quota: int) -> RedisTarget:
    program = shutil.which("redis-server") or pytest.skip("redis-server is not installed")
    port = free_port()
    process = Process(str(directory / "redis.log"))
    process.launch([program, "--port", str(port), "--bind", "127.0.0.1", "--dir", str(directory), "--save", "",
                    "--maxmemory", str(max(0, quota)), "--maxmemory-policy", "allkeys-random"])
    stack.enter_context(process)
    assert eventually(lambda: is_listening(port)), process.log()
    return RedisTarget(port)


@pytest.fixture
def start(programs: Path, tmp_path: Path) -> Iterator[Start]:
    """Starts a target of one of KINDS. A negative quota disables it."""
    with ExitStack() as stack:

        def start_target(kind: str, quota: int = 1024 * MIB) -> Target:
            if kind == "redis":
                return start_redis(stack, tmp_path, quota)
            program = debian_etcd() if kind == "etcd" else str(programs / "needletail")
            if program is None:
                pytest.skip("etcd is not installed")
            more = [f"--quota-backend-bytes={quota}"]
            if kind == "etcd":
                more += ["--heartbeat-interval=10", "--election-timeout=100"]
            server = start_server(program, str(tmp_path / "data"), more=more, folder=tmp_path)
            stack.enter_context(server)
            return EtcdTarget(server.port, "native" if kind == "native" else "etcd", "dbSize" if kind == "etcd" else "dbSizeInUse")

        yield start_target


def arguments(target: Target, flags: str) -> str:
    """Flags in `flags` override the defaults here."""
    defaults = {"--n": "200", "--reps": "1", "--seconds": "0.05", "--loads": "4x8"}
    return f"server --target 127.0.0.1:{target.port} --protocol {target.protocol} --dir . {with_defaults(flags, defaults)}"


def measure(bench: Bench, target: Target, flags: str = "", status: int | None = 0) -> tuple[list[Any], str]:
    """The measurements and the standard error of a run that must exit with `status`, unless that is None."""
    done = bench.run(arguments(target, flags))
    assert status in (None, done.returncode), done.stderr
    return [row for row in map(json.loads, done.stdout.splitlines()) if "test" in row], done.stderr


def test_every_shape_stays_under_the_prefix(start: Start, bench: Bench) -> None:
    target = start("native")
    for shape in ("pods", "random8", "paths", "uuid", "ycsb", "value16", "value1k", "value16k"):
        rows, _ = measure(bench, target, f"--shape {shape} --n 50 --loads 1x1")
        assert [row["test"] for row in rows] == ["get", "put"], shape
        # The last 50 revisions are the deletions.
        loaded = target.writes() + 1 - 50
        assert target.count(revision=loaded) == target.count(PREFIX, loaded) == 50, shape
        assert target.count() == 0, shape


@pytest.mark.parametrize("kind", KINDS)
def test_other_keys_survive(start: Start, bench: Bench, kind: str) -> None:
    target = start(kind)
    # The first key of the shape `random8` without the prefix, and the neighbours of the prefix.
    keys = [bytes.fromhex("00000001c4415072"), PREFIX[:-1], prefix_end(PREFIX)]
    for key in keys:
        target.put(key, b"mine")
    measure(bench, target, "--shape random8")
    assert target.count() == len(keys)
    assert [target.get(key) for key in keys] == [b"mine"] * len(keys)


@pytest.mark.parametrize("kind", KINDS)
def test_prefix_in_use_is_rejected(start: Start, bench: Bench, kind: str) -> None:
    target = start(kind)
    target.put(PREFIX + b"000000000", b"mine")
    _, errors = measure(bench, target, status=1)
    assert "/bench-records/ is not empty" in errors
    assert target.writes() == 1


@pytest.mark.parametrize(("kind", "flags"), [
    ("native", "--shape value16"), ("native", "--shape value1k"), ("native", "--shape value16k --n 20"),
    ("grpc", "--rates 3k"), ("etcd", ""), ("etcd", "--shape value1k"),
])
def test_puts_stop_at_half_the_free_quota(start: Start, bench: Bench, kind: str, flags: str) -> None:
    quota = 4 * MIB
    target = start(kind, quota)
    # etcd would copy one large value with each commit that appends to its leaf.
    for number in range(128):
        target.put(b"app/%d" % number, bytes(MIB // 128))
    assert eventually(lambda: target.used_bytes() > MIB // 2)
    before = target.used_bytes()
    rows, errors = measure(bench, target, f"--tests put --seconds 600 --reps 2 {flags}")
    assert "quota of 4 MiB" in errors
    assert [row.get("stopped_by") for row in rows] == ["write limit"]
    assert rows[0]["requests"] > 0 and rows[0]["seconds"] < 600
    assert target.used_bytes() - before <= (quota - before) / 2
    assert not target.call("maintenance/alarm", action="GET").get("alarms")
    # A read at the first revision fails after a compaction.
    assert (target.count(revision=2), target.count()) == (1, 128)
    target.put(b"app", b"1")


@pytest.mark.parametrize("kind", KINDS)
def test_records_beyond_the_quota_are_rejected(start: Start, bench: Bench, kind: str) -> None:
    target = start(kind, 4 * MIB)
    _, errors = measure(bench, target, "--n 20k", status=1)
    assert "cannot load 20000 records" in errors
    assert target.writes() == 0


def test_max_write_bytes_does_not_lift_the_quota(start: Start, bench: Bench) -> None:
    _, errors = measure(bench, start("native", 4 * MIB), "--n 20k --max-write-bytes 1GiB", status=1)
    assert "quota of 4 MiB" in errors


def test_target_without_quota_has_a_limit(start: Start, bench: Bench) -> None:
    _, errors = measure(bench, start("native", -1), "--n 10M", status=1)
    assert "1 GiB, because the target has no quota" in errors


def test_unreported_quota_is_assumed(start: Start, bench: Bench) -> None:
    target = start("redis")
    target.call(b"ACL", b"SETUSER", b"default", b"-info")
    _, errors = measure(bench, target, "--n 10M", status=1)
    assert "assumed quota of 2 GiB" in errors


@pytest.mark.parametrize("kind", KINDS)
def test_max_write_bytes_counts_every_put(start: Start, bench: Bench, kind: str) -> None:
    target = start(kind)
    measure(bench, target, "--tests put --seconds 600 --max-write-bytes 256KiB")
    assert target.writes() == (256 << 10) // RECORD_BYTES + 200


def test_gets_continue_after_the_limit(start: Start, bench: Bench) -> None:
    rows, errors = measure(bench, start("native"), f"--tests put,get --max-write-bytes {200 * RECORD_BYTES}")
    assert [row["test"] for row in rows] == ["get"]
    assert "raise --max-write-bytes" in errors


def test_writer_stops_at_the_limit(start: Start, bench: Bench) -> None:
    target = start("native")
    # On a slow machine the gets can end before the writer starts. The next attempt then gets more time.
    for seconds in (0.2, 2, 20):
        before = target.writes()
        rows, errors = measure(bench, target, f"--tests get --writer --seconds {seconds} --max-write-bytes {205 * RECORD_BYTES}", status=None)
        if not rows:
            break
    assert not rows and re.search("Error: .*write limit of 205 puts", errors), errors
    assert target.writes() - before == 205 + 200


def test_invalid_max_write_bytes_is_rejected(start: Start, bench: Bench) -> None:
    target = start("native")
    for size in ("0", "many", "1.5", "nanMiB", "1e30GiB"):
        _, errors = measure(bench, target, f"--max-write-bytes {size}", status=64)
        assert "expected a positive size" in errors, size


@pytest.mark.parametrize(("kind", "number", "flags"), [
    ("native", signal.SIGINT, "--tests put"),
    ("native", signal.SIGTERM, "--n 100k"),
    ("native", signal.SIGHUP, "--tests get --writer"),
    ("grpc", signal.SIGTERM, "--tests put --rates 20k --shape uuid"),
    ("etcd", signal.SIGINT, "--tests put"),
    ("redis", signal.SIGTERM, "--tests put"),
])
def test_signal_deletes_the_records(start: Start, bench: Bench, kind: str, number: signal.Signals, flags: str) -> None:
    target = start(kind)
    target.put(b"app", b"mine")
    process = Process(str(bench.directory / "bench.log"))
    # The benchmark leaves SIGHUP ignored if it inherits that, as under nohup.
    process.launch(["env", "--default-signal=HUP", bench.program, *arguments(target, f"--seconds 600 {flags}").split()], cwd=bench.directory)
    with process:
        assert eventually(lambda: target.writes() > 500, 120), process.log()
        assert process.stop(number) == 128 + number, process.log()
    assert target.count() == 1


def test_error_deletes_the_records(start: Start, bench: Bench) -> None:
    target = start("native")
    process = Process(str(bench.directory / "bench.log"))
    process.launch([bench.program, *arguments(target, "--tests get --seconds 600").split()], cwd=bench.directory)
    with process:
        assert eventually(lambda: target.writes() == 200, 120), process.log()
        target.put(PREFIX + b"000000000", b"fails the verification")
        assert process.wait(60) == 1, process.log()
    assert target.count() == 0
