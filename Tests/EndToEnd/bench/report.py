"""What `needletail-bench report` says about results whose differences are known, about files that are none, and its page in a browser."""

import base64
import glob
import json
import os
import random
import struct
import subprocess
import zlib

from harness import main, varint
from harness.browser import Browser, program

HERE = os.path.dirname(__file__)
# One small result of each kind. A report of a large one takes seconds in an unoptimised build.
RECORDED_SAMPLE = sorted(glob.glob(os.path.join(HERE, "recorded/*.jsonl")))
# The results of the Python module have a format of their own.
RECORDED = RECORDED_SAMPLE + [path for path in sorted(glob.glob(os.path.join(HERE, "../../../perf/results/*.jsonl"))) if not path.endswith("python.jsonl")]


def written(folder: str, name: str, lines: list[dict], first: dict | None = None) -> str:
    path = os.path.join(folder, name + ".jsonl")
    with open(path, "w", encoding="utf-8") as file:
        for line in [{"suite": "server", "cpu": "Test", "cores": 2, "run": name} | (first or {}), *lines]:
            file.write(json.dumps(line) + "\n")
    return path


def measured(rng: random.Random, speeds: dict[str, float], rates: list[int], reps: int = 10) -> list[dict]:
    """An open loop: each configuration's median is its speed in µs, and it answers a million requests a second by that."""
    lines = []
    for rep in range(1, reps + 1):
        for rate in rates:
            weather = rng.lognormvariate(0, 0.3)
            for label, speed in speeds.items():
                most = 1e6 / speed
                p50 = speed * weather * rng.lognormvariate(0, 0.05)
                lines.append({
                    "suite": "server", "server": "needletail", "label": label, "test": "get", "connections": 16, "depth": 1, "loop": "open",
                    "target_per_s": rate, "rep": rep, "offered": rate, "unanswered": max(0, round(rate - most)), "samples": rate,
                    "requests_per_s": min(rate, most), "p50_us": p50, "p99_us": 3 * p50, "p999_us": 9 * p50, "server_cpu_us_per_request": speed})
    return lines


def told(bench: str, *paths: str) -> str:
    done = subprocess.run([bench, "report", *paths], capture_output=True, timeout=300, text=True)
    return done.stdout if done.returncode == 0 else f"exit {done.returncode}: {done.stderr}"


def answers(report, bench: str, folder: str, rng: random.Random) -> None:
    """The words fit the differences, and a latency is told only where it is one."""
    speeds = {"quick": 50.0, "twin": 50.0, "slow": 150.0}
    # The seed is fixed, because with some seeds equal configurations differ by chance.
    out = told(bench, written(folder, "known", measured(random.Random(1), speeds, [500, 5_000])))
    report.check("No configuration has a significant lead in median latency at 5,000" in out and "too close to call" in out, "equal ones are too close to call", out)
    report.check("slower, sure" in out and "10 repetitions" in out, "three times the latency is sure", out)
    report.check("500 reads/s, median" in out and "500 reads/s, 99th" not in out, "no p99 of 500 requests", out)
    report.check("5,000 reads/s, 99th percentile" in out, "a p99 of 5,000 requests", out)

    out = told(bench, written(folder, "limit", measured(rng, {"quick": 50.0, "slow": 150.0, "stuck": 500.0}, [1_000, 5_000])))
    report.check(out.splitlines()[2].startswith("quick wins with the lowest median latency at 5,000 reads/s"), "the best one is named", out)
    report.check("saturated at 2 k/s" in out, "who fell behind has a rate and no latency", out)

    first = {"matrix": "small", "ask": {"rate": 1_000, "latency": "p99"}}
    out = told(bench, written(folder, "asked", measured(rng, speeds, [1_000, 5_000]), first))
    report.check(out.startswith("small, 10 rep") and "p99 latency at 1,000 reads/s" in out.splitlines()[2], "what was asked comes first", out)

    few = measured(rng, {"quick": 50.0, "slow": 500.0}, [1_000], reps=2)
    report.check("too few repetitions for a verdict" in told(bench, written(folder, "few", few)), "two repetitions are not sure of anything")
    path = written(folder, "again", few)
    report.check("2 repetitions" in told(bench, path, path), "one file twice is not more repetitions")
    more = written(folder, "more", measured(rng, {"quick": 50.0, "slow": 500.0}, [1_000], reps=4))
    report.check("6 repetitions" in told(bench, path, more), "two runs of one program are more repetitions", told(bench, path, more))

    few = measured(rng, {"mine": 50.0}, [1_000], reps=3)
    plain = [line | {"config": "defaults; linearizable reads; servers on 0-6, client on 7"} for line in few]
    for name, word, settings in (
        ("flags", "epoll", {"flags": "--reactor epoll"}),
        ("reads", "serializable", {"config": "defaults; serializable reads; servers on 0, client on 1"}),
    ):
        out = told(bench, written(folder, "plain", plain), written(folder, name, [line | settings for line in few]))
        report.check("3 repetitions" in out and word in out, f"other {name} under one name are another configuration", out)

    wild = {"\x1b[31mred\nx": 50.0, "\u202egnorw": 150.0, "long" * 100: 300.0}
    out = told(bench, written(folder, "wild", measured(rng, wild, [1_000])))
    report.check(
        "\x1b" not in out and "\u202e" not in out and "[31mred x" in out, "names can't steer the terminal", out)


