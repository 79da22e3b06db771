"""Every runner names its skips. With CI=true, a skip fails unless harness/skips.py lists its reason."""

import errno
import os
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
SUMMARY_SKIP = runpy.run_path(str(ROOT / ".ci/stages"))["SKIP"]
WITHOUT_IO_URING = ROOT / ".ci/without-io-uring"
LISTED, UNLISTED = "cannot create a cgroup", "needs a tool"
CASES = [("true", LISTED, True), ("true", UNLISTED, False), ("", UNLISTED, True)]

# Prints what Swift Testing prints.
SWIFT_TESTS = """#!/bin/sh
case "$*" in
*--list-tests) echo 'Module.Suite/example()' ;;
*) echo '➜ Test example() skipped: "{reason}"' ;;
esac
"""


def check(command, ci, reason, is_accepted, **variables):
    done = subprocess.run([sys.executable, *command], env=os.environ | variables | {"CI": ci}, capture_output=True, text=True)
    assert (done.returncode == 0) == is_accepted, done.stdout + done.stderr
    if is_accepted:
        [skip] = SUMMARY_SKIP.findall(done.stdout)
        assert "example" in skip and skip.endswith(reason)
    else:
        assert f"unexpected skip in CI: {reason}" in done.stdout


def check_pytest(directory, settings, conftest, source, *case):
    """Runs a test module with the settings and the conftest.py of a real suite."""
    module = directory / "test_example.py"
    module.write_text(f"import pytest\n{source}\n")
    # python/tests/conftest.py needs only this name from the wheel.
    (directory / "needletail.py").write_text("Environment = None\n")
    command = ["-m", "pytest", "-c", ROOT / settings, "--rootdir", directory, "--confcutdir", directory, "-p", "conftest", module]
    check(command, *case, PYTHONPATH=f"{ROOT / conftest}:{directory}")


@pytest.mark.parametrize(("ci", "reason", "is_accepted"), CASES)
def test_an_unlisted_skip_of_a_swift_test_fails_in_ci(tmp_path, ci, reason, is_accepted):
    binary = tmp_path / "needletailPackageTests.xctest"
    binary.write_text(SWIFT_TESTS.format(reason=reason))
    binary.chmod(0o755)
    check([ROOT / ".ci/unit-tests", tmp_path], ci, reason, is_accepted)


@pytest.mark.parametrize(("ci", "reason", "is_accepted"), CASES)
def test_an_unlisted_skip_in_a_child_of_a_python_test_fails_in_ci(tmp_path, ci, reason, is_accepted):
    source = f"import platforms\ndef test_example(): platforms.isolated(pytest.skip, {reason!r})"
    check_pytest(tmp_path, "python/tests/pytest.ini", "python/tests", source, ci, reason, is_accepted)


def test_an_unlisted_skip_of_an_end_to_end_module_fails_in_ci(tmp_path):
    source = f"pytest.skip({UNLISTED!r}, allow_module_level=True)"
    check_pytest(tmp_path, "pytest.ini", "Tests/EndToEnd", source, "true", UNLISTED, False)


def test_without_io_uring_denies_its_three_system_calls():
    source = "import ctypes\nfor call in 425, 426, 427: ctypes.CDLL(None, use_errno=True).syscall(call, -1, 0); print(ctypes.get_errno())"
    errors = subprocess.check_output([WITHOUT_IO_URING, sys.executable, "-c", source]).split()
    assert [*map(int, errors)] == [errno.EPERM] * 3


def test_without_io_uring_ignores_no_further_signal():
    command = ["grep", "SigIgn", "/proc/self/status"]
    assert subprocess.check_output([WITHOUT_IO_URING, *command]) == subprocess.check_output(command)


def test_a_tiers_summary_names_the_tests_that_need_io_uring(tmp_path):
    (tmp_path / "test_example.py").write_text("from harness.reading import each_reactor\n@each_reactor\ndef test_example(reactor): pass\n")
    (tmp_path / "Makefile").write_text(f"stage:\n\t'{sys.executable}' -m pytest -c '{ROOT}/pytest.ini' --rootdir . test_example.py\n")
    summary = subprocess.check_output([WITHOUT_IO_URING, ROOT / ".ci/stages", "tier", "stage"], cwd=tmp_path, text=True,
                                      env=os.environ | {"CI": "", "MAKEFLAGS": ""})
    assert "test_example[io_uring] - Skipped: io_uring is unavailable\n" in summary
    assert "1 passed, 0 failed, 1 skipped" in summary
