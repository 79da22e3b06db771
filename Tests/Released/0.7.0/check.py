#!/usr/bin/env python3
"""check.py BIN_DIR: does what release 0.7.0 stored open whole with these programs and the installed Python module?"""

import base64
import contextlib
import importlib.util
import json
import os
import random
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import needletail

HERE = Path(__file__).resolve().parent
# Around the largest inline value, and around one, two and many pages.
SIZES = (0, 1, 90, 700, 1450, 1500, 1540, 1800, 2048, 4030, 4064, 4065, 4096, 5400, 8160, 8192, 70_000)
NOISE = random.Random(7).randbytes(9001)
Records = dict[bytes, bytes]


def earlier_check() -> Any:
    """0.6.0's check and those that it imports, with this release's ports."""
    spec = importlib.util.spec_from_file_location("earlier", HERE.parent / "0.6.0/check.py")
    assert spec and spec.loader
    module: Any = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    module.base.PORTS = {"a": 21380, "b": 21382, "c": 21384}
    return module


earlier = earlier_check()
base, b64, kill_servers = earlier.base, earlier.last.b64, earlier.previous.kill_servers


def edits(seed: int, count: int) -> Iterator[tuple[bytes, bytes | None]]:
    """Puts, and a deletion in five, of 1,500 keys with long shared parts. Half of the values are text, the others noise."""
    choices = random.Random(seed)
    for step in range(count):
        number, size = choices.randrange(1500), choices.choice(SIZES)
        body = b'{"item":%d,"state":"ready"},' % number * size if step % 2 else NOISE[step % 997:] * 9
        yield b"/registry/pods/team-%02d/web-%05d" % (number % 13, number), None if step % 5 == 4 else body[:size]


def after(*runs: tuple[int, int]) -> Records:
    found = {key: value for seed, count in runs for key, value in edits(seed, count)}
    return {key: value for key, value in sorted(found.items()) if value is not None}


def edit_file(env: Any, seed: int, count: int) -> None:
    pending = list(edits(seed, count))
    for start in range(0, count, 100):
        with env.begin(write=True, db=env.open_db(b"objects")) as txn:
            for key, value in pending[start:start + 100]:
                txn.delete(key) if value is None else txn.put(key, value)


def records(folder: str) -> list[tuple[bytes, bytes]]:
    with needletail.open(folder, readonly=True) as env, env.begin(db=env.open_db(b"objects")) as txn:
        return list(txn.cursor())


def aged() -> None:
    """A reader, a writer, a check and a restore each meet the file as 0.7.0 left it."""
    stored, before = list(after((1, 6000)).items()), Path("aged/data.ntdb").read_bytes()
    base.check(records("aged") == stored, "aged: wrong records for a reader")
    base.run("needletail db check aged/data.ntdb")
    base.check(Path("aged/data.ntdb").read_bytes() == before, "aged: reading has changed the file")
    with needletail.open("aged") as env:
        edit_file(env, 2, 900)
    base.check(records("aged") == list(after((1, 6000), (2, 900)).items()), "aged: wrong records after edits")
    base.run("needletail db check aged/data.ntdb")
    os.mkdir("restored")
    base.run("needletail db restore aged.snapshot restored/data.ntdb")
    base.check(records("restored") == stored, "aged.snapshot: wrong records")


def first_engine_file() -> None:
    """The file of 0.1.0, for a reader, a writer and a reader again. `check-data.sh` has no library to compare it with."""
    earlier.output("zstd", "-dq", HERE.parent / "data/engine.db.zst", "-o", "engine.db")
    trees: dict[str, Records] = {"empty": {}}
    for line in map(json.loads, (HERE.parent / "data/engine.jsonl").read_text().splitlines()):
        if "key" in line:
            trees.setdefault(line["tree"], {})[base64.b64decode(line["key"])] = base64.b64decode(line["value"]) * line["times"]
    for readonly in (True, False, True):
        with needletail.open("engine.db", subdir=False, readonly=readonly) as env:
            for name, wanted in trees.items():
                with env.begin(db=env.open_db(name.encode(), create=False)) as txn:
                    base.check(list(txn.cursor()) == sorted(wanted.items()), f"engine.db: wrong records in {name}")
            if not readonly:
                with env.begin(write=True, db=env.open_db(b"empty")) as txn:
                    txn.put(b"new", b"1")
                trees["empty"][b"new"] = b"1"
        base.run("needletail db check engine.db")


def integer_pairs(code: str) -> list[tuple[bytes, bytes]]:
    numbers = [0, 1, 255, 256, 65_536, 2**31, 2**32 - 1]
    return [(struct.pack(code, key), struct.pack(code, value)) for key in numbers for value in numbers]


def integers() -> None:
    with needletail.open("integers") as env:
        for code in ("=I", "=Q"):
            with env.begin(write=True, db=env.open_db(code.encode(), integerkey=True, integerdup=True)) as txn:
                base.check(list(txn.cursor()) == integer_pairs(code), f"integers: wrong pairs for {code}")


def start_members() -> Any:
    return earlier.last.start(["a", "b", "c"], "--read-leases=all")


def edit_cluster(server: Any, seed: int, count: int) -> int:
    """Returns the revision of the last edit."""
    for key, value in edits(seed, count):
        answer = server.call("kv/deleterange", key=b64(key)) if value is None else server.call("kv/put", key=b64(key), value=b64(value))
    return int(answer["header"]["revision"])


def served(server: Any, revision: int = 0) -> Records:
    pairs = server.call("kv/range", **base.EVERYTHING, revision=revision)["kvs"]
    return {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in pairs}


def cluster() -> None:
    """The first 2,000 edits are in the databases, and the next 300 only in the logs."""
    marks = json.loads(Path("marks.json").read_text())
    servers = start_members()
    for server in servers:
        base.check(served(server) == after((3, 2000), (4, 300)), f"{server.name}: wrong keys")
        base.check(served(server, marks["saved"]) == after((3, 2000)), f"{server.name}: wrong history")
        base.check(server.call("maintenance/hashkv", revision=marks["last"])["hash"] == marks["hash"], f"{server.name}: another hash")
    revision = edit_cluster(servers[0], 5, 300)
    servers[0].call("kv/compaction", revision=revision, physical=True)
    kill_servers()
    for server in start_members():
        base.check(served(server) == after((3, 2000), (4, 300), (5, 300)), f"{server.name}: wrong keys after writes and SIGKILL")
        base.check("code" in server.call("kv/range", key=b64(b"any"), revision=revision - 1), f"{server.name}: not compacted")


def main() -> int:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    base.programs = Path(sys.argv[1]).resolve()
    for variable in [name for name in os.environ if name.startswith("ETCD")]:
        del os.environ[variable]
    for part in (aged, first_engine_file, integers, cluster):
        # Each part gets the files as 0.7.0 left them.
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            try:
                subprocess.run(["tar", "--zstd", "-xf", HERE / "data/stored.tar.zst"], check=True)
                part()
            except Exception as error:  # The other parts still run.
                base.check(False, f"{part.__name__}: {error!r}")
            finally:
                kill_servers()
    print(f"{sum(base.results)} passed, {base.results.count(False)} failed")
    return 0 if all(base.results) else 1


if __name__ == "__main__":
    sys.exit(main())
