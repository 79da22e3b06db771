"""The server of the previous release, and the data directories that earlier ones have left.

NEEDLETAIL_PREVIOUS_RELEASE names that server's binary (default: the one that `.ci/previous-release` builds).
"""

import hashlib
import json
import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from .node import Node
from .servers import ROOT

RELEASED = Path(ROOT, "Tests", "Released")
PREVIOUS_COMMIT = "bee9342"


def previous_server() -> Path:
    program = Path(os.environ.get("NEEDLETAIL_PREVIOUS_RELEASE") or Path(ROOT, ".build-released", PREVIOUS_COMMIT, "needletail"))
    assert os.access(program, os.X_OK), f"{program} is missing: run `.ci/previous-release`, or set NEEDLETAIL_PREVIOUS_RELEASE"
    return program.absolute()


def is_old(database: Path) -> bool:
    """Whether the file has a version that this release converts."""
    with database.open("rb") as file:
        return int.from_bytes(file.read(12)[8:], "little") < 4


def extract(archive: Path, name: str, target: Path) -> None:
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        subprocess.run(["tar", "--zstd", "--no-same-owner", "-xf", archive, "-C", folder, name], check=True)
        Path(folder, name).rename(target)


def unpack(version: str, name: str, target: Path) -> None:
    """Tests/Released/directories/README.md lists the names."""
    extract(RELEASED / f"directories/{version}.tar.zst", name, target)


def expected(version: str, name: str) -> dict[str, Any]:
    """What the server of that release served."""
    command = ["tar", "--zstd", "-xOf", f"{RELEASED}/directories/{version}.tar.zst", "expected.json"]
    return dict(json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)[name])


def pairs_at(node: Node, revision: int = 0) -> list[dict[str, str]]:
    """All pairs as the gateway returns them, but with the hash of each value's base64."""
    pairs = node.retry("kv/range", {"key": b"\0", "range_end": b"\0", "revision": revision}).body.get("kvs", [])
    return [pair | {"value": hashlib.sha256(pair.get("value", "").encode()).hexdigest()[:16]} for pair in pairs]


def contents(node: Node) -> dict[str, Any]:
    return {
        "cluster": node.retry("kv/range", {"key": b"any"}).body["header"]["cluster_id"],
        "members": sorted(member["ID"] for member in node.members()),
        "pairs": pairs_at(node),
        "leases": sorted(lease["ID"] for lease in node.retry("lease/leases").body.get("leases", [])),
    }


def history(node: Node, last: int) -> dict[str, Any]:
    """The pairs at each revision of a store that was never compacted."""
    return {str(revision): pairs_at(node, revision) for revision in range(1, last + 1)}
