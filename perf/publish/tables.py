"""The figures. Columns and rows follow the stored results, so a figure shows every system that was measured."""

import json
import re
from collections.abc import Callable, Iterable
from functools import partial
from statistics import median

from .results import EXAMPLE, EXAMPLE_ARGUMENTS, PEERS, ROOT, Row, Unpublishable
from .results import conditions, distinct, is_saturated, load, percentile, stamp, stored, where

Cell = Callable[[list[Row]], str]
# The titles of columns, in their order. Other labels follow as they are.
SYSTEMS = {
    "backend": "Needletail", "backend-no-huge-pages": "Needletail, `huge-pages=no`", "tight": "Needletail, `slack-percent=0`",
    "needletail": "Needletail, native", "needletail-grpc": "Needletail, gRPC",
    "sleeping": "Needletail", "polling": "Needletail, `--busy-poll 50us`",
    "lmdb": "LMDB", "lmdb-writemap": "LMDB, `MDB_WRITEMAP`", "rocksdb": "RocksDB", "hash": "hash table",
    "etcd": "etcd {}", "redis": "Redis {}", "valkey": "Valkey {}", "floor": "floor",
    **{title: title for title in ("serializable", "linearizable", "plaintext", "TLS", "authentication", "both")},
}
TESTS = {
    "get": "gets", "getfresh": "gets, one transaction each", "zipf": "gets, Zipfian keys", "miss": "gets of missing keys",
    "multiget": "keys in batches of 16", "scan100": "records in scans of 100", "full": "records in a full scan",
    "count": "counts of a tenth of the keys", "load": "random inserts, one sync", "ow1000": "overwrites, no sync",
    "ow1000sync": "overwrites, one sync", "churn": "overwrites, uniform keys", "commit1": "commits of 1 record", "commit100": "commits of 100 records",
    "a": "A: 50% reads, 50% updates", "b": "B: 95% reads, 5% updates", "c": "C: reads", "d": "D: 95% reads of the latest records, 5% inserts",
    "e": "E: 95% scans, 5% inserts", "f": "F: 50% reads, 50% read-modify-writes",
}
CLIENT_BOUND = "† The client was over 90% busy in at least one repetition, so the server may be faster."


