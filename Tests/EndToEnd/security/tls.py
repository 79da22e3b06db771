"""TLS as etcd's users have it: etcdctl, curl and Python's etcd3 with certificates get from Needletail what they get from etcd.

usage: tls.py [--programs .build/release] [--parts starts,client]

Then what etcd does not do alike: errors at the start that name the file, new certificates without a restart, connections that
mean harm.
"""

import os
import re
import resource
import shutil
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import Node, eventually, free_port, main
from harness.servers import ROOT, ctl_timeouts, debian_etcd, environment
from harness.stores import plan_in_folder


def start_in_folder(
    program: str, folder: str, *words: str, scheme: str = "https", variables: dict[str, str] | None = None, waits: bool = True
) -> Node:
    """A server on one https address, with some more words."""
    node = plan_in_folder(program, folder, scheme)
    # A single etcd waits for up to an election timeout before it leads.
    node.flags = ["--heartbeat-interval=20", "--election-timeout=600", *words] if node.is_etcd else list(words)
    node.start(variables=variables)
    return node.ready() if waits else node


class Certificates:
    def __init__(self, folder):
        self.folder = os.path.join(folder, "certificates")
        os.mkdir(self.folder)
        subprocess.run([os.path.join(ROOT, "Tests/Unit/Support/TestSupport/certificates.sh"), self.folder], check=True, timeout=300)

    def __getitem__(self, name):
        return os.path.join(self.folder, name)

    def server(self, name="server"):
        return ["--cert-file", self[f"{name}.pem"], "--key-file", self[f"{name}.key"]]

    def context(self, name=None, ca="ca.pem"):
        context = ssl.create_default_context(cafile=self[ca])
        if name:
            context.load_cert_chain(self[f"{name}.pem"], self[f"{name}.key"])
        return context

    def connect(self, port, name=None, timeout=60, **options):
        context = options.pop("context", None) or self.context(name)
        return context.wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=timeout), server_hostname="localhost", **options)


def ask(secure, path="/health"):
    secure.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
    answer = b""
    while more := secure.recv(1 << 16):
        answer += more
    return answer


def etcdctl(server, certificates, *words, name=None, ca="ca.pem", data=None, seconds=30):
    keys = ["--cert", certificates[f"{name}.pem"], "--key", certificates[f"{name}.key"]] if name else []
    done = subprocess.run(
        ["etcdctl", "--endpoints", f"127.0.0.1:{server.port}", "--cacert", certificates[ca], *keys, f"--dial-timeout={seconds}s",
         f"--command-timeout={seconds}s", *words],
        input=data, capture_output=True, text=True, timeout=90, env=environment() | {"ETCDCTL_API": "3"})
    return done.returncode, done.stdout.replace(str(server.port), "PORT")


def curl(server, certificates, *words, name=None):
    keys = ["--cert", certificates[f"{name}.pem"], "--key", certificates[f"{name}.key"]] if name else []
    done = subprocess.run(["curl", "-s", "--cacert", certificates["ca.pem"], *keys, "-w", "%{http_code}", *words],
                          capture_output=True, text=True, timeout=30, env=environment() | {"no_proxy": "*"})
    return done.returncode, re.sub(r'"(cluster_id|member_id|raft_term)":"\d+"', "", done.stdout)


def etcd3_client(server, certificates, name):
    os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
    import etcd3

    client = etcd3.client("127.0.0.1", server.port, ca_cert=certificates["ca.pem"], cert_cert=certificates[f"{name}.pem"],
                          cert_key=certificates[f"{name}.key"], timeout=60)
    client.put("python", "one")
    events, cancel = client.watch("python")
    client.put("python", "two")
    seen = next(events).value
    cancel()
    return seen


