"""The figures. Columns and rows follow the stored results, so a figure shows every system that was measured."""

import json
from collections.abc import Callable, Iterable
from functools import partial
from statistics import median

from .results import RESULTS, ROOT, Row, conditions, distinct, is_saturated, load, percentile, version, where

Cell = Callable[[list[Row]], str]
# The titles of columns, in their order. Other labels follow as they are.
SYSTEMS = {
    "backend": "Needletail", "backend-no-huge-pages": "Needletail, `huge-pages=no`", "tight": "Needletail, `slack-percent=0`",
    "needletail": "Needletail, native", "needletail-grpc": "Needletail, gRPC",
    "needletail serializable": "native, serializable", "needletail linearizable": "native, linearizable",
    "needletail-grpc serializable": "gRPC, serializable", "needletail-grpc linearizable": "gRPC, linearizable",
    "serializable": "Needletail, serializable", "linearizable": "Needletail, linearizable",
    "etcd, serializable": "etcd, serializable", "etcd, linearizable": "etcd, linearizable",
    "lmdb": "LMDB", "lmdb-writemap": "LMDB, `MDB_WRITEMAP`", "rocksdb": "RocksDB", "hash": "hash table",
    "etcd": "etcd {}", "etcd2": "etcd {}", "redis": "Redis {}", "valkey": "Valkey {}", "floor": "floor",
}
TESTS = {
    "get": "gets", "getfresh": "gets, a transaction each", "zipf": "gets of popular keys", "miss": "gets of missing keys",
    "multiget": "keys in batches of 16", "scan100": "records in scans of 100", "full": "records in a full scan",
    "count": "counts of a tenth of the keys", "load": "random inserts, one sync", "ow1000": "overwrites, no sync",
    "ow1000sync": "overwrites, one sync", "churn": "uniform keys", "churnzipf": "popular keys", "churnseq": "sequential keys",
    "commit1": "commits of 1 record", "commit100": "commits of 100 records",
    "a": "A: 50% reads, 50% updates", "b": "B: 95% reads, 5% updates", "c": "C: reads", "d": "D: 95% reads of the newest, 5% inserts",
    "e": "E: 95% scans, 5% inserts", "f": "F: 50% reads, 50% read-modify-writes",
}
# The rows of perf/grpc.py: title and unit. The README shows the first three.
FOOTPRINT = {
    "restart to first answer, ms": ("restart until the first response", "ms"),
    "memory after load, MiB": ("resident memory, with reclaimable file pages", "MiB"),
    "of it beyond the page cache, MiB": ("anonymous memory", "MiB"),
    "the same after SIGKILL, ms": ("restart after SIGKILL", "ms"),
    "load, keys/s": ("loading", "keys/s"), "load, µs CPU per key": ("loading: CPU time per key", "µs"),
    **{f"{test}: µs {field}": (f"{test}: {title}", "µs") for test in ("range of 10,000 keys", "limit 1 of all", "count of all")
       for field, title in (("in all", "latency"), ("CPU", "CPU time"))},
    "1,000 watchers: ms until all know": ("1,000 watchers: delivery to all", "ms"),
    "1,000 watchers: µs CPU per event": ("1,000 watchers: CPU time per event", "µs"),
}
NOTES = {
    "†": "† The client was over 90% busy in at least one repetition, so the server may be faster.",
    "‡": "‡ The median of the repetitions' percentiles: these results have no histograms.",
}