def digits(value: float) -> str:
    """Three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:#.3g}"


def scaled(value: float, *units: str) -> str:
    value = float(f"{value:.3g}")
    return scaled(value / 1000, *units[1:]) if value >= 1000 and units[1:] else f"{digits(value)} {units[0]}".strip()


def middle(rows: list[Row], field: str) -> float:
    if any(row.get(field) is None for row in rows):
        raise Unpublishable(rows[0]["file"], f"a measurement lacks {field}")
    return float(median(row[field] for row in rows))


def speed(rows: list[Row]) -> float:
    return middle(rows, "ops_per_s")


def rate(rows: list[Row]) -> str:
    return scaled(speed(rows), "", "k", "M") + " †" * any(row.get("client_bound") for row in rows)


def cpu_time(rows: list[Row], unit: str = "request") -> str:
    return scaled(middle(rows, f"server_cpu_us_per_{unit}"), "µs", "ms")


def cost(rows: list[Row]) -> str:
    return f"{rate(rows)} ({cpu_time(rows)})"


def latency(rows: list[Row], percents: Iterable[int] = (50, 99)) -> str:
    if is_saturated(rows):
        return "saturated"
    return ", ".join(scaled(value, "ns", "µs", "ms", "s") if (value := percentile(rows, percent)) else "–" for percent in percents)


def duration(field: str) -> Cell:
    return lambda rows: scaled(middle(rows, field), "ms", "s")


def size(field: str) -> Cell:
    return lambda rows: f"{digits(middle(rows, field) / 2**20)} MiB"


def ratio(rows: list[Row], baseline: list[Row]) -> str:
    """The ratio of the medians, and the range of the ratios of single repetitions."""
    each = [speed([row]) / speed(other) for row in rows if (other := where(baseline, rep=row["rep"]))]
    return f"{digits(speed(rows) / speed(baseline))}× ({digits(min(each))}–{digits(max(each))})"


def system_title(row: Row) -> str:
    return SYSTEMS.get(row["label"], str(row["label"])).format(row["version"]).strip()


def systems(rows: list[Row]) -> dict[str, str]:
    titles = {row["label"]: system_title(row) for row in rows}
    return {label: titles[label] for label in [*SYSTEMS, *sorted(titles)] if label in titles}


def across(rows: list[Row], group: list[Row], cell: Cell) -> list[str]:
    """A cell for each system of `rows`, from its results in `group`."""
    return [cell(own) if (own := where(group, label=label)) else "–" for label in systems(rows)]


def grouped(rows: list[Row], title: Callable[[Row], str]) -> dict[str, list[Row]]:
    return {name: [row for row in rows if title(row) == name] for name in distinct(map(title, rows))}


def markdown(head: list[str], lines: Iterable[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in [head, ["---"] * len(head), *lines])


def table(rows: list[Row], head: list[str], lines: Iterable[list[str]]) -> str:
    text = markdown(head, lines)
    return "\n\n".join([text, *[CLIENT_BOUND] * ("†" in text), conditions(rows)])


def pivot(rows: list[Row], corner: str, title: Callable[[Row], str], cell: Cell) -> str:
    return table(rows, [corner, *systems(rows).values()], ([name, *across(rows, group, cell)] for name, group in grouped(rows, title).items()))


def test_title(row: Row) -> str:
    return TESTS[row["test"]]


def size_title(row: Row) -> str:
    return f"values of {row['value_bytes']:,} bytes: {test_title(row)}"


def load_title(row: Row) -> str:
    return f"{row['test']}, {row['connections']:,} × {row['depth']}"


def by_load(name: str) -> list[Row]:
    """The order of a file is random."""
    return sorted(load(name), key=lambda row: (row["test"], row["connections"], row["depth"], row.get("limit", 0)))


def engines(name: str, title: Callable[[Row], str] = test_title, cell: Cell = rate, corner: str = "per second") -> str:
    rows = load(name)
    return table(rows, [corner, *systems(rows).values(), "Needletail ÷ LMDB (range)"], (
        [line, *across(rows, group, cell), ratio(where(group, label="backend"), where(group, label="lmdb"))]
        for line, group in grouped(rows, title).items()))


def c_api() -> str:
    rows = load("c-api")
    return table(rows, ["per second", "Swift API", "C API", "C ÷ Swift (range)"], (
        [line, *across(rows, group, rate), ratio(where(group, label="c"), where(group, label="backend"))]
        for line, group in grouped(rows, test_title).items()))


def engine_processes() -> str:
    """A table of rates, and one of the time that a transaction takes."""
    rows = load("engine-processes")
    readers = {"": "thread, unshared", "+processes": "process, idle writer", "+processes+writer": "process, busy writer"}

    def line(test: str, suffix: str) -> list[str]:
        group = where(rows, test=test + suffix)
        return [f"{TESTS[test]}: {readers[suffix]}", *across(rows, group, rate), ratio(where(group, label="backend"), where(group, label="lmdb"))]

    def time(own: list[Row]) -> str:
        nanoseconds, unshared = 1e9 / speed(own), 1e9 / speed(where(rows, test="getsame", label=own[0]["label"]))
        return f"{nanoseconds:.0f} ns" + f" ({nanoseconds - unshared:+.0f})" * ("processes" in own[0])

    busy = [row for row in rows if "commit_rate" in row]
    commits = across(rows, busy, lambda own: digits(min(row["commits_per_s"] for row in own)))
    rates = markdown(["per second", *systems(rows).values(), "Needletail ÷ LMDB (range)"], [
        *(line(test, suffix) for test in ("get", "getfresh") for suffix in readers),
        [f"commits of the busy writer: lowest, of {busy[0]['commit_rate']:,} due", *commits, "–"]])
    return rates + "\n\n" + table(rows, ["a transaction with one cached get", *systems(rows).values()], (
        [name, *across(rows, where(rows, test="getsame" + suffix), time)] for suffix, name in readers.items()))


def churn() -> str:
    return pivot(load("engine-churn"), "records/s (written to disk)", test_title,
                 lambda own: f"{rate(own)} ({scaled(middle(own, 'device_bytes') / 1e6, 'MB', 'GB')})")


def larger_than_memory() -> str:
    return engines("larger-than-memory", test_title, lambda own: f"{rate(own)} ({size('disk_bytes_read')(own)})", "per second (read from disk)")


def servers(name: str) -> str:
    return pivot(by_load(name), "requests/s (CPU time per request)", load_title, cost)


def variants(name: str, column: Callable[[Row], str], detail: str = "") -> str:
    """A row for each server and load, and a column for each variant of the server. `detail` is a format of a row's fields."""
    rows = [row | {"label": column(row), "title": f"{system_title(row | {'label': row['server']})}{detail.format(**row)}: {load_title(row)}"}
            for row in sorted(by_load(name), key=lambda row: (list(SYSTEMS).index(row["server"]), row.get("endpoint") == "follower"))]
    return pivot(rows, "requests/s (CPU time per request)", lambda row: row["title"], cost)