def clients(server, certificates, name, report, has_crl):
    """What they see, one thing after the other."""
    if shutil.which("etcdctl"):
        for words in (["put", "a", "1"], ["get", "a"], ["put", "b", "x" * 100_000], ["get", "b"], ["endpoint", "health"], ["lease", "grant", "600", "-w", "json"][:3],
                      ["get", "", "--prefix", "--keys-only"], ["del", "b"], ["member", "list", "-w", "simple"]):
            code, output = etcdctl(server, certificates, *words, name=name)
            yield words[:2], code, output if words[0] not in ("endpoint", "lease", "member") else bool(output)
        rejected = {"stranger": {"name": "stranger"}, "other authority": {"name": name, "ca": "other-ca.pem"}, "nobody": {}}
        rejected |= {"revoked": {"name": "revoked"}} if has_crl else {}
        # etcdctl retries a failed handshake until its timeout.
        with ThreadPoolExecutor(len(rejected)) as pool:
            yield from zip(rejected, pool.map(lambda keys: etcdctl(server, certificates, "get", "a", seconds=2, **keys)[0], rejected.values()))
    url = f"https://localhost:{server.port}"
    yield "curl", curl(server, certificates, f"{url}/v3/kv/range", "-d", '{"key":"YQ=="}', name=name)
    yield "curl, health", curl(server, certificates, f"{url}/health", name=name)[0]
    yield "curl as nobody", curl(server, certificates, f"{url}/health")[0] != 0
    try:
        yield "etcd3", etcd3_client(server, certificates, name)
    except ModuleNotFoundError as missing:
        report.skip("Python's etcd3 with certificates", missing)


def beside_etcd(report, programs, folder, certificates):
    peer = debian_etcd()
    for label, words, name in [
        ("certificates for clients, too", [*certificates.server(), "--client-cert-auth", "--trusted-ca-file", certificates["ca.pem"]], "alice"),
        ("a certificate of the server's alone", certificates.server("server-chain"), None),
        ("a list of revoked ones", [*certificates.server(), "--trusted-ca-file", certificates["ca.pem"], "--client-crl-file", certificates["revoked.crl"]], "alice"),
    ]:
        found = {}
        for program in filter(None, [programs.server, peer]):
            with start_in_folder(program, folder, *words) as server:
                if name is None:
                    found[program] = [etcdctl(server, certificates, "put", "a", "1"), etcdctl(server, certificates, "get", "a"),
                                      curl(server, certificates, f"https://localhost:{server.port}/v3/kv/range", "-d", '{"key":"YQ=="}')]
                else:
                    found[program] = list(clients(server, certificates, name, report, "--client-crl-file" in words))
                found[program, "log"] = server.log()
        mine, theirs = found[programs.server], found.get(peer)
        report.check(mine and mine == (theirs or mine), f"{label}: clients see what they see of etcd",
                     "\n".join(f"{a}\n{b}" for a, b in zip(mine, theirs or []) if a != b) + found[programs.server, "log"][-1500:])
        if not peer:
            report.skip(label, "there is no etcd beside it")


def starts(report, programs, folder, certificates):
    def refused(what, *words, **options):
        with start_in_folder(programs.server, folder, *words, waits=False, **options) as server:
            code, output = server.wait(), server.log()
            report.check(code == 1 and what in output and "Fatal" not in output, f"refused: {what}", f"{code}: {output}")

    refused("--cert-file /nonexistent.pem: No such file or directory", "--cert-file", "/nonexistent.pem", "--key-file", certificates["server.key"])
    refused("tls: private key does not match public key", "--cert-file", certificates["server.pem"], "--key-file", certificates["alice.key"])
    refused("must be provided for client url")
    refused("--client-cert-auth needs --trusted-ca-file", *certificates.server(), "--client-cert-auth")
    variables = {"ETCD_CERT_FILE": certificates["server.pem"], "ETCD_KEY_FILE": certificates["server.key"], "ETCD_TLS_MIN_VERSION": "TLS1.3"}
    with start_in_folder(programs.server, folder, variables=variables) as server:
        with certificates.connect(server.port) as secure:
            report.check(secure.version() == "TLSv1.3" and b'"health":"true"' in ask(secure), "variables stand for flags")
        old = certificates.context()
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        try:
            certificates.connect(server.port, context=old).close()
            why = "let in"
        except ssl.SSLError as error:
            why = str(error)
        report.check("PROTOCOL_VERSION" in why.upper() and eventually(lambda: "offered only unsupported versions" in server.log()), "TLS 1.2 is refused where 1.3 is asked for", why)
    path = os.path.join(folder, "config.yml")
    port = free_port()
    with open(path, "w", encoding="utf-8") as file:
        file.write(f"data-dir: data\nlisten-client-urls: http://127.0.0.1:{port},https://127.0.0.1:{port}\nclient-transport-security:\n"
                   f"  cert-file: {certificates['server.pem']}\n  key-file: {certificates['server.key']}\n")
    with start_in_folder(programs.server, folder, variables={"ETCD_CONFIG_FILE": path}) as server:
        with certificates.connect(port) as secure, socket.create_connection(("127.0.0.1", port), timeout=60) as plain:
            report.check(b'"health":"true"' in ask(secure) and b'"health":"true"' in ask(plain), "the file's, and both schemes on one port", server.log())
    with start_in_folder(programs.server, folder, "--auto-tls") as server:
        made = os.path.join(server.folder, "data", "fixtures", "client")
        modes = [os.stat(os.path.join(made, name)).st_mode & 0o777 for name in ("", "key.pem")]
        with ssl.create_default_context(cafile=os.path.join(made, "cert.pem")).wrap_socket(
                socket.create_connection(("127.0.0.1", server.port), timeout=60), server_hostname="localhost") as secure:
            report.check(b'"health":"true"' in ask(secure) and modes == [0o700, 0o600], "--auto-tls makes a certificate that can be trusted", modes)


