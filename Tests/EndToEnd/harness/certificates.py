"""Keys and certificates with the algorithm and the extensions that a test chooses."""

import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path

from .servers import ROOT

LOOPBACK = "subjectAltName=IP:127.0.0.1"


def openssl(*words: str | Path, text: str = "") -> str:
    done = subprocess.run(["openssl", *words], input=text, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout


def make_key(path: Path, algorithm: str) -> Path:
    """`algorithm` is a curve such as P-256, or RSA with a size, such as RSA-2048."""
    family, _, bits = algorithm.partition("-")
    name, option = ("RSA", f"rsa_keygen_bits:{bits}") if family == "RSA" else ("EC", f"ec_paramgen_curve:{algorithm}")
    openssl("genpkey", "-algorithm", name, "-pkeyopt", option, "-out", path)
    return path


def make_certificates(directory: Path) -> Path:
    """The EC certificates that the Swift tests use too, and a self-signed RSA and Ed25519 one."""
    subprocess.run([Path(ROOT, "Tests/Unit/Support/TestSupport/certificates.sh"), directory], check=True, timeout=120)
    for name, algorithm in (("rsa", "rsa:2048"), ("ed25519", "ed25519")):
        openssl("req", "-x509", "-newkey", algorithm, "-nodes", "-subj", f"/CN={name}", "-keyout", directory / f"{name}.key",
                "-out", directory / f"{name}.pem")
    return directory


@dataclass(frozen=True)
class KeyPair:
    certificate: Path
    key: Path

    def flags(self, prefix: str = "") -> list[str]:
        return [f"--{prefix}cert-file={self.certificate}", f"--{prefix}key-file={self.key}"]


class CA:
    """A CA that keeps its files in a new directory. All CAs have the same subject."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.directory, self.certificate = directory, directory / "ca.pem"
        self.key = make_key(directory / "ca.key", "P-256")
        self.renew()

    def renew(self) -> None:
        """Issues the CA's own certificate with the same key and a new serial number."""
        openssl("req", "-x509", "-key", self.key, "-subj", "/CN=ca", "-days", "2", "-out", self.certificate)

    def issue(self, name: str, *extensions: str, algorithm: str = "P-256") -> KeyPair:
        pair = KeyPair(self.directory / f"{name}.pem", make_key(self.directory / f"{name}.key", algorithm))
        file = self.directory / f"{name}.ext"
        file.write_text("\n".join(["basicConstraints=CA:FALSE", *extensions, ""]))
        request = openssl("req", "-new", "-key", pair.key, "-subj", f"/CN={name}")
        openssl("x509", "-req", "-CA", self.certificate, "-CAkey", self.key, "-days", "2", "-extfile", file,
                "-out", pair.certificate, text=request)
        return pair

    def client(self, pair: KeyPair | None = None, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> ssl.SSLContext:
        """A client that trusts this CA and presents `pair`."""
        context = ssl.create_default_context(cafile=self.certificate)
        context.maximum_version = version
        # The server, not the client, must be the one to reject a weak key.
        context.set_ciphers("DEFAULT:@SECLEVEL=1")
        if pair:
            context.load_cert_chain(pair.certificate, pair.key)
        return context

    def peer_flags(self, pair: KeyPair) -> list[str]:
        """Flags for mutual TLS between members."""
        return [*pair.flags("peer-"), f"--peer-trusted-ca-file={self.certificate}", "--peer-client-cert-auth"]
