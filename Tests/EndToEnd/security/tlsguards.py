"""What a listener with TLS refuses and what it puts up with, on both transports and with both versions.

usage: tlsguards.py [--programs .build/release]

Handshakes left half done and new certificates under load are in tls.py.
"""

import contextlib
import os
import shutil
import socket
import ssl
import subprocess
import warnings
from collections.abc import Callable, Iterator
from typing import TypeVar

from harness import PREFACE, PUT, Client, Programs, Report, eventually, main, put_request
from harness.uring import NO_IO_URING, has_io_uring
from security.tls import Certificates, ask, start_in_folder

Result = TypeVar("Result")
REQUEST = b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"


def records(data: bytes) -> Iterator[bytes]:
    while data:
        end = 5 + int.from_bytes(data[3:5], "big")
        yield data[:end]
        data = data[end:]


class Wire:
    """A TLS client whose records pass through `edit(number, record)` on their way out. None ends the connection there."""

    def __init__(self, port: int, context: ssl.SSLContext, edit: Callable[[int, bytes], bytes | None] = lambda _, record: record,
                 session: ssl.SSLSession | None = None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.incoming, self.outgoing, self.edit = ssl.MemoryBIO(), ssl.MemoryBIO(), edit
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname="localhost", session=session)
        self.count = 0

    def flush(self) -> None:
        for record in records(self.outgoing.read()):
            edited = self.edit(self.count, record)
            self.count += 1
            if edited is None:
                self.socket.sendall(record[: len(record) // 2])
                return self.socket.shutdown(socket.SHUT_WR)
            self.socket.sendall(edited)

    def drive(self, step: Callable[[], Result]) -> Result:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step()
            # A server that has refused may have closed already; its alert is still to be read.
            with contextlib.suppress(OSError):
                self.flush()
            if not (data := self.socket.recv(1 << 16)):
                raise ConnectionError("closed")
            self.incoming.write(data)

    def refusal(self, piece: int = len(REQUEST)) -> str | None:
        """Why a request, sent in records of `piece` bytes, is not answered; None where it is. Silence is an error."""
        try:
            self.drive(self.tls.do_handshake)
            for at in range(0, len(REQUEST), piece):
                self.tls.write(REQUEST[at : at + piece])
            return None if b"200 OK" in self.drive(lambda: self.tls.read(1 << 14)) else "closed"
        except (ssl.SSLError, ConnectionError) as error:
            return str(error)


def certificates(report: Report, port: int, context: Callable[[str | None], ssl.SSLContext]) -> None:
    for name, alerts in [
        ("stranger", ["unknown ca"]), ("other-ca", ["unknown ca"]), ("expired", ["certificate expired"]),
        ("early", ["bad certificate"]), ("revoked", ["certificate revoked"]), ("second-server", ["unsupported certificate"]),
        (None, ["certificate required", "handshake failure"]),
    ]:
        found = Wire(port, context(name)).refusal()
        report.check(found and any(alert in found for alert in alerts), f"the certificate {name}: {alerts[0]}", found)


def damaged_records(report: Report, port: int, context: ssl.SSLContext) -> None:
    """Each record that a client sends, from its hello to its first request."""
    whole = Wire(port, context)
    report.check(whole.refusal() is None and whole.count >= 5, "undamaged, it is answered", whole.count)
    harms: dict[str, Callable[[bytes], bytes | None]] = {
        "unreadable": lambda record: record[:5] + b"\xee" * (len(record) - 5),
        "of an unknown kind": lambda record: b"\x63" + record[1:],
        "too long": lambda record: record[:3] + b"\x50\x00" + bytes(0x5000),
        "cut off by an early close": lambda record: None,
    }
    for name, harm in harms.items():
        for place in range(whole.count):
            wire = Wire(port, context, lambda number, record, harm=harm, place=place: harm(record) if number == place else record)
            report.check(wire.refusal(), f"record {place} {name}")


def small_records(report: Report, port: int, context: ssl.SSLContext) -> None:
    def split_hello(number: int, record: bytes) -> bytes:
        return record if number else b"".join(record[:3] + bytes([0, 1, byte]) for byte in record[5:])

    found = Wire(port, context, split_hello).refusal(piece=1)
    report.check(found is None, "hello and request in records of one byte are answered", found)


def half_a_put(report: Report, port: int, files: Certificates) -> None:
    with files.connect(port, "alice") as secure:
        secure.sendall(PREFACE + Client.frame(PUT, 1, put_request(b"whole", b"x")) + Client.frame(PUT, 2, put_request(b"half", b"xx"))[:-1])
        # Of the socket, without TLS's own farewell.
        secure.shutdown(socket.SHUT_WR)
        while secure.recv(1 << 16):
            pass
    with files.connect(port, "alice") as secure:
        report.check(b"\netcd_mvcc_put_total 1\n" in ask(secure, "/metrics"), "a put that an early close cuts off is not made")


def old_protocols(report: Report, port: int, files: Certificates) -> None:
    for version in (ssl.TLSVersion.TLSv1, ssl.TLSVersion.TLSv1_1):
        context = files.context("alice")
        context.set_ciphers("DEFAULT:@SECLEVEL=0")
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            context.minimum_version = context.maximum_version = version
        found = Wire(port, context).refusal()
        report.check("alert protocol version" in str(found), f"{version.name} is refused", found)
    command = ["openssl", "s_client", "-tls1_2", "-connect", f"127.0.0.1:{port}", "-cert", files["alice.pem"], "-key", files["alice.key"]]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, bufsize=0) as client:
        # Its input stays open: at the end of it the client would leave before the server has answered.
        client.stdin.write(b"R\n")
        said = client.stderr.read()
    report.check(b"no renegotiation" in said, "renegotiation is refused", said)


def wrong_host(report: Report, programs: Programs, folder: str, files: Certificates) -> None:
    with start_in_folder(programs.server, folder, *files.server(), "--trusted-ca-file", files["ca.pem"],
                 "--client-cert-allowed-hostname=alice.example.org") as server:
        found = [Wire(server.port, files.context(name)).refusal() for name in ("alice", "member")]
        report.check(found[0] is None and "bad certificate" in str(found[1]), "a certificate for another host is refused", found)


def revocation(report: Report, programs: Programs, folder: str, files: Certificates) -> None:
    """An intermediate is revoked while its clients are at every stage."""
    path = shutil.copy(files["empty.crl"], os.path.join(folder, "changing.crl"))
    with start_in_folder(programs.server, folder, *files.server(), "--trusted-ca-file", files["ca.pem"], "--client-crl-file", path) as server:
        context, wires = files.context("middle-client"), {}
        other = Wire(server.port, files.context("alice"))
        session = None
        for name in ("a connection", "a resumed one", "one resumed twice"):
            wire = wires[name] = Wire(server.port, context, session=session)
            report.check(wire.refusal() is None and wire.tls.session_reused == bool(session), f"{name} is served")
            session = wire.tls.session
        other.refusal()
        # Its last flight, with the certificate, is held back until after the revocation.
        begun = Wire(server.port, context)
        begun.drive(begun.tls.do_handshake)
        shutil.copy(files["middle.crl"], path)
        eventually(lambda: "reloaded the certificates" in server.log())
        report.check(begun.refusal(), "revocation ends a handshake that began before it")
        for name, wire in wires.items():
            report.check(eventually(wire.refusal, 60), f"revocation ends {name}")
        report.check("revoked" in str(Wire(server.port, context, session=session).refusal()), "and its ticket is of no use")
        report.check(other.refusal() is None, "others stay")


def run(report: Report, programs: Programs, folder: str, *_: object) -> None:
    files = Certificates(folder)
    words = [*files.server(), "--trusted-ca-file", files["ca.pem"], "--client-crl-file", files["revoked.crl"]]
    for transport in ("io_uring", "epoll"):
        if transport == "io_uring" and not has_io_uring():
            report.skip("guards of TLS with io_uring", NO_IO_URING)
            continue
        with start_in_folder(programs.server, folder, *words, f"--reactor={transport}") as server:
            for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                def context(name: str | None, version: ssl.TLSVersion = version) -> ssl.SSLContext:
                    made = files.context(name)
                    made.maximum_version = version
                    return made

                with report.part(f"{transport}, {version.name}"):
                    certificates(report, server.port, context)
                    damaged_records(report, server.port, context("alice"))
                    small_records(report, server.port, context("alice"))
            old_protocols(report, server.port, files)
            half_a_put(report, server.port, files)
            report.check(server.stop() == 0, "it stops as ever", server.log()[-1000:])
    wrong_host(report, programs, folder, files)
    revocation(report, programs, folder, files)


if __name__ == "__main__":
    main("guards of TLS", run, in_memory=True)
