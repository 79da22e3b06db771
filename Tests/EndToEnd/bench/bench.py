"""The benchmarks on small inputs, so that they cannot rot: every test runs on every engine and server, the figures are figures, and
equal checksums are equal."""

import base64
import contextlib
import csv
import io
import json
import math
import os
import re
import runpy
import shutil
import signal
import struct
import subprocess
import time
import zlib

from harness import Failure, main, read_varint, start_server

ENGINES = ["backend", "lmdb", "lmdb-writemap", "rocksdb"]
READS = ["get", "getfresh", "multiget", "zipf", "miss", "scan100", "full", "count"]
WRITES = ["load", "bulk", "ow1000", "churn", "commit1", "commit100"]
# Their work does not depend on the number of records.
LONG_WRITES = ["ow1000", "churn", "commit1"]


def results(report, name, command, folder):
    done = subprocess.run(command, capture_output=True, timeout=300, env={**os.environ, "TMPDIR": folder})
    if not report.check(done.returncode == 0, f"{name} ends with exit 0", done.stderr.decode()[-2000:]):
        return None, []
    try:
        first, *lines = [json.loads(line) for line in done.stdout.splitlines()]
    except ValueError as error:
        report.check(False, f"{name}: standard output is JSON lines alone", error)
        return None, []
    report.check(
        all(first.get(field) for field in ("suite", "cpu", "kernel", "commit", "compiler")), f"{name}: the first line describes the machine", first)
    return done, lines


def figures(lines, fields):
    return [
        (line, field) for line in lines for field in fields
        if not isinstance(line.get(field), (int, float)) or not math.isfinite(line[field]) or line[field] < 0
    ]


def engine(bench, folder, *arguments):
    """A small run whose output is checked by who asked for it: how it ended, and its result lines."""
    done = subprocess.run(
        [bench, "engine", "--threads", "1", "--reps", "1", "--thin", "16", *arguments], capture_output=True, timeout=300,
        env={**os.environ, "TMPDIR": folder})
    return done, [json.loads(line) for line in done.stdout.splitlines()][1:]


def stores(report, bench, folder):
    """A store that stays is measured by runs that ask for the same records, and by no others."""
    kept = os.path.join(folder, "stores")
    small = ["--engines", "backend,lmdb", "--tests", "get, multiget,scan100", "--n", "3k", "--stores", kept]
    sums = {}
    for run, shape in enumerate(("pods", "uuid", "pods")):
        done, lines = engine(bench, folder, *small, "--shape", shape)
        report.check(len(lines) == 6, f"stores: {shape} is measured", done.stderr.decode()[-500:])
        sums[run] = {(line["test"], line["engine"]): line["checksum"] for line in lines}
    report.check(sums[0] == sums[2] != sums[1], "stores: each shape has its own", sums)
    os.rename(os.path.join(kept, "backend", "pods-3000"), os.path.join(kept, "backend", "pods-4000"))
    for test in ("get", "getfresh", "multiget", "zipf", "scan100", "full", "count"):
        for cache in ("warm", "cold"):
            done, lines = engine(bench, folder, "--engines", "backend", "--tests", test, "--n", "4000", "--stores", kept, "--cache", cache)
            report.check(
                done.returncode == 1 and not lines and b"the store contains other records" in done.stderr,
                f"stores: {cache} {test} in a store of other records fails", done.stderr)


def configurations(report, bench, folder, full):
    """Options reach the engines, and large records fit."""
    # With these values, ow1000 writes 1.6 GB to each engine.
    n, tests = ("5000", ["load", "ow1000", "get"]) if full else ("200", ["load", "get"])
    done, lines = engine(
        bench, folder, "--n", n, "--shape", "value16k", "--tests", ",".join(tests), "--with", "large=backend page-size=16384",
        "--with", "cold=lmdb MDB_NORDAHEAD", "--with", "map=lmdb-writemap", "--with", "rocks=rocksdb write_buffer_size=33554432")
    report.check(
        {line["label"] for line in lines} == {"large", "cold", "map", "rocks"} and len(lines) == 4 * len(tests),
        "engine: configurations have names, and room for values of 16 KiB", done.stderr.decode()[-500:])
    for words in ("backend huge-pages=perhaps", "lmdb MDB_NONSENSE", "rocksdb nonsense=1", "nonsense"):
        done, lines = engine(bench, folder, "--n", "1000", "--tests", "get", "--with", "own=" + words)
        report.check(
            done.returncode != 0 and not lines and words.split()[-1].split("=")[0].encode() in done.stderr,
            f"engine: '{words}' is refused by name", done.stderr)


