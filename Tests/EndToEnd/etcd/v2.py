"""The v2 API beside Debian's etcd: random requests, watches, expiries and etcdctl with ETCDCTL_API=2, answered alike.

usage: v2.py [--server .build/release/needletail] [--requests 5000] [--seed N]

etcd keeps records of its own in the same store, so that its indexes are ahead by a constant, which is subtracted
wherever one stands. Its directories are in no order: nodes are sorted. Times left may differ by a second.
"""

import http.client
import json
import os
import re
import signal
import subprocess
import urllib.parse
import urllib.request

from harness import add_peer, add_server, eventually, main_beside_etcd, start_server, wait_for

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
NAMES = ["a", "b", "c", "_h"]
VALUES = ["v", "w", "", "ä & <b>", "long" * 20]
FLAGS = ["true", "false", "1", "0", "T"]
INDEXES = ("modifiedIndex", "createdIndex", "index")
# Beyond any test's time.
TTLS = ["5000", "9000"]


class Side:
    """One server; `ahead` is how far its indexes are before those of the server under test."""

    def __init__(self, program, folder):
        self.server = start_server(program, os.path.join(folder, f"v2-{os.path.basename(program)}"), more=["--enable-v2"])
        self.ahead = 0
        self.connect()

    def connect(self):
        self.connection = http.client.HTTPConnection("127.0.0.1", self.server.port, timeout=30)

    def ask(self, method, path, fields=(), in_query=True):
        """(status, X-Etcd-Index, body). Fields named …Index are those of the server under test."""
        shifted = [
            (name, str(int(value) + self.ahead) if name.endswith("Index") and value.isdigit() and int(value) else value)
            for name, value in fields
        ]
        text = urllib.parse.urlencode(shifted)
        target = "/v2/keys" + urllib.parse.quote(path) + (f"?{text}" if in_query and text else "")
        self.connection.request(method, target, None if in_query else text, {} if in_query else FORM)
        answer = self.connection.getresponse()
        index = answer.getheader("X-Etcd-Index")
        return answer.status, index and self.shift(int(index)), self.plain(answer.read())

    def shift(self, index):
        return index - self.ahead if index else 0

    def plain(self, body):
        try:
            return self.mapped(json.loads(body))
        except ValueError:
            return body.decode("utf-8", "replace")

    def mapped(self, found):
        """Indexes as the other server has them, and times only by their being there."""
        if isinstance(found, list):
            return sorted((self.mapped(one) for one in found), key=json.dumps)
        if not isinstance(found, dict):
            return found
        plain = {name: self.mapped(value) for name, value in found.items()}
        for name in INDEXES:
            if name in plain:
                plain[name] = self.shift(plain[name])
        for name in ("expiration", "ttl"):
            if name in plain:
                plain[name] = "some"
        for name in ("key", "cause"):
            if name in plain:
                plain[name] = self.text(plain[name])
        return plain

    def text(self, text):
        """Names made in order are indexes, and so are numbers that were compared."""
        text = re.sub(r"\b0\d{19}\b", lambda found: f"{int(found[0]) - self.ahead:020}", text)
        return re.sub(
            r"\[(\d+)( != |/)(\d+)\]",
            lambda found: f"[{self.shift(int(found[1]))}{found[2]}{self.shift(int(found[3]))}]", text)

    def watchers(self):
        connection = http.client.HTTPConnection("127.0.0.1", self.server.port, timeout=60)
        connection.request("GET", "/v2/stats/store")
        return json.loads(connection.getresponse().read())["watchers"]


def both(sides, *request, **options):
    return [side.ask(*request, **options) for side in sides]


def align(sides):
    """etcd writes records of its own for a moment after its start."""
    eventually(lambda: b"not_decided" not in urllib.request.urlopen(f"{sides[1].server.url}/version", timeout=60).read())
    ours, theirs = [int(side.ask("PUT", "/aligned", [("value", "1")])[1]) for side in sides]
    sides[1].ahead = theirs - ours


