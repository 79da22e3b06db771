"""Fixtures of the safety tests.

NEEDLETAIL_KILL_STRIDE kills at the first, the last and every n-th durable step (default: 7; 1 is every step).
"""

import contextlib
import itertools
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest
from harness.ports import Ports
from harness.testbed import Node, Testbed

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
