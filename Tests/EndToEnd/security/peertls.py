"""Members that speak TLS with each other: founded, joined and killed over it, with certificates that are exchanged while they run. And
those who are no members: without a certificate, with a stranger's, with another name, or without TLS."""

import argparse
import os
import random
import shutil
import socket
import ssl
import subprocess
import threading

from harness import Cluster, Failure, Node, Programs, Report, StatusError, eventually, free_port, main, plan_member
from security.tls import Certificates, ask


def files(folder: str, certificates: Certificates, name: str) -> None:
    """Puts a certificate and its key where a member has its own."""
    os.makedirs(folder, exist_ok=True)
    for ending in ("pem", "key"):
        shutil.copy(certificates[f"{name}.{ending}"], f"{folder}/new.{ending}")
        os.rename(f"{folder}/new.{ending}", f"{folder}/own.{ending}")


def words(folder: str, certificates: Certificates) -> list[str]:
    return ["--peer-cert-file", f"{folder}/own.pem", "--peer-key-file", f"{folder}/own.key", "--peer-client-cert-auth",
            "--peer-trusted-ca-file", certificates["ca.pem"]]


def connect(member: Node, certificates: Certificates, name: str | None) -> ssl.SSLSocket:
    return certificates.connect(member.peer_port, name)


def common_name(member: Node, certificates: Certificates) -> str:
    with connect(member, certificates, "member") as secure:
        subject = secure.getpeercert() or {}
        return dict(pair[0] for pair in subject["subject"])["commonName"]


def refusal(member: Node, certificates: Certificates, name: str | None) -> str:
    try:
        with connect(member, certificates, name) as secure:
            return f"let in: {ask(secure, '/members')!r}"
    except (OSError, ssl.SSLError) as error:
        return str(error)


class Writer(threading.Thread):
    """Puts through all members in turn, and notes what was not answered."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(daemon=True)
        self.cluster, self.is_over, self.count = cluster, False, 0
        self.failures: list[str] = []

    def run(self) -> None:
        clients = [member.client(timeout=20) for member in self.cluster.members]
        while not self.is_over:
            try:
                clients[self.count % len(clients)].put(b"/count/%d" % self.count, b"x" * 100)
            except (OSError, StatusError, Failure) as error:
                self.failures.append(str(error))
            self.count += 1


def is_put(member: Node, name: str) -> bool:
    """What was on its way to a leader that is gone may be lost."""
    try:
        with member.client(timeout=20) as client:
            client.put(b"/killed/" + name.encode(), b"1")
        return True
    except (OSError, StatusError, Failure):
        return False


def exchange(report: Report, cluster: Cluster, certificates: Certificates, folder: str) -> None:
    writer = Writer(cluster)
    writer.start()
    before = [common_name(member, certificates) for member in cluster.members]
    for member in cluster.members:
        files(f"{folder}/{member.name}", certificates, "second-member")
    after = eventually(lambda: {common_name(member, certificates) for member in cluster.members} == {"second"}, 60, 0.3)
    writer.is_over = True
    writer.join(30)
    report.check(
        set(before) == {"member"} and after and not writer.failures and writer.count > 0,
        f"new certificates are taken over, with {writer.count} puts meanwhile", f"{before} {writer.failures[:3]}")


def strangers(report: Report, cluster: Cluster, certificates: Certificates) -> None:
    member = cluster.members[0]
    with connect(member, certificates, "member") as secure:
        page = ask(secure, "/members")
    report.check(page.count(b"https://") == 3, "the pages for people are served over TLS", page)
    for name, why, said in [
        (None, "CERTIFICATE_REQUIRED", "client didn't provide a certificate"),
        ("stranger", "UNKNOWN_CA", "certificate signed by unknown authority"),
        ("expired", "CERTIFICATE_EXPIRED", "certificate has expired or is not yet valid"),
        ("elsewhere", "", "x509: certificate is valid for 192.0.2.1, not 127.0.0.1"),
    ]:
        found = refusal(member, certificates, name)
        report.check(
            why in found.upper() and "let in: b'HTTP" not in found and eventually(lambda said=said: said in member.log(), 60),
            f"refused: {said}", f"{found}\n{member.log()[-1000:]}")
    with socket.create_connection(("127.0.0.1", member.peer_port), timeout=60) as plain:
        report.check(b"HTTP request to an HTTPS server" in ask(plain), "http to https is told so")


def join(report: Report, programs: Programs, cluster: Cluster, certificates: Certificates, folder: str) -> None:
    """A member that asks who it is over TLS, and one whose name is not allowed."""
    new = plan_member(cluster.program, cluster.folder, "m4", scheme="https")
    files(f"{folder}/m4", certificates, "member")
    add = [programs.ctl, f"--endpoints={cluster.endpoints}", "member", "add", "m4", f"--peer-urls={new.peer_url}"]

    def is_added() -> bool:
        """Not before all have been connected for a while."""
        return subprocess.run(add, capture_output=True, timeout=60).returncode == 0

    added = eventually(is_added, 30, 0.5)
    more = words(f"{folder}/m4", certificates)
    new.bootstrap(f"{cluster.founders},m4={new.peer_url}", "existing").start(*more, "--peer-cert-allowed-cn", "nobody")
    code = new.wait(60)
    report.check(added and code == 1 and "client certificate authentication failed" in new.log(), "names that are not allowed are refused",
                 new.log()[-1500:])
    new.bootstrap(f"{cluster.founders},m4={new.peer_url}", "existing").start(*more)
    report.check(eventually(new.answers, 40), "a member joins over TLS", new.log()[-1500:])
    cluster.members.append(new)


def others(report: Report, programs: Programs, certificates: Certificates, folder: str) -> None:
    """Two of three have the right name: they go on alone, and the third says why it is out, in the words that etcd's own tests wait for."""
    os.mkdir(f"{folder}/others")
    members = [plan_member(programs.server, f"{folder}/others", f"n{number}", scheme="https") for number in (1, 2, 3)]
    founders = ",".join(f"{member.name}={member.peer_url}" for member in members)
    for member, name, allowed in zip(members, ("member", "member", "second-member"), ("member", "member", "second"), strict=True):
        files(f"{folder}/{member.name}", certificates, name)
        member.bootstrap(founders).start(*words(f"{folder}/{member.name}", certificates), "--peer-cert-allowed-cn", allowed)
    report.check(all(eventually(member.answers, 30) for member in members[:2]), "members with the right name go on")
    texts = ("remote error: tls: bad certificate", "client certificate authentication failed")
    report.check(
        eventually(lambda: all(text in members[2].log() for text in texts), 60), "the one with another name says why it is out",
        members[2].log()[-1500:])
    for member in members:
        member.stop()


