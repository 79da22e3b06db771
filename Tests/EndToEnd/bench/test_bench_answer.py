"""The sentence that ends a run and opens its report, and results against memory."""

import re

import pytest
from bench.benchrun import Bench, Row
from bench.test_bench_goal import judged
from bench.test_bench_latency_report import Page, browser, page  # noqa: F401

MARKUP = "</script><img src=x onerror=window.hit=1>"
DATA_BYTES = 64 << 20


def engine(name: str, label: str, size: float, rates: dict[float, float]) -> list[Row]:
    """A store of `size` bytes per byte of data, with a rate of gets for each share of memory."""
    shared = {"suite": "engine", "engine": name, "label": label, "n": 100_000, "threads": 1, "data": "file", "data_bytes": DATA_BYTES,
              "conditions": {"timing": "every read"}}
    lines = [{"test": "load", "ops_per_s": 1e5, "file_bytes": size * DATA_BYTES, "used_bytes": 0.8 * size * DATA_BYTES}]
    lines += [{"test": test, "memory_share": share, "memory": share * DATA_BYTES, "ops_per_s": factor * rate}
              for test, factor in (("get", 1), ("scan100", 10)) for share, rate in rates.items()]
    return [shared | line | {"rep": rep, "ops_per_s": line["ops_per_s"] * (0.98 + rep / 100)} for line in lines for rep in (1, 2, 3)]


def shares(other: str = "rocksdb") -> list[Row]:
    return engine("backend", "backend", 1.25, {1: 2e6, 0.5: 2e4, 0.25: 1e4}) + engine("rocksdb", other, 0.5, {1: 5e5, 0.5: 4e5, 0.25: 1e4})


LIMITS = [judged(f"needletail {size} MiB", rep, slow, memory=size << 20) for size, slow in ((64, 50), (128, 0), (256, 0)) for rep in (1, 2, 3)]


@pytest.mark.parametrize(("command", "words"), [
    ("server --servers needletail --tests get --loads 2x2 --n 50 --seconds 0.05", "needletail has a throughput of"),
    ("engine --engines backend,lmdb --tests get --threads 1 --n 100 --thin 1000", "too few repetitions"),
    ("ycsb --engines backend --workloads c --threads 1 --n 1000 --operations 1000", "Needletail has a"),
    ("matrix restart.yaml", "the time to the first response is"),
], ids=["server", "engine", "ycsb", "matrix"])
def test_a_run_ends_with_the_sentence_that_opens_its_report(bench: Bench, command: str, words: str) -> None:
    (bench.directory / "restart.yaml").write_text("configurations: {one: {server: needletail}}\nrecords: {n: 100}\ntest: restart\n")
    done = bench.run(bench.with_options(f"{command} --reps 1"))
    assert done.returncode == 0, done.stderr
    last = done.stderr.splitlines()[-1]
    assert words in last and last == bench.call("report out.jsonl").splitlines()[2]


def test_text_has_engines_by_shares_of_memory(bench: Bench) -> None:
    text = bench.report(shares())
    assert "(2 M/s), rocksdb with 1/2 (400 k/s) and Needletail with 1/4 (10 k/s, no significant lead)." in text.splitlines()[2]
    assert re.search(r"configuration +1/4 +1/2 +all\n +Needletail +10 k/s +20 k/s +\* 2 M/s\n", text)
    assert re.search(r"for 64 MiB of data\n.*\n +rocksdb +32 MiB +0.50 +0.40\n +Needletail +80 MiB +1.25 +1.00\n", text)
    assert r"| Needletail | 10 k/s | 20 k/s | \* 2 M/s |" in bench.report(shares(), "--format markdown")


def test_only_formats_for_scripts_say_backend(bench: Bench) -> None:
    for command, files in (("report", [shares()]), ("compare", [shares()] * 2)):
        texts = {form: bench.analyze(command, *files, options=f"--format {form}").stdout for form in ("markdown", "csv", "json")}
        assert {form: ("backend" in text, "Needletail" in text) for form, text in texts.items()} == {
            "markdown": (False, True), "csv": (True, False), "json": (True, False)}
    assert bench.compare(shares(), shares(), "--filter label=backend") == 0


def test_json_keeps_a_client_bound_rate_without_a_ratio(bench: Bench) -> None:
    lines = [judged(label, rep, loop="closed", target_per_s=None, client_bound=label == "bound") for label in ("bound", "free") for rep in (1, 2, 3)]
    row = bench.results(lines)["bound", "rate"]
    assert [row[key] for key in ("value", "ratio", "verdict", "note")] == [100, None, "not ranked by rate", "client-bound"]


def test_page_draws_each_test_against_memory(page: Page) -> None:  # noqa: F811
    page.open(shares())
    assert page.texts("#memory h3") == ["get, throughput", "scan100, throughput"]
    assert len(page.texts("#memory path.line")) == 4 and {"1/4", "1/2", "all", "1 M/s"} <= set(page.texts("#memory svg text"))
    assert page.texts("#memory td") == ["32 MiB", "0.50", "0.40", "80 MiB", "1.25", "1.00"]
    assert page.texts("#lead")[0].startswith("The fastest for get is Needletail") and "backend" not in page.browser.run("document.body.innerText")


def test_page_leads_with_the_least_memory(page: Page) -> None:  # noqa: F811
    page.open(LIMITS)
    assert page.texts("#lead")[0].startswith("128 MiB is the least memory") and "No winner" not in page.texts("main")[0]
    assert len(page.texts("#memory path.line")) == 1 and {"64 MiB", "256 MiB", "goal, 1 ms"} <= set(page.texts("#memory svg text"))


def test_labels_and_file_names_are_text(page: Page) -> None:  # noqa: F811
    files = {"data_file": f"data{MARKUP}", "source_records": 2000, "requests_file": f"log{MARKUP}", "requests_hash": MARKUP, "request_keys": MARKUP}
    page.open([line | files for line in shares(MARKUP)])
    assert page.browser.run("window.hit === undefined && !document.querySelector('img')")
    assert all(f"{name}{MARKUP}" in page.texts("#conditions")[0] for name in ("data", "log"))
    assert MARKUP in page.texts("#lead")[0] and MARKUP in page.texts("#memory .name") and MARKUP in page.texts("#memory svg title")
    assert page.texts("#memory mark") == ["size too small if compressed"] * 2