def security(row: Row) -> str:
    return ("both" if row["auth"] else "TLS") if row["tls"] else "authentication" if row["auth"] else "plaintext"


def ranges() -> str:
    return pivot(by_load("grpc"), "p50 (CPU time per request)", lambda row: f"range of {row['limit']:,} keys" if row["test"] == "range" else "count",
                 lambda own: f"{latency(own, [50])} ({cpu_time(own)})")


def open_loops(name: str) -> str:
    rows = sorted(where(load(name), loop="open"), key=lambda row: (row["test"], row["target_per_s"]))
    return pivot(rows, "p50, p99", lambda row: f"{row['target_per_s']:,.0f} {row['test']}s/s", latency)


def read_sweep() -> str:
    rows = sorted(by_load("read-sweep"), key=lambda row: row["value_bytes"])
    return pivot(rows, "server CPU time per get", lambda row: f"{row['value_bytes']:,}-byte values, {row['connections']} × {row['depth']}", cpu_time)


def busy_poll() -> str:
    def title(row: Row) -> str:
        return f"{row['target_per_s']:,.0f} gets/s" if row["loop"] == "open" else load_title(row)

    rows = sorted(load("busy-poll"), key=lambda row: row.get("target_per_s") or 0)
    return pivot(rows, "p50, p99 (CPU time per request)", title, lambda own: f"{latency(own)} ({cpu_time(own)})")


def watch() -> str:
    rows = load("watch")
    groups = grouped(rows, lambda row: f"{row['watchers']:,} on {'one key' if row['test'] == 'one' else 'one key each'}")
    return table(rows, ["watchers", "events/s", "CPU time per put", "CPU time per event"], (
        [name, scaled(middle(own, "events_per_s"), "", "k", "M"), cpu_time(own, "put"), cpu_time(own, "event")]
        for name, own in groups.items()))


def mvcc() -> str:
    lines: dict[str, tuple[str, Cell]] = {
        "range100": ("range of 100 keys: p50, p99", latency), "range10000": ("range of 10,000 keys: p50, p99", latency),
        "limit1": ("range over all keys with `limit 1`: p50, p99", latency), "past": ("get at a past revision: p50, p99", latency),
        "compact": ("p99 of gets during a compaction ÷ before it", lambda own: digits(middle(own, "p99_ratio")) + "×"),
        "restart": ("restart, time to the first response", duration("first_answer_ms")),
        "restartkilled": ("restart after SIGKILL", duration("first_answer_ms")),
    }
    rows = load("mvcc")
    return table(rows, [f"{rows[0]['n']:,} keys", *systems(rows).values()], (
        [title, *across(rows, where(rows, test=test), cell)] for test, (title, cell) in lines.items()))


def footprint() -> str:
    rows, restarts = [row for row in load("server-1m") if row["label"] not in ("needletail", "floor")], load("restart")
    return table(rows + restarts, [f"{rows[0]['n']:,} keys", *systems(rows).values()], [
        ["resident memory, with reclaimable file pages", *across(rows, rows, size("rss_bytes"))],
        ["anonymous memory", *across(rows, rows, size("rss_anonymous_bytes"))],
        ["restart with a cold page cache", *across(rows, restarts, duration("restart_ms"))]])


def headline_engine() -> str:
    rows = [row for row in where(load("engine"), test="get") if row["label"] != "hash"]
    baseline = where(rows, label="lmdb")
    return table(rows, [f"{rows[0]['n']:,} records, one thread", *systems(rows).values()], [
        ["gets/s", *across(rows, rows, rate)],
        ["ratio to LMDB (range)", *across(rows, rows, lambda own: "1" if own == baseline else ratio(own, baseline))]])