def outputs(report, bench, programs, folder):
    """Results outlive failed runs, stores do not outlive any, and the program tells its own commit."""
    out = os.path.join(folder, "out.jsonl")
    small = ["--n", "1000", "--tests", "get", "--engines", "lmdb", "--out", out]
    engine(bench, folder, *small)
    with open(out, encoding="utf-8") as file:
        good = file.read()
    report.check(len(good.splitlines()) == 2, "--out: has the results", good)
    done, _ = engine(bench, folder, *small, "--with", "bad=lmdb MDB_NONSENSE")
    with open(out, encoding="utf-8") as file:
        report.check(done.returncode != 0 and file.read() == good, "--out: a failed run leaves the last good result", done.stderr)

    # What is made of the results has a name like theirs.
    table = os.path.join(folder, "table.csv")
    engine(bench, folder, *small[:-1], table, "--csv")
    with open(table, encoding="utf-8") as file:
        report.check(json.loads(file.readline())["suite"] == "engine", "--csv: never replaces the results")
    report.check(os.path.exists(table + ".csv"), "--csv: has another name then", os.listdir(folder))
    matrix = os.path.join(folder, "small.yaml")
    with open(matrix, "w", encoding="utf-8") as file:
        file.write("{configurations: {a: {engine: lmdb}}, records: {n: 1000}, test: get, repetitions: 1}")
    results = os.path.join(folder, "results.html")
    subprocess.run(
        [bench, "matrix", matrix, "--out", results], capture_output=True, timeout=300, check=True,
        env={**os.environ, "TMPDIR": folder})
    with open(results, encoding="utf-8") as file:
        report.check(json.loads(file.readline())["suite"] == "engine", "matrix: its page never replaces the results")

    # The results exceed the pipe's capacity, so the run cannot finish before the pipe is closed.
    reader = subprocess.Popen(
        [bench, "engine", "--n", "1000", "--reps", "5000", "--tests", "get", "--engines", "backend"], stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL, env={**os.environ, "TMPDIR": folder})
    reader.stdout.readline()
    reader.stdout.close()
    report.check(reader.wait(300) == 141, "a reader that stops ends the run", reader.returncode)
    report.check(not left(folder), "a reader that stops leaves no store behind", left(folder))

    other = os.path.join(folder, "other")
    git = ["git", "-C", other, "-c", "user.name=n", "-c", "user.email=n@example.com"]
    os.mkdir(other)
    subprocess.run([*git, "init", "-q"], check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "other"], check=True)
    head = subprocess.run([*git, "rev-parse", "--short=12", "HEAD"], capture_output=True, check=True, text=True).stdout.strip()
    command = [bench, "engine", "--n", "1000", "--tests", "get", "--engines", "lmdb", "--reps", "1", "--thin", "16"]
    first = json.loads(subprocess.run(command, capture_output=True, cwd=other, check=True).stdout.splitlines()[0])
    report.check(head not in first["commit"], "the commit is the program's, not that of the folder one stands in", first)
    report.check(re.match(r"Swift version \d", first["compiler"]), "the compiler is the one that made the program", first)

    tools = os.path.join(folder, "tools")
    os.mkdir(tools)
    for name in ("setpriv", "taskset", "sha256sum", "stat"):
        os.symlink(os.path.join("/usr/bin", name), os.path.join(tools, name))
    done = subprocess.run(
        [bench, "server", "--needletail", programs.server, "--n", "1000", "--seconds", "0.1", "--reps", "1", "--loads", "1x1"],
        capture_output=True, timeout=300, env={**os.environ, "TMPDIR": folder, "PATH": tools})
    report.check(
        done.returncode == 0 and b"redis-server is not installed" in done.stderr, "server: runs without redis-server, and says so", done.stderr)


