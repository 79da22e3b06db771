"""What every benchmark run shares: the summary, the page, the mark of a finished run, and warnings about the machine."""

import json
import os
import re
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Iterator

import pytest
from bench.benchrun import Bench
from harness import Process
from harness.launcher import Launcher
from harness.servers import environment
from harness.waiting import wait_for


def ratios(text: str, title: str) -> dict[str, float]:
    """The ratio of each configuration in the summary's block whose title ends like this."""
    block = re.search(rf"{title}\n((?:  .*\n)+)", text)
    assert block, text
    return {label: float(ratio.replace(",", "")) for label, ratio in re.findall(r"(?m)^  (.+?)  .* ([\d.,]+)×", block[1])}


def reported(bench: Bench, metric: str) -> dict[str, float]:
    rows = json.loads(bench.run(f"report {bench.out.name} --format json").stdout)["results"]
    return {row["configuration"]: row["value"] for row in rows if row["metric"] == metric}


@pytest.fixture
def tmpfs() -> Iterator[str]:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield directory


def test_summary_at_a_fixed_rate_compares_latency_with_the_first_server(bench: Bench, launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    # The connections have room for all requests, so a slow machine causes no backlog.
    run = bench.server(f"--servers needletail --target 127.0.0.1:{node.port} --protocol etcd --rates 100 --seconds 0.5 --loads 2x64")
    medians = reported(bench, "p50")
    assert len(medians) == 2
    expected = {label: median / medians["needletail"] for label, median in medians.items()}
    assert ratios(run.text, "median latency relative to needletail") == pytest.approx(expected, rel=0.06)
    assert not list(bench.directory.glob("*.html"))


def test_engine_summary_compares_speed_and_size_with_lmdb(bench: Bench) -> None:
    run = bench.measure("engine --engines backend,lmdb --tests load --n 500 --reps 1")
    for field, title in (("ops_per_s", "throughput"), ("file_bytes", "size on disk")):
        values = dict(run.values("label", field))
        expected = {"lmdb": 1, "Needletail": values["backend"] / values["lmdb"]}
        assert ratios(run.text, f"load; {title} relative to lmdb") == pytest.approx(expected, rel=0.06)
    assert reported(bench, "size") == dict(run.values("label", "file_bytes"))


def test_only_a_matrix_writes_a_page(bench: Bench) -> None:
    page = bench.out.with_suffix(".html")
    page.write_text("mine")
    (bench.directory / "workload").write_text("recordcount=1000\noperationcount=1000\nreadproportion=1\nupdateproportion=0\n")
    bench.measure("engine --engines lmdb --tests full --threads 1 --n 10 --reps 1")
    bench.measure("ycsb --engines lmdb --workload-file workload --reps 1")
    assert page.read_text() == "mine"
    (bench.directory / "m.yaml").write_text("configurations: {lmdb: {engine: lmdb}}\ntest: full\n")
    assert "No HTML report was written" in bench.measure("matrix m.yaml --n 10 --reps 1").text
    assert page.read_text() == "mine"
    page.unlink()
    bench.measure("matrix m.yaml --n 10 --reps 1")
    first = page.read_text()
    assert "<html" in first
    bench.measure("matrix m.yaml --n 20 --reps 1")
    assert "<html" in page.read_text() and page.read_text() != first


SMALL_CSV_RUN = "engine --engines lmdb --tests full --threads 1 --n 10 --csv"


@pytest.mark.parametrize("text", ["id,name\n1,anna\n", ""], ids=["table", "empty"])
@pytest.mark.parametrize("is_link", [False, True], ids=["file", "link"])
def test_csv_does_not_replace_another_file(bench: Bench, text: str, is_link: bool) -> None:
    table = bench.out.with_suffix(".csv")
    if is_link:
        table.symlink_to("users")
    table.write_text(text)
    assert "out.csv exists" in bench.measure(f"{SMALL_CSV_RUN} --reps 1", status=1).text
    assert (table.read_text(), table.is_symlink()) == (text, is_link)


def test_csv_replaces_its_own_file(bench: Bench) -> None:
    for repetitions in (2, 1):
        rows = bench.measure(f"{SMALL_CSV_RUN} --reps {repetitions}").rows
        assert len(bench.out.with_suffix(".csv").read_text().splitlines()) == 1 + len(rows)


@pytest.mark.parametrize("interruption", [signal.SIGINT, pytest.param(signal.SIGKILL, marks=pytest.mark.soak)], ids=lambda number: number.name)
def test_compare_rejects_an_interrupted_run_until_it_is_resumed(bench: Bench, interruption: signal.Signals) -> None:
    # Each dataset starts a server. While the file `hold` exists, the second start waits.
    hold, partial = bench.directory / "hold", bench.directory / "out.jsonl.partial"
    hold.touch()
    wait = f'while [ -e "{hold}" ] && grep -qs \'"rep":3\' "{partial}"; do touch "{hold}.reached"; sleep 0.05; done\n'
    bench.wrapper.write_text(bench.wrapper.read_text().replace("exec ", wait + "exec ", 1))
    (bench.directory / "m.yaml").write_text(
        "configurations: {one: {server: needletail}}\nrecords: {n: [10, 20]}\ntest: get\nloads: [{connections: 1}]\n")
    command = bench.with_options("matrix m.yaml --reps 3 --seconds 20ms")
    process = Process(str(bench.directory / "bench.log"))
    process.launch([str(bench.program), *shlex.split(command)], cwd=bench.directory)
    with process:
        wait_for("the second dataset", lambda: hold.with_suffix(".reached").exists() or not process.alive())
        assert process.alive(), process.log()
        process.stop(interruption)
    hold.unlink()
    (bench.directory / "cut.jsonl").write_text((partial if partial.exists() else bench.out).read_text())
    assert "did not finish" in bench.call("report cut.jsonl")

    bench.call(f"{command} --resume")
    text = bench.call("compare out.jsonl cut.jsonl", 2)
    assert "did not finish" in text and "not compared" in text
    assert "did not finish" in bench.call("compare cut.jsonl cut.jsonl", 2)
    assert "did not finish" not in bench.call("compare out.jsonl out.jsonl") + bench.call("report out.jsonl")


@pytest.mark.parametrize(("test", "warns"), [("put", True), ("get", False)])
def test_tmpfs_is_named_if_a_result_depends_on_the_disk(bench: Bench, tmpfs: str, test: str, warns: bool) -> None:
    text = bench.call(bench.with_options(bench.short(f"--servers needletail --tests {test}")) + f" --dir {tmpfs}")
    assert ["is on tmpfs" in output for output in (text, bench.call("report out.jsonl"))] == [warns, warns]


@pytest.mark.parametrize(("subject", "load"), [
    ("engine: backend", "test: load"), ("server: needletail", "test: put\nseconds: 20ms\nloads: [{connections: 1}]"),
], ids=["engine", "server"])
def test_dir_places_one_configuration_on_another_file_system(bench: Bench, tmpfs: str, subject: str, load: str) -> None:
    (bench.directory / "m.yaml").write_text(f"configurations:\n  disk: {{{subject}}}\n  ram: {{{subject}, dir: {tmpfs}}}\n{load}\n")
    run = bench.measure("matrix m.yaml --n 10 --reps 1")
    usual = json.loads(bench.out.read_text().splitlines()[0])["filesystem"]
    assert run.values("label", "filesystem") == [("disk", usual), ("ram", "tmpfs")]
    assert "ram is on tmpfs" in run.text
    assert not os.listdir(tmpfs)


@pytest.mark.parametrize("error", ["ENOSYS", "EPERM"])
def test_open_loop_works_without_epoll_pwait2(bench: Bench, launcher: Launcher, error: str) -> None:
    node, trace = launcher.node().start().ready(), bench.directory / "trace"
    strace = ["strace", "-f", "--seccomp-bpf", "-o", trace, "-e", "trace=epoll_pwait2", "-e", f"inject=epoll_pwait2:error={error}"]
    arguments = bench.short(f"--target 127.0.0.1:{node.port} --protocol native --rates 200 --seconds 0.3 --no-pin --dir .")
    done = subprocess.run([*strace, bench.program, *shlex.split(arguments)], cwd=bench.directory, env=environment(),
                          capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr
    row = json.loads(done.stdout.splitlines()[-1])
    assert row["samples"] > 0 and row["errors"] == 0
    # A client remembers the refusal.
    assert 0 < trace.read_text().count("INJECTED") < 5
