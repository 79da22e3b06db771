"""`python -m needletail run` puts this directory on PYTHONPATH."""

import sys

from needletail import _lmdb

if __name__ == "__main__":
    sys.exit("needletail run: py-lmdb's command-line tool is not available; see `needletail db --help`")

# Libraries also import py-lmdb's classes from its two bindings.
for name in ("lmdb", "lmdb.cpython", "lmdb.cffi"):
    sys.modules[name] = _lmdb
