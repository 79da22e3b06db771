"""`make help` stays short, and `make help-all` lists every documented target."""

import os
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
MAKEFILES = (ROOT / "Makefile").read_text() + (ROOT / ".ci/release-check.mk").read_text()


def listed(*words):
    output = subprocess.check_output(["make", *words], cwd=ROOT, env=os.environ | {"MAKEFLAGS": ""}, text=True)
    return re.findall(r"^  make (\S+) +\S", output, re.MULTILINE)


def test_make_alone_lists_the_targets_of_each_group_and_at_most_twenty():
    groups = re.findall(r"call describe,[^,]+,([a-z|-]+)\)", MAKEFILES)
    assert sorted(listed()) == sorted("|".join(groups).split("|"))
    assert len(listed()) <= 20


def test_help_all_lists_every_documented_target():
    assert listed("help-all") == re.findall(r"^([\w-]+):.* ## ", MAKEFILES, re.MULTILINE)
    assert len(listed("help-all")) <= 30
