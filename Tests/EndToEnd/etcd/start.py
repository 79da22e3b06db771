"""The server started as etcd is: flags, variables and configuration file, listeners of every kind, logs, and under etcd's name."""

import http.client
import json
import os
import re
import socket
import subprocess
from pathlib import Path

from harness import Node, Report, free_port, main
from harness.stores import plan_in_folder

LINES = ["enabled capabilities for version", "published", "ready to serve client requests"]


def start_exactly(
    program: str, folder: str, *words: str, variables: dict[str, str] | None = None, waits: bool = True, name: str | None = None
) -> Node:
    """The program with just these words and variables, in a folder of its own."""
    node = plan_in_folder(program, folder)
    node.program, node.settings, node.options = Path(name or program), {}, {"executable": program}
    node.start(*words, variables=variables)
    return node.ready() if waits else node


class UnixConnection(http.client.HTTPConnection):
    def __init__(self, path):
        super().__init__("localhost", timeout=60)
        self.path = path

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(60)
        self.sock.connect(self.path)


def status(connection, path, method="GET", body=None):
    try:
        connection.request(method, path, body)
        return connection.getresponse().status
    finally:
        connection.close()


def get(port, path, method="GET", body=None):
    return status(http.client.HTTPConnection("127.0.0.1", port, timeout=60), path, method, body)


def refused(report, program, folder, words, code, *parts, variables=None):
    with start_exactly(program, folder, *words, variables=variables, waits=False) as server:
        try:
            found = server.process.wait(60)
        except subprocess.TimeoutExpired:
            found = "it runs"
        output = server.log()
        report.check(
            found == code and all(part in output for part in parts) and "Fatal error" not in output,
            f"{' '.join(words) or variables} ends with {code}", f"{found}: {output[-800:]}")


# A file system without anything lies where /proc was.
NO_PROC = 'mount -t tmpfs none /proc && exec "$0" "$@"'


def without_proc(report, programs, folder):
    """Arguments are main's: a server that found none would serve another store on another port."""
    program, client = os.path.abspath(programs.server), os.path.abspath(programs.ctl)
    ways = [["--mount"], ["--mount", "--map-root-user"]]
    apart = next((["unshare", *way, "sh", "-c", NO_PROC] for way in ways
                  if subprocess.run(["unshare", *way, "sh", "-c", NO_PROC, "true"], capture_output=True).returncode == 0), None)
    if apart is None:
        return report.skip("a start without /proc", "no mounts of its own are to be had here")
    port = free_port()
    words = ["--name", "apart", "--listen-client-urls", f"http://127.0.0.1:{port}"]
    with start_exactly("unshare", folder, *apart[1:], program, *words, name="unshare") as server:
        report.check(get(port, "/health") == 200 and os.path.isdir(os.path.join(server.folder, "apart.needletail")),
                     "without /proc it takes its flags", server.log())
        put = subprocess.run([*apart, client, "--endpoints", f"127.0.0.1:{port}", "put", "a", "b"], capture_output=True, text=True)
        report.check(put.stdout == "OK\n" and server.stop() == 0, "and so does the client", put.stdout + put.stderr)
    refused(report, "unshare", folder, [*apart[1:], program, "--bogus-thing"], 2, "flag provided but not defined: -bogus-thing")


def addresses(report, programs, folder):
    """Addresses as people write them, and what is left of a start that could not have its own."""
    program, port = os.path.abspath(programs.server), free_port()
    url = f"http://127.0.0.1:{port}"
    with start_exactly(program, folder, "--listen-client-urls", f"{url}, {url} ,", "--data-dir", "not/yet/there") as server:
        report.check(get(port, "/health") == 200 and os.path.isdir(os.path.join(server.folder, "not/yet/there/member")),
                     "a URL may be given twice, with spaces; folders above the data directory are made", server.log())
        refused(report, program, folder, ["--listen-client-urls", url, "--data-dir", os.path.join(folder, "new")], 1, "Address already in use")
        report.check(not os.path.exists(os.path.join(folder, "new")), "a start whose port is taken leaves nothing behind")
    refused(report, program, folder, ["--initial-cluster-state", "existing", "--listen-client-urls", url], 1, "holds no store")
    for host in ("0.0.0.0", "[::]"):
        with start_exactly(program, folder, "--listen-client-urls", f"http://{host}:{port}") as server:
            found = [status(http.client.HTTPConnection(one, port, timeout=60), "/health") for one in ("127.0.0.1", "::1")]
            report.check(found == [200, 200], f"{host} is all addresses of both families", found)
    with start_exactly(program, folder, "--listen-client-urls", "http://localhost:0", "--max-request-bytes", "10485760") as server:
        port = int(re.search(r"listen-client-urls=http://localhost:(\d+)", server.log())[1])
        members = programs.run_ctl(port, "member", "list").stdout.decode()
        report.check(port and f"http://localhost:{port}" in members, "a port that the system chose is told", server.log() + members)
        value = b"x" * 10_000_000
        put = programs.run_ctl(port, "put", "large", data=value)
        got = programs.run_ctl(port, "get", "large", "--print-value-only")
        report.check(got.stdout == value + b"\n", "10 MB are one request where that is allowed", put.stderr.decode()[:500])


