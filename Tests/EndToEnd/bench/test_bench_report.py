"""`needletail-bench report` and `compare` on seeded synthetic results whose truth is known."""

import csv
import io
import json
import random
import re
import subprocess
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from bench.benchrun import Bench, Row
from bench.report import histogram
from harness.browser import Browser, program

SCHEMA_3 = {"members": 1, "tls": False, "auth": False, "endpoint": "leader", "reads": "linearizable", "key_bytes": 24, "value_bytes": 256,
            "distribution": "uniform", "client_threads": 1, "cache": "warm", "data": "generated", "saturated": False, "errors": 0}


def rows(repetitions: list[list[float]], **fields: Any) -> list[Row]:
    """Open-loop results of release 0.2.0 with these latencies in nanoseconds, unless `fields` adds to them."""
    return [{
        "suite": "server", "server": "needletail", "label": "needletail", "test": "get", "n": 1000, "loop": "open", "target_per_s": 2000,
        "rep": rep, "offered": len(latencies), "unanswered": 0, "samples": len(latencies), "requests_per_s": 2000,
        "latency_hdr": histogram(latencies)} | fields for rep, latencies in enumerate(repetitions, 1)]


def steady(nanoseconds: float, **fields: Any) -> list[Row]:
    return rows([[nanoseconds * (1 + rep / 100)] * 1000 for rep in range(5)], **fields)


def noisy(rng: random.Random, nanoseconds: float) -> list[Row]:
    """Ten repetitions that differ by about 4%, each with a long tail."""
    scales = [nanoseconds * rng.lognormvariate(0, 0.04) for _ in range(10)]
    return rows([[scale * rng.lognormvariate(0, 0.5) for _ in range(2000)] for scale in scales])


def test_percentiles_are_of_all_requests(bench: Bench) -> None:
    rng = random.Random(1)
    # Repetitions differ in size and speed, so no average of their percentiles is right.
    repetitions = [[scale * rng.lognormvariate(0, 0.6) for _ in range(count)]
                   for scale, count in ((1e5, 60_000), (1e5, 30_000), (2e5, 9000), (5e6, 2000))]
    truth = sorted(latency for latencies in repetitions for latency in latencies)
    found = bench.results(rows(repetitions))
    for metric, share in (("p50", 0.5), ("p99", 0.99), ("p999", 0.999), ("p9999", 0.9999)):
        assert found["needletail", metric]["value"] == pytest.approx(truth[int(share * len(truth))], rel=0.01)
    assert found["needletail", "p99"]["max"] == pytest.approx(truth[-1], rel=0.01)


def test_a_stall_decides_the_ranking_but_is_not_significant(bench: Bench) -> None:
    stalled = [[1e5] * 1000] * 4 + [[1e5] * 900 + [5e7] * 100]
    lines = rows(stalled, label="stalls") + steady(2e5, label="even")
    text = bench.report(lines, first={"ask": {"rate": 2000, "latency": "p99"}})
    assert re.search(r"No configuration has a significant lead in p99 latency .*: even has 20\d µs", text)
    assert re.search(r"stalls +(49.\d|50(.\d)?) ms +100 µs .* baseline", text) and re.search("even .*  not significant", text)
    assert "median: stalls, 100 µs. Statistically significant." in text


def test_a_percentile_needs_ten_slower_requests_in_total(bench: Bench) -> None:
    assert ("needletail", "p99") in bench.results(rows([[1e5] * 200] * 5))
    few = rows([[1e5] * 199] * 5)
    assert ("needletail", "p99") not in bench.results(few)
    assert "No p99 for 1 load: it needs histograms of 1,000 requests" in bench.report(few, "--percentiles 50,99")


def test_percentiles_never_exceed_the_maximum(bench: Bench) -> None:
    row = bench.results(rows([[100_000] * 1000], max_ns=100_000))["needletail", "p99"]
    assert row["value"] == row["max"] == 100_000


def test_results_without_histograms_show_medians(bench: Bench) -> None:
    lines = [row | {"latency_hdr": None, "p50_us": 100 * row["rep"]} for row in steady(1e5)]
    row = bench.results(lines)["needletail", "p50"]
    assert (row["value"], row["median_of_repetitions"], row["max"]) == (300_000, None, None)
    assert "without histograms" in bench.report(lines)


