"""Starts a program in which `import lmdb` returns Needletail."""

import os
import re
import shutil
import sys
from typing import NoReturn

from ._errors import Error

# Has the module lmdb, and a sitecustomize that gives it precedence.
PATH_ENTRY = os.path.join(os.path.dirname(os.path.abspath(__file__)), "_path")


def interpreter_options() -> list[str]:
    """The options before `-m needletail`, which may also be written as `-um needletail` or `-mneedletail`."""
    *options, last = sys.orig_argv[1:len(sys.orig_argv) - len(sys.argv) + 1]
    if not last.startswith("-"):
        last = options.pop() + last
    letters = last.partition("m")[0]
    return options if letters == "-" else [*options, letters]


def run(program: list[str]) -> NoReturn:
    """Replace this process. A new interpreter gives the program its usual __main__, sys.path, signals and exit status."""
    if sys.flags.ignore_environment:
        raise Error("Python's options -E and -I ignore PYTHONPATH, so the program would use py-lmdb; omit them")
    first, *rest = program
    if re.fullmatch(r"python[\d.]*", os.path.basename(first)):
        raise Error(f"name the script without {first}; to use another interpreter, start that one with -m needletail")
    if not first.startswith("-") and not os.path.exists(first):
        first = shutil.which(first) or first
    path = [PATH_ENTRY, *filter(None, [os.environ.get("PYTHONPATH")])]
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(path)}
    os.execve(sys.executable, [sys.executable, *interpreter_options(), first, *rest], variables)


def leave_path() -> bool:
    """Make `import lmdb` return py-lmdb in this process. Return whether it was started under `run`."""
    others = [entry for entry in sys.path if os.path.abspath(entry) != PATH_ENTRY]
    was_under_run = len(others) < len(sys.path)
    sys.path[:] = others
    return was_under_run
