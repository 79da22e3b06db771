"""A process that opens a database through the C library and runs one command per line of input.

NEEDLETAIL_LIB names the library's directory (default: .build-lib).
"""

import contextlib
import ctypes
import hashlib
import os
import random
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

CREATE, READ_ONLY, SHARED, WRITE = 0x1, 0x2, 0x4, 0x100
WRITER, READER = SHARED, SHARED | READ_ONLY
NOT_FOUND, NEXT = 1, 2
VALUE_BYTES = 8000


class Bytes(ctypes.Structure):
    _fields_ = [("data", ctypes.c_void_p), ("size", ctypes.c_size_t)]


class Options(ctypes.Structure):
    _fields_ = [("size", ctypes.c_uint32), ("flags", ctypes.c_uint32), ("max_bytes", ctypes.c_uint64)]


def borrow(data: bytes) -> Bytes:
    return Bytes(ctypes.cast(ctypes.c_char_p(data), ctypes.c_void_p), len(data))


class Database:
    """The commands, in the child process."""

    def __init__(self, path: str, flags: int) -> None:
        directory = os.environ.get("NEEDLETAIL_LIB") or Path(__file__).parents[3] / ".build-lib"
        self.library = ctypes.CDLL(str(Path(directory, "libneedletail.so.0")))
        self.library.nt_last_error.restype = ctypes.c_char_p
        self.library.nt_txn_id.restype = ctypes.c_uint64
        self.db = self.handle("nt_open", os.fsencode(path), ctypes.byref(Options(ctypes.sizeof(Options), flags, 0)))

    def check(self, code: int) -> None:
        if code != 0:
            sys.exit(f"error {code}: {self.library.nt_last_error().decode()}")

    def handle(self, function: str, *arguments: object) -> ctypes.c_void_p:
        result = ctypes.c_void_p()
        self.check(self.library[function](*arguments, ctypes.byref(result)))
        return result

    def fill(self, seed: str, count: str) -> None:
        """Commits incompressible values, always under the same keys."""
        txn, values = self.handle("nt_begin", self.db, WRITE), random.Random(seed)
        for number in range(int(count)):
            key, value = b"%08d" % number, values.randbytes(VALUE_BYTES)
            self.check(self.library.nt_put(txn, None, borrow(key), borrow(value), 0))
        self.check(self.library.nt_commit(txn))

    def pin(self) -> int:
        """Begins a read transaction that never ends, and returns its number."""
        return int(self.library.nt_txn_id(self.handle("nt_begin", self.db, 0)))

    def digest(self) -> str:
        """The number of entries in all trees, and their hash."""
        txn = self.handle("nt_begin", self.db, 0)
        names, count = ctypes.POINTER(ctypes.c_char_p)(), ctypes.c_size_t()
        self.check(self.library.nt_tree_names(txn, ctypes.byref(names), ctypes.byref(count)))
        entries, total, key, value = 0, hashlib.sha256(), Bytes(), Bytes()
        for name in names[: count.value]:
            cursor = self.handle("nt_cursor_open", txn, self.handle("nt_tree_open", txn, name, 0))
            while (code := self.library.nt_cursor_get(cursor, NEXT, ctypes.byref(key), ctypes.byref(value))) != NOT_FOUND:
                self.check(code)
                total.update(name + ctypes.string_at(key.data, key.size) + ctypes.string_at(value.data, value.size))
                entries += 1
            self.library.nt_cursor_close(cursor)
        self.library.nt_abort(txn)
        return f"{entries} {total.hexdigest()}"

    def close(self) -> None:
        self.check(self.library.nt_close(self.db))


class Embedded:
    """The child process, as a test sees it."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def response(self) -> str:
        assert self.process.stdout
        line: str = self.process.stdout.readline()
        assert line, f"the process ended with status {self.process.wait()}"
        return line.strip()

    def run(self, *command: object) -> str:
        print(*command, file=self.process.stdin, flush=True)
        return self.response()


@contextlib.contextmanager
def opened(path: Path, flags: int) -> Iterator[Embedded]:
    """Kills the process at the end, so the database is closed only if the test ran `close`."""
    command = [sys.executable, "-I", __file__, str(path), str(flags)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            child = Embedded(process)
            child.response()
            yield child
        finally:
            process.kill()


def main() -> None:
    database = Database(sys.argv[1], int(sys.argv[2]))
    print("opened", flush=True)
    for line in sys.stdin:
        command, *arguments = line.split()
        print(getattr(database, command)(*arguments), flush=True)


if __name__ == "__main__":
    main()