def wrong_combinations(report: Report, program: str, folder: str) -> None:
    """What etcd refuses keeps a new member from starting, but not one that has its data."""
    port, peer = free_port(), f"http://127.0.0.1:{free_port()}"
    common = ["--listen-client-urls", f"http://127.0.0.1:{port}", "--listen-peer-urls", peer]
    old, new = os.path.join(folder, "existing"), os.path.join(folder, "never")
    with start_exactly(program, folder, *common, "--data-dir", old) as server:
        server.stop()
    for flag, advice in [
        # An empty label: no name server is asked for it.
        ("--listen-peer-urls=http://no..name:2380", "use an address of this machine"),
        ("--advertise-client-urls=foo", "give the URL that clients reach"),
        ("--initial-cluster-state=bogus", "or existing to join"),
        (f"--initial-cluster=other={peer}", "set --name to one of"),
        (f"--initial-cluster=default={peer}", "give both the same URLs"),
        ("--auth-token=bogus", "use simple"),
    ]:
        refused(report, program, folder, [*common, "--data-dir", new, flag], 1, advice)
        with start_exactly(program, folder, *common, "--data-dir", old, flag) as server:
            warned = any(" warn " in line and advice in line for line in server.log().splitlines())
            report.check(warned and get(port, "/health") == 200, "… and an existing member serves, with a warning", server.log())
    report.check(not os.path.exists(new), "none of these refusals leaves a directory")
    refused(report, program, folder, [*common, "--data-dir", old, "--auth-token=jwt"], 1, "invalid auth options")


