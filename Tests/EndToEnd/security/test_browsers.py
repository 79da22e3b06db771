"""A web page may use the server only if it is the server's own, or --cors lists it. Programs are not affected."""

import http.client
import http.server
import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from harness import OK
from harness.browser import Browser, program
from harness.calls import call
from harness.grpc import Connection
from harness.launcher import Launcher, launching, setting
from harness.namespaces import private_network
from harness.node import Node
from harness.testbed import HOST, TIMEOUT
from harness.web import exchange
from harness.wire import Wire

REBOUND = "rebound.test"
SECRET = "hunter2"
RANGE = json.dumps({"key": "AA=="})


@pytest.fixture(scope="module")
def shared(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Launcher]:
    with launching(programs, tmp_path_factory.mktemp("shared")) as launcher:
        yield launcher


@pytest.fixture(scope="module")
def node(shared: Launcher) -> Node:
    node = shared.node()
    node.settings["advertise-client-urls"] = f"http://Advertised.test:{node.port}"
    return node.start("--enable-v2").ready()


def status(node: Node, path: str, body: str | None = None, **headers: str) -> int:
    with exchange(node.port, path, body, node.tls, headers=headers) as response:
        return response.status


# Chromium

# Each write stores the key of its own name. The result has the names of the reads that have obtained the secret.
ATTEMPTS = """(async (url, secret) => {
  const put = key => JSON.stringify({key: btoa(key), value: btoa("1")}), range = {key: btoa("secret")};
  const send = async (path, options) => (await fetch(url + path, {method: "POST", ...options})).text();
  const json = {"Content-Type": "application/json"};
  const socket = (path, text, count = 1) => new Promise(resolve => {
    const connection = new WebSocket(url.replace("http", "ws") + path);
    connection.onopen = () => connection.send(text);
    connection.onmessage = event => --count || resolve(event.data);
    connection.onclose = () => resolve("");
  });
  const form = (path, enctype, name, value) => new Promise(resolve => {
    const add = (parent, tag, fields) => parent.appendChild(Object.assign(document.createElement(tag), fields));
    add(document.body, "iframe", {name: path}).onload = resolve;
    const element = add(document.body, "form", {method: "POST", action: url + path, enctype, target: path});
    add(element, "input", {name, value});
    element.submit();
  });
  const writes = {
    "cors": key => send("/v3/kv/put", {body: put(key)}),
    "preflight": key => send("/v3/kv/put", {body: put(key), headers: json}),
    "no-cors": key => send("/v3/kv/put", {body: put(key), mode: "no-cors"}),
    "form": key => form("/v3/kv/put", "text/plain", `{"key":"${btoa(key)}","rest":"`, '"}'),
    "socket": key => socket("/v3/kv/put", put(key)),
    "v2-cors": key => send(`/v2/keys/${key}?value=1`),
    "v2-preflight": key => send(`/v2/keys/${key}?value=1`, {method: "PUT"}),
    "v2-no-cors": key => send(`/v2/keys/${key}?value=1`, {mode: "no-cors"}),
    "v2-form": key => form(`/v2/keys/${key}`, "application/x-www-form-urlencoded", "value", "1"),
  };
  const reads = {
    "cors": () => send("/v3/kv/range", {body: JSON.stringify(range)}),
    "preflight": () => send("/v3/kv/range", {body: JSON.stringify(range), headers: json}),
    "socket": () => socket("/v3/kv/range", JSON.stringify(range)),
    "watch": () => socket("/v3/watch", JSON.stringify({create_request: {...range, start_revision: 1}}), 2),
    "v2": () => send("/v2/keys/secret", {method: "GET"}),
  };
  for (const [name, write] of Object.entries(writes)) await write(name).catch(() => {});
  const obtained = [];
  for (const [name, read] of Object.entries(reads)) {
    const text = await read().catch(() => "");
    if (text.includes(secret) || text.includes(btoa(secret))) obtained.push(name);
  }
  return obtained;
})(%r, %r)"""
READS = ["cors", "preflight", "socket", "watch", "v2"]
WRITES = ["cors", "preflight", "no-cors", "form", "socket", "v2-cors", "v2-preflight", "v2-no-cors", "v2-form"]


class EmptyPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<body></body>")

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    path = program()
    assert path, "Chromium is not installed; run `make deps-test`"
    with Browser(path, "--no-proxy-server", f"--host-resolver-rules=MAP {REBOUND} {HOST}") as started:
        yield started


