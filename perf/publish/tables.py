"""The figures. Columns and rows follow the stored results, so a figure shows every system that was measured."""

import json
from collections.abc import Callable, Iterable
from fractions import Fraction
from functools import partial
from statistics import median

from .results import PICTURED, ROOT, Row, Unpublishable, conditions, distinct, is_peer, is_saturated, load, origin, percentile, where

Cell = Callable[[list[Row]], str]
# The titles of columns, in their order. Other labels follow as they are.
SYSTEMS = {
    "backend": "Needletail", "compressed": "Needletail, compressed", "small-pages": "Needletail without huge pages",
    "needletail": "Needletail, native", "needletail-grpc": "Needletail, gRPC",
    "lmdb": "LMDB", "lmdb-nordahead": "LMDB without read-ahead",
    "py-lmdb": "py-lmdb", "rocksdb": "RocksDB", "rocksdb-zstd": "RocksDB, zstd", "etcd": "etcd {}", "valkey": "Valkey {}", "floor": "No work",
}
OUR_ENGINES = ["backend", "compressed"]
PICTURED_SERVERS = {
    "etcd": "etcd, gRPC", "valkey": "Valkey", "needletail gRPC": "Needletail, gRPC", "needletail TCP": "Needletail, native protocol",
    "needletail Unix socket": "Needletail, native, Unix socket", "needletail local": "Needletail, local read",
}
# The titles of an engine's tests. Other names appear as they are.
TESTS = {
    "get": "gets", "getfresh": "gets, one transaction each", "multiget": "keys in batches of 16", "scan100": "records in scans of 100",
    "multiget256": "keys in batches of 256", "scan10k": "records in scans of 10,000", "full": "records in a full scan",
    "load": "random inserts, one sync", "churn": "overwrites with concurrent syncs",
    "commit1": "durable commits of 1 record", "miss": "gets of missing keys", "getfirst": "first gets",
    "getseq": "first gets in key order", "seek": "seeks", "queue": "records through a queue",
}
CLIENT_BOUND = "† The client was over 90% busy in at least one repetition, so the server may be faster. Compare CPU times."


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


def is_client_bound(rows: list[Row]) -> bool:
    return any(row.get("client_bound") for row in rows)


def rate(rows: list[Row]) -> str:
    return scaled(speed(rows), "", "k", "M") + " †" * is_client_bound(rows)


def cpu_time(rows: list[Row]) -> str:
    return scaled(middle(rows, "server_cpu_us_per_request"), "µs", "ms")


def cost(rows: list[Row]) -> str:
    return f"{rate(rows)} ({cpu_time(rows)})"


def latency(rows: list[Row], percents: Iterable[int] = (50, 99)) -> str:
    if is_saturated(rows):
        return "saturated"
    return ", ".join(scaled(value, "ns", "µs", "ms", "s") if (value := percentile(rows, percent)) else "–" for percent in percents)


def size(field: str) -> Cell:
    return lambda rows: f"{digits(middle(rows, field) / 2**20)} MiB"


def merit(rows: list[Row], by_cpu_time: bool) -> float:
    return 1 / middle(rows, "server_cpu_us_per_request") if by_cpu_time else speed(rows)


def lead(rows: list[Row], baseline: list[Row]) -> float:
    """The ratio of the medians. If the client limited a rate, the CPU times are compared instead."""
    by_cpu_time = is_client_bound(rows + baseline)
    return merit(rows, by_cpu_time) / merit(baseline, by_cpu_time)


def ratio(rows: list[Row], baseline: list[Row]) -> str:
    """The lead, and the range of the leads in single repetitions."""
    by_cpu_time = is_client_bound(rows + baseline)
    each = [merit([row], by_cpu_time) / merit(other, by_cpu_time) for row in rows if (other := where(baseline, rep=row["rep"]))]
    return f"{digits(lead(rows, baseline))}× ({digits(min(each))}–{digits(max(each))})" + " per CPU second" * by_cpu_time


def fastest_peer(rows: list[Row]) -> list[Row]:
    """The results of the fastest configuration of any comparison system."""
    peers = [row for row in rows if is_peer(row)]
    if not peers:
        raise Unpublishable(rows[0]["file"], f"no comparison system has run the test {rows[0]['test']}")
    return max(grouped(peers, lambda row: str(row["label"])).values(), key=lambda own: merit(own, is_client_bound(peers)))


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
    return TESTS.get(row["test"], str(row["test"]))


def load_title(row: Row) -> str:
    return f"{row['test']}, {row['connections']:,} × {row['depth']}"


