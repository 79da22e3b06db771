#!/usr/bin/env python3
"""check.py BIN_DIR LIB_DIR: do these programs, this C library and the installed Python module open all that release 0.4.0 stored?"""

import contextlib
import hashlib
import http.client
import importlib.util
import json
import os
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import needletail

Line = dict[str, Any]
# The records of each named database. None is the main one.
Trees = dict[bytes | None, dict[bytes, bytes]]
HERE = Path(__file__).resolve().parent
FIELDS = ("key", "value", "create_revision", "mod_revision", "version", "lease")
# The directories of the engine's files, each named after its page size.
ENGINES = ("pages-4096", "pages-512", "pages-65536")
# Seconds. Only a hang takes this long.
TIMEOUT = 300


def earlier_check() -> Any:
    """0.3.0's check and, as its `base`, 0.2.0's, with this release's data and ports."""
    spec = importlib.util.spec_from_file_location("earlier", HERE.parent / "0.3.0/check.py")
    assert spec and spec.loader
    module: Any = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    module.HERE = module.base.HERE = HERE
    module.base.PORTS = {"a": 21320, "b": 21322, "c": 21324, "single": 21326, "replica": 21328}
    return module


earlier = earlier_check()
base = earlier.base


class Replica(base.Server):  # type: ignore[misc, name-defined]
    """A replica of `single`, with local reads."""

    def __init__(self) -> None:
        self.name, self.port, self.token = "replica", base.PORTS["replica"], ""
        self.url = f"http://127.0.0.1:{self.port}"
        Path("password").write_text("root-example\n")
        words = f"""--name replica --data-dir replica --listen-client-urls {self.url} --advertise-client-urls {self.url}
            --replica-of http://127.0.0.1:{base.PORTS['single']} --replica-user root --replica-password-file password
            --local-reads --local-reads-group {os.getgid()}""".split()
        with open("replica.log", "w") as log:
            self.process = subprocess.Popen([base.programs / "needletail", *words], stdout=log, stderr=log)
        base.running.append(self)


def kill_servers() -> None:
    for server in base.running:
        server.process.kill()
        server.process.wait()


def wait_for(server: Any, condition: Callable[[Any], object]) -> Any:
    """Returns the server once the condition holds for it."""
    end = time.monotonic() + TIMEOUT
    while server.process.poll() is None and time.monotonic() < end:
        with contextlib.suppress(OSError, needletail.UnavailableError):
            if condition(server):
                return server
        time.sleep(0.05)
    raise RuntimeError(f"{server.name} does not serve: {Path(server.name + '.log').read_text()[-400:]}")


def samples(server: Any) -> dict[str, float]:
    """The values of the metrics that have no labels."""
    return {name: float(value) for name, value in re.findall(r"^(\w+) (\S+)$", server.ask("GET", "/metrics").read().decode(), re.M)}


def raises(error: type[Exception], call: Callable[[], object]) -> bool:
    with contextlib.suppress(error):
        call()
        return False
    return True


def stores() -> None:
    """An unreadable history file is ignored, and a cluster would agree on a new ID. So each member first runs alone."""
    for name in "abc":
        base.run(f"needletail db check {name}")
        base.run(f"needletail wal check {name}")
        base.check(samples(wait_for(base.Server(name), samples))["needletail_server_has_history_id"], f"{name} has lost its history ID")
        kill_servers()
    earlier.stores()


def lost_database() -> None:
    """`c` was killed with a placeholder for its database. Only its history file names the peers to fetch from."""
    shutil.rmtree("c")
    os.rename("fetching", "c")
    servers = [base.Server(name) for name in "abc"]
    base.compare("fetching", base.contents(servers[2].ready(), base.expected("cluster")[0]["revision"]), "cluster")


def pair_line(pair: Sequence[Any]) -> Line:
    return dict(zip(FIELDS, [*map(base.plain, pair[:2]), *(int(number or 0) for number in pair[2:])], strict=True))


def served(server: Any, **options: object) -> list[Line]:
    return [pair_line([pair.get(name, "") for name in FIELDS]) for pair in server.call("kv/range", **base.EVERYTHING, **options)["kvs"]]


