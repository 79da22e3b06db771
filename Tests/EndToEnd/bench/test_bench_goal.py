"""`--within` with fixed rates is a latency goal, which each configuration meets or misses."""

import json
import re

import pytest
from bench.benchrun import Bench, Row
from bench.test_bench_latency_report import Page, browser, page, result  # noqa: F401
from bench.test_bench_matrix import matrix, measure

FAST, SLOW = 0.5e6, 5e6


def judged(label: str, rep: int, slow: int = 0, count: int = 1000, **fields: object) -> Row:
    return result(label, rep, [FAST] * (count - slow) + [SLOW] * slow, goal="p99=1ms", target_per_s=100) | fields


def verdicts(text: str) -> list[str]:
    """The rows of the tables of goals, from the verdict on."""
    return re.findall(r"(?m)^  .*?  ((?:met|missed|no verdict)\b(?!:).*)$", text[text.index(", goal: "):])


@pytest.mark.parametrize(("limit", "verdict"), [("10s", "met"), ("1us", "missed")])
def test_flags_give_a_verdict_for_each_configuration_and_rate(bench: Bench, limit: str, verdict: str) -> None:
    run = bench.server(f"--servers needletail,needletail-grpc --loads 2x64 --rates 200,300 --seconds 0.3 --within p50={limit}")
    assert run.values("target_per_s", "goal") == [(200, f"p50={limit}")] * 2 + [(300, f"p50={limit}")] * 2
    assert not any("within" in row for row in run.rows)
    # A busy machine can saturate the server.
    assert [found.split()[0] for found in verdicts(run.text)] == [verdict] * 4 or any(row["saturated"] for row in run.rows)


def test_a_matrix_judges_its_fixed_rates(bench: Bench) -> None:
    run = measure(bench, matrix(load="loop: open, rates: 200, seconds: 0.3", top="test: get\nask: {latency: p50, within: 1us}"))
    assert "200 reads/s, goal: p50 within 1 µs" in run.text and verdicts(run.text)[0].startswith("missed")


@pytest.mark.parametrize(("repetitions", "verdict"), [
    ([{"slow": 5}] * 3, "met"),
    ([{"slow": 20}] * 3, "missed"),
    ([{"slow": 20}, {}, {}], "met +above the limit in 1 of 3 repetitions"),
    ([{"slow": 100}, {}, {}], "missed"),
    ([{"saturated": True}] * 3, "missed +saturated"),
    ([{"saturated": True, "depth_bound": True}] * 3, "no verdict +depth-bound"),
    ([{"errors": 1}, {}, {}], "missed +1 error"),
    ([{"count": 100}] * 3, "no verdict +needs 1,000 requests in total"),
    ([{"count": 100, "slow": 3}] * 3, "no verdict .*"),
    ([{"count": 100, "slow": 4}] * 3, "missed +ten or more requests took longer"),
])
def test_verdict_covers_the_requests_of_all_repetitions(bench: Bench, repetitions: list[Row], verdict: str) -> None:
    (found,) = verdicts(bench.report([judged("one", rep, **fields) for rep, fields in enumerate(repetitions, 1)]))
    assert re.fullmatch(verdict, found)


TWO = [row for rep in (1, 2, 3) for row in (judged("quick", rep), judged("<i>slow", rep, slow=50))]


@pytest.mark.parametrize("options", ["", "--percentiles 50"])
def test_json_has_a_row_for_each_verdict(bench: Bench, options: str) -> None:
    rows = json.loads(bench.report([*TWO, judged("few", 1, count=100)], f"--format json {options}"))["results"]
    assert len({tuple(row) for row in rows}) == 1
    assert [(row["configuration"], row["verdict"]) for row in rows if row["metric"] == "goal"] == [
        ("quick", "met"), ("<i>slow", "missed"), ("few", "no verdict")]


def test_page_has_the_verdicts(page: Page) -> None:  # noqa: F811
    page.open(TWO)
    assert page.texts("#goal .name") == ["quick", "<i>slow"] and page.texts("#goal td:last-child") == ["met", "missed"]