def reload(report, programs, folder, certificates):
    """New files while clients come and go."""
    own = os.path.join(folder, "own")
    os.mkdir(own)

    def put(name):
        for ending in ("pem", "key"):
            shutil.copy(certificates[f"{name}.{ending}"], os.path.join(own, f"new.{ending}"))
            os.rename(os.path.join(own, f"new.{ending}"), os.path.join(own, f"own.{ending}"))

    def name_of(secure):
        return dict(pair[0] for pair in secure.getpeercert()["subject"])["commonName"]

    put("server")
    with start_in_folder(programs.server, folder, "--cert-file", os.path.join(own, "own.pem"), "--key-file", os.path.join(own, "own.key")) as server:
        standing = certificates.connect(server.port)
        # Without a first request, the server would close the connection after 5 seconds.
        standing.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
        seen, failures, stop = set(), [], threading.Event()

        def come_and_go():
            while not stop.is_set():
                try:
                    with certificates.connect(server.port) as secure:
                        seen.add(name_of(secure))
                        ask(secure)
                    stop.wait(0.01)
                except OSError as error:
                    failures.append(error)

        threads = [threading.Thread(target=come_and_go) for _ in range(4)]
        for thread in threads:
            thread.start()
        put("second-server")
        taken = eventually(lambda: "second" in seen)
        with open(os.path.join(own, "own.key"), "w", encoding="utf-8") as file:
            file.write("broken")
        said = eventually(lambda: "failed to reload the certificates" in server.log())
        time.sleep(0.5)
        stop.set()
        for thread in threads:
            thread.join()
        report.check(taken and said and not failures, "a new certificate is taken over, a broken one is not; nobody is refused", f"{seen} {failures[:3]}\n{server.log()[-1500:]}")
        report.check(name_of(standing) == "server" and b'"health":"true"' in ask(standing), "who was there goes on")
        standing.close()


