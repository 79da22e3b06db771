"""Changes of permissions, passwords and certificates have the effect that their response reports."""

import base64
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import eventually
from harness.launcher import Launcher, etcd, launching
from harness.node import Node
from harness.servers import environment
from harness.testbed import STABLE_ELECTIONS, TIMEOUT
from harness.users import DENIED, WRONG_PASSWORD, Caller, enable_users

# The result of `save_duplicates`, restored by release 0.2.0 and saved again by it. It holds every duplicate.
IMPORTED_BY_0_2_0 = Path(__file__).parent / "duplicate-permissions-0.2.0.snapshot"
RANGE: dict[str, Any] = {"key": b"k", "range_end": b"l"}
# bcrypt of "changed", at cost 4.
HASH = "$2a$04$abcdefghijklmnopqrstuu5XQl64I3WPWSJw.ftK7xXCrRn1r6QJi"
MISMATCH = "tls: private key does not match public key"


@pytest.fixture
def launcher(programs: Path, tmp_path: Path) -> Iterator[Launcher]:
    with launching(programs, tmp_path) as started:
        yield started


# Duplicate permissions


def save_duplicates(launcher: Launcher) -> Path:
    """An etcd snapshot in which the role `app` has the range [k, l) three times: READ, WRITE and READ."""
    node = launcher.node("etcd").start("--bcrypt-cost=4", program=etcd()).ready()
    caller = Caller(node.port)
    for name in ("root", "app"):
        caller.do("auth/user/add", name=name, password="password")
        caller.do("auth/role/add", name=name)
        caller.do("auth/user/grant", user=name, role=name)
    # etcd compares a grant only with the first permission that starts at the same key.
    caller.do("auth/role/grant", name="app", perm={"permType": "READ", "key": b"k"})
    for kind in ("READ", "WRITE", "READ"):
        caller.do("auth/role/grant", name="app", perm={"permType": kind} | RANGE)
    assert len(caller.do("auth/role/get", role="app")["perm"]) == 4
    caller.do("auth/enable")
    file = launcher.directory / "etcd.db"
    subprocess.run(["etcdctl", "--endpoints", node.url, "--user=root:password", "--dial-timeout=60s", "snapshot", "save", file],
                   env=environment() | {"ETCDCTL_API": "3"}, check=True, timeout=60)
    return file


def access(node: Node) -> list[str]:
    """What the user `app` may do in [k, l)."""
    app = Caller(node.port).log_in("app")
    errors = {call: app.error(f"kv/{call}", key=b"k1") for call in ("range", "put")}
    assert set(errors.values()) <= {None, DENIED}
    return [call for call, error in errors.items() if error is None]


def permissions(root: Caller) -> list[str]:
    return [each.get("permType", "READ") for each in root.do("auth/role/get", role="app")["perm"]]


def test_import_merges_duplicates(launcher: Launcher) -> None:
    node = launcher.node().restore(save_duplicates(launcher)).start().ready()
    root = Caller(node.port).log_in("root")
    assert permissions(root) == ["READ", "READWRITE"]
    assert access(node) == ["range", "put"]
    root.do("auth/role/revoke", role="app", **RANGE)
    assert access(node) == []


@pytest.mark.smoke
@pytest.mark.parametrize("tokens", ["simple", "jwt,sign-method=HS256,priv-key=secret"])
def test_revoke_removes_stored_duplicates(launcher: Launcher, tokens: str) -> None:
    (launcher.directory / "secret").write_text("s" * 32)
    node = launcher.node().restore(IMPORTED_BY_0_2_0).start(f"--auth-token={tokens}").ready()
    root = Caller(node.port).log_in("root")
    assert Caller(node.port).log_in("app").error("auth/role/revoke", role="app", **RANGE) == DENIED
    assert len(permissions(root)) == 4
    root.do("auth/role/revoke", role="app", **RANGE)
    assert access(node) == []
    assert root.error("auth/role/revoke", role="app", **RANGE) == "etcdserver: permission is not granted to the role"
    node.kill()
    assert permissions(Caller(node.start().ready().port).log_in("root")) == ["READ"]


def test_revoke_of_stored_duplicates_through_a_follower(launcher: Launcher) -> None:
    nodes = [node.restore(IMPORTED_BY_0_2_0).start(STABLE_ELECTIONS) for node in launcher.cluster()]
    roots = [Caller(node.ready().port).log_in("root") for node in nodes]
    statuses = [root.do("maintenance/status") for root in roots]
    follower = next(root for root, status in zip(roots, statuses, strict=True) if status["leader"] != status["header"]["member_id"])
    follower.do("auth/role/revoke", role="app", **RANGE)
    assert [access(node) for node in nodes] == [[], [], []]