def test_chosen_percentiles(bench: Bench) -> None:
    lines = rows([[1e5] * 99_000 + [1e6] * 980 + [1e7] * 20])
    assert [metric for _, metric in bench.results(lines, "--percentiles 99.99,75,p99.5")] == ["p75", "p99.5", "p9999"]
    assert "a p99.99 latency of 9.99 ms" in bench.report(lines, first={"ask": {"latency": "p9999"}}).splitlines()[2]


def test_ratios_are_to_the_first_configuration(bench: Bench) -> None:
    lines = steady(2e5, label="first") + steady(1e5, label="second")
    assert re.search(r"vs first.*\n +second .* 0.5× .* faster, sure +linearizable\n +first .* 1× .* baseline", bench.report(lines))


def test_the_floor_is_the_limit_and_never_wins(bench: Bench) -> None:
    floor = steady(1e4, server="floor", label="floor")
    text = bench.report(floor + steady(1e5))
    assert text.splitlines()[2].startswith("needletail has a median latency")
    assert re.search(r"\n +floor .* 0.1× .* limit\n +needletail ", text)
    assert "floor" not in bench.report(floor + steady(1e5, saturated=True)).splitlines()[2]
    assert bench.compare(floor + steady(1e5), steady(2e4, server="floor", label="floor") + steady(2e5)) == 2


def test_picture_has_bars_in_proportion_and_labels_as_text(bench: Bench, tmp_path: Path) -> None:
    picture = tmp_path / "picture.svg"
    assert bench.report(steady(2e5, label="<a & b>") + steady(1e5, label="fast"), f"--svg {picture}") == ""
    panel = ElementTree.parse(picture).find("{*}g")
    assert [text.text for text in panel.findall("{*}text[@class='label']")] == ["fast", "<a & b>"]
    fast, slow = (float(bar.get("width")) for bar in panel.findall("{*}rect"))
    assert slow / fast == pytest.approx(2, rel=0.03)


def test_saturated_replaces_the_rule_for_old_results(bench: Bench) -> None:
    found = bench.results(
        steady(1e5, label="distant", unanswered=100, saturated=False) + steady(1e5, label="old", unanswered=100)
        + steady(1e5, label="saturated", saturated=True))
    assert [label for (label, metric), row in found.items() if metric == "p50" and row["value"]] == ["distant"]


def test_errors_and_client_bound_results_are_marked(bench: Bench) -> None:
    marked = steady(1e5, errors=3, client_bound=True)
    for text in (bench.report(marked), bench.analyze("compare", steady(1e5), marked).stdout):
        assert "client-bound, 15 errors" in text
        assert "raise client-threads" in text.lower()
    assert "5,000 errors" in bench.report(rows([[]] * 5, errors=1000))
    assert not re.search("error|client", bench.report(steady(1e5, errors=0, client_bound=False)))


@pytest.mark.parametrize(("axis", "name"), [
    ({"key_bytes": 64}, "64-byte keys"), ({"limit": 500}, "limit 500"), ({"distribution": "zipfian"}, "zipfian"),
    ({"client_threads": 2}, "2 client threads"), ({"cache": "cold"}, "cold cache"), ({"data": "existing", "value_bytes": None}, "existing data"),
    ({"event_list": "kill-leader@10s"}, "kill-leader@10s")])
def test_load_axes_are_named_in_the_heading_unless_they_vary(bench: Bench, axis: Row, name: str) -> None:
    for lines, places in ((steady(1e5) + steady(1e5, **axis), [False, True]), (steady(1e5, **axis), [True, False])):
        assert [name in part for part in bench.report(lines).split("\n", 1)] == places


def test_every_output_states_the_shared_conditions(bench: Bench) -> None:
    lines = steady(1e5, n=999, data="file", data_file="my.dump", cache="cold", tls=True, members=3, memory=1 << 30)
    runs = [bench.analyze(command, *files, options=f"--format {form}")
            for command, files in (("report", [lines]), ("compare", [lines, lines])) for form in ("text", "markdown", "csv", "json")]
    bench.report(lines, "--out page.html --svg page.svg")
    for text in [run.stdout + run.stderr for run in runs] + [path.read_text() for path in bench.directory.glob("page.*")]:
        assert "999 records, from the file my.dump, 24-byte keys, 256-byte values on average, cold cache, 3 members, TLS, 1 GiB of memory" in text
    assert "! The data file has only 999 records" in runs[0].stdout
    assert "only" not in bench.report(steady(1e5, data="file"))


