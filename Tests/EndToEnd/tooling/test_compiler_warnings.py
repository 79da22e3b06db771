"""A compiler warning in the project's Swift code fails .ci/run, and a warning in other code does not."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
# Like the real tiers, both write build-tests.log. Only the tier named by TIER compiles the file with the warning.
MAKEFILE = """
check:
test test-full:
\t@mkdir -p .build-logs
\t@if [ $@ = $(TIER) ]; then cat output; fi > .build-logs/build-tests.log
"""


def run_ci(checkout, output, tier="test"):
    shutil.copytree(ROOT / ".ci", checkout / ".ci")
    (checkout / "Makefile").write_text(MAKEFILE)
    (checkout / "output").write_text(f"[1/2] Compiling\n{output.format(root=checkout)}\nBuild complete!\n")
    return subprocess.run([checkout / ".ci/run"], env=os.environ | {"TIER": tier, "MAKEFLAGS": ""}, capture_output=True, text=True)


@pytest.mark.parametrize("tier", ["test", "test-full"])
@pytest.mark.parametrize(("path", "output"), [
    ("Sources/WAL/A.swift", "{root}/Sources/WAL/A.swift:3:7: warning: unused"),
    ("Benchmarks/A.swift", "\x1b[1m{root}/Benchmarks/A.swift:3:7: \x1b[1;33mwarning: \x1b[1;39munused\x1b[0;0m"),
    ("Package.swift", "warning: 'needletail': {root}/Package.swift:3:7: warning: unused"),
    ("Tests/A.swift", "macro expansion #expect:1:2: warning: unused\n`- {root}/Tests/A.swift:3:7: note: expanded code originates here"),
], ids=["plain", "coloured", "manifest", "macro"])
def test_a_warning_in_the_projects_code_fails_ci(tmp_path, path, output, tier):
    done = run_ci(tmp_path, output, tier)
    assert done.returncode == 1 and "in all: FAILED" in done.stdout
    assert f"  {path}:3:7: warning: unused (.build-logs/build-tests.log)" in done.stderr


@pytest.mark.parametrize("output", [
    "",
    "{root}/.build-test/checkouts/swift-log/Sources/Logging/A.swift:3:7: warning: unused",
    "{root}/.build-released/ae75d44/build.x/needletail/Sources/WAL/A.swift:3:7: warning: unused",
    "macro expansion @A:1:2: warning: unused\n`- {root}/.build/checkouts/a/A.swift:3:7: note: expanded code originates here",
    "/elsewhere/Sources/A.swift:3:7: warning: unused",
    "{root}/Tests/EndToEnd/a.py:3: DeprecationWarning: warning: old",
], ids=["none", "dependency", "earlier-release", "dependency-macro", "outside", "python"])
def test_other_output_passes_ci(tmp_path, output):
    done = run_ci(tmp_path, output)
    assert done.returncode == 0, done.stderr
