"""The system `needletail-local` and the `socket` axis of needletail-bench."""

from pathlib import Path

import pytest
from bench.benchrun import Bench
from bench.test_bench_servers import RANGES
from harness import eventually
from harness.web import metric


def test_local_gets_send_no_request(bench: Bench) -> None:
    with bench.running("--servers needletail-local"):
        assert eventually(lambda: len(bench.starts()) == 2 and "replicas are ready" in (bench.directory / "bench.log").read_text())
        urls = bench.starts()
        assert eventually(lambda: any("replica0/data/member/db" in maps for maps in bench_maps(bench)))
        assert all(metric(url, RANGES) < 100 for url in urls)


def bench_maps(bench: Bench) -> list[str]:
    """The mappings of each needletail-bench that runs in the test's directory."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if (process / "exe").resolve().name == "needletail-bench" and (process / "cwd").resolve() == bench.directory.resolve():
                found.append((process / "maps").read_text())
        except OSError:
            pass
    return found


@pytest.mark.parametrize("arguments", ["", "--rates 2k --beside put@100 --interval 20ms", "--client-threads 2 --cache cold"])
def test_local_results(bench: Bench, arguments: str) -> None:
    run = bench.server(f"--servers needletail-local {arguments}")
    assert run.values("face", "reads", "replicas", "errors", "client_bound") == [("local", "serializable", 1, 0, False)]
    assert run.rows[0]["requests"] > 0


def test_overload_of_a_local_reader_is_saturation(bench: Bench) -> None:
    assert bench.server("--servers needletail-local --rates 10M --seconds 0.05").values("saturated") == [True]


@pytest.mark.parametrize("arguments", ["--servers needletail", "--servers needletail-grpc --replicas 1", "--servers redis"])
def test_unix_socket(bench: Bench, arguments: str) -> None:
    run = bench.server(f"{arguments} --socket tcp,unix")
    assert run.values("socket", "errors") == [("tcp", 0), ("unix", 0)]


@pytest.mark.parametrize(("arguments", "message"), [
    ("server --servers needletail-local --tests put", "only the test get"),
    ("ycsb --servers needletail-local", "only the test get"),
    ("server --servers etcd --socket unix", "unix needs needletail"),
    ("server --servers needletail --socket unix --tls", "without TLS"),
])
def test_unsupported_combinations(bench: Bench, arguments: str, message: str) -> None:
    assert message in bench.call(arguments, status=None)