@pytest.fixture(scope="module")
def site() -> Iterator[str]:
    """The origin of a page on another port."""
    with http.server.ThreadingHTTPServer((HOST, 0), EmptyPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{HOST}:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize(("page", "flag", "is_admitted"), [
    ("other", "", False), ("other", "--cors=http://app.test", False), ("other", "--cors={site}", True), ("other", "--cors=*", True),
    ("rebound", "", False), ("rebound", "--cors={site}", False), ("rebound", f"--host-whitelist={HOST},{REBOUND}", True), ("own", "", True),
])
def test_page_in_chromium(launcher: Launcher, browser: Browser, site: str, page: str, flag: str, is_admitted: bool) -> None:
    node = launcher.node().start("--enable-v2", *flag.format(site=site).split()).ready()
    node.write(b"secret", SECRET.encode())
    assert status(node, f"/v2/keys/secret?value={SECRET}", "") == 201
    # A page whose name was rebound has the same origin as one that the server itself serves under that name.
    url = f"http://{REBOUND}:{node.port}" if page == "rebound" else node.url
    origin = site if page == "other" else url
    browser.open(origin + "/version")
    assert browser.run("location.origin") == origin
    obtained = browser.run(ATTEMPTS % (url, SECRET))
    written = [key for key in WRITES if node.read(key.encode()) is not None or status(node, f"/v2/keys/{key}") == 200]
    assert (obtained, written) == ((READS, WRITES) if is_admitted else ([], []))


# Headers


@pytest.mark.smoke
@pytest.mark.parametrize("origin", ["http://other.test", "null", "http://127.0.0.1", "http://127.0.0.1:{port}0", "http://localhost:{port}"])
def test_other_origin_is_rejected_on_every_path(node: Node, origin: str) -> None:
    headers = {"Origin": origin.format(port=node.port)}
    for path in ("/v3/kv/range", "/v3beta/kv/range", "/v2/keys/a", "/v2/members", "/metrics", "/health", "/version", "//health", "/unknown"):
        for method in ("GET", "HEAD", "OPTIONS", "POST", "PUT", "DELETE"):
            with closing(http.client.HTTPConnection(HOST, node.port, timeout=TIMEOUT)) as connection:
                connection.request(method, path, headers=headers)
                response = connection.getresponse()
                assert (response.status, response.getheader("Access-Control-Allow-Origin")) == (403, None), (method, path)
                assert method == "HEAD" or b"--cors" in response.read()


@pytest.mark.parametrize("source", ["flag", "variable", "file"])
def test_empty_cors_means_the_default(launcher: Launcher, source: str) -> None:
    flags, options = setting(source, "cors", '""' if source == "file" else "")
    assert status(launcher.node().start(*flags, **options).ready(), "/v3/kv/range", RANGE, Origin="http://other.test") == 403


@pytest.mark.parametrize(("name", "is_own"), [
    (HOST, True), ("192.0.2.1", True), ("[::1]", True), ("localhost", True), ("LOCALHOST", True), ("advertised.test", True),
    (REBOUND, False), ("localhost.rebound.test", False), ("127.0.0.1.rebound.test", False), ("a.advertised.test", False),
])
def test_names_of_the_server(node: Node, name: str, is_own: bool) -> None:
    host = f"{name}:{node.port}"
    # Python's websocket-client sends the server's address as its origin.
    headers = {"Host": host, "Origin": f"http://{host}"}
    with Wire(node) as wire:
        handshake = wire.handshake("watch", **headers)
    found = [handshake.status, status(node, "/v3/kv/range", RANGE, **headers), status(node, "/v2/keys/", Host=host)]
    assert found == ([101, 200, 200] if is_own else [403] * 3)
    assert is_own or b"--host-whitelist" in handshake.body


def test_programs_may_use_any_name(node: Node) -> None:
    for path, body in (("/v3/kv/range", RANGE), ("/metrics", None), ("/health", None), ("/version", None)):
        with exchange(node.port, path, body, headers={"Host": "proxy.test", "Content-Type": "text/plain"}) as response:
            assert response.status == 200
            assert not [name for name, _ in response.getheaders() if name.lower().startswith("access-control")]
    with Wire(node) as wire:
        assert wire.handshake("watch", Host="proxy.test").status == 101


def test_grpc_is_not_affected(node: Node) -> None:
    with Connection(node.port) as connection:
        call(connection, "KV.Put", key=b"grpc")
        assert connection.call("/etcdserverpb.KV/Range", b"\n\4grpc", [("host", "proxy.test")])[0] == OK


def test_every_name_is_own_with_tls(launcher: Launcher, certificates: Path) -> None:
    node = launcher.node(scheme="https")
    node.tls = ssl.create_default_context(cafile=certificates / "ca.pem")
    node.start("--enable-v2", f"--cert-file={certificates}/server.pem", f"--key-file={certificates}/server.key").ready()
    assert status(node, "/v3/kv/range", RANGE, Host="store.test", Origin="https://store.test") == 200
    assert status(node, "/v2/keys/", Host="store.test") == 200
    assert status(node, "/v3/kv/range", RANGE, Host="store.test", Origin="https://other.test") == 403


def test_v2_from_another_machine_may_use_any_name(launcher: Launcher) -> None:
    with private_network() as (host,):
        node = launcher.node()
        node.settings["listen-client-urls"] = f"http://{host.address}:{node.port}"
        node.start("--enable-v2", wrapper=host.prefix).wait_for_log("ready to serve")
        for headers, expected in (({}, 200), ({"Origin": "http://store.test"}, 403)):
            with closing(http.client.HTTPConnection(host.address, node.port, timeout=TIMEOUT)) as connection:
                connection.request("GET", "/v2/keys/", headers={"Host": "store.test"} | headers)
                assert connection.getresponse().status == expected
