"""What the shipping build must have, and what only the build for tests may have."""

import os
import re
import signal

import pytest
from harness import crashes, wait_for


@pytest.mark.parametrize("program", ["needletail", "needletailctl"])
def test_only_the_test_build_can_move_its_clock(programs, tools, program):
    # The variable that names the offset's file, and the mangled names of the offset and of the function that changes it.
    marks = [b"NEEDLETAIL_CLOCK", b"ClockOffsetO9offset_ns", b"ClockOffsetO3add"]
    shipped, tested = (programs / program).read_bytes(), (tools / program).read_bytes()
    assert [(mark in shipped, mark in tested) for mark in marks] == [(False, True)] * len(marks)


def test_backtrace_has_files_and_lines(launcher):
    node = launcher.node().start(variables={"SWIFT_BACKTRACE": "enable=yes,symbolicate=full,color=no,interactive=no"}).ready()
    crashes.expect(node.pid)
    os.kill(node.pid, signal.SIGSEGV)
    wait_for("the backtrace", lambda: "Backtrace took" in node.output())
    crashes.wait_for_backtrace(node.pid)
    # Idle threads wait in these modules.
    for directory in ("Support/System", "Server/Services"):
        assert re.search(rf"Sources/{directory}/[\w/]+\.swift:[1-9]", node.output()), node.output()
