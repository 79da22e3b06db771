"""Measures the published figures, stores the results in perf/results, and rewrites the figure blocks of README.md and docs/."""

import argparse
import difflib
import re
import sys
from pathlib import Path

from .measure import measure, sources, write_report
from .results import ROOT, FigureError
from .tables import FIGURES

BLOCK = re.compile(r"^<!-- figure: (\S+) -->\n(?:(?!<!-- figure).)*?^<!-- /figure -->$", re.M | re.S)


def block(found: re.Match[str]) -> str:
    name = found[1]
    if name not in FIGURES:
        raise FigureError(f"unknown figure {name}: perf/publish/tables.py defines the figures")
    return f"<!-- figure: {name} -->\n{FIGURES[name]()}\n<!-- /figure -->"


def render(check: bool) -> None:
    difference: list[str] = []
    for page in [ROOT / "README.md", *sorted(ROOT.glob("docs/*.md"))]:
        name, old = str(page.relative_to(ROOT)), page.read_text(encoding="utf-8")
        new, count = BLOCK.subn(block, old)
        if count != len(re.findall(r"^<!-- figure", old, re.M)):
            raise FigureError(f"{name}: a figure block is malformed or lacks its <!-- /figure --> line")
        if check:
            difference += difflib.unified_diff(old.splitlines(True), new.splitlines(True), name, f"{name} (from perf/results)")
        elif new != old:
            page.write_text(new, encoding="utf-8")
    if difference:
        sys.stdout.writelines(difference)
        raise FigureError("figure blocks differ from the stored results: run `perf/figures --render`")


def run() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Measurements: " + ", ".join(sources()))
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="measure nothing; fail with a diff if a block differs from the stored results")
    mode.add_argument("--render", action="store_true", help="measure nothing; rewrite the blocks from the stored results")
    mode.add_argument("--only", metavar="NAMES", help="take only these measurements, comma-separated")
    parser.add_argument("--programs", metavar="DIR", type=Path, help="use the release binaries in DIR instead of building")
    options = parser.parse_args()
    if options.check or options.render:
        render(options.check)
        return
    programs = measure(options.only.split(",") if options.only else sources(), options.programs)
    render(check=False)
    write_report(programs)


def main() -> None:
    try:
        run()
    except (FigureError, OSError) as error:
        sys.exit(f"figures: {error}")
    except KeyboardInterrupt:
        sys.exit("figures: interrupted; the same command resumes")
