"""As in etcd, the content of a PEM block determines the format of a key, whatever its label says."""

import re
from pathlib import Path

import pytest
from harness.certificates import CA, LOOPBACK, make_key, openssl
from harness.launcher import Launcher
from harness.users import enable_users

ENCODINGS = {"pkcs8": [], "traditional": ["-traditional"], "pkix": ["-pubout"]}


def write_key(source: Path, target: Path, encoding: str, label: str) -> None:
    text = openssl("pkey", "-in", source, *ENCODINGS[encoding])
    target.write_text(re.sub(r"-----(BEGIN|END) [A-Z ]+-----", rf"-----\1 {label}-----", text))


@pytest.mark.parametrize(("algorithm", "encoding", "label"), [
    ("P-256", "traditional", "ECDSA PRIVATE KEY"), ("P-256", "traditional", "PRIVATE KEY"),
    ("P-256", "pkcs8", "EC PRIVATE KEY"), ("P-256", "pkcs8", "RSA PRIVATE KEY"), ("RSA-2048", "traditional", "PRIVATE KEY")])
def test_tls_key(launcher: Launcher, ca: CA, algorithm: str, encoding: str, label: str) -> None:
    pair = ca.issue("server", LOOPBACK, algorithm=algorithm)
    write_key(pair.key, pair.key, encoding, label)
    node = launcher.node(scheme="https", peer_scheme="https")
    node.tls = ca.client()
    node.start(*pair.flags(), *pair.flags("peer-")).ready()


def test_guard_public_key_labeled_as_private(launcher: Launcher, ca: CA) -> None:
    pair = ca.issue("server", LOOPBACK)
    write_key(pair.key, pair.key, "pkix", "EC PRIVATE KEY")
    assert launcher.node(scheme="https").start(*pair.flags()).wait(60) == 1


@pytest.mark.parametrize(("method", "algorithm", "private", "public_label"), [
    ("RS256", "RSA-2048", ("pkcs8", "PRIVATE KEY"), "RSA PUBLIC KEY"),
    ("ES256", "P-256", ("traditional", "EC PRIVATE KEY"), "EC PUBLIC KEY"),
    ("ES256", "P-256", ("traditional", "ECDSA PRIVATE KEY"), "PUBLIC KEY"),
], ids=["rsa-public", "ec-public", "ec-private"])
def test_jwt_keys(launcher: Launcher, method: str, algorithm: str, private: tuple[str, str], public_label: str) -> None:
    key = make_key(launcher.directory / "key", algorithm)
    write_key(key, launcher.directory / "private", *private)
    write_key(key, launcher.directory / "public", "pkix", public_label)
    node = launcher.node().start("--bcrypt-cost=4", f"--auth-token=jwt,sign-method={method},priv-key=private,pub-key=public")
    _, alice = enable_users(node.ready().port)
    assert alice.error("kv/range", key=b"r") is None
