"""Stored results: reading them, merging their histograms, and stating their conditions."""

import base64
import json
import re
import zlib
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
RESULTS = ROOT / "perf/results"
MAX_FOREIGN_CPU = 0.1
Row = dict[str, Any]


class FigureError(Exception):
    pass


def read(path: Path) -> list[Row]:
    try:
        return [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines()]
    except ValueError as error:
        raise FigureError(f"{path} is not a result file: {error}") from None


def load(*names: str) -> list[Row]:
    """The measurements of these files. Each has a label, and the header of its run under "header"."""
    rows = []
    for name in names:
        header: Row = {}
        for row in read(RESULTS / f"{name}.jsonl"):
            if "test" in row:
                rows.append({"label": row.get("engine") or row["server"], "header": header, "file": name} | row)
            else:
                header = row
    return rows


def where(rows: list[Row], **fields: Any) -> list[Row]:
    return [row for row in rows if all(row.get(key) == value for key, value in fields.items())]


def is_disturbed(row: Row) -> bool:
    return bool((row.get("foreign_cpu") or 0) > MAX_FOREIGN_CPU)


def is_exact(commit: str) -> bool:
    return re.fullmatch(r"[0-9a-f]{7,40}", commit) is not None


def histogram(text: str) -> Counter[int]:
    """The counts by bucket middle of a compressed V2 HdrHistogram with two significant digits."""
    counts: Counter[int] = Counter()
    index = number = shift = 0
    for byte in zlib.decompress(base64.b64decode(text)[8:])[40:]:
        number |= (byte & 127) << shift
        shift += 7
        if byte < 128:
            # ZigZag encoding: an odd number is a run of empty buckets.
            if number & 1:
                index += (number + 1) // 2
            else:
                scale = max(0, index // 128 - 1)
                counts[((index - 128 * scale) << scale) + (1 << scale) // 2] = number // 2
                index += 1
            number = shift = 0
    return counts


def percentile(rows: list[Row], percent: int) -> int | None:
    """Nanoseconds, over all requests of all repetitions. As in `needletail-bench report`, ten requests must be slower."""
    merged = sum((histogram(row["latency_hdr"]) for row in rows), Counter[int]())
    slower = merged.total() * (100 - percent) // 100
    if slower >= 10:
        for value in sorted(merged, reverse=True):
            slower -= merged[value]
            if slower < 0:
                return value
    return None


def is_saturated(rows: list[Row]) -> bool:
    """The rule of `needletail-bench report`: a sixth of the repetitions. Results before schema 3 have no `saturated`."""
    return 6 * sum(row.get("saturated", row.get("unanswered", 0) > 0.03 * row.get("offered", 0)) for row in rows) >= len(rows)


def distinct(texts: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(text for text in texts if text))


def version(row: Row) -> str:
    found = re.search(r"\d+\.\d+\.\d+", row["header"].get("programs", {}).get(row["label"], {}).get("version", ""))
    return found[0] if found else ""


def commit(header: Row) -> str:
    """A server's own commit takes precedence over that of the benchmark."""
    name = next((one["commit"] for one in header.get("programs", {}).values() if "commit" in one), header.get("commit", "unknown"))
    if name == "unknown":
        return "Commit not recorded."
    return f"Commit {name[:7]}." if is_exact(name) else f"No exact commit: {name[:7]} with uncommitted changes."


def machine(header: Row) -> str:
    if "kernel" not in header:
        return "Machine not recorded."
    # statfs has one type for ext2, ext3 and ext4.
    filesystem = header.get("filesystem", "").replace("ext2/ext3", "ext2/3/4")
    return ", ".join(distinct([header.get("cpu") or header["machine"], f"{header.get('cores') or header['cpus']} cores",
                               "Linux " + header["kernel"].split("-")[0], filesystem])) + "."


def conditions(rows: list[Row]) -> str:
    """One line for each file that the rows came from."""
    return "<br>\n".join(f"<sub>`{name}`: {sentences(where(rows, file=name))}</sub>" for name in distinct(row["file"] for row in rows))


def sentences(rows: list[Row]) -> str:
    facts = [describe(row["header"]) for describe in (commit, machine) for row in rows]
    peers = [row for row in rows if not row.get("server", "needletail").startswith(("needletail", "floor"))]
    if versions := sorted(distinct(f"{row['server'].removesuffix('2')} {version(row)}" for row in peers if version(row))):
        facts.append(", ".join(versions).replace("redis", "Redis").replace("valkey", "Valkey") + ".")
    if any(row.get("engine", "").startswith(("lmdb", "rocksdb")) for row in rows):
        facts.append("Library versions not recorded.")
    reads = {(row["face"], found[1]) for row in where(rows, test="get") if row.get("face") in ("native", "grpc")
             and row["server"] != "floor" and (found := re.search(r"(\w+able) reads", row["config"]))}
    if len(levels := {level for _, level in reads}) == 1:
        facts.append(f"{levels.pop().capitalize()} reads.")
    elif reads == {("native", "linearizable"), ("grpc", "serializable")}:
        facts.append("Native reads are linearizable, and gRPC reads are serializable.")
    for row in rows:
        if pinned := re.search(r"servers? on (\S+), client on ([\d,-]+)", str(row.get("config"))):
            facts.append(f"Servers pinned to CPU {pinned[1]}, the client to CPU {pinned[2]}.")
    if "rep" in rows[0]:
        repetitions = max(len({(row.get("run"), row.get("rep")) for row in group}) for group in cells(rows))
        facts.append(f"{repetitions} repetitions." if repetitions > 1 else "One repetition.")
    if disturbed := sum(map(is_disturbed, rows)):
        facts.append(f"**Disturbed:** other processes used over 10% of the CPUs in {disturbed} of {len(rows)} measurements.")
    elif not any("foreign_cpu" in row or "foreign_cpu" in row["header"] for row in rows):
        facts.append("Background load not recorded.")
    return " ".join(distinct(facts))


def cells(rows: list[Row]) -> Iterable[list[Row]]:
    """The repetitions of each measurement."""
    groups: dict[tuple[Any, ...], list[Row]] = {}
    for row in rows:
        groups.setdefault(tuple(map(row.get, "label test shape n connections depth target_per_s watchers".split())), []).append(row)
    return groups.values()
