#!/usr/bin/env python3
"""check.py BIN_DIR LIB_DIR: do these programs, this C library and the installed Python module open all that release 0.5.0 stored?"""

import base64
import contextlib
import importlib.util
import json
import multiprocessing
import os
import random
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from itertools import zip_longest
from pathlib import Path
from typing import Any

import needletail

Line = dict[str, Any]
HERE = Path(__file__).resolve().parent
NOISE = random.Random(5).randbytes(8209)
# The codes of gRPC.
OUT_OF_RANGE = 11


def previous_check() -> Any:
    """0.4.0's check and those that it imports, with this release's data and ports."""
    spec = importlib.util.spec_from_file_location("previous", HERE.parent / "0.4.0/check.py")
    assert spec and spec.loader
    module: Any = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    module.HERE = module.earlier.HERE = module.base.HERE = HERE
    module.base.PORTS = {name: port + 20 for name, port in module.base.PORTS.items()} | {"restored": 21352}
    return module


previous = previous_check()
base = previous.base


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def value_of(seed: int, size: int) -> bytes:
    """Even seeds give compressible text. Odd seeds give noise, which repeats only after 8 KiB."""
    if seed % 2 == 0:
        return bytes(previous.filler(seed, size))
    return (b"%06d" % seed + (NOISE * (size // len(NOISE) + 2))[seed * 131 % len(NOISE):])[:size]


def call(server: Any, path: str, /, **message: Any) -> Any:
    if "code" in (answer := server.call(path, **message)):
        raise RuntimeError(f"{server.name}: {path}: {answer}")
    return answer


def marks() -> Line:
    """The revisions of the two compactions, the last one before and after the writes in the log, and those that are read."""
    return dict(base.expected("marks")[0])


def same(what: str, found: Iterable[Any], wanted: Iterable[Any]) -> None:
    """One check for two sequences, which names their first difference."""
    pairs = list(zip_longest(found, wanted))
    wrong = [pair for pair in pairs if pair[0] != pair[1]]
    base.check(pairs and not wrong, f"{what}: {len(wrong)} of {len(pairs)} differ; found and expected: {wrong[:1]}")


def row(pair: Line | None) -> list[Any] | None:
    """A key-value pair of the JSON gateway, in the order of `previous.FIELDS`."""
    return pair and list(previous.pair_line([pair.get(name, "") for name in previous.FIELDS]).values()) or None


def rows_at(revision: int) -> list[list[Any]]:
    return [line["kv"] for line in base.expected("contents") if line["at"] == revision]


def events(server: Any, first: int, last: int) -> Iterator[Line]:
    request = {"create_request": base.EVERYTHING | {"start_revision": first, "prev_kv": True}}
    with server.ask("POST", "/v3/watch", json.dumps(request)) as stream:
        while first < last and not (response := json.loads(stream.readline())["result"]).get("canceled"):
            for event in response.get("events", []):
                if (first := int(event["kv"]["mod_revision"])) <= last:
                    yield {"at": first, "type": event.get("type", "PUT"), "kv": row(event["kv"]), "prev": row(event.get("prev_kv"))}


def history(server: Any, when: str, compacted: int, last: int) -> None:
    """Compares ranges, gets, hashes and events from the compacted revision to `last`."""
    who = f"{server.name}, {when}"
    base.check(server.call("kv/range", key="AA==", revision=compacted - 1).get("code") == OUT_OF_RANGE, f"{who}: a compacted revision is readable")
    for at in (at for at in marks()["read"] if compacted <= at <= last):
        wanted = rows_at(at)
        same(f"{who}: range at {at}", map(row, call(server, "kv/range", **base.EVERYTHING, revision=at)["kvs"]), wanted)
        some = [pair for pair in wanted if pair[0].startswith("/")][at % 3::3]
        gets = call(server, "kv/txn", success=[{"request_range": {"key": b64(pair[0].encode()), "revision": at}} for pair in some])
        same(f"{who}: gets at {at}", (row(get["response_range"].get("kvs", [None])[0]) for get in gets["responses"]), some)
    if server.name != "replica":
        hashes = [line for line in base.expected("hashes") if line["compacted"] == compacted and line["at"] <= last]
        same(f"{who}: HashKV", (hash_at(server, line["at"]) for line in hashes), hashes)
    # The versions that the compacted revision replaced are gone, also while their removal is pending.
    same(f"{who}: events", events(server, compacted, last),
         (line | {"prev": None} if line["at"] == compacted else line for line in base.expected("events") if compacted <= line["at"] <= last))


def hash_at(server: Any, revision: int) -> Line:
    answer = call(server, "maintenance/hashkv", revision=revision)
    return {"compacted": int(answer["compact_revision"]), "at": revision, "hash": answer["hash"]}


def leases(server: Any, at: int) -> Iterator[Line]:
    for lease in sorted(int(lease["ID"]) for lease in call(server, "lease/leases")["leases"]):
        found = call(server, "lease/timetolive", ID=lease, keys=True)
        yield {"at": at, "lease": lease, "seconds": int(found["grantedTTL"]), "keys": sorted(map(base.plain, found.get("keys", [])))}


def edit(server: Any, last: int) -> list[list[Any]]:
    """Overwrites, deletes or touches most stored keys, and revokes a lease. Returns the pairs that must remain."""
    stored = [pair for pair in rows_at(last) if pair[0].startswith("/")]
    remaining, requests = {pair[0]: pair for pair in rows_at(last)}, []
    for i, (key, old, created, _, version, lease) in enumerate(edited := [pair for i, pair in enumerate(stored) if i % 5]):
        request = {"key": b64(key.encode()), "prev_kv": True}
        if i % 4 == 0:
            requests.append({"request_delete_range": request})
            del remaining[key]
        elif i % 4 == 1:
            requests.append({"request_put": request | {"ignore_value": True, "ignore_lease": True}})
            remaining[key] = [key, old, created, last + 1, version + 1, lease]
        else:
            value = value_of(i, (200, 1100, 1600, 2500, 4100, 8000, 20_000)[i % 7])
            requests.append({"request_put": request | {"value": b64(value)}})
            remaining[key] = [key, base.plain(value), created, last + 1, version + 1, 0]
    responses = [next(iter(response.values())) for response in call(server, "kv/txn", success=requests)["responses"]]
    same(f"{server.name}: prev_kv of writes", (row(one.get("prev_kv") or one.get("prev_kvs", [None])[0]) for one in responses), edited)
    revoked = max(pair[5] for pair in remaining.values())
    call(server, "lease/revoke", ID=revoked)
    return [pair for pair in remaining.values() if pair[5] != revoked]


def start(names: list[str], *flags: str) -> list[Any]:
    return [server.ready() for server in [base.Server(name, *flags) for name in names]]


def life(names: list[str], compacted: int, last: int) -> None:
    """Reads the stored history, and again after each step that moves or removes stored values."""
    for name in names:
        base.run(f"needletail db check {name}")
    servers = start(names, "--huge-pages", "always")
    for server in servers:
        history(server, "as stored", compacted, last)
        same(f"{server.name}: leases", leases(server, last), (line for line in base.expected("leases") if line["at"] == last))
    remaining = edit(servers[0], last)
    previous.kill_servers()

    servers = start(names, "--huge-pages", "never")
    history(servers[-1], "after writes and SIGKILL", compacted, last)
    if compacted < (second := marks()["second compaction"]):
        call(servers[0], "kv/compaction", revision=second, physical=True)
    for server in servers:
        call(server, "maintenance/defragment")
    for server in servers:
        server.stop()
        base.run(f"needletail db check {server.name}")

    servers = start(names, "--huge-pages", "auto")
    history(servers[0], "after a compaction and SIGTERM", second, last)
    for server in servers:
        same(f"{server.name}: after writes", map(row, call(server, "kv/range", **base.EVERYTHING)["kvs"]), remaining)
    base.check(len({hash_at(server, last + 2)["hash"] for server in servers}) == 1, f"{names}: the members' hashes differ")
    call(servers[0], "kv/deleterange", **base.EVERYTHING)
    call(servers[0], "kv/compaction", revision=call(servers[0], "kv/put", key="bmV3")["header"]["revision"], physical=True)
    used = int(call(servers[0], "maintenance/status")["dbSizeInUse"])
    base.check(used < 256 << 10, f"{names[0]}: {used} bytes remain in use without keys and history")


def single() -> None:
    base.run("needletail wal check single")
    life(["single"], marks()["first compaction"], marks()["last"])


def cluster() -> None:
    """The second compaction is in the members' logs."""
    for name in "abc":
        base.run(f"needletail wal check {name}")
    life(["a", "b", "c"], marks()["second compaction"], marks()["last"])


def restore() -> None:
    peer = f"http://127.0.0.1:{base.PORTS['restored'] + 1}"
    base.run(f"needletailctl snapshot restore values.snapshot --bump-revision 0 --data-dir restored --name restored --initial-cluster restored={peer} "
             f"--initial-advertise-peer-urls {peer}")


def snapshot() -> None:
    """The directory that 0.5.0 restored from the snapshot, and then a new one."""
    [server] = start(["restored"])
    history(server, "restored by 0.5.0", marks()["first compaction"], marks()["saved"])
    server.stop()
    shutil.rmtree("restored")
    base.run("needletailctl snapshot status values.snapshot")
    restore()
    life(["restored"], marks()["first compaction"], marks()["saved"])


def local_rows() -> list[list[Any]]:
    with needletail.LocalStore("replica", None) as store:
        return [list(previous.pair_line(pair).values()) for pair in store.range(b"\0", b"\0")[1]]


def replica() -> None:
    """It serves local reads without its upstream, and then resumes with its history."""
    server = previous.wait_for(previous.Replica(), lambda _: local_rows())
    same("local reads without the upstream", local_rows(), rows_at(marks()["saved"]))
    start(["single"])
    history(server.ready(), "resumed", marks()["first compaction"], marks()["last"])
    remaining = edit(server, marks()["last"])
    same("local reads after writes", local_rows(), remaining)
    history(server, "after writes", marks()["first compaction"], marks()["last"])
    base.check(previous.samples(server)["needletail_replica_copies_total"] == 0, "the replica took a new base copy")
    server.stop()
    base.run("needletail db check replica")


def closed_cleanly() -> None:
    """The meta page has the mark of a clean close. A writer is killed next, so that mark must not survive."""
    trees = previous.read_trees("closed")
    base.compare("closed", previous.digests(trees), "engine")
    killed = ("import needletail, os\nenv = needletail.open('closed', txn_memory=1 << 20)\ntxn = env.begin(write=True)\n"
              "for i in range(3000): txn.put(b'%d' % i, bytes(3000))\nos.kill(os.getpid(), 9)")
    base.check(subprocess.run([sys.executable, "-c", killed], timeout=previous.TIMEOUT).returncode == -9, "the writer was not killed")
    base.check(previous.read_trees("closed") == trees, "closed: a killed writer has changed the records")
    previous.modify("closed", trees, 3)
    base.check(previous.read_trees("closed") == trees, "closed: wrong records after edits")
    base.run("needletail db check closed/data.ntdb")


def c_api() -> None:
    source = HERE / "data/program.c"
    subprocess.run(["cc", "-I", previous.earlier.INCLUDE, source, "-L", sys.argv[2], "-l:libneedletail.so.0", "-o", "program"], check=True)
    done = subprocess.run(["./program", "c.ntdb"], env={"LD_LIBRARY_PATH": sys.argv[2]}, capture_output=True, text=True, timeout=previous.TIMEOUT)
    base.check(done.returncode == 0, f"the C program: status {done.returncode}: {done.stderr}")


def python_api() -> None:
    with needletail.open("new", txn_memory=1 << 20) as env:
        named = env.open_db(b"named")
        with env.begin(write=True) as txn:
            txn.put(b"empty", b"")
            txn.put(b"large", value_of(1, 3 << 20), db=named)
            env.sync()
            found = [txn.contains(key, db=db) for key in (b"empty", b"large") for db in (None, named)]
        base.check(found == [True, False, False, True], f"contains: {found}")
        os.rename("new", "moved")
        worker = multiprocessing.get_context("fork").Process(target=lambda: sys.exit(not env.begin().contains(b"empty")))
        worker.start()
        worker.join(previous.TIMEOUT)
        base.check(worker.exitcode == 0, "a forked worker does not keep its parent's file")


def measurements(name: str, fields: Iterable[str]) -> list[list[Any]]:
    """The distinct combinations of these fields, in a fixed order."""
    lines = [json.loads(line) for line in Path(name).read_text().splitlines()[1:]]
    return sorted(map(json.loads, {json.dumps([line.get(field) for field in fields]) for line in lines}), key=repr)


def benchmarks() -> None:
    """Each stored command still runs, measures the same records, and keeps the fields of its results."""
    for line in base.expected("benchmarks"):
        old, new = line["results"], "new-" + line["results"]
        base.run(f"needletail-bench {line['arguments']} --dir . --reps 1 --out {new}")
        same(line["arguments"], measurements(new, line["fields"]), line["values"])
        heads = [json.loads(Path(name).read_text().splitlines()[0]) for name in (old, new)]
        base.check(all(heads[0][field] == heads[1].get(field) for field in ("labels", "marks_end")), f"{new}: the first line is {heads[1]}")
        lost = previous.result_fields(old) - previous.result_fields(new) - base.DELETED - {"file_pmd_mapped_bytes"}  # That one depends on the kernel.
        base.check(not lost, f"{line['arguments']} has lost the fields {lost}")
    base.run("needletail-bench matrix shapes --dry-run")
    base.run("needletail-bench matrix shapes --data-file values.snapshot --dry-run")


def reports() -> None:
    """Stored results are still read. Without its last result, a run gets no verdict."""
    for line in base.expected("sizes"):
        found = [row["value"] for row in previous.report(line["results"]) if (row["metric"], row["configuration"]) == ("size", line["label"])]
        base.check(line["bytes"] in found, f"the report has the sizes {found} for {line}")
    for line in base.expected("benchmarks"):
        base.run(f"needletail-bench report {line['results']} --out page.html")
    base.run("needletail-bench compare shapes.jsonl shapes.jsonl --metrics size")
    lines = Path("shapes.jsonl").read_text().splitlines(keepends=True)
    Path("unfinished.jsonl").write_text("".join(lines[:len(lines) // 2]))
    done = subprocess.run([base.programs / "needletail-bench", "compare", "shapes.jsonl", "unfinished.jsonl"], capture_output=True, timeout=previous.TIMEOUT)
    base.check(done.returncode == 2, f"compare with an unfinished run: status {done.returncode}")


def main() -> int:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    base.programs, sys.argv[2] = Path(sys.argv[1]).resolve(), str(Path(sys.argv[2]).resolve())
    for variable in [name for name in os.environ if name.startswith("ETCD")]:
        del os.environ[variable]
    os.environ["PYTHONPATH"] = os.pathsep.join(sys.path)  # A relative path would not survive the change of directory.
    for part in (single, cluster, snapshot, replica, closed_cleanly, c_api, python_api, benchmarks, reports):
        # Each part gets the files as 0.5.0 left them.
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            try:
                subprocess.run(["tar", "--zstd", "-xf", HERE / "data/stored.tar.zst"], check=True)
                part()
            except Exception as error:  # The other parts still run.
                base.check(False, f"{part.__name__}: {error!r}")
            finally:
                previous.kill_servers()
    print(f"{sum(base.results)} passed, {base.results.count(False)} failed")
    return 0 if all(base.results) else 1


if __name__ == "__main__":
    sys.exit(main())
