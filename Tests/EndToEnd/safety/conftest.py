"""Fixtures of the safety tests.

Environment variables:
  NEEDLETAIL_PREVIOUS_RELEASE  the server binary of release 0.7.0 (default: that of `.ci/previous-release 0.7.0`)
  NEEDLETAIL_RELEASE_0_6_0     the server binary of release 0.6.0 (default: that of `.ci/previous-release 0.6.0`)
  NEEDLETAIL_RELEASE_0_5_0     the server binary of release 0.5.0 (default: that of `.ci/previous-release 0.5.0`)
  NEEDLETAIL_RELEASE_0_4_0     the server binary of release 0.4.0 (default: that of `.ci/previous-release 0.4.0`)
  NEEDLETAIL_RELEASE_0_3_0     the server binary of release 0.3.0 (default: that of `.ci/previous-release 0.3.0`)
  NEEDLETAIL_RELEASE_0_2_0     the server binary of release 0.2.0 (default: that of `.ci/previous-release 0.2.0`)
  NEEDLETAIL_KILL_STRIDE       kill at the first, the last and every n-th durable step (default: 7; 1 is every step)
"""

import contextlib
import itertools
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest
from harness.ports import Ports
from harness.servers import ROOT
from harness.testbed import Node, Testbed

PREVIOUS = "0.7.0"
# Each release's commit, and the environment variable that overrides its binary.
RELEASES = {
    "0.2.0": ("406a44b", "NEEDLETAIL_RELEASE_0_2_0"),
    "0.3.0": ("d045a74", "NEEDLETAIL_RELEASE_0_3_0"),
    "0.4.0": ("ae75d44", "NEEDLETAIL_RELEASE_0_4_0"),
    "0.5.0": ("1b1ce00", "NEEDLETAIL_RELEASE_0_5_0"),
    "0.6.0": ("00d08a5", "NEEDLETAIL_RELEASE_0_6_0"),
    PREVIOUS: ("bee9342", "NEEDLETAIL_PREVIOUS_RELEASE"),
}
# Odd, so that a sample does not always hit the same call of a repeated write and sync.
STRIDE = int(os.environ.get("NEEDLETAIL_KILL_STRIDE") or 7)
# A loop over every step is split into this many tests, which can run in parallel.
SHARDS = 3


@pytest.fixture
def ports() -> Iterator[Ports]:
    with contextlib.closing(Ports()) as reserved:
        yield reserved


@pytest.fixture
def new_testbed(tools: Path, tmp_path: Path, ports: Ports) -> Callable[[str], Testbed]:
    """Creates testbeds for a test that needs several. Their members run the build with assertions."""
    return lambda name: Testbed(Path(tools, "needletail"), tmp_path / name, ports)


@pytest.fixture
def testbed(new_testbed: Callable[[str], Testbed]) -> Iterator[Testbed]:
    with new_testbed("cluster") as created:
        yield created


@pytest.fixture
def server(testbed: Testbed) -> Node:
    """A single-member cluster that is not started, and never gets a peer."""
    return testbed.single()


def released_server(version: str) -> Path:
    commit, variable = RELEASES[version]
    program = Path(os.environ.get(variable) or Path(ROOT, ".build-released", commit, "needletail"))
    if not os.access(program, os.X_OK):
        pytest.fail(f"{program} is missing: run `.ci/previous-release {version}`, or set {variable}")
    return program.absolute()


@pytest.fixture(scope="session")
def release_0_2_0() -> Path:
    """A test that uses this needs the marker `release`."""
    return released_server("0.2.0")


@pytest.fixture(scope="session")
def release_0_3_0() -> Path:
    """A test that uses this needs the marker `release`."""
    return released_server("0.3.0")


@pytest.fixture(scope="session")
def release_0_5_0() -> Path:
    """The last release without store format 2. A test that uses this needs the marker `release`."""
    return released_server("0.5.0")


@pytest.fixture(scope="session")
def release_0_6_0() -> Path:
    """The last release without integer databases. A test that uses this needs the marker `release`."""
    return released_server("0.6.0")


def versions_since(first: str) -> list[object]:
    """Parameters of a fixture. `make test-full` builds only the previous release, so the others get the marker `release`."""
    versions = itertools.dropwhile(lambda version: version != first, RELEASES)
    return [pytest.param(version, marks=[] if version == PREVIOUS else [pytest.mark.release]) for version in versions]


@pytest.fixture(scope="session", params=versions_since("0.6.0"))
def release_since_0_6_0(request: pytest.FixtureRequest) -> Path:
    return released_server(request.param)


@pytest.fixture(scope="session", params=versions_since("0.5.0"))
def release_since_0_5_0(request: pytest.FixtureRequest) -> Path:
    return released_server(request.param)


@pytest.fixture(scope="session", params=versions_since("0.4.0"))
def release_since_0_4_0(request: pytest.FixtureRequest) -> Path:
    return released_server(request.param)


@pytest.fixture(scope="session", params=versions_since("0.3.0"))
def release_since_0_3_0(request: pytest.FixtureRequest) -> Path:
    return released_server(request.param)


@pytest.fixture(scope="session", params=versions_since("0.2.0"))
def old_version(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="session")
def old_release(old_version: str) -> Path:
    """The server of each release that can form a cluster with this one."""
    return released_server(old_version)


class Steps:
    """The numbers of the durable steps for one test. How many exist is unknown until the test reports one as not reached."""

    def __init__(self, ascending: Iterable[int], finds_last: bool) -> None:
        self._ascending, self._finds_last = ascending, finds_last
        self._unreached = 0

    def not_reached(self, step: int) -> None:
        self._unreached = step

    def __iter__(self) -> Iterator[int]:
        reached = 0
        for step in self._ascending:
            yield step
            if step == self._unreached:
                break
            reached = step
        # The bisection kills at the last step and at some just before it.
        while self._finds_last and self._unreached - reached > 1:
            step = (reached + self._unreached) // 2
            yield step
            if step != self._unreached:
                reached = step


@pytest.fixture(params=range(SHARDS if STRIDE == 1 else 1), ids=lambda shard: f"shard{shard}" if STRIDE == 1 else "sample")
def steps(request: pytest.FixtureRequest) -> Steps:
    if STRIDE == 1:
        return Steps(itertools.count(1 + request.param, SHARDS), finds_last=False)
    return Steps(itertools.chain([1, 2], itertools.count(3, STRIDE)), finds_last=True)
