"""Each class of fault that etcd has had an advisory for, as a test named after it.

usage: advisories.py [--programs .build/release]

Each test yields what it tries, what came of it, and what should have. Floods of HTTP/2 frames are in abuse.py, impossible
lengths in the log in the Swift tests (AdvisoryTests).
"""

import base64
import os
import re
import secrets
import socket
from collections.abc import Iterator
from pathlib import Path

from harness import Node, Programs, Report, eventually, free_port, main, message, optional_packages
from harness.users import DENIED, NOBODY, WRONG_PASSWORD, Caller, enable_users
from security.tls import Certificates, ask, curl, start_in_folder
from security.tlsguards import Wire

with optional_packages():
    from harness import grpc

Findings = Iterator[tuple[str, object, object]]
RANGE = "/etcdserverpb.KV/Range"
ROOTS_LEASE = 7


class Site:
    """A server with users, where x is root's key and has root's lease; and one with TLS on listeners of every kind."""

    def __init__(self, programs: Programs, folder: str) -> None:
        self.programs, self.folder, self.files = programs, folder, Certificates(folder)
        self.server = self.start("--log-level=debug", "--warning-unary-request-duration=1ms", "--warning-apply-duration=1ms",
                                 "--cors=http://good.example", "--host-whitelist=127.0.0.1,localhost")
        self.nobody = Caller(self.server.port)
        self.root, self.alice = enable_users(self.server.port)
        self.root.do("lease/grant", ID=ROOTS_LEASE, TTL=3000)
        self.root.do("kv/put", key=b"x", lease=ROOTS_LEASE)
        self.tls = [*self.files.server(), "--trusted-ca-file", self.files["ca.pem"]]
        self.ports = {kind: free_port() for kind in ("client-http", "metrics")}
        listeners = [f"--listen-{kind}-urls=https://127.0.0.1:{port}" for kind, port in self.ports.items()]
        self.secure = start_in_folder(programs.server, folder, *self.tls, *listeners, "--client-crl-file", self.files["middle.crl"])
        self.ports["client"] = self.secure.port
        # Now, so that their time passes beside the other tests.
        self.stalled = [Wire(self.secure.port, self.files.context("alice")) for _ in range(3)]
        self.stalled[1].socket.sendall(b"\x16")
        self.stalled[2].drive(self.stalled[2].tls.do_handshake)

    def start(self, *words: str, **options: object) -> Node:
        return start_in_folder(self.programs.server, self.folder, "--bcrypt-cost=4", *words, scheme="http", **options)

    def verdicts(self, name: str | None, alert: str) -> Findings:
        for kind, port in self.ports.items():
            yield f"{name} on the {kind} listener", alert in str(Wire(port, self.files.context(name)).refusal()), True

    def in_transactions(self, operation: dict[str, object], wanted: str | None) -> Findings:
        for branch in ("success", "failure"):
            request = {branch: [operation]}
            for depth in range(6):
                yield f"{operation} at depth {depth} of {branch}", self.alice.error("kv/txn", **request), wanted
                request = {branch: [{"request_txn": request}]}


def cve_2018_1098_1099_origin_and_host(site: Site) -> Findings:
    for number, (headers, status) in enumerate([
        ({"Origin": "http://bad.example"}, 403), ({"Origin": "null"}, 403), ({"Host": "bad.example"}, 421),
        ({"Host": "bad.example", "Origin": "http://bad.example"}, 421), ({"Origin": "http://good.example"}, 200),
        ({"Origin": site.server.url}, 200), ({}, 200),
    ]):
        key = b"page/%d" % number
        found = site.root.send("kv/put", {"key": key}, **headers).getresponse().status
        yield f"a put with {headers}", (found, "kvs" in site.root.do("kv/range", key=key)), (status, status == 200)


def cve_2018_16886_common_name_only_when_asked(site: Site) -> Findings:
    for words, wanted in (([], NOBODY), (["--client-cert-auth"], "")):
        port = free_port()
        with site.start(*site.tls, *words, f"--listen-client-urls=http://127.0.0.1:{port},https://127.0.0.1:{port}") as server:
            enable_users(port)
            with grpc.Connection(port, context=site.files.context("alice")) as alice:
                yield f"gRPC with {words}", alice.call(RANGE, message(f1=b"m"))[1], wanted
                yield "passed on by a gateway", alice.call(RANGE, message(f1=b"m"), [("grpcgateway-accept", "*/*")])[1], NOBODY
            answer = curl(server, site.files, f"https://127.0.0.1:{port}/v3/kv/range", "-d", '{"key":"bQ=="}', name="alice")
            yield "JSON", answer[1][-3:], "400"