def by_load(name: str) -> list[Row]:
    """The order of a file is random."""
    return sorted(load(name), key=lambda row: (row["test"], row["connections"], row["depth"], row.get("limit", 0)))


def engine_rate(rows: list[Row]) -> str:
    written = f" ({scaled(middle(rows, 'device_bytes') / 1e6, 'MB', 'GB')} written)" if rows[0]["test"] == "churn" else ""
    return rate(rows) + written


def thin(row: Row) -> int:
    return int(row.get("conditions", {}).get("thin", 1))


def case_title(rows: list[Row], row: Row) -> str:
    """The test, and what distinguishes the row from the others of that test."""
    others = where(rows, test=row["test"])
    words = [test_title(row)]
    if lengths := {thin(other) for other in others} - {thin(row)}:
        words.append("short run" if thin(row) > max(lengths) else "long run")
    if share := row.get("memory_share"):
        words.append(f"memory for {'all' if share == 1 else Fraction(share).limit_denominator(100)}")
    if "per_key" in row:
        words.append(f"{row['per_key']:,} values per key")
    if any(other.get("shape") != row.get("shape") for other in others):
        words.append(f"`{row['shape']}`")
    return ", ".join(words)


def by_case(rows: list[Row]) -> dict[str, list[Row]]:
    """An engine's results, with the short runs first."""
    return grouped(sorted(rows, key=thin, reverse=True), partial(case_title, rows))


def engines(name: str) -> str:
    rows = load(name)
    return table(rows, [f"{rows[0]['n']:,} records, per second", *systems(rows).values(), "Needletail ÷ the fastest other (range)"], (
        [line, *across(rows, group, engine_rate), ratio(where(group, label="backend"), fastest_peer(group))] for line, group in by_case(rows).items()))


def throughput_title(rows: list[Row]) -> str:
    return f"{rows[0]['n']:,} keys, requests/s (CPU time per request)"


def servers(name: str) -> str:
    rows = by_load(name)
    return pivot(rows, throughput_title(rows), load_title, cost)


def large_values() -> str:
    rows = sorted(load("large-values"), key=lambda row: row["value_bytes"])
    return pivot(rows, throughput_title(rows), lambda row: f"{load_title(row)}, values of {row['value_bytes'] / 1024:,.0f} KiB", cost)


def memory() -> str:
    rows = [row for row in load("gets") if row["label"] not in ("needletail", "floor")]
    return table(rows, [f"{rows[0]['n']:,} keys", *systems(rows).values()], [
        ["resident memory, with reclaimable file pages", *across(rows, rows, size("rss_bytes"))],
        ["anonymous memory", *across(rows, rows, size("rss_anonymous_bytes"))]])


def ranges() -> str:
    rows = by_load("ranges")
    return pivot(rows, f"{rows[0]['n']:,} keys, p50 (CPU time per request)",
                 lambda row: f"range of {row['limit']:,} keys" if row["test"] == "range" else "count", lambda own: f"{latency(own, [50])} ({cpu_time(own)})")


def background(rows: list[Row]) -> list[Row]:
    return [one | {"saturated": one["missed_rate"]} for row in rows for one in where(row["by_operation"], beside=True)]


def disk_per_write(rows: list[Row]) -> str:
    return f"{digits(middle(rows, 'disk_bytes_per_write') / 1024)} KiB"


def mixed() -> str:
    rows = load("mixed")
    return table(rows, [f"{rows[0]['n']:,} keys", *systems(rows).values()], [
        [f"{rows[0]['target_per_s']:,.0f} gets/s: p50, p99", *across(rows, rows, latency)],
        [f"{background(rows)[0]['target_per_s']:,.0f} puts/s: p50, p99", *across(rows, rows, lambda own: latency(background(own)))],
        ["written to disk per put", *across(rows, rows, disk_per_write)]])


def kubernetes_writes() -> str:
    rows = by_load("kubernetes-writes")
    steady = where(rows, loop="open")
    title = f"{steady[0]['target_per_s']:,.0f} puts/s"
    return table(rows, [f"{rows[0]['n']:,} keys", *systems(rows).values()], [
        *([f"{name}: puts/s (CPU time per put)", *across(rows, group, cost)] for name, group in grouped(where(rows, loop="closed"), load_title).items()),
        [f"{title}: p50, p99", *across(rows, steady, latency)],
        [f"{title}: written to disk per put", *across(rows, steady, disk_per_write)]])