def files(report, bench: str, folder: str, rng: random.Random, full: bool) -> None:
    """Every earlier result tells something; what is no result is refused by name."""
    for path in RECORDED if full else RECORDED_SAMPLE:
        out = told(bench, path)
        report.check(": " in out and "exit" not in out, f"{os.path.basename(path)} is understood", out)

    whole = written(folder, "whole", measured(rng, {"one": 50.0, "two": 90.0}, [1_000]))
    with open(whole, encoding="utf-8") as file:
        text = file.read()

    def some(name: str, content: str) -> str:
        path = os.path.join(folder, name)
        with open(path, "w", encoding="utf-8") as out:
            out.write(content)
        return told(bench, path)

    out = some("cut", text[:-40])
    report.check("last line is truncated" in out and "one wins" in out, "a cut last line is left out, and told", out)
    for name, content, words in (
        ("empty", "", "is empty"),
        ("first-line", text.splitlines()[0] + "\n", "no measurements follow"),
        ("prose", "Dear diary\nno results\n", "line 1: not a needletail-bench result"),
        ("other-json", '{"a": 1}\n', "line 1: not a needletail-bench result"),
        ("broken", text.replace('"rep": 3', '"rep" 3'), "not a needletail-bench result"),
    ):
        out = some(name, content)
        report.check(out.startswith("exit 1") and words in out and name in out, f"refused: {name}", out)
    report.check("cannot read" in told(bench, folder), "refused: a folder")


COMPARED = ("server_cpu_us_per_request", "requests_per_s", "p50_us", "p99_us")


def recorded_noise() -> list[dict[str, float]]:
    with open(os.path.join(os.path.dirname(__file__), "noise.txt"), encoding="utf-8") as file:
        return [dict(zip(COMPARED, map(float, line.split()), strict=True)) for line in file if not line.startswith("#")]


def regressions(report, bench: str, folder: str, runs: int) -> None:
    """Runs of two programs in turns: a dearer get is found, and where there is none, none."""
    # Always the same draws: shares of runs would pass one day and fail the next.
    noise, rng = recorded_noise(), random.Random(1)

    def codes(cost: float, runs: int) -> list[int]:
        found = []
        for run in range(runs):
            lines = []
            for rep in range(1, 11):
                for test in ("get", "put"):
                    for connections, depth in ((1, 1), (8, 1), (64, 16)):
                        for label in ("needletail", "needletail before"):
                            factors = dict(rng.choice(noise))
                            if label == "needletail" and test == "get":
                                factors["server_cpu_us_per_request"] *= cost
                            lines.append({
                                "suite": "server", "server": "needletail", "label": label, "test": test, "connections": connections, "depth": depth,
                                "rep": rep, "samples": 5_000} | {field: 100 * factor for field, factor in factors.items()})
            path = written(folder, f"turns{cost}-{run}", lines)
            found.append(subprocess.run([bench, "compare", path], capture_output=True, timeout=300).returncode)
            os.remove(path)
        return found

    dearer, equal = codes(1.3, runs), codes(1.0, 2 * runs)
    report.check(
        dearer.count(1) >= 0.9 * runs and set(dearer) <= {0, 1}, f"30 % more CPU a get is a regression in {dearer.count(1)} of {runs} runs", dearer)
    report.check(equal.count(1) <= runs / 10 and set(equal) <= {0, 1}, f"equal programs differ in {equal.count(1)} of {2 * runs} runs", equal)
    alone = written(folder, "no-pairs", measured(rng, {"needletail": 50.0}, [1_000]))
    done = subprocess.run([bench, "compare", alone], capture_output=True, timeout=300, text=True)
    report.check(done.returncode == 2 and "--against" in done.stderr, "one file without pairs is no comparison", done)


