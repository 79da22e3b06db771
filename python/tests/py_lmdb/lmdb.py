"""Makes `import lmdb` return needletail, also in the subprocesses of py-lmdb's tests."""

import sys

import needletail

sys.modules[__name__] = needletail