@pytest.mark.parametrize(("kind", "expected"), [("READ", ["range"]), ("WRITE", ["put"]), ("READWRITE", ["range", "put"])])
def test_grant_replaces_stored_duplicates(launcher: Launcher, kind: str, expected: list[str]) -> None:
    node = launcher.node().restore(IMPORTED_BY_0_2_0).start().ready()
    root = Caller(node.port).log_in("root")
    assert root.error("auth/role/grant", name="app", perm={"permType": 7} | RANGE)
    assert len(permissions(root)) == 4
    root.do("auth/role/grant", name="app", perm={"permType": kind} | RANGE)
    assert access(node) == expected


# Hashed passwords


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def valid_passwords(node: Node) -> list[str]:
    errors = {password: Caller(node.port).error("auth/authenticate", name="alice", password=password)
              for password in ("password", "changed", "plain")}
    assert set(errors.values()) <= {None, WRONG_PASSWORD}
    return [password for password, error in errors.items() if error is None]


@pytest.mark.parametrize("variant", ["$2a", "$2b", "$2y"])
def test_change_password_with_a_hash(launcher: Launcher, variant: str) -> None:
    node = launcher.node().start("--bcrypt-cost=4").ready()
    root, alice = enable_users(node.port)
    root.do("auth/user/changepw", name="alice", hashedPassword=encoded(variant + HASH[3:]))
    assert valid_passwords(node) == ["changed"]
    assert alice.error("kv/range", key=b"r")
    root.do("auth/user/changepw", name="alice", password="plain", hashedPassword=encoded(HASH))
    assert valid_passwords(node) == ["plain"]


def test_invalid_hash_keeps_the_password(launcher: Launcher) -> None:
    node = launcher.node().start("--bcrypt-cost=4").ready()
    root, _ = enable_users(node.port)
    hashes = ["changed", HASH[:-1], HASH + "i", HASH[:-1] + "!", HASH[:-1] + "j", HASH.replace("$04$", "$03$"),
              HASH.replace("$04$", "$+4$"), HASH.replace("$2a$", "$2x$"), HASH.replace("tuu", "tuv")]
    for text in [HASH, "=", "\n", *map(encoded, hashes)]:
        assert "invalid hashedPassword" in str(root.error("auth/user/changepw", name="alice", hashedPassword=text)), text
    assert valid_passwords(node) == ["password"]


def test_hash_does_not_bypass_the_minimum_length(launcher: Launcher) -> None:
    node = launcher.node().start("--bcrypt-cost=4", "--auth-min-password-length=8").ready()
    root, _ = enable_users(node.port)
    assert "--auth-min-password-length" in str(root.error("auth/user/changepw", name="alice", hashedPassword=encoded(HASH)))
    assert valid_passwords(node) == ["password"]


# A key of another algorithm than its certificate


def tls_node(launcher: Launcher, certificates: Path) -> Node:
    """A member with three pairs of files. Each file is named after its flag."""
    node = launcher.node(scheme="https", peer_scheme="https")
    node.tls = ssl.create_default_context(cafile=certificates / "ca.pem")
    for prefix in ("", "peer-", "peer-client-"):
        for flag, file in ((f"{prefix}cert-file", "member.pem"), (f"{prefix}key-file", "member.key")):
            node.settings[flag] = str(shutil.copy(certificates / file, launcher.directory / flag))
    return node


@pytest.mark.parametrize("prefix", ["", "peer-", "peer-client-"], ids=["client", "peer", "peer-client"])
@pytest.mark.parametrize(("certificate", "key"), [("member", "rsa"), ("member", "ed25519"), ("rsa", "member")])
def test_key_type_mismatch_at_start(launcher: Launcher, certificates: Path, prefix: str, certificate: str, key: str) -> None:
    node = tls_node(launcher, certificates)
    node.start(f"--{prefix}cert-file={certificates}/{certificate}.pem", f"--{prefix}key-file={certificates}/{key}.key")
    assert node.wait(TIMEOUT) == 1
    assert f"--{prefix}key-file" in node.output() and MISMATCH in node.output()


def test_key_type_mismatch_on_reload_keeps_the_old_pair(launcher: Launcher, certificates: Path) -> None:
    node = tls_node(launcher, certificates).start().ready()
    for flag in ("key-file", "peer-key-file", "peer-client-key-file"):
        shutil.copy(certificates / "rsa.key", node.settings[flag])
    assert eventually(lambda: node.output().count(MISMATCH) == 3, TIMEOUT), node.output()
    assert node.request("/health") == 200
    assert "BEGIN CERTIFICATE" in ssl.get_server_certificate(("127.0.0.1", node.peer_port), timeout=TIMEOUT)


def test_key_type_mismatch_in_needletailctl(launcher: Launcher, certificates: Path) -> None:
    node = tls_node(launcher, certificates).start().ready()
    done = launcher.ctl(f"--endpoints={node.url}", f"--cacert={certificates}/ca.pem", f"--cert={certificates}/alice.pem",
                        f"--key={certificates}/rsa.key", "get", "key")
    assert done.returncode != 0 and MISMATCH in done.stderr