def histogram(values: list[float]) -> str:
    """As `latency_hdr` is, written from HdrHistogram's format and not from the Swift code."""
    counts: dict[int, int] = {}
    for value in map(int, values):
        bucket = max(0, value.bit_length() - 8)
        place = (bucket + 1) * 128 + (value >> bucket) - 128
        counts[place] = counts.get(place, 0) + 1
    body, at = bytearray(), 0
    for place in sorted(counts):
        if place > at:
            body += varint(2 * (place - at) - 1)
        body += varint(2 * counts[place])
        at = place + 1
    packed = zlib.compress(struct.pack(">IIIIQQd", 0x1C849313, len(body), 0, 2, 1, 60_000_000_000, 1.0) + body)
    return base64.b64encode(struct.pack(">II", 0x1C849314, len(packed)) + packed).decode()


def crowd(rng: random.Random, labels: list[str], reps: int) -> list[dict]:
    """Every kind of result for each of the labels."""
    lines = measured(rng, {label: 50.0 + 40 * i for i, label in enumerate(labels)}, [1_000, 5_000, 20_000], reps)
    for line in lines:
        line["latency_hdr"] = histogram([1000 * line["p50_us"] * rng.lognormvariate(0, 0.5) for _ in range(1_000)])
        line["late_hdr"] = histogram([500 * rng.lognormvariate(0, 1.5) for _ in range(1_000)])
    for rep in range(1, reps + 1):
        for i, label in enumerate(labels):
            for connections, depth in ((1, 1), (8, 1), (1, 16), (8, 16)):
                rate = 20_000 / (i + 1) * connections**0.5 * depth**0.5 * rng.lognormvariate(0, 0.1)
                lines.append({
                    "suite": "server", "server": "redis", "label": label, "test": "get", "connections": connections, "depth": depth, "rep": rep,
                    "loop": "closed", "requests": 20_000, "requests_per_s": rate, "p50_us": 100, "p99_us": 300, "server_cpu": 0.5})
            lines.append({
                "suite": "engine", "engine": "lmdb", "label": label, "test": "get", "n": 1_000, "threads": 1, "rep": rep,
                "ops_per_s": 1e6 / (i + 1) * rng.lognormvariate(0, 0.1)})
    return lines


def real(report, bench: str, programs, folder: str, seconds: float) -> list[str]:
    """Small results of the suites as they are today."""
    paths = []
    for suite, arguments in (
        ("server", ["--servers", "needletail,redis", "--loads", "4x4", "--tests", "get", "--rates", "500,2000"]),
        ("server", ["--servers", "needletail,redis", "--loads", "1x1,4x1,4x8"]),
        ("engine", ["--engines", "backend,lmdb", "--tests", "load,get,scan100", "--thin", "16"]),
    ):
        path = os.path.join(folder, f"real{len(paths)}.jsonl")
        command = [bench, suite, *arguments, "--n", "500", "--reps", "3", "--out", path]
        command += ["--needletail", programs.server, "--seconds", str(seconds)] if suite == "server" else []
        done = subprocess.run(command, capture_output=True, timeout=300, text=True, env={**os.environ, "TMPDIR": folder})
        if report.check(done.returncode == 0, f"{suite} measures", done.stderr[-2000:]):
            paths.append(path)
    return paths


def page(report, bench: str, name: str, paths: list[str], folder: str) -> str:
    out = os.path.join(folder, name + ".html")
    done = subprocess.run([bench, "report", *paths, "--out", out], capture_output=True, timeout=300, text=True)
    report.check(done.returncode == 0 and os.path.getsize(out) < 8_000_000, f"{name}: is written", done.stderr)
    return "file://" + out