def local_reads(data: str) -> int:
    """Compares what Python and C read from the replica's directory, and returns the revision."""
    with needletail.LocalStore(data_dir="replica", max_staleness=None) as store:
        revision, pairs = store.range(b"\0", b"\0")
        base.compare("LocalStore", map(pair_line, pairs), data)
        keys = [pair.key for pair in pairs] + [b"missing"]
        base.check(store.get_many(keys, min_revision=revision) == [store.get(key) for key in keys] == [*pairs, None], "LocalStore: gets")
        base.check(store.range(keys[1], b"\0", limit=2) == (revision, pairs[1:3]), "LocalStore: a range with a limit")
        base.check(raises(needletail.StaleError, lambda: store.get(keys[0], min_revision=revision + 1)), "LocalStore: a future revision")
    printed = subprocess.check_output(["./program", "replica", str(revision)], env={"LD_LIBRARY_PATH": sys.argv[2]}, text=True, timeout=TIMEOUT)
    rows = [line.split(",") for line in printed.splitlines()]
    base.compare("nt_local_range", (pair_line([*map(bytes.fromhex, row[:2]), *row[2:]]) for row in rows), data)
    return revision


def replica() -> None:
    """The replica serves its stored data without its upstream, and then applies the writes that it has missed."""
    earlier.c_api()
    base.check(raises(needletail.UnavailableError, lambda: needletail.LocalStore("replica")), "local reads without a replica")
    server = wait_for(Replica(), lambda _: needletail.LocalStore("replica", None).range(b"\0", b"\0"))
    stored = local_reads("replica-stored")
    base.check(raises(needletail.StaleError, lambda: needletail.LocalStore("replica").get(b"app/1")), "local reads without an upstream")

    upstream = base.Server("single").ready()
    base.compare("replica", served(server.ready()), "replica-resumed")
    local_reads("replica-resumed")
    values = samples(server)
    base.check(values["needletail_replica_copies_total"] == 0, "the replica took a new base copy")
    base.check(values["needletail_replica_connected"] == 1, "the replica is not connected")
    for line in base.expected("replica-metrics"):
        base.check(line["name"] in values, f"a replica's metric {line['name']} is gone")
    for past in (stored - 20, stored):
        base.check(served(server, revision=past) == served(upstream, revision=past), f"the replica's keys at revision {past}")
    server.call("kv/put", key="bmV3")
    with needletail.LocalStore("replica") as store:
        base.check(store.get(b"new") and "kvs" in upstream.call("kv/range", key="bmV3"), "a put through the replica")
    server.stop()
    base.run("needletail db check replica")


def turns() -> None:
    """The file of killed writers is read, and then written by two processes that have it open together."""
    shutil.copytree("shared", "bare", ignore=shutil.ignore_patterns("*-shm"))
    optional = {"tree": None, "key": "not durable", "value": base.plain(b"x" * 9000)}  # 0.4.0 loses this commit. Keeping it is better.
    other = "import needletail, sys\nwith needletail.open(sys.argv[1]) as env, env.begin(write=True) as txn: txn.put(b'2', txn.pop(b'1'))"
    for path in ("shared", "bare"):
        recovered = list(earlier.python_records(path))
        base.compare(path, (line for line in recovered if line != optional), "shared")
        base.run(f"needletail db check {path}/data.ntdb")
        with needletail.open(path) as env:
            with env.begin(write=True) as txn:
                txn.put(b"1", b"passed on")
            subprocess.run([sys.executable, "-c", other, path], check=True, timeout=TIMEOUT)
            with env.begin(write=True) as txn:
                base.check(txn.pop(b"2") == b"passed on", f"{path}: the other writer's commit")
        base.check(list(earlier.python_records(path)) == recovered, f"{path}: other records have changed")
        base.run(f"needletail db check {path}/data.ntdb")