def draw(rng, last):
    path = "".join("/" + rng.choice(NAMES) for _ in range(rng.choice([0, 1, 1, 1, 2, 2, 3, 4])))
    method = rng.choices(["GET", "PUT", "POST", "DELETE", "HEAD"], [25, 45, 6, 22, 2])[0]
    fields = []
    if method in ("PUT", "POST") and rng.random() < 0.85:
        fields.append(("value", rng.choice(VALUES)))
    options = {"recursive": FLAGS, "sorted": FLAGS, "dir": FLAGS, "quorum": FLAGS}
    if method not in ("GET", "HEAD"):
        options |= {
            "prevExist": FLAGS, "prevValue": VALUES, "prevIndex": [str(max(1, last - rng.randrange(40))), "0"],
            "ttl": TTLS, "refresh": FLAGS, "noValueOnSuccess": FLAGS, "wait": ["false"]}
    for name, values in options.items():
        if rng.random() < 0.12:
            fields.append((name, rng.choice(["", "x", "-1"]) if rng.random() < 0.06 else rng.choice(values)))
    return method, path, fields


def random_requests(report, sides, rng, count):
    differences, last = 0, 1
    for number in range(count):
        method, path, fields = draw(rng, last)
        in_query = method not in ("PUT", "POST") or rng.random() < 0.3
        ours, theirs = both(sides, method, path, fields, in_query=in_query)
        last = int(ours[1] or last) or last
        if ours != theirs:
            differences += 1
            if differences <= 10:
                print(f"  request {number}: {method} {path} {fields}\n    ours   {ours}\n    theirs {theirs}")
    report.check(differences == 0, f"{count} random requests are answered as by etcd", f"{differences} differ")
    ours, theirs = both(sides, "GET", "/", [("recursive", "true")])
    report.check(ours == theirs, "the same keys are left")


def history(report, sides):
    first = int(both(sides, "PUT", "/history", [("dir", "true")])[0][1])
    for number in range(20):
        both(sides, "PUT", f"/history/{number}" if number % 2 else f"/past{number}", [("value", "1")])
    for path, recursive in (("/past4", "false"), ("/", "true"), ("/past6", "true")):
        fields = [("wait", "true"), ("recursive", recursive), ("waitIndex", str(first))]
        ours, theirs = both(sides, "GET", path, fields)
        report.check(ours == theirs, f"a watch of the past of {path}", f"{ours}\n{theirs}")


COMMANDS = """
set hello world; get hello; set hello again --swap-with-value world; set hello x --swap-with-value no
mk m/n 1; mk m/n 1; mk m --in-order v; mkdir dir; mkdir dir; setdir dir2; updatedir dir --ttl 5000
ls; ls -r; ls -r -p /; ls none; get dir; get none; update m/n 2; update none 2
rm hello; rm dir; rmdir dir; rmdir m; rm -r m; rm --dir dir2
set s one --ttl 5000; -o extended get s; -o json get s; rm s --with-value two; rm s --with-value one
cluster-health; member list; set /a/b/c deep; ls -r /a; --no-sync get /a/b/c
"""


def command(side, line):
    return ["etcdctl", "--endpoints", side.server.url, *line.split()]


def comparable(side, text):
    """The lines of an output, in order, without what differs between any two servers."""
    text = re.sub(r'"(expiration|ttl)":("[^"]*"|\d+)', r'"\1":0', text.replace(str(side.server.port), "PORT"))
    text = re.sub(r"peerURLs=\S+", "peerURLs", re.sub(r"\b[0-9a-f]{12,16}\b", "ID", text))
    indexes = r"(?<=Index: )\d+|(?<=Index\":)\d+|(?<=\[)\d+(?=\]$)"
    text = re.sub(indexes, lambda found: str(side.shift(int(found[0]))), text, flags=re.M)
    return sorted(side.text(text).splitlines())


