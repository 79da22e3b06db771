"""A replica gives a caller nothing that the upstream would deny, and follows changes of the upstream's permissions."""

from pathlib import Path
from ssl import SSLContext
from typing import Any

import pytest
from harness import OK, UNAVAILABLE, free_port
from harness.calls import SCHEMA, call
from harness.certificates import CA, LOOPBACK, make_key, openssl
from harness.grpc import Connection
from harness.launcher import FAST_ELECTIONS, Launcher
from harness.launcher import etcd as etcd_program
from harness.probes import v3_probes
from harness.testbed import HOST, PASSWORD, TIMEOUT, Node, wait_for
from replica.testbed import ALL, BRIEFLY, KEY, ReplicaTestbed, login_flags, prefix, revision

DENIED = "etcdserver: permission denied"
OWN = b"/service/key"


def enable_auth(upstream: Node) -> None:
    """`service` can read all keys and write its own. `limited` can do neither."""
    permissions = {"service": [ALL | {"permType": "READ"}, prefix(b"/service/") | {"permType": "READWRITE"}],
                   "limited": [prefix(b"/limited/") | {"permType": "READWRITE"}]}
    for user, granted in permissions.items():
        upstream.add_user(user)
        for permission in granted:
            upstream.retry("auth/role/grant", {"name": user, "perm": permission})
    upstream.enable_auth()


def assert_gets_nothing(testbed: ReplicaTestbed, replica: Node, token: str) -> None:
    for path, body in [
        ("kv/range", {"key": KEY}), ("kv/range", {"key": KEY, "serializable": True}),
        ("kv/txn", {"compare": [{"key": KEY, "target": "VALUE", "value": b"old"}]}), ("kv/put", {"key": OWN}),
        ("lease/grant", {"TTL": 60}),
    ]:
        response = replica.call(path, body, token)
        assert response.status in (400, 401, 403), (path, response)
    assert testbed.watch(replica, token=token).is_over


def assert_anonymous_gets_nothing(testbed: ReplicaTestbed, replica: Node) -> None:
    """Tries every RPC on every frontend."""
    probes = [probe for probe in v3_probes(f"http://{HOST}:{free_port()}") if probe.needs_credentials]
    outcomes = {probe.name: probe.run(replica.port) for probe in probes}
    assert not {name: outcome for name, outcome in outcomes.items()
                if not outcome.is_denied and "not supported on a replica" not in outcome.text}


def test_only_the_replicas_user_is_served(testbed: ReplicaTestbed, etcd: Node) -> None:
    enable_auth(etcd)
    replica, root = testbed.replica(etcd.port, "service"), etcd.login("root")
    before = revision(etcd.read_all(root))
    assert_anonymous_gets_nothing(testbed, replica)
    for token in ("", etcd.login("limited"), etcd.login("service"), root):
        assert_gets_nothing(testbed, replica, token)
    assert revision(etcd.read_all(root)) == before
    token = replica.login("service")
    assert replica.read(KEY, token) == b"old"
    replica.write(OWN, b"written", token=token)
    assert etcd.read(OWN, root) == b"written"
    assert replica.retry("kv/put", {"key": KEY}, token, done=DENIED).error == DENIED
    for name, password in (("limited", PASSWORD), ("root", PASSWORD), ("service", "wrong")):
        assert "authentication failed" in replica.call("auth/authenticate", {"name": name, "password": password}).error


@pytest.mark.parametrize("kind", ["etcd", "needletail"])
def test_revocation_and_new_grant(testbed: ReplicaTestbed, kind: str) -> None:
    upstream = testbed.upstream(kind)
    enable_auth(upstream)
    replica, root = testbed.replica(upstream.port, "service"), upstream.login("root")
    token = replica.login("service")
    watch = testbed.watch(replica, token=token)
    assert not watch.is_over
    upstream.retry("auth/user/revoke", {"name": "service", "role": "service"}, root, done="not granted")
    # etcd still sends this to the watch that the replica opened before.
    upstream.write(KEY, b"secret", token=root)

    def is_denied() -> bool:
        response = replica.read_local(KEY, token)
        assert response.value != b"secret"
        return response.error == DENIED

    wait_for("the denial", is_denied)
    assert watch.to_end() == []
    assert_gets_nothing(testbed, replica, token)
    replica.wait_for_log("the upstream denies access", "--replica-user")
    upstream.retry("auth/user/grant", {"user": "service", "role": "service"}, root)
    assert replica.read(KEY, replica.login("service")) == b"secret"
    assert replica.copies() == 1


