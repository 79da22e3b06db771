"""The README's table: one line for each use, beside the fastest comparison system that was measured."""

from typing import NamedTuple

from .results import Row, is_peer, load, where
from .tables import (by_case, by_load, by_mode, by_put_rate, cpu_time, fastest_peer, grouped, is_client_bound, latency, lead, load_title, markdown,
                     rate, real_records, system_title)

# The measurements whose reads compete for the worst, apart from real-data. The open loops are missing, because their rates are given.
ENGINE_READS = ["engine", "first", "shapes", "uncached", "larger-than-memory", "python", "duplicates-python"]
SERVER_READS = ["gets", "large-values", "ranges", "cluster", "local", "replica"]
WRITES = ["load", "queue", "put"]


class Contest(NamedTuple):
    """The results of one of Needletail's configurations, and of the fastest comparison system at the same work."""

    title: str
    ours: list[Row]
    peer: list[Row]

    def line(self, use: str, unit: str = "gets/s") -> list[str]:
        quantity, cell = ("CPU time", cpu_time) if is_client_bound(self.ours + self.peer) else (unit, rate)
        # A matrix's axes extend the label of a server.
        peer = self.peer[0] | {"label": self.peer[0].get("server") or self.peer[0]["label"]}
        return [use, quantity, cell(self.ours), f"{system_title(peer)}: {cell(self.peer)}"]


def contests(cases: dict[str, list[Row]]) -> list[Contest]:
    """Valkey has no read modes, so it competes in each."""
    return [Contest(title, ours, fastest_peer([row for row in rows if row.get("reads") in (None, ours[0].get("reads"))]))
            for title, rows in cases.items() for ours in grouped(rows, lambda row: str(row["label"])).values()
            if not is_peer(ours[0]) and ours[0]["label"] != "floor" and ours[0]["test"] not in WRITES]


def worst(candidates: list[Contest]) -> Contest:
    return min(candidates, key=lambda contest: lead(contest.ours, contest.peer))


def embedded(use: str, name: str, test: str) -> list[str]:
    """The shape and the page size with the smallest lead."""
    cases = by_case(where(load(name), test=test))
    return worst(contests(cases)).line(f"{use}, smallest lead among {len(cases)} key shapes")


def served() -> list[str]:
    rows = by_load("gets")
    busiest = where(rows, connections=rows[-1]["connections"], depth=rows[-1]["depth"])
    return Contest("", where(busiest, label="needletail-grpc"), fastest_peer(busiest)).line("Served get, pipelined over gRPC")


def at_a_follower() -> list[str]:
    """Of the comparison systems, only etcd has such gets."""
    rows = by_put_rate(where(load("network"), sites=None, members=3, endpoint="follower", reads="linearizable"))[0]
    modes = {title: latency(own, [50]) for title, own in by_mode(rows).items()}
    etcd = next(f"{title}: {median}" for title, median in modes.items() if title.startswith("etcd"))
    leased = f"{modes['Needletail, `--read-leases=all`']} with [read leases](docs/operate/read-modes.md) and rare writes"
    return [f"Linearizable get at a follower, {rows[0]['rtt_ns'] / 1e6:g} ms away", "median time", f"{modes['Needletail']}; {leased}", etcd]


def half_in_memory() -> list[str]:
    rows = where(real_records(), test="get", memory_share=0.5)
    use, quantity, plain, peer = Contest("", where(rows, label="backend"), fastest_peer(rows)).line("Real records, memory for half")
    return [use, quantity, f"{plain}; {rate(where(rows, label='compressed'))} [compressed](docs/develop/embedding.md#compress-values)", peer]


def worst_read() -> list[str]:
    engines = [by_case(rows) for rows in [real_records(), *map(load, ENGINE_READS)]]
    servers = [grouped(load(name), lambda row: f"served {load_title(row)} {row.get('variant', '')}".strip()) for name in SERVER_READS]
    contest = worst([contest for cases in engines + servers for contest in contests(cases)])
    return contest.line(f"Worst read of all: {contest.title}", "per second")


def headline() -> str:
    return markdown(["Use", "Quantity", "Needletail", "Fastest other"], [
        embedded("First embedded get", "first", "getfirst"), embedded("Repeated get", "shapes", "get"), served(), at_a_follower(),
        half_in_memory(), worst_read()])
