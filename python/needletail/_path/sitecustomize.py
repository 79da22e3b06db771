"""Makes the module lmdb of this directory precede py-lmdb, even if a program puts site-packages first in sys.path."""

import importlib.util
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder

HERE = os.path.dirname(os.path.abspath(__file__))


class Finder:
    @staticmethod
    def find_spec(name: str, *_: object) -> ModuleSpec | None:
        # `convert` needs py-lmdb, and takes this directory out of the path.
        return PathFinder.find_spec(name, [HERE]) if name == "lmdb" and HERE in sys.path else None


def run_hidden_module() -> None:
    """This module hides the installation's own sitecustomize."""
    hidden = PathFinder.find_spec(__name__, [entry for entry in sys.path if entry != HERE])
    if hidden and hidden.loader:
        sys.modules[__name__] = importlib.util.module_from_spec(hidden)
        hidden.loader.exec_module(sys.modules[__name__])


if __name__ == "sitecustomize":
    sys.meta_path.insert(0, Finder)
    run_hidden_module()