def cold_ranges() -> str:
    def disk_per_range(own: list[Row]) -> str:
        return f"{digits(sum(row['disk_bytes_read'] for row in own) / sum(one['requests'] for one in background(own)) / 2**20)} MiB"

    rows = load("cold-ranges")
    beside = [row for row in rows if any(one["target_per_s"] for one in background([row]))]
    alone, ranges = [row for row in rows if row not in beside], background(beside)[0]
    return table(rows, [f"{rows[0]['n']:,} keys, p50, p99", *systems(rows).values()], [
        [f"{rows[0]['target_per_s']:,.0f} cached gets/s alone", *across(rows, alone, latency)],
        [f"the same beside {ranges['target_per_s']:,.0f} cold ranges/s of {ranges['limit']:,} keys", *across(rows, beside, latency)],
        ["those ranges, p50", *across(rows, beside, lambda own: latency(background(own), [50]))],
        ["read from disk per range", *across(rows, beside, disk_per_range)]])


def replica() -> str:
    """etcd alone appears only in ratios, because other figures have its rate and its CPU time."""
    def line(title: str, group: list[Row]) -> list[str]:
        behind, alone = where(group, replicas=1), [row for row in group if not row.get("replicas")]
        share = middle(behind, "upstream_cpu_us_per_request") / middle(alone, "server_cpu_us_per_request")
        return [title, cost(behind), ratio(behind, alone), f"{digits(100 * share)}%" if share >= 0.001 else "below 0.1%"]

    measured = by_load("replica")
    rows = sorted(where(measured, server="etcd"), key=lambda row: row["reads"])
    head = [f"{rows[0]['n']:,} keys", "gets/s through the replica (CPU time per get)", "÷ etcd alone (range)", "etcd's CPU time per get ÷ etcd alone"]
    return table(rows, head, [
        *(line(title, group) for title, group in grouped(rows, lambda row: f"{row['reads']} {load_title(row)}").items()),
        *([f"{SYSTEMS['floor']}: {title}", cost(group), "–", "–"] for title, group in grouped(where(measured, label="floor"), load_title).items())])


def shapes(name: str, *tests: str) -> str:
    def cell(own: list[Row]) -> str:
        peer = fastest_peer(own)
        huge, small = (digits(lead(where(own, label=label), peer)) for label in ("backend", "small-pages"))
        return f"{huge}× ({small}×) {system_title(peer[0])}"

    rows = load(name)
    return table(rows, [f"{rows[0]['n']:,} records, Needletail ÷ the fastest other", *tests], (
        [shape, *(cell(where(group, test=test)) for test in tests)] for shape, group in grouped(rows, lambda row: f"`{row['shape']}`").items()))


def real_records() -> list[Row]:
    """Unlike the matrices of perf/published, the built-in one calls LMDB without read-ahead `lmdb`."""
    return [row | {"label": "lmdb-nordahead"} if row["label"] == "lmdb" else row for row in load("real-data")]


def real_data() -> str:
    def size_per_byte(own: list[Row]) -> float:
        return middle(own, "used_bytes") / middle(own, "data_bytes")

    rows = real_records()
    loads, reads = where(rows, test="load"), [row for row in rows if row["test"] != "load"]
    sizes = {label: size_per_byte(where(loads, label=label)) for label in systems(rows)}
    smallest = min(size for label, size in sizes.items() if label not in OUR_ENGINES)
    cases = {TESTS["load"]: loads} | by_case(sorted(reads, key=lambda row: (row["test"], -row["memory_share"])))
    head = [f"{rows[0]['n']:,} records of {scaled(middle(loads, 'data_bytes') / 1e6, 'MB', 'GB')}, per second", *systems(rows).values(),
            *(f"{SYSTEMS[label]} ÷ the best other (range)" for label in OUR_ENGINES)]
    return table(rows, head, [
        ["size: bytes in use per byte of data", *map(digits, sizes.values()), *(f"{digits(sizes[label] / smallest)}× the size" for label in OUR_ENGINES)],
        *([line, *across(rows, group, rate), *(ratio(where(group, label=label), fastest_peer(group)) for label in OUR_ENGINES)]
          for line, group in cases.items())])


def duplicates() -> str:
    def cell(rows: list[Row], field: str = "ops_per_s") -> str:
        return f"{digits(middle(where(rows, label='backend'), field) / middle(where(rows, label='py-lmdb'), field))}×"

    rows = load("duplicates-python")
    columns = grouped(rows, lambda row: f"{row['per_key']:,} per key")
    return table(rows, [f"{rows[0]['n']:,} values, Needletail ÷ py-lmdb", *columns], [
        *([f"{test}, per second", *(cell(where(own, test=test)) for own in columns.values())] for test in grouped(rows, lambda row: str(row["test"]))),
        ["size of the file", *(cell(own, "file_bytes") for own in columns.values())]])