# What a reader sees: figures that have something in them, and nothing that sticks out.
LOOK = """(() => {
  const seen = [...document.querySelectorAll('section')].filter(s => s.offsetHeight).map(s => s.querySelector('h1, h2').textContent)
  const charts = [...document.querySelectorAll('figure svg')].map(s => s.querySelectorAll('path.line').length)
  const wide = document.documentElement.scrollWidth - innerWidth
  const text = document.body.innerText
  return { seen, charts, wide, rows: document.querySelectorAll('#all tbody tr').length, strange: /NaN|undefined|Infinity|null/.test(text),
    answer: document.querySelector('#answer').innerText, lead: document.querySelector('#lead').innerText }
})()"""


def schemes(width: int, full: bool) -> list[str]:
    """The layout depends on the width alone, so one color scheme for each width is a sufficient sample."""
    return ["light", "dark"] if full else ["light" if width < 1000 else "dark"]


def looks(report, browser: Browser, name: str, url: str, pictures: str | None, full: bool, complete: bool = True) -> None:
    """Unless `complete`, charts may be missing: a server that a busy machine saturates has no latencies."""
    for width in (400, 900, 1000, 1600) if full or name == "twelve" else (400, 1600):
        for scheme in schemes(width, full):
            browser.open(url, width, scheme)
            seen = browser.run(LOOK)
            if pictures:
                browser.picture(os.path.join(pictures, f"{name}-{width}-{scheme}.png"))
            title = f"{name}: {width} px, {scheme}"
            report.check(not browser.complaints, f"{title}: no message, nothing from a network", browser.complaints[:3])
            report.check(seen["wide"] <= 0, f"{title}: does not scroll sideways", seen)
            report.check(seen["rows"] > 0 and not seen["strange"], f"{title}: the table is there", seen)
            if complete:
                report.check(
                    len(seen["seen"]) == 7 and len(seen["charts"]) == 2 and min(seen["charts"]) > 0, f"{title}: every figure is there", seen)
            browser.complaints.clear()


def use(report, browser: Browser, url: str) -> None:
    """What a reader does, and that the address keeps it."""
    def choose(menu: str, value: str) -> None:
        browser.run(f"(() => {{ const menu = document.getElementById('{menu}'); menu.value = {json.dumps(value)}; menu.onchange() }})()")

    browser.open(url)
    before = browser.run("document.querySelector('#first').innerText")
    choose("load", "1,000 reads/s")
    choose("figure", "p99")
    browser.run("document.querySelector('#show input[value=\"1\"]').click()")
    browser.run("document.querySelectorAll('#all thead button')[3].click()")
    after = browser.run("document.querySelector('#first').innerText")
    address = browser.run("location.href")
    report.check(before != after and "99" in after, "page: another question has another answer", (before, after))
    browser.open(address)
    again = browser.run("document.querySelector('#first').innerText")
    report.check(again == after and "#" in address, "page: the address brings the view back", (address, again))
    report.check(
        browser.run("[...document.querySelectorAll('.r1')].every(part => !part.offsetHeight)"), "page: a hidden configuration is gone everywhere")
    values = browser.run("[...document.querySelectorAll('#all tbody tr')].map(row => data.rows[row.dataset.row].values[1] ?? Infinity)"
                         ".map(value => Math.min(value, 1e300))")
    report.check(values == sorted(values) and len(set(values)) > 3, "page: the table is sorted by what was clicked", values)
    browser.run("document.querySelector('#all tbody button').click()")
    report.check("requests_per_s" in (browser.run("document.querySelector('#all .more')?.innerText") or ""), "page: a row opens to its line")
    browser.run("(() => { const find = document.getElementById('find'); find.value = '8 connections'; find.oninput() })()")
    report.check(
        browser.run("[...document.querySelectorAll('#all tbody tr[data-row]')].every(row => row.innerText.includes('8 connections'))"),
        "page: finds rows by their words")
    report.check(not browser.complaints, "page: no message while it is used", browser.complaints[:3])

    browser.open(url, scripts=False)
    text = browser.run("document.body.innerText") or ""
    report.check(before.split("\n")[0] in text and "All results" in text, "page: answer and table are there without JavaScript", text[:500])
    browser.complaints.clear()