def test_anonymous_replica_when_auth_is_enabled(testbed: ReplicaTestbed, etcd: Node) -> None:
    replica = testbed.replica(etcd.port)
    watch, access = testbed.watch(replica), Path(replica.directory, "member/access")
    wait_for("the accepted identity", access.exists)
    etcd.enable_auth()
    root = etcd.login("root")
    etcd.write(KEY, b"secret", token=root)
    assert watch.to_end() == []
    replica.wait_for_log("the upstream denies access", "--replica-user")
    assert_anonymous_gets_nothing(testbed, replica)
    # Without this file, a replica that starts without its upstream serves nothing.
    wait_for("the identity's removal", lambda: not access.exists())
    replica.kill()
    replica.relay.cut(True)
    replica.start()
    assert replica.wait_until_started() and not replica.read_local(KEY, timeout=BRIEFLY)
    etcd.retry("auth/disable", token=root, done="not enabled")
    replica.reconnect()
    assert replica.read(KEY) == b"secret"


def test_waiting_read_is_denied(testbed: ReplicaTestbed, needletail: Node) -> None:
    """The read's own probe brings the denial. A timeout would tell the client to try again."""
    replica = testbed.replica(needletail.port)
    needletail.enable_auth()
    assert replica.call("kv/range", {"key": KEY}, timeout=60).error == DENIED


@pytest.mark.soak
def test_denial_outlasts_the_wait_for_a_probe(testbed: ReplicaTestbed, needletail: Node) -> None:
    """A replica that starts alone serves after 5 s, but neither after a denial nor under another identity."""
    denied, renamed, control = (testbed.replica(needletail.port) for _ in range(3))
    for replica in (renamed, control):
        assert replica.stop() == 0
    needletail.enable_auth()
    wait_for("the identity's removal", lambda: not Path(denied.directory, "member/access").exists())
    denied.kill()
    renamed.flags += login_flags("service", testbed.folder)
    for replica in (denied, renamed, control):
        replica.relay.cut(True)
        replica.start()
        assert replica.wait_until_started()
    wait_for("the control to serve", lambda: control.read_local(KEY))
    assert not denied.read_local(KEY)
    login = renamed.call("auth/authenticate", {"name": "service", "password": PASSWORD})
    assert not renamed.read_local(KEY, login.body.get("token", ""))


def test_expired_token_is_renewed(testbed: ReplicaTestbed) -> None:
    """A simple token would not expire, because every probe extends it."""
    private, public = make_key(testbed.folder / "jwt.key", "P-256"), testbed.folder / "jwt.pub"
    openssl("ec", "-in", private, "-out", private)
    openssl("ec", "-in", private, "-pubout", "-out", public)
    upstream = testbed.upstream("etcd", f"--auth-token=jwt,priv-key={private},pub-key={public},sign-method=ES256,ttl=1s")
    enable_auth(upstream)
    replica = testbed.replica(upstream.port, "service")
    token = replica.login("service")
    watch = testbed.watch(replica, token=token)
    # This token is younger than the replica's.
    later = upstream.login("service")
    wait_for("the expiry", lambda: "invalid auth token" in upstream.read_local(KEY, later).error)
    last = revision(replica.write(OWN, b"renewed", token=token))
    assert watch.through(last)[-1]["kv"]["value"] == b"renewed"
    assert "denies access" not in replica.output()


def test_upstream_forgets_the_token_in_a_restart(testbed: ReplicaTestbed, needletail: Node) -> None:
    enable_auth(needletail)
    replica = testbed.replica(needletail.port, "service")
    token = replica.login("service")
    watch = testbed.watch(replica, token=token)
    needletail.kill()
    needletail.start()
    last = revision(needletail.write(KEY, b"new", token=needletail.login("root")))
    assert watch.through(last)[-1]["kv"]["value"] == replica.read(KEY, token) == b"new"
    assert "denies access" not in replica.output()


# TLS


class Caller:
    """A gRPC client with a certificate. The JSON gateway would ignore the certificate's name."""

    def __init__(self, launcher: Launcher, port: int, context: SSLContext) -> None:
        self.connection = launcher.cleanup.enter_context(Connection(port, context=context))

    def status(self, method: str, token: str = "", **request: Any) -> tuple[int, str]:
        """Repeats the call while the server is unavailable."""
        path, request_type, _, _ = SCHEMA.methods[method]

        def attempt() -> tuple[int, str] | None:
            code, text, _ = self.connection.call(path, SCHEMA.encode(request_type, request), [("token", token)] if token else ())
            return None if code == UNAVAILABLE else (code, text)

        return wait_for(f"a response to {method}", attempt)

    def assert_denied(self) -> None:
        for method, request in (("KV.Range", {}), ("KV.Range", {"serializable": True}), ("KV.Put", {})):
            assert self.status(method, key=KEY, **request)[1] in (DENIED, "etcdserver: user name is empty")


