"""A pytest plugin that applies exclusions.toml to py-lmdb's tests.

An exclusion that matches nothing is an error. An excluded test still runs and must fail, unless it has `run = false`.
"""

import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

EXCLUSIONS = tomllib.loads(Path(__file__).with_name("exclusions.toml").read_text(encoding="utf-8"))["exclusion"]
FILES = {name for exclusion in EXCLUSIONS for name in exclusion.get("files", [])}


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    return collection_path.name in FILES or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    unmatched = [name for name in FILES if not (config.rootpath / name).exists()]
    for exclusion in EXCLUSIONS:
        marker = pytest.mark.xfail(reason=exclusion["reason"], run=exclusion.get("run", True), strict=True)
        for pattern in exclusion.get("tests", []):
            matches = [item for item in items if fnmatchcase(item.nodeid, pattern)]
            unmatched += [] if matches else [pattern]
            for item in matches:
                item.add_marker(marker)
    if unmatched:
        raise pytest.UsageError(f"these exclusions match no test: {', '.join(unmatched)}")