def hostile(report, browser: Browser, bench: str, folder: str, rng: random.Random) -> None:
    """Names from files are text, wherever they land."""
    labels = [
        "</script><script>window.hit=1</script>", "<img src=x onerror=window.hit=1>", "\"' onmouseover=window.hit=1 x='", "${window.hit=1}", "&lt;b&gt;",
        "<!--<script>", "\u202eright to left", "😀 " + "w" * 200, "__proto__"]
    lines = crowd(rng, labels, 3)
    for line in lines:
        line["test"] = "</td><script>window.hit=1</script>"
        line["config"] = line["reads"] = "]]></pre><svg onload=window.hit=1>"
        line["intervals"] = [{"start_s": 0, "requests": 1, "errors": 1, "p99_ns": 1000}, {"start_s": labels[1], "errors": labels[1]}]
        line["events"] = [{"event": "<img src=x>", "at_s": 1}]
    first = {"commit": "<b onclick=window.hit=1>", "matrix": "</title><script>window.hit=1</script>", "question": "<h1>?"}
    url = page(report, bench, "hostile", [written(folder, "hostile", lines, first)], folder)
    for width in (400, 1600):
        browser.open(url, width)
        browser.run("document.querySelectorAll('#all tbody button')[1].click()")
        seen = browser.run(LOOK)
        text = browser.run("document.body.innerText")
        report.check(
            browser.run("window.hit === undefined && !document.querySelector('img, main h1 h1, td script')") and not browser.complaints,
            f"names run nothing at {width} px", browser.complaints[:3])
        report.check(all(label in text for label in labels[:6]) and seen["wide"] <= 0, f"names are shown as they are at {width} px", seen)
    browser.complaints.clear()


def failover(rng: random.Random) -> list[dict]:
    """Schema 3: two clusters lose their leader after 10 of 30 seconds. The floor has no leader."""
    lines = []
    for rep in (1, 2, 3):
        for label, speed, outage in (("needletail", 2e5, 0.6), ("etcd", 9e5, 1.5), ("floor", 3e4, 0)):
            intervals, latencies = [], []
            for start in (step / 10 for step in range(300)):
                wait = 10 + outage - start if 10 <= start < 10 + outage else 0
                lost = 0 < wait and start < 10.3
                some = sorted(wait * 1e9 + speed * rng.lognormvariate(0, 0.4) for _ in range(0 if lost else 100))
                latencies += some
                intervals.append({"start_s": start, "requests": len(some), "errors": 100 * lost} | {
                    field: some[rank] if some else None for field, rank in (("p50_ns", 49), ("p99_ns", 98), ("max_ns", 99))})
            lines.append({
                "suite": "server", "server": label, "label": label, "test": "ycsb-b", "loop": "open", "target_per_s": 1000, "rep": rep,
                "ops_per_s": 1000, "saturated": False, "errors": 300 * bool(outage), "client_bound": not outage, "max_ns": max(latencies),
                "latency_hdr": histogram(latencies), "intervals": intervals, "event_list": "kill-leader@10s",
                "events": [{"event": "kill-leader", "at_s": 10 + outage / 100}]} | ({"members": 3, "reads": "linearizable"} if outage else {}))
    return lines


def timeline(report, browser: Browser, url: str, pictures: str | None, full: bool) -> None:
    count = "['.trace', '.failed', '.event'].map(part => document.querySelectorAll('#timeline ' + part).length)"
    for width in (400, 1600):
        for scheme in schemes(width, full):
            browser.open(url, width, scheme)
            seen = browser.run(LOOK)
            if pictures:
                browser.picture(os.path.join(pictures, f"failover-{width}-{scheme}.png"))
            report.check(
                browser.run(count) == [3, 2, 1] and seen["wide"] <= 0 and not seen["strange"] and not browser.complaints,
                f"failover: {width} px, {scheme}: three lines, two with errors, one event", (seen, browser.complaints[:3]))
    answer = seen["answer"]
    report.check(
        seen["lead"].startswith("needletail") and all(word in answer for word in ("limit", "900 errors", "Raise client-threads", "linearizable", "max")),
        "failover: the floor does not win, and errors and client-bound results are marked", answer)
    drawn = "document.querySelector('#timeline figure').innerHTML"
    views = set()
    for fragment in ("rep=1", "rep=2", "rep=2&over=p50"):
        browser.open(f"{url}#{fragment}")
        views.add(browser.run(drawn))
    report.check(len(views) == 3, "failover: the address selects the repetition and the metric")


