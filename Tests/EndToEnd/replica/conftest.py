"""Fixtures of the replica's tests."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.testbed import Node

from replica.testbed import ReplicaTestbed


@pytest.fixture
def testbed(tools: Path, tmp_path: Path) -> Iterator[ReplicaTestbed]:
    with ReplicaTestbed(tools / "needletail", tmp_path / "servers") as created, created.cleanup:
        yield created


@pytest.fixture
def etcd(testbed: ReplicaTestbed) -> Node:
    """A running etcd in which KEY has the value `old`."""
    return testbed.upstream("etcd")


@pytest.fixture
def needletail(testbed: ReplicaTestbed) -> Node:
    """A running member in which KEY has the value `old`."""
    return testbed.upstream("needletail")
