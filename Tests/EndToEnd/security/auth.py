"""Users, roles and tokens: Debian's etcdctl, curl's requests and certificates get from Needletail what they get from etcd.

usage: auth.py [--programs .build/release] [--parts commands,restart] [--all]

Each command runs against both with the same arguments; exit code, output and error are compared. Then what etcd 3.4 has not, or
does otherwise on purpose: calls that it lets everybody make, restarts, and a cluster's members that know each other's tokens.
"""

import http.client
import json
import os
import re
import subprocess

from harness import main
from harness.clusters import Cluster
from harness.servers import ctl_timeouts, debian_etcd, environment
from security.tls import Certificates, start_in_folder

PARTS = ["commands", "gateway", "certificates", "jwt", "restart", "cluster"]
# Every command of a user logs in. `restart` covers the default cost.
CHEAP_HASHES = "--bcrypt-cost=4"
# Whom the commands are run as, what they are, and what is typed. {} is a word of its own.
NOBODY, ROOT_USER, ANNA, BERT = None, "root:root", "anna:secret", "bert:bert"
SETUP = [
    (NOBODY, "user list"),
    (NOBODY, "user add root:root"),
    (NOBODY, "user add root:root"),
    (NOBODY, "user add anna --interactive=false", "secret\n"),
    (NOBODY, "user add bert:bert"),
    (NOBODY, "user add carl --no-password"),
    (NOBODY, "user list"),
    (NOBODY, "user get anna"),
    (NOBODY, "user get none"),
    (NOBODY, "role list"),
    (NOBODY, "role add readers"),
    (NOBODY, "role add readers"),
    (NOBODY, "role add writers"),
    (NOBODY, "role add all"),
    (NOBODY, "role grant-permission readers read m/ --prefix"),
    (NOBODY, "role grant-permission readers read single"),
    (NOBODY, "role grant-permission writers write m/ --prefix"),
    (NOBODY, "role grant-permission writers readwrite q r"),
    (NOBODY, "role grant-permission writers read q r"),
    (NOBODY, "role grant-permission all readwrite y --from-key"),
    (NOBODY, "role grant-permission none read x"),
    (NOBODY, "role get readers"),
    (NOBODY, "role get writers"),
    (NOBODY, "role get all"),
    (NOBODY, "role get none"),
    (NOBODY, "role revoke-permission readers single"),
    (NOBODY, "role revoke-permission readers single"),
    (NOBODY, "user grant-role anna readers"),
    (NOBODY, "user grant-role anna writers"),
    (NOBODY, "user grant-role anna none"),
    (NOBODY, "user grant-role none readers"),
    (NOBODY, "user grant-role bert readers"),
    (NOBODY, "user revoke-role bert writers"),
    (NOBODY, "user get anna --detail"),
    (NOBODY, "put m/1 one"),
    (NOBODY, "put x hidden"),
    (ANNA, "get m/1"),
    (NOBODY, "auth enable"),
]
GUARDED = [
    (NOBODY, "get m/1"),
    (NOBODY, "put m/1 two"),
    (NOBODY, "user list"),
    ("anna:wrong", "get m/1"),
    ("none:none", "get m/1"),
    ("carl:", "get m/1"),
    (ANNA, "get m/1"),
    (ANNA, "get m/ --prefix"),
    (ANNA, "get x"),
    (ANNA, "get m/1 --from-key"),
    (ANNA, "get {} --prefix"),
    (ANNA, "put m/1 two"),
    (ANNA, "put m/1 three --prev-kv"),
    (ANNA, "put x y"),
    (ANNA, "put y z"),
    (ANNA, "put q1 two"),
    (ANNA, "get q r"),
    (ANNA, "get q s"),
    (ANNA, "del m/2"),
    (ANNA, "del m/ n"),
    (ANNA, "txn", "val(\"m/1\") = \"three\"\n\nput m/3 a\nget m/1\n\nput m/3 b\n\n"),
    (ANNA, "txn", "val(\"x\") = \"hidden\"\n\nput m/3 a\n\nput m/3 b\n\n"),
    (ANNA, "txn", "\nput m/3 a\n\nput x b\n\n"),
    (ANNA, "txn", "\nget x\n\n\n"),
    (ANNA, "user list"),
    (ANNA, "user get anna"),
    (ANNA, "user get bert"),
    (ANNA, "role get readers"),
    (ANNA, "role get all"),
    (ANNA, "role list"),
    (ANNA, "role add mine"),
    (ANNA, "auth disable"),
    (BERT, "get m/1"),
    (BERT, "put m/1 x"),
    (ROOT_USER, "get x"),
    (ROOT_USER, "put x shown --prev-kv"),
    (ROOT_USER, "user grant-role bert writers"),
    (BERT, "put m/1 x"),
    (ROOT_USER, "role revoke-permission writers m/ m0"),
    (BERT, "put m/1 y"),
    (ROOT_USER, "user passwd bert --interactive=false", "other\n"),
    (BERT, "get m/1"),
    ("bert:other", "get m/1"),
    (ROOT_USER, "user delete root"),
    (ROOT_USER, "role delete root"),
    (ROOT_USER, "user revoke-role root root"),
    (ROOT_USER, "role delete readers"),
    (BERT, "get m/1"),
    ("bert:other", "get m/1"),
    (ROOT_USER, "user get bert"),
    (ROOT_USER, "user delete bert"),
    ("bert:other", "get m/1"),
    (ROOT_USER, "auth disable"),
    (NOBODY, "get x"),
    (NOBODY, "user list"),
]
SHORT = [
    *((NOBODY, words) for words in (
        "user add root:root", "user add anna:secret", "role add m", "role grant-permission m readwrite m/ --prefix",
        "user grant-role anna m", "auth enable")),
    (ROOT_USER, "put x hidden"), (ANNA, "put m/1 one"), (ANNA, "get m/1"), (ANNA, "get x"), (NOBODY, "get m/1"), ("anna:wrong", "get m/1"),
]


