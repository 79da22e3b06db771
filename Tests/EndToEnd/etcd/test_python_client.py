"""The manual's example of a Python client runs."""

import sys

from harness.launcher import Launcher
from harness.node import run
from tooling.manual import blocks


def test_example_of_the_manual(launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    [example] = blocks("docs/develop/etcd.md", "python")
    done = run(sys.executable, "-c", example.replace("2379", str(node.port)))
    assert done.stdout.splitlines() == [line.partition("# ")[2] for line in example.splitlines() if "print" in line], done.stderr