@pytest.mark.parametrize("kind", ["etcd", "needletail"])
def test_certificates_never_name_a_user(launcher: Launcher, kind: str) -> None:
    """The replica and its callers all present a certificate whose common name is root."""
    ca = CA(launcher.root / "ca")
    root = ca.issue("root", LOOPBACK)
    serving = [*root.flags(), f"--trusted-ca-file={ca.certificate}", "--client-cert-auth", "--bcrypt-cost=4"]
    dialing = [*root.flags("replica-"), f"--replica-trusted-ca-file={ca.certificate}"]
    upstream = launcher.node("upstream", scheme="https")
    anonymous, named = (launcher.replica([upstream], name, scheme="https") for name in ("anonymous", "named"))
    for node in (upstream, anonymous, named):
        node.tls = ca.client(root)
    upstream.start(*serving, *FAST_ELECTIONS, program=etcd_program() if kind == "etcd" else "").ready()
    direct = Caller(launcher, upstream.port, ca.client(root))
    caller = Caller(launcher, anonymous.start(*serving, *dialing).ready().port, ca.client(root))
    call(caller.connection, "KV.Put", key=KEY, value=b"old")

    for user in ("root", "service"):
        call(direct.connection, "Auth.UserAdd", name=user, password=PASSWORD, options={})
        call(direct.connection, "Auth.RoleAdd", name=user)
        call(direct.connection, "Auth.UserGrantRole", user=user, role=user)
    call(direct.connection, "Auth.RoleGrantPermission", name="service", perm=ALL)
    call(direct.connection, "Auth.AuthEnable")
    # This shows that the upstream takes the certificate for root.
    call(direct.connection, "KV.Put", key=KEY, value=b"secret")
    wait_for("the denial", lambda: caller.status("KV.Range", key=KEY, serializable=True)[0] != OK)
    caller.assert_denied()

    caller = Caller(launcher, named.start(*serving, *dialing, *login_flags("service", launcher.root)).ready().port, ca.client(root))
    caller.assert_denied()
    token = call(caller.connection, "Auth.Authenticate", name="service", password=PASSWORD)["token"]
    assert caller.status("KV.Range", token, key=KEY)[0] == OK
    assert caller.status("KV.Put", token, key=KEY)[1] == DENIED
    assert call(direct.connection, "KV.Range", key=KEY)["kvs"][0]["value"] == b"secret"


def test_upstream_of_another_ca_is_not_trusted(launcher: Launcher) -> None:
    ca, other = CA(launcher.root / "ca"), CA(launcher.root / "other")
    upstream = launcher.node("upstream", scheme="https")
    upstream.tls = ca.client()
    upstream.start(*ca.issue("upstream", LOOPBACK).flags()).ready()
    replica = launcher.replica([upstream]).start(f"--replica-trusted-ca-file={other.certificate}")
    wait_for("the rejection", lambda: "the upstream is unavailable" in replica.output() and "certificate" in replica.output())
    assert replica.request("/livez") == 0
    replica.kill()
    replica.start(f"--replica-trusted-ca-file={ca.certificate}").ready()


def test_client_certificate_forbids_a_plaintext_listener(launcher: Launcher) -> None:
    ca = CA(launcher.root / "ca")
    pair, upstream = ca.issue("replica", LOOPBACK), launcher.node("upstream", scheme="https")
    replica = launcher.replica([upstream], scheme="https")
    replica.settings["listen-client-urls"] += f",http://{HOST}:{free_port()}"
    replica.start(*pair.flags(), f"--trusted-ca-file={ca.certificate}", "--client-cert-auth", *pair.flags("replica-"))
    assert replica.wait(TIMEOUT) == 1 and "TLS on every client URL" in replica.output()


def test_revocation_behind_etcds_grpc_proxy(testbed: ReplicaTestbed, needletail: Node) -> None:
    """The proxy drops the error's code. A replica that saw only an outage would keep serving serializable reads."""
    enable_auth(needletail)
    replica = testbed.plan_replica(0, "service").replicate(testbed.etcd_proxy(needletail)).start()
    token = replica.login("service")
    assert replica.read(KEY, token) == b"old"
    needletail.retry("auth/user/revoke", {"name": "service", "role": "service"}, needletail.login("root"), done="not granted")
    wait_for("the denial", lambda: replica.read_local(KEY, token).error == DENIED)