def filler(seed: int, size: int) -> bytes:
    """Compressible bytes that differ between records and between adjacent pages."""
    return (b"%06d;" % seed * (size // 7 + 1))[:size]


def digests(trees: Trees) -> Iterator[Line]:
    for name, records in trees.items():
        packed = b"".join(struct.pack("<II", len(key), len(value)) + key + value for key, value in sorted(records.items()))
        yield {"tree": name and name.decode(), "entries": len(records), "sha256": hashlib.sha256(packed).hexdigest()}


def read_trees(path: str, lock: bool = True) -> Trees:
    """Scans a file, and checks that gets, seeks, counts and a backward scan agree with the scan."""
    trees: Trees = {}
    with needletail.open(path, readonly=True, lock=lock) as env:
        for name in [None, *env.dbs()]:
            with env.begin(db=env.open_db(name)) as txn, txn.cursor() as cursor:
                pairs = list(cursor)
                keys, values = [key for key, _ in pairs], [value for _, value in pairs]
                agree = {"order": keys == sorted(set(keys)), "count": txn.stat()["entries"] == len(pairs),
                         "gets": txn.get_many(keys) == [txn.get(key) for key in keys] == values,
                         "seeks": [cursor.key() for key in keys if cursor.set_range(key + b"\0")] == keys[1:],
                         "backward": list(txn.cursor().iterprev()) == pairs[::-1]}
                base.check(all(agree.values()), f"{path}, tree {name!r}: {agree}")
                trees[name] = dict(pairs)
    return trees


def modify(path: str, trees: Trees, step: int) -> None:
    """Deletes, overwrites or inserts at every step-th record, in the file and in `trees`, beside an older snapshot."""
    sizes = (0, 9, 1500, 60, 2048, 300, 5000)
    with needletail.open(path) as env, env.begin() as snapshot:
        before = {name: sorted(records.items()) for name, records in trees.items()}
        with env.begin(write=True) as txn:
            for name, records in trees.items():
                db = env.open_db(name, txn=txn)
                for i, (key, value) in enumerate(before[name][::step]):
                    if i % 4 == 0:
                        txn.delete(key, db=db)
                        del records[key]
                    else:
                        edited = key + b"+" if i % 4 == 1 else key
                        records[edited] = filler(i, len(value) if i % 4 == 2 else sizes[i % 7])
                        txn.put(edited, records[edited], db=db)
                for key in (b"\0", b"\xff" * 9):  # These end the prefix that all keys of a tree share.
                    records[key] = filler(step, 100_000)
                    txn.put(key, records[key], db=db)
        base.check({name: list(snapshot.cursor(env.open_db(name))) for name in trees} == before, f"{path}: an open snapshot has changed")


def engine() -> None:
    """The first edits are sparse, so that stored pages remain beside new ones. The last reach every record."""
    for path in ENGINES:
        file = Path(path, "data.ntdb")
        stored, trees = file.read_bytes(), read_trees(path, lock=False)
        base.compare(path, digests(trees), "engine")
        base.run(f"needletail db check {file}")
        base.check(read_trees(path) == trees and file.read_bytes() == stored, f"{path}: reading has changed the file")
        for step in (97, 1):
            modify(path, trees, step)
            base.check(read_trees(path) == trees, f"{path}: wrong records after edits at a step of {step}")
            base.run(f"needletail db check {file}")


def copies() -> None:
    """Each way to copy a stored file, and the converter from LMDB."""
    source, targets = ENGINES[0], ("compacted", "restored", "copy", "copyfd")
    for path in targets:
        os.mkdir(path)
    base.run(f"needletail db compact {source}/data.ntdb compacted/data.ntdb")
    base.run(f"needletail db backup {source}/data.ntdb backup")
    base.run("needletail db restore backup restored/data.ntdb")
    with needletail.open(source) as env, env.begin() as txn, open("copyfd/data.ntdb", "wb") as file:
        env.copy("copy", compact=True, txn=txn)
        env.copyfd(file.fileno())
        base.check(str(os.getpid()) in env.readers().split(), f"readers() lacks this process: {env.readers()}")
    for path in targets:
        base.compare(path, digests(read_trees(path)), "engine")

    with importlib.import_module("lmdb").open("old", max_dbs=1) as old, old.begin(write=True) as writer:
        writer.put(b"a", b"1")
        writer.put(b"b", b"2", db=old.open_db(b"named", txn=writer))
    subprocess.run([sys.executable, "-m", "needletail", "convert", "old", "new"], check=True, capture_output=True, timeout=TIMEOUT)
    base.check(read_trees("new") == {None: {b"a": b"1"}, b"named": {b"b": b"2"}}, "python -m needletail convert: wrong records")


def websocket(server: Any, path: str, header: str, request: Line) -> Iterator[Any]:
    """Sends a short request. Yields each response, and then the close code."""
    with socket.create_connection(("127.0.0.1", server.port), TIMEOUT) as link, link.makefile("rb") as stream:
        link.sendall(f"GET /v3/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n{header}\r\n"
                     "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode())
        status, headers = stream.readline(), http.client.parse_headers(stream)
        if b" 101 " not in status or headers["Sec-WebSocket-Accept"] != "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=":
            raise RuntimeError(f"WebSocket handshake for {path}: {status!r}")
        body = json.dumps(request).encode()
        link.sendall(struct.pack("BB4x", 0x81, 0x80 | len(body)) + body)  # The mask is zero.
        while (head := stream.read(2))[0] == 0x81:
            yield json.loads(stream.read(int.from_bytes(stream.read(2)) if head[1] == 126 else head[1]))
        yield int.from_bytes(stream.read(2))


def gateway() -> None:
    """WebSocket with each way to pass a token, and `Grpc-Timeout`."""
    server, watch = base.Server("single").ready(), {"create_request": {"key": "bmV3"}}
    events = websocket(server, "watch", "Authorization: " + server.token, watch)
    base.check(next(events)["result"]["created"], "WebSocket: a watch")
    for header in ("Authorization: ", "Cookie: token=", "Sec-WebSocket-Protocol: Bearer, "):
        response, code = websocket(server, "kv/put", header + server.token, {"key": "bmV3"})
        base.check(response["header"]["revision"] == next(events)["result"]["events"][0]["kv"]["mod_revision"] and code == 1000,
                   f"WebSocket with '{header}': {response}, close code {code}")
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=TIMEOUT)
    connection.request("POST", "/v3/watch", json.dumps(watch), {"Authorization": server.token, "Grpc-Timeout": "100m"})
    base.check(b"context deadline exceeded" in connection.getresponse().read(), "Grpc-Timeout does not end a watch")


def result_fields(name: str) -> set[str]:
    """The fields of a file's measurements, and those of their operations and intervals."""
    lines = [json.loads(line) for line in Path(name).read_text().splitlines()[1:]]
    inner = {f"{outer}.{field}" for line in lines for outer in ("by_operation", "intervals") for entry in line.get(outer, []) for field in entry}
    return inner.union(*lines)


def report(arguments: str) -> Any:
    return json.loads(subprocess.check_output([base.programs / "needletail-bench", "report", *arguments.split(), "--format", "json"]))["results"]


def reports() -> None:
    """Stored results are still read. A figure may be withheld, or be anywhere in the range of its repetitions."""
    for line in base.expected("reports"):
        rows = report(line["arguments"])
        base.check(not (lost := set(line["fields"]).difference(*rows)), f"the report of {line['arguments']} has lost the fields {lost}")
        for figure in line["figures"]:
            values = [row["value"] for row in rows if figure["row"].items() <= row.items()]
            base.check(any(value is None or figure["low"] <= value <= figure["high"] for value in values),
                       f"the report of {line['arguments']} has {values} for {figure}")
    base.check(any(row["value"] for row in report("results.jsonl") if row["metric"] == "p50"), "the report has no latency")


def matrices() -> None:
    for matrix, old in (("matrix.yaml", "results.jsonl"), ("capacity.yaml", "capacity.jsonl")):
        base.run(f"needletail-bench matrix {matrix} --out new-{old} --dir .")
        base.check(not (lost := result_fields(old) - result_fields("new-" + old) - base.DELETED), f"the results of {matrix} have lost the fields {lost}")


def main() -> int:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    base.programs, sys.argv[2] = Path(sys.argv[1]).resolve(), str(Path(sys.argv[2]).resolve())
    for variable in [name for name in os.environ if name.startswith("ETCD")]:
        del os.environ[variable]
    os.environ["PYTHONPATH"] = os.pathsep.join(sys.path)  # A relative path would not survive the change of directory.
    for part in (stores, lost_database, replica, turns, engine, copies, gateway, reports, matrices):
        # Each part gets the files as 0.4.0 left them.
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