def run(report, programs, folder, options, rng):
    program = os.path.abspath(programs.server)
    addresses(report, programs, folder)
    wrong_combinations(report, program, folder)
    refused(report, program, folder, ["--bogus-thing"], 2, "flag provided but not defined: -bogus-thing", "Usage:")
    refused(report, program, folder, ["--data-dri=x"], 2, "did you mean --data-dir?")
    refused(report, program, folder, ["--max-txn-ops", "x"], 2, 'invalid value "x" for flag -max-txn-ops: parse error')
    refused(report, program, folder, ["--pre-vote", "false"], 1, "'false' is not a valid flag")
    refused(report, program, folder, [], 1, "ETCD_MAX_TXN_OPS", variables={"ETCD_MAX_TXN_OPS": "x"})
    refused(report, program, folder, ["--config-file", "/nonexistent"], 1, "No such file or directory")
    refused(report, program, folder, ["--initial-cluster", "a=http://x:1,b=http://y:1"], 1, "couldn't find local name")
    refused(report, program, folder, ["--listen-client-urls", "https://127.0.0.1:0"], 1, "TLS")
    refused(report, program, folder, ["--help"], 0, "Clustering:", "--listen-client-urls 'http://127.0.0.1:2379'")
    refused(report, program, folder, ["--version"], 0, "Needletail Version: ", "\netcd Version: 3.")

    without_proc(report, programs, folder)

    link = os.path.join(folder, "etcd")
    os.symlink(program, link)
    version = subprocess.run([link, "--version"], capture_output=True, text=True).stdout
    report.check(version.startswith("etcd Version: 3.") and "Needletail Version: " in version, "etcd --version begins as etcd's", version)

    first, second, metrics = free_port(), free_port(), free_port()
    urls = f"http://127.0.0.1:{first},http://127.0.0.1:{second},unix://client.sock"
    words = ["-name=one", "--listen-client-urls", urls, "--listen-metrics-urls", f"http://127.0.0.1:{metrics},unix://metrics.sock",
             "--unsafe-no-fsync", "--strict-reconfig-check=true", "--auto-tls", "--wal-dir", "wal"]
    with start_exactly(link, folder, *words, variables={"ETCD_NAME": "two", "ETCD_MAX_TXN_OPS": "1", "ETCD_NONSENSE": "1"}, name="etcd") as server:
        output = server.log()
        report.check(all(line in output for line in LINES), "under etcd's name it logs its three lines", output)
        warned = [line for line in output.splitlines() if " warn " in line and not re.search("slow|took|io_uring is unavailable", line)]
        report.check(
            len(warned) == 4 and all(any(name in line for line in warned) for name in ["--unsafe-no-fsync", "--auto-tls", "ETCD_NAME", "ETCD_NONSENSE"]),
            "it warns of what has no effect, a line each", "\n".join(warned))
        report.check(os.path.isdir(os.path.join(server.folder, "one.needletail")), "the data lies under the flag's name, not the variable's")
        report.check([get(port, "/health") for port in (first, second)] == [200, 200], "it serves all of its URLs")
        client, other = (os.path.join(server.folder, name) for name in ("client.sock", "metrics.sock"))
        report.check(status(UnixConnection(client), "/v3/kv/put", "POST", '{"key":"YQ=="}') == 200, "a unix socket among them")
        report.check(get(first, "/v3/kv/txn", "POST", '{"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"Yg=="}}]}') == 400,
                     "a variable has its effect: two operations are too many")
        for name, ask in [("port", lambda *a: get(metrics, *a)), ("socket", lambda *a: status(UnixConnection(other), *a))]:
            found = [ask("/metrics"), ask("/health"), ask("/readyz"), ask("/version"), ask("/v3/kv/range", "POST", '{"key":"YQ=="}')]
            report.check(found == [200, 200, 200, 404, 404], f"the metrics {name} serves metrics and health alone", found)
        with socket.create_connection(("127.0.0.1", metrics), timeout=60) as connection:
            connection.sendall(b"NEEDLE\0\x01")
            answer = b""
            while (more := connection.recv(1000)):
                answer += more
            report.check(b"only HTTP is served here" in answer, "and no native protocol", answer)
        wal = os.path.join(server.folder, "wal")
        report.check(server.stop() == 0 and os.listdir(wal), "the log lies in --wal-dir, and it stops with 0", server.log()[-1000:])
        report.check(not os.path.exists(client) and not os.path.exists(other), "sockets are taken away")
        data = os.path.join(server.folder, "one.needletail")
        with start_exactly(program, folder, "--data-dir", data, "--listen-client-urls", f"http://127.0.0.1:{first}") as again:
            report.check(get(first, "/v3/kv/range", "POST", '{"key":"YQ=="}') == 200 and again.stop() == 0,
                         "without --wal-dir it finds the log there")
        refused(report, program, folder, ["--data-dir", data, "--wal-dir", "elsewhere", "--listen-client-urls", f"http://127.0.0.1:{first}"], 1, "the write-ahead log is in", wal)

    calls, pages = free_port(), free_port()
    with start_exactly(program, folder, "--listen-client-urls", f"http://127.0.0.1:{calls}", "--listen-client-http-urls", f"http://127.0.0.1:{pages}",
                 "--log-format", "json", "--log-outputs", "stderr,lines.log", "--log-level", "debug", "--metrics=extensive") as server:
        found = [get(calls, "/health"), get(pages, "/health"), get(pages, "/v3/kv/put", "POST", '{"key":"YQ=="}')]
        report.check(found == [404, 200, 200], "HTTP has a listener of its own where it is given one", found)
        # A running server may have written a line to only one of its outputs so far.
        server.stop()
        with open(os.path.join(server.folder, "lines.log")) as lines:
            text = lines.read()
        records = [json.loads(line) for line in text.splitlines()]
        # The lines of two threads may reach the outputs in different orders.
        same = sorted(text.splitlines()) == sorted(server.log().splitlines())
        report.check(same and {"level", "ts", "msg"} <= set(records[0]) and any(one["msg"] == LINES[2] for one in records),
                     "JSON lines go to both outputs", set(text.splitlines()) ^ set(server.log().splitlines()) or text[:500])

    port = free_port()
    path = os.path.join(folder, "config.yml")
    with open(path, "w") as file:
        file.write(f"name: 'from-file'\nlisten-client-urls: http://127.0.0.1:{port}\nmax-txn-ops: 1\nnonsense: [1, 2]\n"
                   "client-transport-security:\n  auto-tls: true\n")
    with start_exactly(program, folder, "--name", "flag", variables={"ETCD_CONFIG_FILE": path, "ETCD_MAX_TXN_OPS": "100"}) as server:
        output = server.log()
        report.check(
            "loaded server configuration" in output and os.path.isdir(os.path.join(server.folder, "from-file.needletail")),
            "a configuration file stands for flags and variables", output)
        report.check(all(f"name={name}" in output for name in ("nonsense", "--name", "--auto-tls")), "and it says what it ignores", output)
        report.check(get(port, "/health") == 200 and server.stop() == 0, "it serves what the file says")


if __name__ == "__main__":
    main("the server started as etcd is", run)