def histogram(text):
    """(value, count) of each place of an HdrHistogram, V2 and deflated, written from its format and not from the Swift code."""
    packed = base64.b64decode(text)
    cookie, length = struct.unpack_from(">II", packed)
    plain = zlib.decompress(packed[8:8 + length])
    inner, size, _, digits, lowest, _, ratio = struct.unpack_from(">IIIIQQd", plain)
    if (cookie, inner, digits, lowest, ratio, len(plain)) != (0x1C849314, 0x1C849313, 2, 1, 1.0, size + 40):
        raise ValueError(f"no V2 histogram of two digits: {cookie:x} {inner:x} {digits} {lowest} {ratio}")
    at, index, places = 40, 0, []
    while at < len(plain):
        number, at = read_varint(plain, at)
        count = (number >> 1) ^ -(number & 1)
        if count < 0:
            index -= count
            continue
        bucket = max(0, index // 128 - 1)
        places.append(((index - 128 * bucket) << bucket, count))
        index += 1
    return places


def median_of(places):
    wanted = (sum(count for _, count in places) + 1) // 2
    for value, count in places:
        wanted -= count
        if wanted <= 0:
            return value
    return math.nan


def histograms(report, name, lines):
    bad = []
    for line in lines:
        places = histogram(line["latency_hdr"])
        p50 = line["p50_ns"]
        if sum(count for _, count in places) != line["samples"] or not 0.98 * p50 - 1 <= median_of(places) <= 1.02 * p50 + 1:
            bad.append((line, places[:5]))
    report.check(lines and not bad, f"{name}: lines hold the whole histogram", bad[:1])


def stopped(report, bench, programs, folder, *loop):
    """What is told of a server that stands still for a second."""
    run = subprocess.Popen(
        [bench, "server", "--needletail", programs.server, "--servers", "needletail", "--tests", "get", "--n", "1000", "--seconds", "3",
         "--reps", "1", "--loads", "4x4", *loop],
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, env={**os.environ, "TMPDIR": folder})
    while b"loaded" not in run.stderr.readline():
        if run.poll() is not None:
            raise Failure("the server was not loaded")
    time.sleep(1.5)
    with open(f"/proc/{run.pid}/task/{run.pid}/children", encoding="ascii") as children:
        [server] = [int(child) for child in children.read().split()]
    os.kill(server, signal.SIGSTOP)
    time.sleep(1)
    os.kill(server, signal.SIGCONT)
    out, _ = run.communicate(timeout=300)
    [line] = [json.loads(text) for text in out.splitlines()][1:]
    return line, histogram(line["latency_hdr"])


def standstill(report, bench, programs, folder):
    """Requests that were due while a server stood still have waited for it; a closed loop only asks later."""
    line, places = stopped(report, bench, programs, folder, "--rates", "4000")
    waited = sum(count for value, count in places if value >= 100_000_000)
    report.check(
        11_000 < line["offered"] < 13_000 and line["samples"] == line["offered"] and line["loop"] == "open",
        "open loop: as many requests as asked for, whatever the server does", line)
    report.check(
        3_000 <= waited <= 4_400 and line["p999_ns"] > 800_000_000, "open loop: its p99.9 tells that the server stood still", (waited, line))
    line, places = stopped(report, bench, programs, folder)
    report.check(
        places[-1][0] > 800_000_000 and line["p999_ns"] < 800_000_000 and line["loop"] == "closed",
        "closed loop: its p99.9 does not tell of it", (places[-1], line))


def visits(report, bench, programs, folder):
    """A server that somebody else started: its CPU time is unknown. test_bench_target.py checks that its records are intact."""
    server = start_server(programs.server, os.path.join(folder, "visited"))
    out = os.path.join(folder, "visited.jsonl")
    done = subprocess.run(
        [bench, "server", "--target", f"127.0.0.1:{server.port}", "--protocol", "etcd", "--n", "100", "--seconds", "0.05", "--reps", "1",
         "--loads", "2x2", "--out", out, "--csv"], capture_output=True, timeout=300, env={**os.environ, "TMPDIR": folder})
    with open(out, encoding="utf-8") as lines:
        _, *lines = [json.loads(line) for line in lines]
    report.check(
        done.returncode == 0 and len(lines) == 2 and all(line["requests"] > 0 and line["server_cpu"] is None for line in lines),
        "server --target: measured", (done.stderr, lines))
    with open(out.replace("jsonl", "csv"), encoding="utf-8", newline="") as table:
        rows = list(csv.DictReader(table))
    report.check(
        [(row["test"], float(row["ops_per_s"]), row["label"]) for row in rows]
        == [(line["test"], line["ops_per_s"], line["label"]) for line in lines], "--csv: has the same figures", rows)
    server.stop()


def interrupts(report, bench, programs, folder):
    """Whoever has waited long enough keeps what was measured."""
    for suite, more in (
        ("engine", ["--engines", "backend", "--tests", "get", "--threads", "1"]),
        ("server", ["--needletail", programs.server, "--servers", "needletail", "--tests", "get", "--loads", "2x2", "--seconds", "0.1"]),
    ):
        out = os.path.join(folder, f"interrupted-{suite}.jsonl")
        for name in (out, out + ".partial"):
            run = subprocess.Popen(
                [bench, suite, "--n", "1000", "--reps", "500", "--out", out, *more], stderr=subprocess.PIPE, text=True,
                env={**os.environ, "TMPDIR": folder}, start_new_session=True)
            while " 2/500 " not in (run.stderr.readline() or " 2/500 "):
                pass
            os.killpg(run.pid, signal.SIGINT)
            _, errors = run.communicate(timeout=300)
            with open(name, encoding="utf-8") as file:
                lines = [json.loads(line) for line in file]
            done = subprocess.run([bench, "report", name], capture_output=True, timeout=300)
            report.check(
                run.returncode == 130 and len(lines) > 2 and f"are in {name}." in errors and "Error" not in errors and done.returncode == 0,
                f"{suite}: an interrupt leaves whole lines in {os.path.basename(name)}", (errors, done.stderr))


def axes(report, programs, folder):
    """Experimental flags do what they say, and all servers hold the same."""
    stores = {}
    for name, flags in (
        ("usual", []), ("large pages", ["--experimental-page-size", "16384"]), ("scalar", ["--experimental-head-search", "scalar"]),
        ("small groups", ["--experimental-wal-group-kib", "4", "--experimental-wal-depth", "1"]),
    ):
        directory = os.path.join(folder, name)
        server = start_server(programs.server, directory, more=flags)
        with server.client() as client:
            for i in range(600):
                client.put(b"%05d" % (i * 7 % 600), b"x" * 200)
            pairs = list(client.range_all(b""))
        server.stop()
        stats = subprocess.run([programs.server, "db", "stats", directory], capture_output=True, text=True, check=True, timeout=300).stdout
        stores[name] = (pairs, sum(int(count) for count in re.findall(r"leaves +(\d+) pages", stats)))
    report.check(len({str([pair[:2] for pair in pairs]) for pairs, _ in stores.values()}) == 1, "experimental flags: the same records", "")
    leaves = {name: count for name, (_, count) in stores.items()}
    report.check(
        leaves["usual"] == leaves["scalar"] == leaves["small groups"] > 2 * leaves["large pages"] > 0, "experimental flags: larger pages are fewer",
        leaves)


SMALL_MATRIX = """
name: small
question: Does it work?
records: {n: 2000}
configurations:
  epoll: {server: needletail, flags: [--reactor, epoll]}
  gRPC:  {server: needletail-grpc, under: [nice, -n, 1]}
test: get
loads:
  - {loop: open, connections: 4, rates: auto}
  - {loop: closed, connections: [1, 4], depth: 2, repetitions: 2}
repetitions: 3
seconds: 0.05
"""


def matrices(report, bench, programs, folder, timed):
    """Many configurations under many loads, from a file."""
    out, file = os.path.join(folder, "matrix.jsonl"), os.path.join(folder, "small.yaml")

    def start(text, *arguments):
        with open(file, "w", encoding="utf-8") as target:
            target.write(text)
        return subprocess.Popen(
            [bench, "matrix", file, "--needletail", programs.server, *arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
            env={**os.environ, "TMPDIR": folder}, start_new_session=True)

    for text, words in (
        (SMALL_MATRIX.replace("seconds", "secnds"), "line 13: unknown key 'secnds' in a matrix; did you mean 'seconds'?"),
        (SMALL_MATRIX.replace("depth", "dephts"), "line 11: unknown key 'dephts' in a load; did you mean 'depth'?"),
        (SMALL_MATRIX.replace("needletail-grpc", "nonsense"), "line 7: 'server' has the invalid value 'nonsense': expected one of needletail"),
        (SMALL_MATRIX.replace("test: get", "test: fly"), "line 8: unknown test 'fly'; expected one of get"),
        (SMALL_MATRIX + "budget: 2s", "--budget 1m"),
        ("", "--print"),
        ("- a", "a matrix must be a mapping"),
    ):
        run = start(text)
        output, errors = run.communicate(timeout=300)
        report.check(run.returncode == 1 and words in errors and not output, f"matrix: refused with '{words}'", errors)

    output, _ = start(SMALL_MATRIX, "--dry-run").communicate(timeout=300)
    report.check("Does it work?" in output and "get 4 × 2" in output and "seconds" in output.splitlines()[-1], "matrix: --dry-run tells cells and time", output)

    run = start(SMALL_MATRIX, "--out", out)
    said = []
    while "1/3" not in (said or [""])[-1] and run.poll() is None:
        said.append(run.stderr.readline())
    # As a terminal's Ctrl-C: the servers get it, too.
    os.killpg(run.pid, signal.SIGINT)
    _, errors = run.communicate(timeout=300)
    with open(out, encoding="utf-8") as file_out:
        first, *partial = [json.loads(line) for line in file_out]
    report.check(
        run.returncode == 130 and "--resume" in errors.splitlines()[-1] and "Error" not in errors and " left" in said[1],
        "matrix: an interrupt ends it with how to go on", said + [errors])
    run = start(SMALL_MATRIX, "--out", out, "--resume")
    _, errors = run.communicate(timeout=300)
    with open(out, encoding="utf-8") as file_out:
        whole = [json.loads(line) for line in file_out]
    places = [(line["label"], line.get("target_per_s"), line["connections"], line["rep"]) for line in whole[1:]]
    report.check(
        0 < len(partial) < len(places) and whole[:1 + len(partial)] == [first, *partial], "matrix: --resume keeps what was measured", errors)
    closed = [place for place in places if place[1] is None]
    rates = [{place[1] for place in places if place[0] == label} for label in ("epoll", "gRPC")]
    # The rates follow from the measured speed. The closed loop and one rate are common to both at any speed.
    common = 4 if timed else 2
    report.check(
        len(set(places)) == len(places) and len(closed) == 8 and len(rates[0] & rates[1]) >= common and {line["run"] for line in whole} == {first["run"]},
        "matrix: --resume measures what is missing, and that once", (places, errors))
    report.check([line["order"] for line in whole[1:]] == list(range(1, len(whole))), "matrix: lines are numbered on", whole[-1])
    report.check(all(1 <= line["tries"] <= 3 for line in whole[1:]), "matrix: lines tell how often they were measured", whole[-1])
    page = out.replace(".jsonl", ".html")
    report.check(f"Page: {page}\n" in errors and os.path.getsize(page) > 10_000, "matrix: ends with the path of its page", errors)
    _, errors = start(SMALL_MATRIX, "--out", out, "--resume").communicate(timeout=300)
    report.check("already complete" in errors and "reads" in errors, "matrix: --resume of a whole run answers at once", errors)
    output, errors = start(SMALL_MATRIX.replace("epoll]", "io_uring]"), "--out", out, "--resume").communicate(timeout=300)
    report.check("other settings" in errors, "matrix: --resume does not mix settings", errors)


def comparisons(report, bench, folder):
    """The verdict of `compare`, on results whose difference is known."""
    def written(name, host="a", reps=10, program="x", **factors):
        path = os.path.join(folder, name + ".jsonl")
        with open(path, "w", encoding="utf-8") as file:
            first = {"suite": "server", "host": host, "programs": {"redis": {"sha256": program}}}
            file.write(json.dumps(first) + "\n")
            for rep in range(reps):
                for server in ("needletail", "redis"):
                    for connections in range(1, 9):
                        noise = 1 + 0.02 * math.sin(rep * 7 + connections * 3 + len(name))
                        scale = noise * factors.get(server, 1)
                        file.write(json.dumps({
                            "suite": "server", "server": server, "label": server, "test": "get", "connections": connections, "depth": 1,
                            "rep": rep, "samples": 5000, "requests_per_s": 1000 / scale, "p50_us": 100 * scale, "p99_us": 300 * scale}) + "\n")
        return path

    old = written("old")
    for name, new, code, words in (
        ("the same program", written("same"), 0, "0 changed"),
        ("a slower one", written("slower", needletail=1.2), 1, "worse, sure"),
        ("a faster one", written("faster", needletail=0.8), 0, "better, sure"),
        ("a slower machine", written("machine", needletail=1.2, redis=1.2), 2, "the machine's speed differed"),
        ("another redis", written("redis", redis=1.2, program="y"), 0, "worse, sure"),
        ("another machine", written("host", host="b"), 2, "different machines"),
        ("two repetitions", written("two", reps=2), 2, "fewer than 3 repetitions"),
        ("no file", os.path.join(folder, "none"), 2, "cannot read"),
    ):
        done = subprocess.run([bench, "compare", old, new], capture_output=True, timeout=300, text=True)
        report.check(done.returncode == code and words in done.stdout + done.stderr, f"compare: {name}", done)
    # Of a version whose lines had no host and no label.
    recorded = os.path.join(folder, "recorded.jsonl")
    with open(old, encoding="utf-8") as file, open(recorded, "w", encoding="utf-8") as former:
        for line in file:
            former.write(json.dumps({name: value for name, value in json.loads(line).items() if name not in ("host", "programs", "label")}) + "\n")
    done = subprocess.run([bench, "compare", recorded, recorded], capture_output=True, timeout=300, text=True)
    report.check(done.returncode == 0 and " 0 changed" in done.stdout, "compare: results of an earlier version", done)


def verdicts(report, bench, folder, timed):
    """The closing table tells large differences from chance, and does not where it can't."""
    arguments = ("--n", "3000", "--tests", "get", "--engines", "lmdb,rocksdb")
    if timed:
        done, _ = engine(bench, folder, *arguments, "--reps", "8", "--thin", "1")
        report.check(
            re.search(rb"\n  lmdb .* 1\xc3\x97 .*\n  rocksdb .* 0\.\d+\xc3\x97 +slower, sure", done.stderr), "engine: a factor of several is sure", done.stderr)
    done, _ = engine(bench, folder, *arguments, "--reps", "2")
    report.check(
        b"requires 3 repetitions" in done.stderr and b", sure" not in done.stderr, "engine: of two repetitions nothing is sure", done.stderr)


def ycsb(report, bench, programs, folder, reps):
    """Every workload on all who can, and all read the same records."""
    engines, servers = ["backend", "lmdb", "rocksdb"], ["needletail", "needletail-grpc", "redis", "etcd"]
    done, lines = results(
        report, "ycsb",
        [bench, "ycsb", "--engines", ",".join(engines), "--servers", ",".join(servers), "--needletail", programs.server,
         "--n", "1000", "--operations", "1000", "--reps", str(reps)], folder)
    if not done:
        return
    wanted = {(label, test, rep) for label in engines + servers for test in "abcdef" for rep in range(1, reps + 1) if (label, test) != ("redis", "e")}
    found = {(line["label"], line["test"], line["rep"]) for line in lines}
    report.check(found == wanted and b"redis: has no key order" in done.stderr, "ycsb: all workloads but redis's scans", wanted ^ found)
    report.check(not figures(lines, ("ops_per_s", "p50_ns", "p99_ns")), "ycsb: every figure is one", figures(lines, ("ops_per_s",)))
    sums = {}
    for line in lines:
        sums.setdefault((line["test"], line["rep"]), set()).add(line["checksum"])
    report.check(len(set.union(*sums.values())) == 6 * reps and all(len(some) == 1 for some in sums.values()), "ycsb: equal checksums", sums)
    updates = sum(entry["samples"] for line in lines if line["label"] == "redis" and line["test"] == "a"
                  for entry in line["by_operation"] if entry["operation"] == "update")
    report.check(450 * reps < updates < 550 * reps, "ycsb: half of workload a's operations are updates", updates)
    done, lines = engine(bench, folder, "--engines", "backend", "--n", "3000", "--tests", "fillrandom,readrandom,miss")
    report.check({line["test"] for line in lines} == {"load", "get", "miss"}, "engine: knows db_bench's names", lines)


def plain_loops(report, bench, folder, engines):
    """The loops beside the suite find what it stored. How fast they are is for quieter minutes."""
    if not shutil.which("cc") or not shutil.which("c++"):
        report.skip("plain loops", "there is no C++ compiler")
        return
    script = os.path.join(os.path.dirname(__file__), "../../../perf/peers/run")
    done = subprocess.run(
        [script, *engines, "--n", "5000", "--rounds", "1", "--bench", bench], capture_output=True, timeout=300, text=True,
        env={**os.environ, "TMPDIR": folder})
    rates = re.findall(r"^(lmdb|rocksdb) +rate +[\d,]{5,} +[\d,]{5,} ", done.stdout, re.M)
    report.check(rates == engines and not done.stderr, "plain loops read the suite's stores", done)


COUNT_CALLS = os.path.join(os.path.dirname(__file__), "../../../perf/count-calls")


def count_verdict(report):
    """The verdict of `counts` on given costs, because measuring them takes four runs under valgrind."""
    check = runpy.run_path(COUNT_CALLS)["check"]
    allowed = {"native get": {"instructions": 1000, "malloc": 0}}
    with contextlib.redirect_stdout(io.StringIO()) as text:
        failed = [check(allowed, {"native get": {"instructions": count, "malloc": 0}}) for count in (1000, 1050)]
    report.check(failed == [0, 1] and "native get: " in text.getvalue(), "count-calls: 5 % more than allowed fail", text.getvalue())


def counts(report, programs, folder):
    """A get that costs more than its threshold is noticed, and one that costs as much is not."""
    thresholds = os.path.join(folder, "thresholds.json")
    command = [COUNT_CALLS, "--server", programs.server, "--only", "native get", "--thresholds", thresholds]
    done = subprocess.run([*command, "--write"], capture_output=True, timeout=300, text=True)
    with open(thresholds, encoding="utf-8") as file:
        written = json.load(file)
    [get] = [machine["native get"] for machine in written.values()]
    report.check(done.returncode == 0 and get["instructions"] > 100 and get["malloc"] == 0, "count-calls: a get's costs", (get, done))
    get["instructions"] *= 0.95
    with open(thresholds, "w", encoding="utf-8") as file:
        json.dump(written, file)
    done = subprocess.run(command, capture_output=True, timeout=300, text=True)
    report.check(
        done.returncode == 1 and "native get: " in done.stdout and "5 passed, 1 failed" in done.stdout,
        "count-calls: 5 % more than allowed fail, calls as before pass", done)


def left(folder):
    return [name for name in os.listdir(folder) if name.startswith("needletail-bench")]


def run(report, programs, folder, options, rng):
    bench = os.path.abspath(options.bench)
    stores(report, bench, folder)
    reps = 2 if options.full else 1
    configurations(report, bench, folder, options.full)
    outputs(report, bench, programs, folder)
    if options.timed:
        standstill(report, bench, programs, folder)
    visits(report, bench, programs, folder)
    interrupts(report, bench, programs, folder)
    axes(report, programs, folder)
    matrices(report, bench, programs, folder, options.timed)
    comparisons(report, bench, folder)
    verdicts(report, bench, folder, options.timed)
    ycsb(report, bench, programs, folder, reps)
    plain_loops(report, bench, folder, ["lmdb", "rocksdb"] if options.full else ["lmdb"])
    count_verdict(report)
    if options.full:
        counts(report, programs, folder)
        writes, sample = WRITES, []
    else:
        done, lines = engine(bench, folder, "--engines", "backend", "--n", "1000", "--tests", ",".join(LONG_WRITES))
        report.check(sorted(line["test"] for line in lines) == sorted(LONG_WRITES), "engine: the long write tests", done.stderr)
        writes = [test for test in WRITES if test not in LONG_WRITES]
        sample = ["--tests", ",".join(writes + READS), "--thin", "16"]
    done, lines = results(report, "engine", [bench, "engine", "--n", "3000", "--reps", str(reps), "--threads", "1,2", *sample], folder)
    if done:
        wanted = {(engine, test, threads, rep) for engine in ENGINES for rep in range(1, reps + 1)
                  for test, threads in [(test, 1) for test in writes] + [(test, n) for test in READS for n in (1, 2)]}
        found = {(line["engine"], line["test"], line["threads"], line["rep"]) for line in lines}
        report.check(found == wanted and len(lines) == len(wanted), "engine: every test on every engine", wanted ^ found)
        bad = figures(lines, ("ops_per_s", "p50_ns", "p99_ns"))
        report.check(not bad, "engine: every figure is one", bad[:3])
        histograms(report, "engine", lines)
        bad = [line for line in lines if (line["p999_ns"] is None) != (line["samples"] < 10_000)]
        report.check(not bad, "engine: no p99.9 of a few", bad[:3])
        report.check(b"records to load" in done.stderr.splitlines()[0], "engine: says at once what it does", done.stderr[:200])
        path = subprocess.run(["cc", "-print-file-name=librocksdb.so"], capture_output=True, text=True, check=True).stdout.strip()
        with open(path, "rb") as library:
            asserts = b"__assert_fail" in library.read()
        bad = [line for line in lines if ("assertions" in line["config"]) != (asserts and line["engine"] == "rocksdb")]
        report.check(not bad, "engine: a peer built with assertions is marked beside every figure", bad[:3])
        checksums = {}
        for line in lines:
            checksums.setdefault((line["test"], line["threads"]), set()).add(line["checksum"])
        report.check(all(len(some) == 1 for some in checksums.values()), "engine: equal checksums", checksums)
        distinct = {next(iter(some)) for (test, threads), some in checksums.items()}
        report.check(len(distinct) >= 15, "engine: tests that read other records have other checksums", checksums)
    refused = subprocess.run([bench, "engine", "--tests", "nonsense"], capture_output=True, timeout=300)
    report.check(refused.returncode != 0 and b"nonsense" in refused.stderr, "engine: an unknown test is refused by name", refused.stderr)

    done, lines = results(
        report, "server",
        [bench, "server", "--needletail", programs.server, "--n", "500", "--seconds", "0.05", "--reps", "1", "--loads", "1x1, 8x16",
         "--servers", "redis", "--with", "polling=needletail --reactor epoll", "--against", programs.server], folder)
    if done:
        wanted = {(server, test, connections, depth) for server in ("polling", "polling before", "redis") for test in ("get", "put")
                  for connections, depth in ((1, 1), (8, 16))}
        found = {(line["label"], line["test"], line["connections"], line["depth"]) for line in lines}
        report.check(
            all(line["flags"] == "--reactor epoll" for line in lines if line["server"] == "needletail"), "server: lines tell the flags", lines)
        programs_named = json.loads(done.stdout.splitlines()[0])["programs"]
        report.check(
            programs_named.keys() == {"polling", "polling before", "redis"} and all(len(some["sha256"]) == 64 for some in programs_named.values()),
            "server: the first line tells the programs", programs_named)
        histograms(report, "server", lines)
        report.check(not re.search(rb"\d k \xc2\xb5s", done.stderr), "server: latencies have the unit that fits", done.stderr)
        report.check(
            not re.search(rb"CPU\d", done.stderr), "server: the table's columns stand apart", done.stderr)
        report.check(found == wanted, "server: every test on every server", wanted ^ found)
        bad = figures(lines, ("ops_per_s", "p50_ns", "p99_ns", "server_cpu_us_per_request"))
        report.check(not bad, "server: every figure is one", bad[:3])
    done, lines = results(
        report, "mvcc", [bench, "mvcc", "--needletail", programs.server, "--n", "1000", "--seconds", "0.05", "--reps", "1"], folder)
    if done:
        tests = {"range100", "range10000", "limit1", "past", "compact", "restart", "restartkilled", "memory"}
        report.check({line["test"] for line in lines} == tests, "mvcc: every test", lines)
        bad = figures([line for line in lines if "p50_ns" in line], ("ops_per_s", "p50_ns", "p99_ns"))
        report.check(not bad, "mvcc: every figure is one", bad[:3])
    done, lines = results(
        report, "watch",
        [bench, "watch", "--needletail", programs.server, "--seconds", "0.1", "--reps", "1", "--watchers", "1,100"], folder)
    if done:
        wanted = {(layout, count) for layout in ("one", "spread") for count in (1, 100)}
        found = {(line["test"], line["watchers"]) for line in lines}
        report.check(found == wanted, "watch: every number of watchers in every layout", wanted ^ found)
        bad = figures(lines, ("ops_per_s", "p50_ns", "p99_ns", "server_cpu_us_per_event"))
        report.check(not bad, "watch: every figure is one", bad[:3])
    report.check(not left(folder), "nothing is left behind", left(folder))


def arguments(parser):
    parser.add_argument("--bench", default=".build-test/release/needletail-bench", help="the program")
    parser.add_argument("--full", action="store_true", help="run every test on every engine, with larger inputs and two repetitions")


if __name__ == "__main__":
    main("the benchmarks on small inputs", run, arguments)