def test_the_heading_has_what_only_one_kind_of_loop_shares(bench: Bench) -> None:
    text = bench.report(steady(1e5, cache="cold") + steady(1e5, loop="closed", target_per_s=None))
    assert text.splitlines()[0].endswith("; open loop with cold cache")


def test_reading_nothing_from_disk_is_the_best_result(bench: Bench) -> None:
    lines = steady(1e5, label="a", disk_bytes_read_per_op=4096) + steady(1e5, label="b", disk_bytes_read_per_op=0)
    assert bench.results(lines)["b", "disk-reads"]["verdict"] == "less, sure"


@pytest.mark.parametrize(("fields", "warning"), [
    ({"threads": 3}, "more threads than"), ({"p50_ns": 900}, "an earlier read had cached"), ({"server": "lmdb"}, "lmdb MDB_NORDAHEAD")])
def test_warnings_about_engines(bench: Bench, fields: Row, warning: str) -> None:
    lines = steady(1e5, suite="engine", cache="cold", threads=2, p50_ns=1e5, conditions={"timing": "every read"})
    assert warning not in bench.report(lines)
    assert warning in bench.report(lines + [line | fields | {"label": "other"} for line in lines])


def test_a_long_cold_run_beside_a_short_one_may_fill_the_cache(bench: Bench) -> None:
    short, long = (steady(1e5, suite="engine", cache="cold", variant=f"thin {thin}", p50_ns=p50_ns, conditions={"timing": "every read", "thin": thin})
                   for thin, p50_ns in (("250", 1e5), ("1", 900)))
    assert "an earlier read had cached" in bench.report(long)
    assert "an earlier read had cached" not in bench.report(short + long)


def test_sampled_latencies_are_marked(bench: Bench) -> None:
    assert "all samples" in bench.report(steady(1e5, suite="ycsb", engine="lmdb"))
    old = bench.report(steady(1e5, suite="engine", cache="cold"))
    assert "all samples" in old and "sampled max" in old and "omit the first reads" in old
    assert not re.search("sample|omit", bench.report(steady(1e5, suite="engine", cache="cold", conditions={"timing": "every read"})))


@pytest.mark.skipif(not program(), reason="chromium is not installed")
@pytest.mark.parametrize(("rate", "headline", "verdict"), [(1_500_000, "No configuration", "too close to call"), (100_000, "a wins", "slower, sure")])
def test_the_page_has_one_verdict_and_separate_axis_labels(bench: Bench, rate: int, headline: str, verdict: str) -> None:
    closed = {"loop": "closed", "target_per_s": None}
    bench.report(steady(1e5, label="a", ops_per_s=1_500_000, **closed) + steady(1e5, label="b", ops_per_s=rate, **closed), "--out page.html")
    with Browser(program()) as browser:
        browser.open((bench.directory / "page.html").as_uri(), 1280)
        texts = browser.run("['#lead', '.rank .r1 .vd', '#all .r1 .versus:not(.n)'].map(part => document.querySelector(part).textContent)")
        edges = browser.run("[...document.querySelectorAll('.rank .top span')].map(s => s.getBoundingClientRect()).flatMap(r => [r.left, r.right])")
    assert texts[0].startswith(headline) and texts[1:] == [verdict, verdict]
    assert len(edges) >= 4 and edges == sorted(edges)


@pytest.mark.parametrize("command", ["report", "compare"])
def test_labels_stay_text_in_every_format(bench: Bench, command: str) -> None:
    label = '=HYPERLINK("a,b") | <img> *x* `y` [z](w) \\'
    files = [steady(1e5, label=label)] * (2 if command == "compare" else 1)
    text = {name: bench.analyze(command, *files, options=f"--format {name}").stdout for name in ("markdown", "csv", "json")}
    from_json, from_csv = json.loads(text["json"])["results"], list(csv.DictReader(io.StringIO(text["csv"])))
    assert {row["configuration"] for row in from_json} == {label}
    assert {row["configuration"] for row in from_csv} == {"'" + label}
    assert [list(row) for row in from_csv] == [list(row) for row in from_json]
    assert r'| =HYPERLINK("a,b") \| \<img\> \*x\* \`y\` \[z\](w) \\ |' in text["markdown"]


