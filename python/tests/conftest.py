"""Fixtures. `make test-python` installs the wheel and puts it on PYTHONPATH."""

import runpy
from collections.abc import Iterator
from pathlib import Path

import needletail
import pytest

SKIPS = Path(__file__).resolve().parents[2] / "Tests/EndToEnd/harness/skips.py"


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(runpy.run_path(str(SKIPS))["skip_plugin"]())


@pytest.fixture
def records() -> dict[bytes, bytes]:
    """Empty values, values within a page, and values of several pages."""
    return {b"%04d" % number: b"%04d" % number * (3000 if number % 100 == 1 else number % 50) for number in range(1000)}


@pytest.fixture
def env(tmp_path: Path, records: dict[bytes, bytes]) -> Iterator[needletail.Environment]:
    """Open for writing. The main database has the records, and the database "named" has one key."""
    with needletail.open(tmp_path / "db", sync=False) as env:
        with env.begin(write=True) as txn:
            txn.cursor().putmulti(records.items())
            txn.put(b"key", b"value", db=env.open_db(b"named", txn=txn))
        yield env


@pytest.fixture
def reader(env: needletail.Environment) -> Iterator[needletail.Environment]:
    """The same file, closed and opened read-only."""
    path = env.path()
    env.close()
    with needletail.open(path, readonly=True) as reader:
        yield reader
