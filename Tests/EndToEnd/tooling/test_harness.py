"""The harness fails a test whose server crashes or leaves a corrupt database, although the test itself notices nothing.

The functions named `case_*` are such tests. A nested pytest runs them. Run as a script, this file is such a script.
"""

import os
import random
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import Cluster, Process, Programs, Report, crashes, main, start_server, wait_for
from harness.catalog import DIRECTORY
from harness.faults import Faults
from harness.launcher import Launcher
from harness.node import Node, run
from replica.testbed import ReplicaTestbed

# Without the backtracer, a crash leaves only an exit status.
SILENT = ["env", "SWIFT_BACKTRACE=enable=no"]


def crash(server: Process) -> None:
    os.kill(server.pid, signal.SIGSEGV)
    wait_for("the signal to arrive", lambda: not server.alive() or "done ***" in server.output())


def corrupt(node: Node) -> None:
    node.start().ready().stop()
    (node.data / "member/db").write_bytes(b"corrupt" * 10_000)


@pytest.fixture
def testbed(programs: Path, tmp_path: Path) -> Iterator[ReplicaTestbed]:
    with ReplicaTestbed(programs / "needletail", tmp_path / "servers") as created:
        yield created


def case_crash_in_a_testbed_before_a_restart(testbed: ReplicaTestbed) -> None:
    (node,) = testbed.bootstrap(1)
    crash(node)
    node.kill()
    node.start()


def case_crash_of_a_replica(testbed: ReplicaTestbed) -> None:
    crash(testbed.replica(testbed.upstream("needletail").port))


def case_crash_in_a_launcher(launcher: Launcher) -> None:
    crash(launcher.node().start().ready())


def case_crash_without_output_before_a_restart(launcher: Launcher) -> None:
    node = launcher.node().start(wrapper=SILENT).ready()
    crash(node)
    node.start()


def case_crash_of_a_server_that_is_never_stopped(programs: Path, tmp_path: Path) -> None:
    crash(start_server(str(programs / "needletail"), str(tmp_path / "data"), folder=tmp_path))


def case_crash_of_a_server_that_the_harness_did_not_start(launcher: Launcher) -> None:
    node = launcher.node()
    command = [node.program, *(f"--{name}={value}" for name, value in node.settings.items())]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        try:
            wait_for("the start", lambda: node.request("/health") == 200)
            server.send_signal(signal.SIGSEGV)
            assert any("done ***" in line for line in server.stderr)
        finally:
            crashes.wait_for_backtrace(server.pid)
            server.kill()


def case_corruption_in_a_testbed(testbed: ReplicaTestbed) -> None:
    corrupt(testbed.node())


def case_corruption_in_a_launcher(launcher: Launcher) -> None:
    corrupt(launcher.node())


def case_expected_crash_and_corruption(launcher: Launcher) -> None:
    node = launcher.node().start(wrapper=SILENT).ready()
    crashes.expect(node.pid)
    crash(node)
    node.is_damaged = True
    corrupt(node)


def test_unexpected_crash_or_corruption_fails_its_own_test(programs: Path, tmp_path: Path) -> None:
    options = ["-vv", "-rA", "-pno:cacheprovider", "-opython_functions=case_", f"--programs={programs}", f"--basetemp={tmp_path}/cases"]
    output = run(sys.executable, "-m", "pytest", __file__, *options).stdout
    failures = dict(re.findall(r"^(?:FAILED|ERROR) \S+::(\w+) - (.*)", output, re.MULTILINE))
    assert failures.keys() == {name for name in globals() if name.startswith(("case_crash", "case_corruption"))}, output
    for name, reason in failures.items():
        assert ("crashed" if name.startswith("case_crash") else "db check failed") in reason, output


@pytest.mark.parametrize("name", ["ILL", "TRAP", "SEGV", "BUS", "ABRT", "KILL", "TERM"])
def test_only_the_signals_of_faults_are_crashes(name: str) -> None:
    assert crashes.cause(-signal.Signals[f"SIG{name}"], "") == (None if name in ("KILL", "TERM") else f"SIG{name}")


def script(report: Report, programs: Programs, folder: str, _: object, rng: random.Random) -> None:
    cluster = Cluster(programs.server, folder, 2, more=Faults.flags(0.5))
    crash(cluster.members[0])
    report.check(Faults(cluster, rng, 0).kill(cluster.members[0]), "a fault restarts the crashed member")


def test_crash_fails_a_script(programs: Path, tmp_path: Path) -> None:
    done = run("env", f"TMPDIR={tmp_path}", f"PYTHONPATH={DIRECTORY}", sys.executable, "-m", __name__, f"--programs={programs}")
    assert done.returncode == 1 and "FAIL  no process crashes" in done.stdout and "1 passed, 1 failed" in done.stdout, done.stdout


if __name__ == "__main__":
    main("a cluster with a crash", script)