def headline_server() -> str:
    rows = sorted((row for row in load("server-1m") if row["label"] != "floor"), key=lambda row: row["connections"])

    def peak(own: list[Row]) -> float:
        return max(map(speed, grouped(own, load_title).values()))

    loads = grouped(rows, lambda row: f"gets/s, {row['connections']} connections × {row['depth']} in flight")
    return table(rows, [f"{rows[0]['n']:,} keys", *systems(rows).values()], [
        *([name, *across(rows, group, rate)] for name, group in loads.items()),
        ["peak throughput ÷ etcd's peak", *across(rows, rows, lambda own: digits(peak(own) / peak(where(rows, label="etcd"))) + "×")]])


def picture(directory: str) -> str:
    return f"![Read latency of each server]({directory}read-path.svg)\n\n{conditions(load('read-path'))}"


def comparison_example() -> str:
    """The terminal report. Its heading is replaced by the conditions, and its warnings repeat the notes of its table."""
    rows, text = load(EXAMPLE), stored(f"{EXAMPLE}.txt").read_text(encoding="utf-8")
    if rows[0]["header"].get("args") != EXAMPLE_ARGUMENTS:
        raise Unpublishable(EXAMPLE, f"the result is not that of `needletail-bench {EXAMPLE_ARGUMENTS}`")
    if not text.endswith(stamp(EXAMPLE)):
        raise Unpublishable(EXAMPLE, f"perf/results/{EXAMPLE}.txt was not generated from the stored result")
    lines = [line.rstrip() for line in text.splitlines()[1:-1] if line and not line.startswith("! ")]
    note = ["`client-bound`: the client was over 90% busy, so the server may be faster.", ""] * ("client-bound" in text)
    return "\n".join(["```text", *lines, "```", "", *note, conditions(rows)])


def peers() -> str:
    """A row of the file is one round: the result of needletail-bench, and that of the system's own client."""
    def line(title: str, own: list[Row]) -> list[str]:
        reference = [row | {"ops_per_s": row["own_client_per_s"]} for row in own]
        return [title, rate(reference), rate(own), ratio(own, reference)]

    rows = load("peers")
    groups = grouped(rows, lambda row: f"{PEERS[row['label']]}, {row['metric']}")
    return table(rows, ["per second", "own client", "needletail-bench", "needletail-bench ÷ own client (range)"],
                 (line(title, own) for title, own in groups.items()))


def transcript(name: str) -> str:
    """The output of a script that writes no JSON lines. The first line of the file has the conditions."""
    first, *lines = stored(f"{name}.txt").read_text(encoding="utf-8").splitlines() or [""]
    if not re.match(r"# Commit [0-9a-f]{7}\. ", first) or "Disturbed" in first:
        raise Unpublishable(name, "an exact commit and an idle machine are required")
    return "\n".join(["```text", *lines, "```", "", f"<sub>`{name}`: {first.removeprefix('# ')}</sub>"])


def thresholds() -> str:
    costs = json.loads((ROOT / "perf/thresholds.json").read_text(encoding="utf-8"))["x86_64"]
    fields = distinct(field for one in costs.values() for field in one)
    return markdown(["request, on x86-64", *fields], (
        [name, *(digits(one[field]) if one[field] else "0" for field in fields)] for name, one in costs.items()))


FIGURES: dict[str, Callable[[], str]] = {
    "headline-engine": headline_engine, "headline-server": headline_server, "headline-picture": partial(picture, "docs/"),
    **{name: partial(engines, name) for name in ("engine", "engine-10m", "engine-writes", "engine-commits", "ycsb")},
    "engine-sizes": partial(engines, "engine-sizes", size_title), "engine-churn": churn, "c-api": c_api, "larger-than-memory": larger_than_memory,
    "engine-processes": engine_processes,
    **{name: partial(servers, name) for name in ("server-1m", "puts", "reactors", "cluster")},
    "tls": partial(variants, "tls", security), "cluster-reads": partial(variants, "cluster-reads", lambda row: row["reads"], ", {endpoint}"),
    **{name: partial(open_loops, name) for name in ("read-path", "cluster-rates")},
    **{name: partial(transcript, name) for name in ("kubernetes", "kube-apiserver", "catch-up", "crowd", "python")},
    "footprint": footprint, "watch": watch, "mvcc": mvcc, "grpc": ranges, "thresholds": thresholds,
    "read-sweep": read_sweep, "busy-poll": busy_poll, "peers": peers, EXAMPLE: comparison_example,
}