def convert(report: Report, programs: Programs, certificates: Certificates, folder: str) -> None:
    """A cluster goes over to TLS while it serves, one member at a time."""
    cluster = Cluster(programs.server, f"{folder}/plain", 3)
    with cluster.members[0].client() as client:
        client.put(b"before", b"1")

    def restart(member: Node, urls: str) -> None:
        member.stop()
        # Of two flags the last one counts.
        member.bootstrap(cluster.founders).start("--listen-peer-urls", urls, *words(f"{folder}/{member.name}", certificates))
        cluster.wait()

    secure = {member.name: f"https://127.0.0.1:{free_port()}" for member in cluster.members}
    for member in cluster.members:
        files(f"{folder}/{member.name}", certificates, "member")
        restart(member, f"{member.peer_url},{secure[member.name]}")
    listed = programs.run_ctl(cluster.members[0].port, "member", "list").stdout.decode()
    for line in listed.splitlines():
        number, _, name = line.split(", ")[:3]
        done = programs.run_ctl(cluster.members[0].port, "member", "update", number, f"--peer-urls={secure[name]}")
        report.check(done.returncode == 0, f"{name} is known by https", done.stderr.decode())
    for member in cluster.members:
        restart(member, secure[member.name])
    with cluster.members[1].client() as client:
        client.put(b"after", b"1")
    report.check(len(set(cluster.hashes())) == 1, "a cluster has gone over to TLS while it served", cluster.hashes())
    report.check(cluster.stop() == [0, 0, 0], "all stop when they are told to")


def alone(report: Report, programs: Programs, folder: str) -> None:
    """Certificates that each makes for itself."""
    cluster = Cluster(programs.server, f"{folder}/automatic", 3, more=["--peer-auto-tls"], scheme="https")
    with cluster.members[0].client() as client:
        client.put(b"a", b"1")
    key = f"{cluster.members[0].directory}/fixtures/peer/key.pem"
    report.check(
        len(set(cluster.hashes())) == 1 and os.stat(key).st_mode & 0o777 == 0o600, "--peer-auto-tls needs no files",
        cluster.members[0].log()[-1500:])
    report.check(cluster.stop() == [0, 0, 0], "all stop when they are told to")


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    if not shutil.which("openssl"):
        return report.skip("TLS between members", "there is no openssl")
    certificates = Certificates(folder)
    for number in range(1, 4):
        files(f"{folder}/m{number}", certificates, "member")
    cluster = Cluster(
        programs.server, f"{folder}/cluster", 3, scheme="https",
        more=lambda member: words(f"{folder}/{member.name}", certificates))
    exchange(report, cluster, certificates, folder)
    strangers(report, cluster, certificates)
    for member in cluster.members:
        member.kill()
        other = cluster.members[(cluster.members.index(member) + 1) % 3]
        goes_on = eventually(lambda other=other, member=member: is_put(other, member.name), 30)
        report.check(goes_on, f"the others go on when {member.name} is killed", other.log()[-1000:])
        cluster.start(member)
        cluster.wait()
    join(report, programs, cluster, certificates, folder)
    report.check(len(set(cluster.hashes())) == 1, "after kills all members have the same history", cluster.hashes())
    report.check(cluster.stop() == [0, 0, 0, 0], "all stop when they are told to")
    others(report, programs, certificates, folder)
    convert(report, programs, certificates, folder)
    alone(report, programs, folder)


if __name__ == "__main__":
    main("TLS between members", run, in_memory=True)