def pages(report, programs, bench: str, folder: str, rng: random.Random, pictures: str | None, full: bool, timed: bool) -> None:
    path = program()
    if not path:
        report.skip("the page in a browser", "chromium is not installed")
        return
    with Browser(path) as browser:
        found = real(report, bench, programs, folder, 0.3 if timed else 0.05)
        looks(report, browser, "real", page(report, bench, "real", found, folder), pictures, full, complete=timed)
        long = [f"needletail with a long name and flag number {i}" for i in range(12)]
        for name, labels, reps in (("twelve", long, 6 if full else 3), ("once", ["needletail", "redis"], 1)):
            url = page(report, bench, name, [written(folder, name, crowd(rng, labels, reps))], folder)
            looks(report, browser, name, url, pictures, full)
        use(report, browser, url.replace("once", "twelve"))
        url = page(report, bench, "alone", [written(folder, "alone", measured(rng, {"needletail": 50.0}, [1_000]))], folder)
        browser.open(url)
        seen = browser.run(LOOK)
        report.check(
            len(seen["seen"]) == 3 and not seen["strange"] and not browser.complaints, "one configuration under one load: no empty sections", seen)
        if pictures:
            browser.picture(os.path.join(pictures, "alone.png"))
        timeline(report, browser, page(report, bench, "failover", [written(folder, "failover", failover(rng))], folder), pictures, full)
        hostile(report, browser, bench, folder, rng)
        browser.open(page(report, bench, "recorded", RECORDED if full else RECORDED_SAMPLE, folder))
        seen = browser.run(LOOK)
        report.check(seen["rows"] > 0 and not seen["strange"] and not browser.complaints, "published results on one page", seen)
        if pictures:
            browser.picture(os.path.join(pictures, "recorded.png"))


def strange(report, bench: str, folder: str, rng: random.Random, full: bool) -> None:
    """No number and no type that a field may have ends in anything but an answer or an error."""
    [line] = crowd(rng, ["one"], 1)[:1]
    line |= {"saturated": False, "errors": 1, "max_ns": 1e9, "members": 3, "memory": 1e9, "intervals": [{}], "events": [{}]}
    first = {"cores": [], "memory_bytes": 1e300, "programs": {"one": 5}, "matrix": 5, "ask": [], "args": {}}
    lines = []
    values = (0, -1, 1e300, 5e-324, None, True, "", "x", [], {})
    for number, field in enumerate(line):
        for value in values if full else [values[number % len(values)]]:
            if field != "suite" or value == "x":
                lines += [line | {"label": f"{field} {value}", "rep": rep, field: value} for rep in (1, 2, 3)]
    path = written(folder, "strange", lines, first)
    out = told(bench, path)
    report.check("median" in out and "exit" not in out, "strange values are lived with", out[-2000:])
    done = subprocess.run([bench, "compare", path, path], capture_output=True, timeout=300, text=True)
    report.check(done.returncode in (0, 2), "strange values are compared", done.stderr[-2000:])
    page(report, bench, "strange", [path], folder)


def run(report, programs, folder, options, rng):
    bench = os.path.abspath(options.bench)
    answers(report, bench, folder, rng)
    files(report, bench, folder, rng, options.full)
    strange(report, bench, folder, rng, options.full)
    regressions(report, bench, folder, 50 if options.full else 1)
    if options.pictures:
        os.makedirs(options.pictures, exist_ok=True)
    pages(report, programs, bench, folder, rng, options.pictures, options.full, options.timed)


def arguments(parser):
    parser.add_argument("--bench", default=".build-test/release/needletail-bench", help="the program")
    parser.add_argument("--full", action="store_true", help="check all inputs, widths and color schemes instead of a sample")
    parser.add_argument("--pictures", help="folder for a picture of each page, to look at")


if __name__ == "__main__":
    main("what results say", run, arguments)
