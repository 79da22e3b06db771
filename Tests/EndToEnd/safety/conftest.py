"""Fixtures of the safety tests.

Environment variables:
  NEEDLETAIL_PREVIOUS_RELEASE  the server binary of release 0.2.0 (default: .build-released/needletail)
  NEEDLETAIL_KILL_STRIDE       kill at every n-th durable step only (default: 1)
"""

import contextlib
import itertools
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness.ports import Ports
from harness.servers import ROOT
from harness.testbed import Node, Testbed

# Each loop over the durable steps is split into this many tests, which can run in parallel.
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
    """A single-member cluster that is not started."""
    return testbed.node()


@pytest.fixture(scope="session")
def previous_release() -> Path:
    program = Path(os.environ.get("NEEDLETAIL_PREVIOUS_RELEASE") or Path(ROOT, ".build-released", "needletail"))
    if not os.access(program, os.X_OK):
        pytest.fail(f"{program} is missing: run `.ci/previous-release .build-released`, or set NEEDLETAIL_PREVIOUS_RELEASE")
    return program.absolute()


@pytest.fixture(params=range(SHARDS), ids=lambda shard: f"shard{shard}")
def steps(request: pytest.FixtureRequest) -> Iterator[int]:
    """The numbers of the durable steps for one test. They have no end: the test stops at the first that is not reached."""
    stride = int(os.environ.get("NEEDLETAIL_KILL_STRIDE") or 1)
    return itertools.count(1 + request.param * stride, SHARDS * stride)