def digits(value: float) -> str:
    """Three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:#.3g}"


def scaled(value: float, *units: str) -> str:
    value = float(f"{value:.3g}")
    return scaled(value / 1000, *units[1:]) if value >= 1000 and units[1:] else f"{digits(value)} {units[0]}".strip()


def middle(rows: list[Row], *fields: str) -> float:
    """The median of the first of these fields that a row has."""
    return float(median(next(row[field] for field in fields if field in row) for row in rows))


def speed(rows: list[Row]) -> float:
    return middle(rows, "ops_per_s", "requests_per_s")


def rate(rows: list[Row]) -> str:
    bound = any(row.get("client_bound", row.get("client_cpu", 0) > 0.9) for row in rows if "server" in row)
    return scaled(speed(rows), "", "k", "M") + " †" * bound


def cost(rows: list[Row]) -> str:
    return f"{rate(rows)} ({digits(middle(rows, 'server_cpu_us_per_request'))} µs)"


def latency(rows: list[Row]) -> str:
    if is_saturated(rows):
        return "saturated"
    if not all(row.get("latency_hdr") for row in rows):
        return ", ".join(scaled(middle(rows, field), "µs", "ms") for field in ("p50_us", "p99_us")) + " ‡"
    return ", ".join(scaled(value, "ns", "µs", "ms", "s") if (value := percentile(rows, percent)) else "–" for percent in (50, 99))


def ratio(rows: list[Row], baseline: list[Row]) -> str:
    """The ratio of the medians, and the range of the ratios of single repetitions."""
    each = [speed([row]) / speed(other) for row in rows if (other := where(baseline, rep=row["rep"]))]
    return f"{digits(speed(rows) / speed(baseline))}× ({digits(min(each))}–{digits(max(each))})"


def systems(rows: list[Row]) -> dict[str, str]:
    titles = {row["label"]: SYSTEMS.get(row["label"], str(row["label"])).format(version(row)).strip() for row in rows}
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
    return "\n\n".join([text, *(note for mark, note in NOTES.items() if mark in text), conditions(rows)])


def pivot(rows: list[Row], corner: str, title: Callable[[Row], str], cell: Cell) -> str:
    return table(rows, [corner, *systems(rows).values()], ([name, *across(rows, group, cell)] for name, group in grouped(rows, title).items()))


def test_title(row: Row) -> str:
    return TESTS[row["test"]]


def shape_title(row: Row) -> str:
    return f"{row['n']:,} `{row['shape']}`: {test_title(row)}"


def load_title(row: Row) -> str:
    return f"{row['test']}, {row['connections']:,} × {row['depth']}"


def engines(name: str, title: Callable[[Row], str] = test_title) -> str:
    rows = load(name)
    baseline = "lmdb" if where(rows, label="lmdb") else "lmdb-writemap"
    return table(rows, ["per second", *systems(rows).values(), f"Needletail ÷ {SYSTEMS[baseline]} (range)"], (
        [line, *across(rows, group, rate), ratio(where(group, label="backend"), where(group, label=baseline))]
        for line, group in grouped(rows, title).items()))


def churn(name: str) -> str:
    rows = load(name)

    def cell(own: list[Row]) -> str:
        # MDB_WRITEMAP dirties whole folios. Its bytes alone would misrepresent LMDB.
        if own[0]["label"] == "lmdb-writemap" and not where(rows, label="lmdb"):
            return rate(own)
        return f"{rate(own)} ({scaled(middle(own, 'device_bytes') / 1e6, 'MB', 'GB')})"

    return pivot(rows, "records/s (written to disk)", shape_title, cell)


def larger_than_memory() -> str:
    # With kernel read-ahead, LMDB reads mostly pages that it does not need.
    rows = [row for row in load("larger-than-memory") if row["engine"] != "lmdb" or "MDB_NORDAHEAD" in row.get("flags", "")]
    return pivot(rows, "per second (read from disk)", test_title, lambda own: f"{rate(own)} ({digits(middle(own, 'disk_bytes_read') / 2**20)} MiB)")


def servers(*names: str) -> str:
    return pivot(sorted(load(*names), key=lambda row: (row["test"], row["connections"], row["depth"])), "requests/s (CPU time each)", load_title, cost)


def open_loops(name: str) -> str:
    rows = sorted(where(load(name), loop="open"), key=lambda row: (row["test"], row["target_per_s"]))
    return pivot(rows, "p50, p99", lambda row: f"{row['target_per_s']:,.0f} {row['test']}s/s", latency)


def watch() -> str:
    rows = load("watch")
    groups = grouped(rows, lambda row: f"{row['watchers']:,} on {'one key' if row['test'] == 'one' else 'a key each'}")
    return table(rows, ["watchers", "events/s", "CPU time per put", "per event"], (
        [name, scaled(middle(own, "events_per_s"), "", "k", "M"),
         *(scaled(middle(own, f"server_cpu_us_per_{unit}"), "µs", "ms") for unit in ("put", "event"))] for name, own in groups.items()))


def mvcc() -> str:
    def restart(own: list[Row]) -> str:
        return scaled(middle(own, "first_answer_ms"), "ms", "s")

    lines: dict[str, tuple[str, Cell]] = {
        "range100": ("range of 100 keys: p50, p99", latency), "range10000": ("range of 10,000 keys: p50, p99", latency),
        "limit1": ("`limit 1` of all keys, with their count: p50, p99", latency), "past": ("get at a past revision: p50, p99", latency),
        "compact": ("p99 of gets during a compaction ÷ before it", lambda own: digits(middle(own, "p99_ratio")) + "×"),
        "restart": ("restart until the first response", restart), "restartkilled": ("restart after SIGKILL", restart),
        "memory": ("resident memory, anonymous memory", lambda own: ", ".join(
            f"{digits(middle(own, field) / 2**20)} MiB" for field in ("rss_bytes", "rss_anonymous_bytes"))),
    }
    rows = load("mvcc", "mvcc-10m") + [row for row in load("mvcc-ranges") if row["test"] in ("range100", "range10000", "memory")]
    sizes = sorted({row["n"] for row in rows})
    return table(rows, ["", *(f"{n:,} records" for n in sizes)], (
        [title, *(cell(own) if (own := where(rows, test=test, n=n)) else "–" for n in sizes)] for test, (title, cell) in lines.items()))


def footprint(count: int | None = None) -> str:
    rows = [row | {"label": row["label"].replace("needletail", "needletail-grpc")}
            for test in list(FOOTPRINT)[:count] for row in where(load("grpc"), test=test)]
    return pivot(rows, f"{rows[0]['header']['config']['keys']:,} keys", lambda row: FOOTPRINT[row["test"]][0],
                 lambda own: f"{own[0]['value']:,.{int(own[0]['value'] < 100)}f} {FOOTPRINT[own[0]['test']][1]}")


def headline_engine() -> str:
    rows = [row for row in where(load("engine"), test="get") if row["label"] != "hash"]
    baseline = where(rows, label="lmdb")
    return table(rows, [f"{rows[0]['n']:,} records, one thread", *systems(rows).values()], [
        ["gets/s", *across(rows, rows, rate)],
        ["÷ LMDB (range)", *across(rows, rows, lambda own: "1" if own == baseline else ratio(own, baseline))]])


def headline_server() -> str:
    rows = sorted((row for row in load("server-1m") if row["label"] != "floor"), key=lambda row: row["connections"])

    def peak(own: list[Row]) -> float:
        return max(map(speed, grouped(own, load_title).values()))

    loads = grouped(rows, lambda row: f"gets/s, {row['connections']} connections × {row['depth']} in flight")
    return table(rows, [f"{rows[0]['n']:,} keys", *systems(rows).values()], [
        *([name, *across(rows, group, rate)] for name, group in loads.items()),
        ["best load ÷ etcd's best load", *across(rows, rows, lambda own: digits(peak(own) / peak(where(rows, label="etcd"))) + "×")]])


def picture(directory: str) -> str:
    return f"![Read latency of each server]({directory}read-path.svg)\n\n{conditions(load('read-path'))}"


def transcript(name: str) -> str:
    """The output of a script that writes no JSON lines. The first line of the file has the conditions."""
    first, *lines = (RESULTS / f"{name}.txt").read_text(encoding="utf-8").splitlines()
    return "\n".join(["```text", *lines, "```", "", f"<sub>`{name}`: {first.removeprefix('# ')}</sub>"])


def thresholds() -> str:
    costs = json.loads((ROOT / "perf/thresholds.json").read_text(encoding="utf-8"))["x86_64"]
    fields = distinct(field for one in costs.values() for field in one)
    return markdown(["request, on x86-64", *fields], (
        [name, *(digits(one[field]) if one[field] else "0" for field in fields)] for name, one in costs.items()))


FIGURES: dict[str, Callable[[], str]] = {
    "headline-engine": headline_engine, "headline-server": headline_server, "headline-footprint": partial(footprint, 3),
    "headline-picture": partial(picture, "docs/"),
    **{name: partial(engines, name) for name in ("engine", "engine-10m", "engine-writes", "engine-commits", "ycsb")},
    "engine-shapes": partial(engines, "engine-shapes", shape_title),
    **{name: partial(churn, name) for name in ("engine-churn", "engine-churn-shapes")},
    **{name: partial(servers, name) for name in ("server-1m", "puts", "reads", "reactors", "cluster", "cluster-leader", "cluster-follower")},
    **{name: partial(open_loops, name) for name in ("read-path", "cluster-rates")},
    **{name: partial(transcript, name) for name in ("tls", "kubernetes", "catch-up", "crowd", "peers")},
    "larger-than-memory": larger_than_memory, "watch": watch, "mvcc": mvcc, "grpc": footprint, "thresholds": thresholds,
}