def etcdctl(port, user, words, data=None, more=(), program="etcdctl"):
    """Exit code, output, and the error without the client's own log."""
    words = ["" if word == "{}" else word for word in words.split()]
    done = subprocess.run(
        [program, "--endpoints", f"127.0.0.1:{port}", *ctl_timeouts(), *more,
         *([f"--user={user}"] if user else []), *words],
        input=data, capture_output=True, text=True, timeout=90, env=environment() | {"ETCDCTL_API": "3"})
    errors = [line for line in done.stderr.splitlines() if not line.startswith("{")]
    return done.returncode, done.stdout, "\n".join(errors)


def compare(report, servers, steps, more=(), program="etcdctl"):
    for user, words, *data in steps:
        ours, theirs = (etcdctl(server.port, user, words, *data, more=more, program=program) for server in servers)
        report.check(ours == theirs, f"{user or 'nobody'}: {words}", f"needletail {ours}\netcd       {theirs}")


def post(port, path, body, token=None):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("POST", f"/v3/{path}", json.dumps(body), {"Authorization": token} if token else {})
        answer = connection.getresponse()
        return answer.status, json.loads(answer.read())
    finally:
        connection.close()


def gateway(report, servers):
    """JSON with a token in its header."""
    seen = []
    for server in servers:
        port, found = server.port, []
        for path, body in (("user/add", {"name": "root", "password": "root"}), ("role/add", {"name": "root"}), ("user/grant", {"user": "root", "role": "root"}),
                           ("user/add", {"name": "anna", "password": "x"}), ("enable", {})):
            found.append((path, post(port, f"auth/{path}", body)[0]))
        token = post(port, "auth/authenticate", {"name": "root", "password": "root"})[1].get("token")
        weak = post(port, "auth/authenticate", {"name": "anna", "password": "x"})[1].get("token")
        found.append(("wrong", post(port, "auth/authenticate", {"name": "root", "password": "x"})))
        for given in (None, token, weak, "nonsense"):
            status, answer = post(port, "kv/put", {"key": "YQ==", "value": "YQ=="}, given)
            found.append((status, answer.get("error")))
        found.append(post(port, "auth/role/list", {}, token)[1].get("roles"))
        seen.append(found)
    for ours, theirs in zip(*seen, strict=True):
        report.check(ours == theirs, f"JSON: {str(theirs)[:60]}", f"needletail {ours}\netcd       {theirs}")