def get_latency() -> str:
    rows = where(load(PICTURED), test="get")
    return table(rows, ["one client's gets", "p50, p99"], (
        [title, latency(own)] for label, title in (PICTURED_SERVERS | {"floor": SYSTEMS["floor"]}).items() if (own := where(rows, label=label))))


def by_mode(rows: list[Row]) -> dict[str, list[Row]]:
    """Groups a cluster's results by their system and read mode, in the order of the matrix."""
    def title(row: Row) -> str:
        system = f"etcd {row['version']}" if row["server"] == "etcd" else "Needletail"
        return ", ".join(distinct([system, row["flags"] and f"`{row['flags']}`", "serializable" * (row["reads"] == "serializable")]))

    return grouped(sorted(rows, key=lambda row: row["header"]["labels"].index(row["label"])), title)


def by_put_rate(rows: list[Row]) -> list[list[Row]]:
    """The results beside rare puts, and then those beside frequent ones."""
    def put_rate(row: Row) -> str:
        return str(background([row])[0]["target_per_s"])

    return list(grouped(sorted(rows, key=lambda row: float(put_rate(row))), put_rate).values())


def round_trips(rows: list[Row], percent: int, rtt_ns: int) -> str:
    if is_saturated(rows):
        return "saturated"
    return f"{value / rtt_ns:.2f}" if (value := percentile(rows, percent)) else "–"


def network() -> str:
    """Members at equal distances. A cell has the result of three members, and that of five in parentheses."""
    def cell(own: list[Row], percent: int, load_of: Callable[[list[Row]], list[Row]] = list) -> str:
        three, five = (round_trips(load_of(where(own, members=members)), percent, rows[0]["rtt_ns"]) for members in (3, 5))
        return f"{three} ({five})"

    def line(endpoint: str, title: str, own: list[Row]) -> list[str]:
        rare, frequent = by_put_rate(own)
        return [title, endpoint, cell(rare, 50), cell(rare, 99), cell(frequent, 50), cell(frequent, 50, background)]

    rows = where(load("network"), sites=None)
    rare, frequent = (f"{background(own)[0]['target_per_s']:,.0f} puts/s" for own in by_put_rate(rows))
    head = [f"round trips of {rows[0]['rtt_ns'] / 1e6:g} ms", "gets at the", f"get p50, {rare}", f"get p99, {rare}", f"get p50, {frequent}",
            f"put p50, {frequent}"]
    return table(rows, head, (
        line(endpoint, title, own) for endpoint in ("leader", "follower") for title, own in by_mode(where(rows, endpoint=endpoint)).items()))


def distant_member() -> str:
    rows = by_put_rate([row for row in load("network") if row.get("sites")])[0]
    head = [f"beside {background(rows)[0]['target_per_s']:,.0f} puts/s", "get at the distant member: p50, p99", "put at the leader: p50"]
    return table(rows, head, ([title, latency(own), latency(background(own), [50])] for title, own in by_mode(rows).items()))


def thresholds() -> str:
    costs = json.loads((ROOT / "perf/thresholds.json").read_text(encoding="utf-8"))["x86_64"]
    fields = distinct(field for one in costs.values() for field in one)
    return markdown(["request, on x86-64", *fields], (
        [name, *(digits(one[field]) if one[field] else "0" for field in fields)] for name, one in costs.items()))


TABLES: dict[str, Callable[[], str]] = {
    "latency": get_latency, "machine": lambda: origin(load(PICTURED)[0]["header"]), "network": network, "distant-member": distant_member,
    **{name: partial(servers, name) for name in ("gets", "puts", "cluster", "cluster-puts")},
    "memory": memory, "large-values": large_values, "ranges": ranges, "mixed": mixed, "replica": replica,
    "kubernetes-writes": kubernetes_writes, "cold-ranges": cold_ranges,
    "shapes": partial(shapes, "shapes", "get", "seek", "scan100", "load", "queue"), "first": partial(shapes, "first", "getfirst", "getseq"),
    **{name: partial(engines, name) for name in ("engine", "engine-writes", "uncached", "larger-than-memory", "python")},
    "duplicates": duplicates, "real-data": real_data, "thresholds": thresholds,
}
