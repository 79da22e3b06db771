"""Measures the published figures, stores the results in perf/results, and rewrites the figure blocks of README.md, docs/ and perf/results/README.md."""

import argparse
import difflib
import re
import sys
from pathlib import Path

from .headline import headline
from .measure import Peers, check_report, measure, newest_etcd, prepare, sources, write_report
from .picture import picture
from .results import PICTURE, ROOT, FigureError, Unpublishable, mixed_commits
from .tables import TABLES

FIGURES = TABLES | {"headline": headline}
BLOCK = re.compile(r"^<!-- figure: (\S+) -->\n(?:(?!<!-- figure).)*?^<!-- /figure -->$", re.M | re.S)
PAGES = ["README.md", "docs/**/*.md", "perf/results/README.md"]


def render(check: bool) -> list[str]:
    """Returns the problems. A block without a publishable result stays unchanged."""
    difference: list[str] = []
    rejected: dict[str, str] = {}

    def block(found: re.Match[str]) -> str:
        name = found[1]
        if name not in FIGURES:
            raise FigureError(f"unknown figure {name}: perf/publish/tables.py defines the figures")
        try:
            return f"<!-- figure: {name} -->\n{FIGURES[name]()}\n<!-- /figure -->"
        except Unpublishable as error:
            rejected[error.name] = str(error)
            return found[0]

    def update(path: Path, new: str) -> None:
        name, old = str(path.relative_to(ROOT)), path.read_text(encoding="utf-8") if path.exists() else ""
        if check:
            difference.extend(difflib.unified_diff(old.splitlines(True), new.splitlines(True), name, f"{name} (from perf/results)"))
        elif new != old:
            path.write_text(new, encoding="utf-8")

    for page in (page for pattern in PAGES for page in sorted(ROOT.glob(pattern))):
        name, old = str(page.relative_to(ROOT)), page.read_text(encoding="utf-8")
        new, count = BLOCK.subn(block, old)
        if count != len(re.findall(r"^<!-- figure", old, re.M)):
            raise FigureError(f"{name}: a figure block is malformed or lacks its <!-- /figure --> line")
        update(page, new)
        if f"]({PICTURE})" in new:
            try:
                update(ROOT / PICTURE, picture())
            except Unpublishable as error:
                rejected[error.name] = str(error)
    sys.stdout.writelines(difference)
    problems = [*rejected.values(), *mixed_commits()]
    if rejected:
        problems.append(f"these stored results cannot be published: run `make figures ONLY={','.join(sorted(rejected))}`")
    if difference:
        problems.append("figures differ from the stored results: run `perf/figures --render`")
    return problems


def run() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Measurements: " + ", ".join(sources()))
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="measure nothing; fail unless the pages show publishable results of one commit")
    mode.add_argument("--render", action="store_true", help="measure nothing; rewrite the blocks and the picture, and with --programs also the HTML report")
    mode.add_argument("--only", metavar="NAMES", help="run only these measurements, comma-separated")
    parser.add_argument("--programs", metavar="DIR", type=Path, help="use the release binaries in DIR instead of building")
    parser.add_argument("--etcd", metavar="FILE", type=Path, help="compare with this etcd instead of the newest on PATH or in .venv-test")
    parser.add_argument("--rocksdb", metavar="DIR", type=Path, help="the directory of a librocksdb.so without assertions; measurements of RocksDB require it")
    parser.add_argument("--again", action="store_true", help="discard what these binaries have already measured, instead of resuming")
    options = parser.parse_args()
    problems = []
    if options.render and options.programs:
        write_report(options.programs.resolve())
    elif not options.check and not options.render:
        names = options.only.split(",") if options.only else sources()
        peers = Peers(options.etcd.absolute() if options.etcd else newest_etcd(), options.rocksdb and options.rocksdb.absolute())
        programs = prepare(names, options.programs, peers)
        for name in names:
            try:
                measure(name, programs, peers, options.again)
            except FigureError as error:
                problems.append(f"not stored: {error}")
    if problems := problems + render(options.check):
        raise FigureError("\n".join(problems))
    check_report()


def main() -> None:
    try:
        run()
    except (FigureError, OSError) as error:
        sys.exit(f"figures: {error}")
    except KeyboardInterrupt:
        sys.exit("figures: interrupted; the same command resumes")