def test_equal_runs_are_rarely_called_different(bench: Bench) -> None:
    rng = random.Random(2)
    outputs = [bench.analyze("compare", noisy(rng, 1e5), noisy(rng, 1e5)) for _ in range(20)]
    assert all("metrics" in done.stdout for done in outputs)
    assert sum(", sure" in done.stdout for done in outputs) <= 1


def test_a_slowdown_of_15_percent_is_found(bench: Bench) -> None:
    rng = random.Random(3)
    assert [bench.compare(noisy(rng, 1e5), noisy(rng, 1.15e5)) for _ in range(10)] == [1] * 10


@pytest.mark.parametrize(("options", "code"), [
    ("", 1), ("--threshold 10%", 1), ("--threshold 25%", 0), ("--alpha 1e-9", 0), ("--metrics rate", 0), ("--metrics p90", 1),
    ("--format json", 1), ("--filter test=put", 0), ("--filter test=put --filter test=get", 1),
    ("--filter test=get --filter tls=no --filter target-per-s=2k", 1), ("--filter tls=true", 2), ("--filter unknown=1", 2)])
def test_compare_options(bench: Bench, options: str, code: int) -> None:
    puts = steady(1e6, test="put")
    assert bench.compare(steady(1e5) + puts, steady(1.15e5) + puts, options) == code


@pytest.mark.parametrize("arguments", [
    "compare --threshold 5", "compare --threshold nan%", "compare --alpha 0", "compare --metrics speed", "compare --filter test",
    "compare --format xml", "report --percentiles 100", "report --percentiles rate", "report --percentiles 50,,99"])
def test_invalid_options_are_named(bench: Bench, arguments: str) -> None:
    command, option, value = arguments.split()
    done = bench.analyze(command, steady(1e5), options=f"{option} {value}")
    assert done.returncode == 64
    assert option in done.stderr.splitlines()[0]


@pytest.mark.parametrize("target", [{"config": "not started by this program; serializable reads"}, {"target": "127.0.0.1:1"}])
def test_a_target_is_a_subject(bench: Bench, target: Row) -> None:
    etcd = {"server": "etcd", "label": "etcd"} | target
    assert bench.compare(steady(1e5, **etcd), steady(3e5, **etcd)) == 1


@pytest.mark.parametrize(("old", "new", "code"), [
    ({}, {}, 1),
    ({"shape": "uuid"}, {"shape": "uuid", "key_bytes": 36}, 1),
    ({"config": "durable puts, 3 members on one disk, the follower is asked; serializable reads"},
     {"members": 3, "endpoint": "follower", "reads": "serializable"}, 1),
    ({"suite": "watch", "n": None}, {"suite": "watch", "n": 1}, 1),
    ({"face": "grpc"}, {"reads": "serializable"}, 1),
    *[({}, axis, 2) for axis in ({"members": 3}, {"tls": True}, {"auth": True}, {"endpoint": "all"}, {"memory": 1 << 30}, {"cache": "cold"})]])
def test_old_results_match_new_ones_with_the_same_axes(bench: Bench, old: Row, new: Row, code: int) -> None:
    assert bench.compare(steady(1e5, **old), steady(2e5, **SCHEMA_3 | new)) == code


@pytest.mark.parametrize("matching", [False, True])
def test_different_consistency_has_no_verdict(bench: Bench, matching: bool) -> None:
    grpc, others = {"server": "needletail-grpc", "label": "grpc"}, steady(1e5) if matching else []
    done = bench.analyze("compare", steady(1e5, **grpc) + others, steady(1e5, **SCHEMA_3 | grpc) + others)
    assert done.returncode == 2
    assert "grpc has serializable reads before and linearizable reads after" in done.stdout + done.stderr


@pytest.mark.parametrize(("flag", "tag"), [("--out", "<html"), ("--svg", "<svg")], ids=["out", "svg"])
def test_report_writes_through_links(bench: Bench, flag: str, tag: str) -> None:
    link, file = bench.directory / "link", bench.directory / "file"
    link.symlink_to("/proc/self/fd/1")
    assert tag in bench.report(steady(1e5), f"{flag} link")
    with file.open("w") as output:
        subprocess.run([bench.program, "report", "run0.jsonl", flag, link], cwd=bench.directory, stdout=output, check=True, timeout=300)
    assert tag in file.read_text() and link.is_symlink()
