"""The server accepts the client and peer certificates that etcd accepts, and rejects those that etcd rejects."""

import ssl
from pathlib import Path

import pytest
from harness.certificates import CA, LOOPBACK, KeyPair
from harness.launcher import FAST_ELECTIONS, Launcher
from harness.node import Node

# The algorithm and the extensions of certificates that Go accepts and OpenSSL's defaults reject.
UNUSUAL = {
    "any-usage": ("P-256", ["extendedKeyUsage=anyExtendedKeyUsage"]),
    "any-usage-and-server": ("P-256", ["extendedKeyUsage=serverAuth,anyExtendedKeyUsage"]),
    "key-encipherment": ("RSA-2048", ["keyUsage=keyEncipherment,dataEncipherment", "extendedKeyUsage=serverAuth,clientAuth"]),
    "netscape-server": ("P-256", ["nsCertType=server", "extendedKeyUsage=serverAuth,clientAuth"]),
    "p521": ("P-521", []),
}
WRONG = {
    "server-only": ("P-256", ["extendedKeyUsage=serverAuth"]),
    "code-signing": ("P-256", ["extendedKeyUsage=codeSigning", "nsCertType=client"]),
    "unknown-critical-extension": ("P-256", ["extendedKeyUsage=anyExtendedKeyUsage", "1.3.6.1.4.1.32473.1=critical,ASN1:NULL"]),
    # etcd accepts this one. The manual documents the difference.
    "rsa-1024": ("RSA-1024", []),
}
NAMES_ISSUER_SERIAL = "authorityKeyIdentifier=keyid,issuer:always"
TLS_VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


def start_server(launcher: Launcher, ca: CA) -> Node:
    pair = ca.issue("server", LOOPBACK)
    node = launcher.node(scheme="https").start(*pair.flags(), f"--trusted-ca-file={ca.certificate}", "--client-cert-auth")
    node.tls = ca.client(pair)
    return node.ready()


@pytest.fixture(scope="module")
def node(module_launcher: Launcher, module_ca: CA) -> Node:
    return start_server(module_launcher, module_ca)


def is_accepted(node: Node, ca: CA, pair: KeyPair) -> list[bool]:
    """The outcome with TLS 1.2 and with TLS 1.3."""
    ordinary, outcomes = node.tls, []
    for version in TLS_VERSIONS:
        node.tls = ca.client(pair, version)
        outcomes.append(node.request("/version") == 200)
    node.tls = ordinary
    assert node.request("/version") == 200
    return outcomes


@pytest.mark.parametrize("kind", UNUSUAL)
def test_unusual_client_certificate(node: Node, module_ca: CA, kind: str) -> None:
    algorithm, extensions = UNUSUAL[kind]
    assert is_accepted(node, module_ca, module_ca.issue(kind, *extensions, algorithm=algorithm)) == [True, True]


@pytest.mark.parametrize("kind", UNUSUAL)
def test_unusual_peer_certificate(launcher: Launcher, ca: CA, kind: str) -> None:
    """A member presents its certificate both as a server and as a client."""
    algorithm, extensions = UNUSUAL[kind]
    flags = [*ca.peer_flags(ca.issue("peer", LOOPBACK, *extensions, algorithm=algorithm)), *FAST_ELECTIONS]
    for node in [node.start(*flags) for node in launcher.cluster("ab", "https://127.0.0.1:{port}")]:
        node.ready()


@pytest.mark.smoke
def test_client_certificate_of_a_renewed_ca(launcher: Launcher, ca: CA) -> None:
    client = ca.issue("client", NAMES_ISSUER_SERIAL)
    ca.renew()
    assert is_accepted(start_server(launcher, ca), ca, client) == [True, True]


@pytest.mark.parametrize("kind", WRONG)
def test_guard_wrong_client_certificate(node: Node, module_ca: CA, kind: str) -> None:
    algorithm, extensions = WRONG[kind]
    assert is_accepted(node, module_ca, module_ca.issue(kind, *extensions, algorithm=algorithm)) == [False, False]


@pytest.mark.parametrize("extension", ["extendedKeyUsage=anyExtendedKeyUsage", NAMES_ISSUER_SERIAL, "authorityKeyIdentifier=none"])
def test_guard_other_ca_with_the_same_subject(node: Node, module_ca: CA, tmp_path: Path, extension: str) -> None:
    assert is_accepted(node, module_ca, CA(tmp_path / "other").issue("client", extension)) == [False, False]


def test_guard_certificate_issued_by_a_client(node: Node, module_ca: CA, ca: CA) -> None:
    issuer = module_ca.issue("issuer", "extendedKeyUsage=anyExtendedKeyUsage")
    ca.certificate, ca.key = issuer.certificate, issuer.key
    client = ca.issue("client", "extendedKeyUsage=anyExtendedKeyUsage")
    client.certificate.write_text(client.certificate.read_text() + issuer.certificate.read_text())
    assert is_accepted(node, module_ca, client) == [False, False]
