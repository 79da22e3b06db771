"""What `report`, `compare` and the page say about operations, background loads, capacity, pauses and resources in synthetic results."""

import csv
import json
import re
from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree

import pytest
from bench.benchrun import Bench, Row
from bench.report import histogram
from bench.test_bench_report import SCHEMA_3
from harness.browser import Browser, program

REPETITIONS = range(1, 6)
SECONDS = 10
ASK_P99 = {"ask": {"latency": "p99"}}


def latencies(values: list[float]) -> Row:
    values = sorted(values)
    return {"requests": len(values), "samples": len(values), "errors": 0, "p50_ns": values[len(values) // 2], "max_ns": values[-1],
            "p99_ns": values[len(values) * 99 // 100], "latency_hdr": histogram(values)}


def series(median: float, **fields: Any) -> list[Row]:
    return [{"start_s": start, "requests": 100, "errors": 0, "p50_ns": median, "p99_ns": 2 * median, "max_ns": 3 * median} | fields
            for start in range(SECONDS)]


def entry(name: str, values: list[float], **fields: Any) -> Row:
    return {"operation": name, "beside": False, "per_s": len(values) / SECONDS} | latencies(values) | fields


def setting(label: str, rep: int) -> Row:
    return SCHEMA_3 | {"suite": "server", "server": "needletail", "label": label, "test": "get", "n": 1000, "loop": "open", "rep": rep}


def result(label: str, rep: int, values: list[float], **fields: Any) -> Row:
    rate = len(values) / SECONDS
    return setting(label, rep) | latencies(values) | {
        "target_per_s": rate, "ops_per_s": rate, "seconds": SECONDS, "offered": len(values), "unanswered": 0,
        "by_operation": [entry("get", values)]} | pauses() | fields


def pauses(*lengths: float, at: float = 4) -> Row:
    return {"machine_pauses": len(lengths), "machine_pause_max_ns": max(lengths, default=0), "machine_pause_share": sum(lengths) / SECONDS / 1e9,
            "machine_pause_list": [{"at_s": at + i, "length_ns": length} for i, length in enumerate(lengths)]}


def near(nanoseconds: float, rep: int) -> list[float]:
    """Repetitions differ by 1%."""
    return [nanoseconds * (1 + rep / 100)] * 1000


def mixed(label: str, read: float, update: float) -> list[Row]:
    return [result(label, rep, near(read, rep) + near(update, rep), test="ycsb-a",
                   by_operation=[entry("read", near(read, rep)), entry("update", near(update, rep))]) for rep in REPETITIONS]


def beside(label: str, get: float, rate: int, missed: bool = False, **fields: Any) -> list[Row]:
    def entries(rep: int) -> list[Row]:
        put = entry("put", near(5e6, rep), beside=True, target_per_s=rate, missed_rate=missed, intervals=series(5e6))
        return [entry("get", near(get, rep)), put] if rate else [entry("get", near(get, rep))]

    return [result(label, rep, near(get, rep), beside_list=f"put@{rate}", by_operation=entries(rep), **fields) for rep in REPETITIONS]


def search(label: str, capacity: int, limited_by: str = "server") -> list[Row]:
    steps = [result(label, rep, near(latency, rep), within="p99=1ms", target_per_s=rate, ops_per_s=rate)
             for rep in REPETITIONS for rate, latency in ((capacity, 8e5), (capacity + 500, 4e6)) if rate]
    return steps + [setting(label, rep) | {"within": "p99=1ms", "capacity_per_s": capacity * (0.97 + rep / 100), "limited_by": limited_by}
                    for rep in REPETITIONS]


def stalled(label: str, **fields: Any) -> list[Row]:
    """Requests wait for up to 400 ms in the fifth second, which makes p99 300 ms."""
    intervals = series(1e5)
    intervals[4]["max_ns"] = 4e8
    return [result(label, rep, near(1e5, rep)[40:] + [1e7 * i for i in range(1, 41)], intervals=intervals, **fields) for rep in REPETITIONS]


def table(bench: Bench, lines: list[Row], metric: str, options: str = "") -> list[Row]:
    return [row for row in json.loads(bench.report(lines, f"--format json {options}"))["results"] if row["metric"] == metric]


# One is the faster reader, and the other the faster writer.
MIX = mixed("reader", 1e5, 8e7) + mixed("writer", 3e5, 2e7)


@pytest.mark.smoke
def test_the_report_starts_with_the_reads(bench: Bench) -> None:
    text = bench.report(MIX, first=ASK_P99)
    assert re.search(r"reader wins with the lowest p99 latency .*: read: 10\d µs", text.splitlines()[2])
    assert re.search(r": update, 99th percentile: writer, 2\d(\.\d)? ms", text)
    assert "5 repetitions" in text.splitlines()[0]


@pytest.mark.parametrize("operation, expected", [("read", [1e5, 3e5]), ("update", [8e7, 2e7]), ("all", [8e7, 2e7])])
def test_one_operation_is_selected(bench: Bench, operation: str, expected: list[float]) -> None:
    found = {row["configuration"]: row for row in table(bench, MIX, "p99", f"--operation {operation}")}
    assert {row["operation"] for row in table(bench, MIX, "p99", f"--operation {operation}")} == {operation}
    assert [found[label]["value"] for label in ("reader", "writer")] == pytest.approx([1.05 * value for value in expected], rel=0.02)


def test_an_unknown_operation_is_rejected(bench: Bench) -> None:
    for done in (bench.analyze("report", MIX, options="--operation scan"), bench.analyze("compare", MIX, MIX, options="--operation scan")):
        assert done.returncode != 0 and "expected one of all, read, update" in done.stderr


def test_every_format_has_every_operation(bench: Bench) -> None:
    for rows in (table(bench, MIX, "p50"), list(csv.DictReader(bench.report(MIX, "--format csv").splitlines()))):
        assert {row["operation"] for row in rows} == {"all", "read", "update"}
    assert {row["operation"] for row in table(bench, MIX, "rate")} <= {"all"}
    picture, page = bench.directory / "bars.svg", bench.directory / "page.html"
    bench.report(MIX, f"--svg {picture} --out {page}")
    titles = "".join(ElementTree.parse(picture).getroot().itertext())
    for text in (bench.report(MIX), bench.report(MIX, "--format markdown"), titles, page.read_text()):
        assert ": read" in text and ": update" in text


def test_ycsb_results_of_0_3_0_have_operations(bench: Bench) -> None:
    lines = [{"suite": "ycsb", "engine": "backend", "label": "backend", "test": "ycsb-a", "n": 1000, "threads": 1, "rep": rep, "ops_per_s": 1e5,
              "read": latencies(near(1e3, rep)), "update": latencies(near(9e3, rep))} | latencies(near(1e3, rep) + near(9e3, rep))
             for rep in REPETITIONS]
    medians = {row["operation"]: row["value"] for row in table(bench, lines, "p50")}
    assert [medians["read"], medians["update"]] == pytest.approx([1030, 9270], rel=0.02)


def test_compare_finds_slower_reads_behind_slow_updates(bench: Bench) -> None:
    old, new = mixed("needletail", 1e5, 8e7), mixed("needletail", 2e5, 8e7)
    status = {name: bench.compare(old, new, f"--metrics p99 --operation {name}") for name in ("read", "update", "all")}
    assert status == {"read": 1, "update": 0, "all": 0}
    done = bench.analyze("compare", old, new, options="--metrics p99 --format json")
    assert done.returncode == 1
    assert {row["operation"] for row in json.loads(done.stdout)["results"] if row["verdict"] == "worse, sure"} == {"read"}


def test_background_rates_are_separate_loads_in_order(bench: Bench) -> None:
    lines = beside("one", 4e5, 10_000) + beside("one", 2e5, 900) + beside("one", 1e5, 0)
    gets = table(bench, lines, "p50", "--operation get")
    assert [row["load"].partition("beside ")[2] for row in gets] == ["0 puts/s", "900 puts/s", "10,000 puts/s"]
    assert [row["value"] for row in gets] == pytest.approx([1.03e5, 2.06e5, 4.12e5], rel=0.02)
    assert [row["load"].endswith(": background put") for row in table(bench, lines, "p50", "--operation put")] == [True, True]


def test_a_missed_background_rate_is_noted(bench: Bench) -> None:
    lines = beside("keeps", 2e5, 900) + beside("misses", 1e5, 900, missed=True)
    notes = {row["configuration"]: row["note"] for row in table(bench, lines, "p50", "--operation get")}
    assert notes == {"keeps": "", "misses": "a background load missed its rate"}
    assert re.search(r"! .*misses at .*missed its rate", bench.report(lines))
    assert "missed its rate" in bench.analyze("compare", lines, lines).stdout


@pytest.mark.smoke
def test_capacity_is_the_first_answer(bench: Bench) -> None:
    text = bench.report(search("small", 1000) + search("large", 4000) + search("none", 0))
    assert text.splitlines()[2].startswith("large wins with the highest capacity for reads, p99 within 1 ms: 4 k/s")
    assert re.search(r"none .*no rate meets the limit", text) and "search step" not in text
    assert "No rate meets the limit for reads" in bench.report(search("none", 0))


@pytest.mark.parametrize("limiter, note", [
    ("client", "the client"), ("machine", "pauses of the machine"), ("write limit", "the write limit"), ("time limit", "the time limit")])
def test_a_capacity_that_is_not_the_servers_is_noted(bench: Bench, limiter: str, note: str) -> None:
    lines = search("free", 4000) + search("bound", 1000, limiter)
    found = {row["configuration"]: row for row in table(bench, lines, "capacity")}
    assert (found["free"]["note"], found["bound"]["note"]) == ("", f"limited by {note}")
    assert ("no verdict" in found["bound"]["verdict"]) == (limiter == "machine")


def test_compare_judges_capacity_and_not_its_steps(bench: Bench) -> None:
    high, low = search("needletail", 4000), search("needletail", 3500)
    done = bench.analyze("compare", high, low, options="--format json")
    assert done.returncode == 1 and {row["metric"] for row in json.loads(done.stdout)["results"]} == {"capacity"}
    assert bench.compare(low, high) == 0
    done = bench.analyze("compare", high, search("needletail", 0))
    assert done.returncode != 0 and "no rate meets the limit" in done.stdout + done.stderr


@pytest.mark.parametrize("lengths, is_explained", [([], False), ([5e6] * 5, False), ([4e8], True)], ids=["none", "short", "long"])
def test_pauses_withhold_a_verdict_only_if_they_could_explain_it(bench: Bench, lengths: list[float], is_explained: bool) -> None:
    even = [result("even", rep, near(2e5, rep)) for rep in REPETITIONS]
    lines = even + stalled("stalls", **pauses(*lengths))
    p99 = bench.results(lines)["stalls", "p99"]
    assert p99["value"] == pytest.approx(3e8, rel=0.05), "a pause is never subtracted"
    assert p99["verdict"] == ("no verdict: the machine paused" if is_explained else "slower, sure")
    assert bench.results(lines)["stalls", "p50"]["verdict"] == "faster, sure"
    text = bench.report(lines)
    assert ("stalls: 4 % of the time, up to 400 ms" in text and "even: none" in text) == is_explained
    assert ("stalls stalled: a request took 400 ms" in text) != is_explained
    done = bench.analyze("compare", even, stalled("even", **pauses(*lengths)))
    assert (done.returncode, "no verdict on p99" in done.stdout) == ((0, True) if is_explained else (1, False))


def test_a_pause_at_another_time_does_not_hide_a_stall(bench: Bench) -> None:
    assert "one stalled: a request took 400 ms" in bench.report(stalled("one", **pauses(4e8, at=8)))


def test_the_end_of_a_long_pause_is_not_a_stall(bench: Bench) -> None:
    # A request that is due during the pause, from 4 s to 6.2 s, waits until its end.
    intervals = series(1e5)
    for start in (4, 5, 6):
        intervals[start]["max_ns"] = (6.2 - start) * 1e9
    assert "stalled" not in bench.report([result("one", 1, near(1e5, 1), intervals=intervals, **pauses(2.2e9))])


def test_disk_bytes_and_memory_are_ranked(bench: Bench) -> None:
    def costs(label: str, disk: int, **fields: Any) -> list[Row]:
        return beside(label, 1e5, 900, disk_bytes_per_write=disk, rss_peak_bytes=disk << 10, **fields)

    lines = costs("lean", 4096) + costs("wasteful", 35 * 4096)
    found = bench.results(lines)
    for metric in ("disk", "memory"):
        row = found["wasteful", metric]
        assert (row["unit"], row["ratio"], row["verdict"]) == ("bytes", 35, "more, sure")
    assert "wasteful writes 140 KiB to disk per write, 35 times as much as lean" in bench.report(lines)
    assert "to disk per write" not in bench.report(costs("lean", 4096, seconds=1) + costs("wasteful", 35 * 4096, seconds=1))
    old, new = costs("needletail", 4096), costs("needletail", 8192)
    assert [bench.compare(old, new, options) for options in ("", "--metrics disk", "--metrics memory")] == [0, 1, 1]


# The page


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    if not (path := program()):
        pytest.skip("chromium is not installed")
    with Browser(path) as started:
        yield started


@pytest.fixture(params=[400, 1600], ids=["narrow", "wide"])
def page(request: pytest.FixtureRequest, bench: Bench, browser: Browser) -> Iterator["Page"]:
    browser.complaints.clear()
    yield (opened := Page(bench, browser, request.param))
    opened.check()


class Page:
    def __init__(self, bench: Bench, browser: Browser, width: int) -> None:
        self.bench, self.browser, self.width = bench, browser, width

    def open(self, lines: list[Row]) -> None:
        path = self.bench.directory / "page.html"
        self.bench.report(lines, f"--out {path}", ASK_P99)
        self.browser.open(path.as_uri(), self.width)

    def texts(self, selector: str) -> list[str]:
        found = self.browser.run(f"[...document.querySelectorAll({json.dumps(selector)})].map(part => part.textContent)")
        return [text.replace("\N{NO-BREAK SPACE}", " ") for text in found]

    def choose_load(self, words: str) -> None:
        (name,) = (name for name in self.texts("#load option") if name.endswith(words))
        self.browser.run(f"(menu => {{ menu.value = {json.dumps(name)}; menu.onchange() }})(document.getElementById('load'))")

    def check(self) -> None:
        assert not self.browser.complaints
        assert not re.search("NaN|undefined|Infinity", self.browser.run("document.querySelector('main').innerHTML").partition("<script")[0])
        assert self.browser.run("document.documentElement.scrollWidth <= innerWidth")


def test_page_opens_on_the_reads(page: Page) -> None:
    page.open(MIX)
    assert page.texts("#load option:checked")[0].endswith(": read") and page.texts("#lead")[0].startswith("reader wins")
    page.choose_load(": update")
    assert page.texts("#first .win") == ["writer"]
    assert not page.texts("#sweep")


def test_page_draws_latency_by_background_load(page: Page) -> None:
    page.open([row for label, factor in (("one", 1), ("two", 3)) for rate in (0, 900, 10_000)
               for row in beside(label, factor * (1e5 + 50 * rate), rate)])
    texts = page.texts("#sweep svg text")
    assert {"0", "900", "10 k", "puts/s"} <= set(texts) and all(any(label in text for text in texts) for label in ("one", "two"))
    paths = page.browser.run("[...document.querySelectorAll('#sweep path.line')].map(line => line.getAttribute('d'))")
    assert len(paths) == 2
    for path in paths:
        numbers = [float(number) for number in re.findall(r"[\d.]+", path)]
        # The y axis of SVG points down.
        assert numbers[0] < numbers[2] < numbers[4] and numbers[1] > numbers[3] > numbers[5]


def test_page_of_a_search_shows_the_limit(page: Page) -> None:
    page.open(search("small", 1000) + search("large", 4000))
    assert page.texts("#lead")[0].startswith("large wins") and "p99 within 1 ms is 4 k/s" in page.texts("#first")[0]
    assert len(page.texts("#loads path.limit")) == 1 and "limit, 1 ms" in page.texts("#loads svg text")
    assert len(page.texts("#loads path.line")) == 2


def test_page_of_a_failed_search(page: Page) -> None:
    page.open(search("none", 0))
    assert page.texts("#lead")[0].startswith("No rate meets the limit")


def eventful(label: str) -> list[Row]:
    intervals = series(1e5, rss_bytes=64 << 20, disk_bytes_written=2 << 20)
    return beside(label, 1e5, 900, intervals=intervals, disk_bytes_per_write=4096, rss_peak_bytes=64 << 20, **pauses(2e8, 5e6))


def test_timeline_has_panels_and_pause_bands(page: Page) -> None:
    page.open(eventful("one"))
    assert page.texts("#timeline h3") == ["Latency: get", "Latency: background put", "Written to disk", "Resident memory"]
    assert page.texts("#timeline .read")[2:] == ["one: max 2 MiB/s", "one: max 64 MiB"]
    assert page.texts("#timeline rect.pause") == ["one: a pause of 200 ms", "one: a pause of 5 ms"] * 2
    assert "includes the writes of all processes" in page.texts("main")[0]


def test_names_are_text_in_every_chart(page: Page) -> None:
    hostile = ["</script><script>window.hit=1</script>", "</title><img src=x onerror=window.hit=1>", "\"' onload=window.hit=1 x='"]
    lines = [row for label in hostile for row in eventful(label) + beside(label, 1e5, 0) + search(label, 1000)]
    for row in lines:
        for operation in row.get("by_operation", []):
            operation["operation"] += hostile[1]
    page.open(lines)
    for load in ("p99 within 1 ms", "beside 900 puts/s", "background put" + hostile[1]):
        page.choose_load(load)
        assert page.browser.run("window.hit === undefined && !document.querySelector('img, [onload]')")
        page.check()
    assert f"Latency: background put{hostile[1]}" in page.texts("#timeline h3")
    assert f"{hostile[1]}: a pause of 200 ms" in page.texts("#timeline rect.pause")