def cve_2020_15113_modes(site: Site) -> Findings:
    data = Path(site.server.folder, "data")
    yield "what the server makes", {path.stat().st_mode & 0o777 for path in [data, *data.rglob("*")]}, {0o700, 0o600}
    yield "no warning of it", "other users" in site.server.log() + site.secure.log(), False
    wide, key, secret = (Path(site.folder, name) for name in ("wide", "wide.key", "wide.secret"))
    wide.mkdir()
    for path in (key, secret):
        path.write_bytes(Path(site.files["server.key"]).read_bytes())
    with start_in_folder(site.programs.server, site.folder, f"--data-dir={wide}", "--cert-file", site.files["server.pem"], f"--key-file={key}",
                 f"--auth-token=jwt,sign-method=HS256,priv-key={secret}") as server:
        for path in (wide, key, secret):
            yield f"a warning of {path.name}", bool(re.search(rf"other users.*{path}(?!\.)", server.log())), True


def cve_2020_15114_15136_one_tls_policy(site: Site) -> Findings:
    yield from site.verdicts(None, "certificate required")
    yield from site.verdicts("stranger", "unknown ca")
    for kind, port in site.ports.items():
        with site.files.connect(port, "alice") as secure:
            yield f"alice on the {kind} listener", ask(secure)[:8], b"HTTP/1.1"


def ghsa_3wh4_revocation_on_every_listener(site: Site) -> Findings:
    for name in ("revoked", "middle-client"):
        yield from site.verdicts(name, "certificate revoked")


def cve_2020_15115_passwords(site: Site) -> Findings:
    site.root.do("auth/user/add", name="empty", password="")
    for name, password in (("empty", ""), ("empty", "\0"), ("alice", "password\0more")):
        yield f"{name} with {password!r}", site.nobody.error("auth/authenticate", name=name, password=password), WRONG_PASSWORD
    with site.start("--auth-min-password-length=8") as server:
        caller, short = Caller(server.port), "needletail: the password is shorter than 8 bytes"
        for path in ("auth/user/add", "auth/user/changepw"):
            for password, wanted in (("", short), ("1234567", short), ("12345678", None)):
                yield f"{path} with {password!r}", caller.error(path, name="anna", password=password), wanted
        yield "a user without a password", caller.error("auth/user/add", name="bert", options={"no_password": True}), None


def ghsa_528j_cve_2021_28235_no_secret_at_rest(site: Site) -> Findings:
    name, first, second, wrong = (secrets.token_hex(12) for _ in range(4))
    site.root.do("auth/user/add", name=name, password=first)
    site.root.do("auth/user/changepw", name=name, password=second)
    site.nobody.ask("auth/authenticate", name=name, password=wrong)
    user = site.nobody.log_in(name, second)
    user.do("lease/grant", TTL=60)
    snapshot, restored = (os.path.join(site.server.folder, name) for name in ("snapshot", "restored"))
    site.programs.run_ctl(site.server.port, "--user=root:password", "snapshot", "save", snapshot)
    # A snapshot is compressed: what it holds shows when it is restored.
    said = site.programs.run_ctl(site.server.port, "snapshot", "restore", snapshot, f"--data-dir={restored}").stdout
    yield "a restore says that users are asked for", b"Authentication is enabled" in said, True
    places = {str(path): path.read_bytes().rstrip(b"\0") for path in Path(site.server.folder).rglob("*") if path.is_file()}
    with socket.create_connection(("127.0.0.1", site.server.port), 30) as connection:
        places["metrics"] = ask(connection, "/metrics")
    # Pages keep the first bytes of a key apart from its rest.
    named = [place for place, data in places.items() if name[-12:].encode() in data]
    yield "the search finds the user's name", [any(part in place for place in named) for part in (".wal", restored)], [True, True]
    for secret in map(str.encode, (first, second, wrong, user.token)):
        yield f"{secret!r}", [place for place, data in places.items() if secret[-12:] in data or base64.b64encode(secret) in data], []


