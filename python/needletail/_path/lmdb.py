"""`python -m needletail run` puts this directory on PYTHONPATH."""

import sys

from needletail import _lmdb

# Libraries also import py-lmdb's classes from its two bindings.
for name in ("lmdb", "lmdb.cpython", "lmdb.cffi"):
    sys.modules[name] = _lmdb