def client(report, programs, folder, certificates):
    """needletailctl, by the flags and variables that etcdctl has."""
    files = {"cacert": "ca.pem", "cert": "alice.pem", "key": "alice.key"}
    with start_in_folder(programs.server, folder, *certificates.server(), "--client-cert-auth", "--trusted-ca-file", certificates["ca.pem"],
                 "--listen-metrics-urls", f"http://127.0.0.1:{free_port()}") as server:
        def ctl(*words, data=None, variables=None, **changed):
            flags = [f"--{flag}={certificates[name]}" for flag, name in (files | changed).items() if name]
            done = subprocess.run([programs.ctl, f"--endpoints=127.0.0.1:{server.port}", *ctl_timeouts(words), *([] if variables else flags), *words],
                                  input=data, capture_output=True, timeout=300, env=environment() | (variables or {}))
            return done.returncode, done.stdout, done.stderr.decode()

        value = os.urandom(600_000).hex().encode()
        put = ctl("put", "large", data=value)
        report.check(put[:2] == (0, b"OK\n") and ctl("get", "large", "--print-value-only")[1] == value + b"\n", "needletailctl puts and gets over TLS", put)
        pairs = b"".join(b'{"key":"k%d","value":"%s"}\n' % (index, b"v" * 1000) for index in range(20_000))
        loaded, dumped = ctl("load", "-", data=pairs), ctl("dump", "--prefix", "k")
        report.check(loaded[0] == 0 and dumped[1].count(b"\n") == 20_000, "loads and dumps", loaded[2][-300:] + dumped[2])
        variables = {f"ETCDCTL_{flag.upper()}": certificates[name] for flag, name in files.items()}
        report.check(ctl("get", "k1", variables=variables)[1] == b"k1\n" + b"v" * 1000 + b"\n", "its variables are etcdctl's")
        report.check(ctl("endpoint", "health", variables=variables | {"ETCDCTL_ENDPOINTS": ""})[0] == 0, "endpoint health")
        for what, code, changed in [
            ("certificate required", 2, {"cert": None, "key": None}), ("unknown certificate authority", 2, {"cert": "stranger.pem", "key": "stranger.key"}),
            ("certificate signed by unknown authority", 2, {"cacert": "other-ca.pem"}), ("must both be given", 128, {"key": None}),
        ]:
            # The client retries until its dial timeout, and knows the reason only if a handshake has failed by then.
            for seconds in (0.5, 2, 30):
                found = ctl("get", "a", f"--dial-timeout={seconds}s", **changed)
                if what in found[2]:
                    break
            report.check(found[0] == code and what in found[2], f"it says why not: {what}", found)
        report.check(ctl("get", "k1", "--insecure-skip-tls-verify", cacert=None)[0] == 0, "--insecure-skip-tls-verify takes any server")


def abuse(report, programs, folder, certificates):
    # The usual soft limit of 1,024 descriptors is too low.
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with start_in_folder(programs.server, folder, *certificates.server(), "--client-cert-auth", "--trusted-ca-file", certificates["ca.pem"]) as server:
        begun = time.monotonic()
        half = []
        hello, first = None, b""
        for index in range(1000):
            plain = socket.create_connection(("127.0.0.1", server.port), timeout=60)
            incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
            hello = certificates.context().wrap_bio(incoming, outgoing, server_hostname="localhost") if index % 50 == 0 else hello
            if index % 50 == 0:
                try:
                    hello.do_handshake()
                except ssl.SSLWantReadError:
                    first = outgoing.read()
            plain.sendall(first[: [0, 1, 5, 40, len(first)][index % 5]])
            half.append(plain)
        times = []
        for _ in range(20):
            start = time.monotonic()
            with certificates.connect(server.port, "alice", timeout=30) as secure:
                ask(secure)
            times.append(time.monotonic() - start)
        report.check(report.in_time(max(times) < 8), "a thousand handshakes left half done keep nobody out for longer than their time", times)
        ended = 0
        for plain in half:
            plain.settimeout(max(0.1, (10 if report.is_timed else 120) - (time.monotonic() - begun)))
            try:
                while plain.recv(1 << 14):
                    pass
                ended += 1
            except ConnectionError:
                ended += 1
            except TimeoutError:
                pass
            plain.close()
        report.check(ended == len(half) and eventually(lambda: "rejected connection" in server.log()), "and they are ended after 5 seconds", f"{ended} {time.monotonic() - begun}")
        with socket.create_connection(("127.0.0.1", server.port), timeout=60) as plain:
            report.check(b"HTTP request to an HTTPS server" in ask(plain), "http to https is told so")
        report.check(server.stop() == 0, "and it stops as ever", server.log()[-1000:])


PARTS = {"starts": starts, "etcd": beside_etcd, "client": client, "reload": reload, "abuse": abuse}


def run(report, programs, folder, options, rng):
    if not shutil.which("openssl"):
        return report.skip("TLS", "there is no openssl")
    certificates = Certificates(folder)
    for name in options.parts.split(","):
        PARTS[name](report, programs, folder, certificates)


def arguments(parser):
    parser.add_argument("--parts", default=",".join(PARTS), help="comma-separated (%(default)s)")


if __name__ == "__main__":
    main("TLS for clients", run, arguments, in_memory=True)