def cve_2021_28235_no_secret_in_core_dumps(site: Site) -> Findings:
    def dumps(pid: int) -> tuple[list[str], int]:
        limits = re.findall(r"core file size +(\w+) +(\w+)", Path(f"/proc/{pid}/limits").read_text())[0]
        return list(limits), int(Path(f"/proc/{pid}/coredump_filter").read_text(), 16)

    yield "no dump, and no memory in a piped one", dumps(site.server.pid), (["0", "0"], 0)
    with site.start(variables={"NEEDLETAIL_CORE_DUMPS": "1"}) as server:
        yield "unless they are asked for", dumps(server.pid), dumps(os.getpid())


def cve_2023_32082_keys_of_leases(site: Site) -> Findings:
    for keys, wanted in ((True, DENIED), (False, None)):
        yield f"keys={keys}", site.alice.error("lease/timetolive", ID=ROOTS_LEASE, keys=keys), wanted


def cve_2026_33413_deny_by_default(site: Site) -> Findings:
    for path in ("cluster/member/list", "maintenance/alarm", "maintenance/status", "maintenance/transfer-leadership", "kv/compaction",
                 *(f"lease/{call}" for call in ("grant", "revoke", "keepalive", "timetolive", "leases"))):
        yield path, site.nobody.error(path), NOBODY


def cve_2026_33343_nested_transactions(site: Site) -> Findings:
    for key, wanted in ((b"x", DENIED), (b"m", None)):
        for kind in ("request_range", "request_put", "request_delete_range"):
            yield from site.in_transactions({kind: {"key": key}}, wanted)
        yield from site.in_transactions({"request_txn": {"compare": [{"key": key}]}}, wanted)


def cve_2026_44283_previous_pairs_and_leases_in_transactions(site: Site) -> Findings:
    for more, wanted in (({"prev_kv": True}, DENIED), ({"lease": ROOTS_LEASE}, DENIED), ({}, None)):
        yield from site.in_transactions({"request_put": {"key": b"w"} | more}, wanted)


def cve_2026_73499_open_ended_watch(site: Site) -> Findings:
    for key, end, wanted in ((b"r", b"", None), (b"r", b"\0", DENIED), (b"", b"\0", DENIED), (b"", b"", DENIED)):
        yield f"{key!r} to {end!r}", site.alice.error("watch", create_request={"key": key, "range_end": end}), wanted
    yield "an election", site.alice.error("election/observe", name=b"r"), DENIED


def cve_2026_33186_path_without_slash(site: Site) -> Findings:
    for path in (RANGE, RANGE[1:], f"/{RANGE}", f"{RANGE}/", RANGE.lower(), f"/grpc.health.v1.Health/..{RANGE}"):
        with grpc.Connection(site.server.port) as connection:
            codes = [connection.call(path, message(f1=b"x"), headers)[0] for headers in ([], [("token", site.root.token)])]
            yield path, [code == 0 for code in codes], [False, path == RANGE]


def pr_22386_alarms_keep_access(site: Site) -> Findings:
    with site.start("--quota-backend-bytes=1000000") as server:
        root, alice = enable_users(server.port)
        root.do("lease/grant", ID=ROOTS_LEASE, TTL=3000)
        root.do("kv/put", key=b"x", lease=ROOTS_LEASE)
        eventually(lambda: alice.error("kv/put", key=b"m", value=bytes(400_000)))
        alarm = root.do("maintenance/alarm")["alarms"][0]
        for path, body in (("auth/disable", {}), ("kv/deleterange", {"key": b"x"}), ("lease/revoke", {"ID": ROOTS_LEASE}),
                           ("maintenance/alarm", alarm | {"action": "DEACTIVATE"})):
            yield path, alice.error(path, **body), DENIED


def cve_2026_73500_handshake_deadline(site: Site) -> Findings:
    for name, wire in zip(("silent", "one byte", "one flight"), site.stalled):
        yield name, wire.socket.recv(1), b""


def run(report: Report, programs: Programs, folder: str, *_: object) -> None:
    # Modes must not depend on it.
    os.umask(0)
    site = Site(programs, folder)
    for name, test in globals().copy().items():
        if re.match(r"(cve|ghsa|pr)_", name):
            with report.part(name):
                for what, found, wanted in test(site):
                    report.check(found == wanted, what, f"found  {found}\nwanted {wanted}")


if __name__ == "__main__":
    main("the classes of etcd's advisories", run, in_memory=True)