def certificates(report, programs, etcd, folder):
    """A certificate's common name is its user."""
    files = Certificates(folder)
    words = [*files.server(), "--client-cert-auth", "--trusted-ca-file", files["ca.pem"], CHEAP_HASHES]
    with start_in_folder(programs.server, folder, *words) as ours, start_in_folder(etcd, folder, *words) as theirs:
        keys = ["--cacert", files["ca.pem"], "--cert", files["alice.pem"], "--key", files["alice.key"]]
        compare(report, (ours, theirs), [
            (NOBODY, "user add root:root"), (NOBODY, "user add alice --no-password"), (NOBODY, "role add a"),
            (NOBODY, "role grant-permission a readwrite a b"), (NOBODY, "user grant-role alice a"), (NOBODY, "auth enable"),
            (NOBODY, "put a1 by-certificate"), (NOBODY, "get a1"), (NOBODY, "put b1 x"), (ROOT_USER, "put b1 x"), (NOBODY, "get b1"),
            (NOBODY, "user list"), (ROOT_USER, "user delete alice"), (NOBODY, "get a1"),
        ], keys)


def jwt(report, programs, etcd, folder, steps):
    """Tokens that are signed, by keys of each kind that etcd 3.4 takes."""
    for method, words in (("RS256", ["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"]), ("PS384", ["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"]),
                          ("ES256", ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"])):
        private, public = (os.path.join(folder, f"{words[1]}.{kind}") for kind in ("key", "pub"))
        if not os.path.exists(private):
            subprocess.run(["openssl", "genpkey", *words, "-out", private], check=True, capture_output=True, timeout=60)
        subprocess.run(["openssl", "pkey", "-in", private, "-pubout", "-out", public], check=True, capture_output=True, timeout=60)
        if method == "ES256":  # Go's reader of such keys takes the older form alone.
            subprocess.run(["openssl", "ec", "-in", private, "-out", private], check=True, capture_output=True, timeout=60)
        flags = [f"--auth-token=jwt,pub-key={public},priv-key={private},sign-method={method},ttl=10m", CHEAP_HASHES]
        with start_in_folder(programs.server, folder, *flags, scheme="http") as ours, start_in_folder(etcd, folder, *flags, scheme="http") as theirs:
            with report.part(f"JWT signed by {method}"):
                compare(report, (ours, theirs), steps)
            tokens = []
            for server in (ours, theirs):
                post(server.port, "auth/enable", {})
                tokens.append(post(server.port, "auth/authenticate", {"name": "root", "password": "root"})[1].get("token"))
            # Each reads the other's: the keys are the same.
            for server, given in ((ours, tokens[1]), (theirs, tokens[0])):
                status, answer = post(server.port, "kv/range", {"key": "eA=="}, given)
                report.check(status == 200 or "old" in answer["error"], f"{method}: a token of the other server's is read", answer)


def closed_calls(report, server):
    """Calls that etcd 3.4 lets everybody make."""
    for words in ("compact 2", "lease grant 60", "lease list", "member list", "endpoint status", "alarm list", "defrag", "move-leader 1", f"snapshot save {server.folder}/snapshot"):
        code, output, error = etcdctl(server.port, NOBODY, words)
        report.check(code != 0 and "user name is empty" in error + output, f"nobody may not: {words}", (code, output, error))


def leases(report, server):
    port = server.port
    grant = etcdctl(port, ROOT_USER, "lease grant 600")[1]
    lease = re.findall(r"lease (\w+) granted", grant)[0]
    report.check(etcdctl(port, ROOT_USER, f"put x leased --lease={lease}")[0] == 0, "root attaches a key to a lease")
    for words in (f"put m/9 v --lease={lease}", f"lease revoke {lease}", f"lease keep-alive --once {lease}", f"lease timetolive {lease} --keys"):
        code, output, error = etcdctl(port, ANNA, words)
        report.check("permission denied" in error + output, f"who may not touch its keys may not: {words}", (code, output, error))
    report.check("hidden" not in etcdctl(port, ROOT_USER, "get x")[1], "the key is as root left it")


def restart(report, programs, folder):
    with start_in_folder(programs.server, folder, scheme="http") as server:
        for user, words, *data in SETUP:
            etcdctl(server.port, user, words, *data)
        shown = etcdctl(server.port, ROOT_USER, "role get root")
        # As etcd 3.5; before that it listed nothing.
        report.check("[, <open ended>" in shown[1], "the role root has all keys", shown)
        closed_calls(report, server)
        leases(report, server)
        server.stop()
        server.start()
        for _ in range(100):
            code, _, error = etcdctl(server.port, NOBODY, "get m/1")
            if "user name is empty" in error:
                break
        report.check("user name is empty" in error, "users are asked for after a restart", error)
        report.check(etcdctl(server.port, ANNA, "get m/1")[:2] == (0, "m/1\none\n"), "and log in as before")
        log = server.log()
        report.check("secret" not in log and "root:root" not in log, "the log tells no password")
        stored = b"".join(open(os.path.join(root, name), "rb").read()
                          for root, _, names in os.walk(os.path.join(server.folder, "data")) for name in names)
        report.check(b"secret" not in stored and b"$2a$" in stored, "the data directory has hashes of passwords alone")


def cluster(report, programs, folder):
    """A token is good at once on members that did not give it, and so is a change of rights."""
    members = Cluster(programs.server, os.path.join(folder, "cluster"), 3, more=[CHEAP_HASHES])
    try:
        first, *others = members.members
        for user, words, *data in SETUP:
            etcdctl(first.port, user, words, *data)
        wrong = []
        for turn in range(20):
            token = post(first.port, "auth/authenticate", {"name": "anna", "password": "secret"})[1].get("token")
            for member in others:
                status, answer = post(member.port, "kv/range", {"key": "bS8x"}, token)
                if status != 200:
                    wrong.append((turn, member.name, answer))
        report.check(not wrong, "tokens are good on all members at once", wrong[:5])
        etcdctl(first.port, ROOT_USER, "user revoke-role anna readers")
        for member in others:
            report.check("permission denied" in etcdctl(member.port, ANNA, "get m/1")[2], f"{member.name} takes a right away at once")
    finally:
        members.stop()


def run(report, programs, folder, options, rng):
    etcd = debian_etcd()
    parts = options.parts.split(",")

    def start(program):
        return start_in_folder(program, folder, CHEAP_HASHES, scheme="http")

    if etcd:
        if "commands" in parts:
            with start(programs.server) as ours, start(etcd) as theirs:
                compare(report, (ours, theirs), [*SETUP, *GUARDED])
        if "gateway" in parts:
            with start(programs.server) as ours, start(etcd) as theirs:
                gateway(report, (ours, theirs))
        if "certificates" in parts:
            certificates(report, programs, etcd, folder)
        if "jwt" in parts:
            jwt(report, programs, etcd, folder, [*SETUP, *GUARDED[:40]] if options.all else SHORT)
    else:
        report.skip("beside etcd", "etcd is not installed")
    if "restart" in parts:
        restart(report, programs, folder)
    if "cluster" in parts:
        cluster(report, programs, folder)


def arguments(parser):
    parser.add_argument("--parts", default=",".join(PARTS), help="comma-separated (%(default)s)")
    parser.add_argument("--all", action="store_true", help="the long list of commands with each JWT signing method")


if __name__ == "__main__":
    main("users, roles and tokens", run, arguments, in_memory=True)
