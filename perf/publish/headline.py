"""The README's table: one line for each use, beside the system that its users know."""

from .results import Row, load, where
from .tables import FROM_DISK, by_horizon, by_load, by_mode, by_put_rate, cpu_time, fastest, grouped, is_client_bound, latency, markdown, rate, speed

# Needletail's results, and those of the comparison system.
Pair = tuple[list[Row], list[Row]]


def worst(pairs: dict[str, Pair]) -> tuple[str, Pair]:
    return min(pairs.items(), key=lambda item: speed(item[1][0]) / speed(item[1][1]))


def engine_line(use: str, quantity: str, pair: Pair) -> list[str]:
    return [use, quantity, rate(pair[0]), f"LMDB: {rate(pair[1])}"]


def embedded() -> list[str]:
    """The shape and the page size with the smallest lead."""
    shapes = grouped(where(load("shapes"), test="get"), lambda row: str(row["shape"]))
    _, pair = worst({f"{shape} {label}": (where(rows, label=label), where(rows, label="lmdb"))
                     for shape, rows in shapes.items() for label in ("backend", "small-pages")})
    return engine_line(f"Embedded get, worst of {len(shapes)} kinds of keys", "gets/s", pair)


def served() -> list[str]:
    rows = by_load("gets")
    busiest = where(rows, connections=rows[-1]["connections"], depth=rows[-1]["depth"])
    ours, etcd = (where(busiest, label=label) for label in ("needletail-grpc", "etcd"))
    quantity, cell = ("CPU time", cpu_time) if is_client_bound(ours + etcd) else ("gets/s", rate)
    return ["Served get, on one CPU", quantity, cell(ours), f"etcd {etcd[0]['version']}: {cell(etcd)}"]


def at_a_follower() -> list[str]:
    rows = by_put_rate(where(load("network"), sites=None, members=3, endpoint="follower", reads="linearizable"))[0]
    modes = {title: latency(own, [50]) for title, own in by_mode(rows).items()}
    etcd = next(f"{title}: {median}" for title, median in modes.items() if title.startswith("etcd"))
    leased = f"{modes['Needletail, `--read-leases=all`']} with [read leases](docs/operate/read-modes.md)"
    return [f"Linearizable get at a follower, {rows[0]['rtt_ns'] / 1e6:g} ms away", "median time", f"{modes['Needletail']}; {leased}", etcd]


def from_disk() -> list[list[str]]:
    """Each read is compared with the read-ahead setting of LMDB that suits it best."""
    pairs = {f"{name}: {title}": (where(rows, label="backend"), fastest(rows, "lmdb"))
             for name in FROM_DISK for title, rows in by_horizon(load(name)).items()}
    case, pair = worst(pairs)
    return [engine_line("Embedded get, store larger than memory", "gets/s", pairs["larger-than-memory: gets"]),
            engine_line(f"Worst read from disk ({case.partition(': ')[2]})", "records/s", pair)]


def headline() -> str:
    return markdown(["Use", "Quantity", "Needletail", "Peer"], [embedded(), served(), at_a_follower(), *from_disk()])
