"""The scripts that select and repeat tests."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPTS = Path(__file__).resolve().parents[3] / ".ci"
# Each test and suite with its tags, as Swift Testing lists them.
TAGS = {"M.Long": [".long"], "M.Long/a()/A.swift:3:4": [], "M.Longer": [], "M.Longer/b(_:)/A.swift:9:4": [".long"],
        "M.Longer/c()/A.swift:12:4": []}
SWIFT_TESTS = """#!{python}
import re, sys
tests = ["M.Long/a()", "M.Longer/b(_:)", "M.Longer/c()"]
if "--event-stream-output-path" in sys.argv:
    open(sys.argv[sys.argv.index("--event-stream-output-path") + 1], "w").write({records!r})
for test in tests:
    if "--list-tests" in sys.argv:
        print(test)
    elif re.search(sys.argv[-1], test):
        print("+ Test", test.partition("/")[2], "passed after 0.001 seconds.")
"""


def run(script, *arguments):
    return subprocess.run([sys.executable, SCRIPTS / script, *arguments], capture_output=True, text=True)


def run_tier(directory, tags, tier):
    records = "".join(json.dumps({"payload": {"id": name, "_tags": own}}) + "\n" for name, own in tags.items())
    binary = directory / "needletailPackageTests.xctest"
    binary.write_text(SWIFT_TESTS.format(python=sys.executable, records=records))
    binary.chmod(0o755)
    return run("unit-tests", directory, "--tier", tier)


@pytest.mark.parametrize(("tier", "expected"), [("short", "c"), ("long", "ab"), ("all", "abc")])
def test_tier_follows_the_tags_of_tests_and_suites(tmp_path, tier, expected):
    done = run_tier(tmp_path, TAGS, tier)
    assert (done.returncode, sorted(re.findall(r"s call +\S+/(\w)\(", done.stdout))) == (0, list(expected)), done.stdout + done.stderr


def test_tier_fails_if_no_tags_are_listed(tmp_path):
    done = run_tier(tmp_path, dict.fromkeys(TAGS, []), "short")
    assert done.returncode and "no test has the tag .long" in done.stderr


def test_repeat_uses_fresh_seeds_and_one_core(tmp_path):
    done = run("repeat", "--times=3", "sh", "-c", f"echo $NEEDLETAIL_SEED $(nproc) >> {tmp_path}/runs")
    seeds, cores = zip(*(line.split() for line in (tmp_path / "runs").read_text().splitlines()))
    assert (done.returncode, len(set(seeds)), cores) == (0, 3, ("1",) * 3)


def test_repeat_stops_at_the_first_failure_and_names_its_seed():
    done = run("repeat", "sh", "-c", "echo failed with $NEEDLETAIL_SEED; false")
    [seed] = re.findall(r"failed with (\d+)", done.stdout)
    assert done.returncode == 1 and f"To repeat its seed:\n  NEEDLETAIL_SEED={seed} sh -c" in done.stdout
