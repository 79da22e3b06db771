"""Stored results: reading them, merging their histograms, and stating their conditions."""

import base64
import hashlib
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
PEERS = {"lmdb": "LMDB", "rocksdb": "RocksDB", "etcd": "etcd", "valkey": "Valkey", "py-lmdb": "py-lmdb"}
ROCKSDB_REMEDY = "set ROCKSDB to the directory of a librocksdb.so without assertions, such as conda-forge's"
Row = dict[str, Any]
PICTURE = "docs/latency.svg"
# The measurement of the HTML report, and of the picture's first panel.
PICTURED = "local"


class FigureError(Exception):
    pass


class Unpublishable(FigureError):
    """A result that must be measured again."""

    def __init__(self, name: str, cause: str) -> None:
        super().__init__(f"{name}: {cause}")
        self.name = name


def read(path: Path) -> list[Row]:
    try:
        return [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines()]
    except ValueError as error:
        raise FigureError(f"{path} is not a result file: {error}") from None


def stored(file: str) -> Path:
    if not (RESULTS / file).exists():
        raise Unpublishable(Path(file).stem, f"perf/results/{file} is missing")
    return RESULTS / file


def stamp(name: str) -> str:
    """The last line of a report. It ties the report to the stored result, so that a check needs no binary."""
    return f"<!-- SHA-256 of perf/results/{name}.jsonl: {hashlib.sha256(stored(f'{name}.jsonl').read_bytes()).hexdigest()} -->\n"


def commits(header: Row) -> list[str]:
    """The commits of the benchmark, of the servers and of their replicas."""
    binaries = header.get("programs", {}).values()
    return [header.get("commit", "unknown"), *(one[key] for one in binaries for key in ("commit", "replica_commit") if key in one)]


def mixed_commits() -> list[str]:
    """The problem, if the stored results are not all of one commit."""
    names: dict[str, list[str]] = {}
    for path in sorted(RESULTS.glob("*.jsonl")):
        for commit in distinct(commit for header in read(path)[:1] for commit in commits(header)):
            names.setdefault(commit, []).append(path.stem)
    listed = ", ".join(f"{commit} ({', '.join(own)})" for commit, own in names.items())
    return [f"the stored results come from different commits: {listed}. Run `make figures` without ONLY"] * (len(names) > 1)


def validate(name: str, header: Row, rows: list[Row]) -> None:
    if not rows:
        raise Unpublishable(name, "the run has no measurements")
    if inexact := [commit for commit in commits(header) if not is_exact(commit)]:
        raise Unpublishable(name, f'the commit is "{inexact[0]}"; an exact commit is required')
    if header.get("schema") != 3 or header["build"] != "release":
        raise Unpublishable(name, f"a {header.get('build')} build wrote schema {header.get('schema')}; a release build and schema 3 are required")
    if handicapped := next((row for row in rows if "handicap" in row), None):
        raise Unpublishable(name, f"{handicapped['label']} is {handicapped['handicap']}: {ROCKSDB_REMEDY}")
    if disturbed := sum(is_disturbed(header | row) for row in rows):
        raise Unpublishable(name, f"foreign_cpu is above 10% in {disturbed} of {len(rows)} measurements; an idle machine is required")


def load(name: str) -> list[Row]:
    """The stored measurements. Each also has its file's name, its run's header, and the version of its system."""
    header, *rows = read(stored(f"{name}.jsonl")) or [{}]
    validate(name, header, rows)
    return [row | {"file": name, "header": header, "version": version(header, row["label"])} for row in rows]


def where(rows: list[Row], **fields: Any) -> list[Row]:
    return [row for row in rows if all(row.get(key) == value for key, value in fields.items())]


def is_peer(row: Row) -> bool:
    """A comparison system, unless it is behind Needletail's replica."""
    return str(row.get("server") or row["engine"]).startswith(tuple(PEERS)) and not row.get("replicas")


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
    """The rule of `needletail-bench report`: a sixth of the repetitions."""
    return 6 * sum(bool(row.get("saturated")) for row in rows) >= len(rows)


def distinct(texts: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(text for text in texts if text))


def version(header: Row, label: str) -> str:
    found = re.search(r"\d+\.\d+\.\d+", header.get("programs", {}).get(label, {}).get("version", ""))
    return found[0] if found else ""


def machine(header: Row) -> list[str]:
    # Without findmnt, the type is that of statfs, which has one for ext2, ext3 and ext4.
    filesystem = header.get("filesystem", "").replace("ext2/ext3", "ext2/3/4")
    return distinct([header["cpu"], f"{header['cores']} cores", "Linux " + header["kernel"].split("-")[0], filesystem])


def origin(header: Row) -> str:
    """The commit and the machine."""
    return f"Commit {header['commit'][:7]}. {', '.join(machine(header))}."


def has_common_origin(header: Row) -> bool:
    """Whether the figure `machine` already states this commit and machine."""
    try:
        common = load(PICTURED)[0]["header"]
    except Unpublishable:
        return False
    return header["commit"] == common["commit"] and set(machine(header)) <= set(machine(common))


def conditions(rows: list[Row]) -> str:
    """One line for each file that the rows came from."""
    return "<br>\n".join(f"<sub>`{name}`: {sentences(where(rows, file=name))}</sub>" for name in distinct(row["file"] for row in rows))


def sentences(rows: list[Row]) -> str:
    header = rows[0]["header"]
    facts = [] if has_common_origin(header) else [origin(header)]
    if versions := distinct(f"{title} {row['version']}" for name, title in PEERS.items() for row in rows
                            if row["version"] and (row.get("server") or row["engine"]).startswith(name)):
        facts.append(", ".join(versions) + ".")
    if len(shapes := distinct(row.get("shape", "") for row in rows)) == 1 and shapes != ["pods"]:
        facts.append(f"Shape `{shapes[0]}`.")
    if packages := header.get("package_list"):
        facts.append(f"The packages of {packages['name']}.")
    if python := header.get("python"):
        facts.append(f"CPython {python}.")
    if len(levels := distinct(row.get("reads", "") for row in rows if row["test"] != "put" and row["label"] != "floor")) == 1:
        facts.append(f"{levels[0].capitalize()} reads.")
    for row in rows:
        if pinned := re.search(r"servers on (\S+), client on ([\d,-]+)", row.get("config", "")):
            facts.append(f"Servers pinned to CPU {pinned[1]}, the client to CPU {pinned[2]}.")
    repetitions = len({row["rep"] for row in rows})
    return " ".join(distinct([*facts, f"{repetitions} repetitions." if repetitions > 1 else "One repetition."]))
