"""Fixtures of the drop-in tests."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.certificates import CA
from launcher import Launcher, launching


@pytest.fixture
def ca(tmp_path: Path) -> CA:
    return CA(tmp_path / "ca")


@pytest.fixture(scope="module")
def module_launcher(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Launcher]:
    """For servers that the tests of a module share."""
    with launching(programs, tmp_path_factory.mktemp("shared")) as started:
        yield started


@pytest.fixture(scope="module")
def module_ca(module_launcher: Launcher) -> CA:
    return CA(module_launcher.root / "ca")
