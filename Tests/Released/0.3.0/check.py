#!/usr/bin/env python3
"""check.py BIN_DIR LIB_DIR: do these programs, this C library and the installed Python module open all that release 0.3.0 stored?"""

import importlib.util
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
INCLUDE = HERE.parent / "0.7.0/data"


def earlier_check() -> Any:
    """The servers and comparisons of 0.2.0's check, with this release's data and ports."""
    spec = importlib.util.spec_from_file_location("earlier", HERE.parent / "0.2.0/check.py")
    assert spec and spec.loader
    module: Any = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    module.HERE, module.PORTS = HERE, {name: port + 20 for name, port in module.PORTS.items()}
    return module


base = earlier_check()


def stores() -> None:
    base.open_store(["a", "b", "c"], "cluster", lambda server: base.compare(server.name, base.members(server), "members"))
    base.open_store(["single"], "single")


def python_records(path: str) -> Iterator[dict[str, Any]]:
    import needletail

    with needletail.open(path) as env:
        for name in [None, *env.dbs()]:
            with env.begin(db=env.open_db(name)) as txn:
                for key, value in txn.cursor():
                    yield {"tree": name and name.decode(), "key": base.plain(key), "value": base.plain(value)}


def shared_file() -> None:
    """Format 3, left by a writer that was killed beside a reader; with and without its `-shm` file."""
    subprocess.run(["cp", "-a", "shared", "bare"], check=True)
    os.remove("bare/data.ntdb-shm")
    for path in ("shared", "bare"):
        base.compare(path, python_records(path), "shared")
        base.run(f"needletail db check {path}/data.ntdb")


def c_api() -> None:
    """A program that is compiled with the previous release's header uses the new library."""
    library = Path(sys.argv[2])
    subprocess.run(["cc", "-I", INCLUDE, HERE / "program.c", "-L", library, "-l:libneedletail.so.0", "-o", "program"], check=True)
    done = subprocess.run(["./program", "c.ntdb"], env={"LD_LIBRARY_PATH": str(library)}, capture_output=True, text=True, timeout=300)
    base.check(done.returncode == 0, f"the C program: status {done.returncode}: {done.stderr}")


def results() -> None:
    """Old results give the same report, and the old matrix still has the old fields."""
    report = json.loads(subprocess.check_output([base.programs / "needletail-bench", "report", "results.jsonl", "--format", "json"]))
    for old in base.expected("report"):
        base.check(any(old.items() <= new.items() for new in report["results"]), f"the report lacks {old}")
    base.run("needletail-bench matrix matrix.yaml --out new.jsonl --dir .")
    old_fields, new_fields = ({field for line in Path(name).read_text().splitlines()[1:] for field in json.loads(line)}
                              for name in ("results.jsonl", "new.jsonl"))
    base.check(not (lost := old_fields - new_fields - base.DELETED), f"results have lost the fields {lost}")


def main() -> int:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    base.programs, sys.argv[2] = Path(sys.argv[1]).resolve(), str(Path(sys.argv[2]).resolve())
    for variable in [name for name in os.environ if name.startswith("ETCD")]:
        del os.environ[variable]
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        subprocess.run(["tar", "--zstd", "-xf", HERE / "data/stored.tar.zst"], check=True)
        for part in (stores, shared_file, c_api, results):
            try:
                part()
            except Exception as error:  # The other parts still run.
                base.check(False, f"{part.__name__}: {error!r}")
            finally:
                for server in base.running:
                    server.process.kill()
                    server.process.wait()
    print(f"{sum(base.results)} passed, {base.results.count(False)} failed")
    return 0 if all(base.results) else 1


if __name__ == "__main__":
    sys.exit(main())