def etcdctl(report, sides):
    """Every command that people use."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    environment["ETCDCTL_API"] = "2"
    for line in COMMANDS.strip().replace("\n", "; ").split("; "):
        outcomes = []
        for side in sides:
            done = subprocess.run(command(side, line), env=environment, capture_output=True, text=True, timeout=60)
            outcomes.append((done.returncode, comparable(side, done.stdout), comparable(side, done.stderr)))
        report.check(outcomes[0] == outcomes[1], f"etcdctl {line}", f"{outcomes[0]}\n{outcomes[1]}")
    for line, wanted in (
        ("watch w", "1"), ("watch --recursive w", "[set]"), ("exec-watch --recursive w -- env", "ETCD_WATCH_KEY"),
    ):
        outcomes = [watched(side, line, wanted, environment) for side in sides]
        report.check(outcomes[0] and outcomes[0] == outcomes[1], f"etcdctl {line}", outcomes)


def watched(side, line, wanted, environment):
    """The line of its output that begins so, once the key was changed."""
    before = side.watchers()
    process = subprocess.Popen(command(side, line), env=environment, stdout=subprocess.PIPE, text=True)
    try:
        wait_for("the watch to start", lambda: side.watchers() > before)
        side.ask("PUT", "/w", [("value", "1")])
        side.ask("DELETE", "/w")
        return next((one for one in process.stdout if one.startswith(wanted)), None)
    finally:
        process.kill()
        process.wait()


def expiries(report, sides):
    for path, fields in (("/soon", [("value", "1"), ("ttl", "3")]), ("/folder", [("dir", "true"), ("ttl", "4")])):
        both(sides, "PUT", path, fields)
    both(sides, "PUT", "/folder/key", [("value", "1")])
    last = sides[0].ask("GET", "/")[1]
    for number in (1, 2):
        fields = [("wait", "true"), ("recursive", "true"), ("waitIndex", str(int(last) + number))]
        ours, theirs = both(sides, "GET", "/", fields)
        report.check(ours[2] == theirs[2], f"expiry {number} is told alike", f"{ours}\n{theirs}")


def restarts(report, side):
    """What was answered is there after a SIGKILL: keys, indexes, history and times."""
    side.ask("PUT", "/kept", [("value", "1"), ("ttl", "5000")])
    index = int(side.ask("GET", "/kept")[1])
    asks = [("/", [("recursive", "true")]), ("/kept", [("wait", "true"), ("waitIndex", str(index))])]
    before = [side.ask("GET", *one) for one in asks]
    side.server.kill()
    side.server.start().ready()
    side.connect()
    again = [side.ask("GET", *one)[::2] for one in asks]
    report.check(again == [one[::2] for one in before], "a SIGKILL loses nothing")
    code = side.server.stop(signal.SIGTERM)
    side.server.start().ready()
    side.connect()
    again = [side.ask("GET", *one)[::2] for one in asks]
    report.check(code == 0 and again == [one[::2] for one in before], "nor does a stop")


def run(report, options, folder, rng):
    sides = [Side(options.server, folder), Side(options.peer, folder)]
    align(sides)
    random_requests(report, sides, rng, options.requests)
    history(report, sides)
    etcdctl(report, sides)
    expiries(report, sides)
    for _ in range(1_100):
        both(sides, "PUT", "/many", [("value", "1")])
    ours, theirs = both(sides, "GET", "/many", [("wait", "true"), ("waitIndex", "5")])
    report.check(ours == theirs and ours[0] == 400, "what lies too far back is refused", f"{ours}\n{theirs}")
    restarts(report, sides[0])


def arguments(parser):
    add_server(parser)
    add_peer(parser)
    parser.add_argument("--requests", type=int, default=5_000, help="random requests")


if __name__ == "__main__":
    main_beside_etcd("the v2 API beside etcd's", run, arguments)
