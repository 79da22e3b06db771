"""etcdctl 3.5, Python's etcd3 and etcd3gw, with certificates and with users, see of Needletail what they see of etcd 3.5.

usage: secureclients.py [--programs .build/release]
"""

import json
import os
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

from harness import Programs, Report, main, optional_packages, skip_script
from harness.servers import pip_etcd
from security.auth import GUARDED, SETUP, compare
from security.tls import Certificates, start_in_folder

os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
os.environ["no_proxy"] = "127.0.0.1"
with optional_packages():
    import etcd3
    import etcd3gw
    import grpc

Seen = Iterator[tuple[str, object]]
BY_CERTIFICATE = [(None, words) for words in ("put m/1 one", "get m/1", "get x", "user get alice", "user list")]
USERS = [(None, words) for words in (
    "user add alice --no-password", "role add m", "role grant-permission m readwrite m/ --prefix", "user grant-role alice m",
    "user grant-role anna m", "auth status", "auth enable")]


def outcome(call: Callable[..., object], *arguments: object, **more: object) -> object:
    try:
        return call(*arguments, **more)
    except grpc.RpcError as error:
        return error.code(), error.details()
    except etcd3gw.exceptions.Etcd3Exception as error:
        return str(error), json.loads(error.detail_text)


def close(client: Any) -> None:
    """etcd3's watcher reconnects forever, and can crash Python during its exit. Only the error of a closed channel ends it."""
    with mock.patch("threading.excepthook"):
        client.close()
        client.watcher._callback_thread.join(30)


def with_etcd3(port: int, files: Certificates) -> Seen:
    def connect(name: str, **user: str) -> Any:
        return etcd3.client("127.0.0.1", port, files["ca.pem"], files[f"{name}.key"], files[f"{name}.pem"], timeout=30, **user)

    yield "a wrong password", outcome(connect, "no-name", user="anna", password="wrong")
    yield "a certificate of no user", outcome(connect("member").get, "m/1")
    for who, client in (("certificate", connect("alice")), ("password", connect("no-name", user="anna", password="secret"))):
        events, cancel = client.watch("m/2")
        client.put("m/2", who, lease=client.lease(600))
        yield f"{who}: watch", next(events).value
        cancel()
        yield f"{who}: range", [value for value, _ in client.get_prefix("m/")]
        yield f"{who}: transaction", client.replace("m/2", who, "new")
        yield f"{who}: another's key", [outcome(client.get, "x"), outcome(client.put, "x", ""), outcome(client.delete, "x")]
        close(client)


def with_etcd3gw(port: int, files: Certificates) -> Seen:
    client = etcd3gw.client("127.0.0.1", port, protocol="https", ca_cert=files["ca.pem"], cert_cert=files["no-name.pem"],
                            cert_key=files["no-name.key"], timeout=30)
    client.session.trust_env = False
    yield "nobody", outcome(client.get, "m/1")
    url = client.get_url("/auth/authenticate")
    yield "a wrong password", outcome(client.post, url, json={"name": "anna", "password": "wrong"})
    client.session.headers["Authorization"] = client.post(url, json={"name": "anna", "password": "secret"})["token"]
    yield "put", client.put("m/4", "one", lease=client.lease(600))
    yield "transaction", client.replace("m/4", "one", "two")
    yield "range", [value for value, _ in client.get_prefix("m/")]
    yield "another's key", [outcome(client.get, "x"), outcome(client.put, "x", ""), outcome(client.delete, "x")]


def run(report: Report, programs: Programs, folder: str, *_: object) -> None:
    etcd, files = pip_etcd(), Certificates(folder)
    words = [*files.server(), "--client-cert-auth", "--trusted-ca-file", files["ca.pem"], "--bcrypt-cost=4"]
    with start_in_folder(programs.server, folder, *words) as ours, start_in_folder(etcd, folder, *words) as theirs:
        for name, steps in (("member", [*SETUP, *GUARDED, *USERS]), ("alice", BY_CERTIFICATE)):
            keys = ["--cacert", files["ca.pem"], "--cert", files[f"{name}.pem"], "--key", files[f"{name}.key"]]
            with report.part(f"etcdctl 3.5 with the certificate {name}"):
                compare(report, (ours, theirs), steps, keys, program=etcd + "ctl")
        for client in (with_etcd3, with_etcd3gw):
            for (what, mine), (_, other) in zip(client(ours.port, files), client(theirs.port, files), strict=True):
                report.check(mine == other, f"{client.__name__}: {what}", f"needletail {mine}\netcd       {other}")


if __name__ == "__main__":
    if not pip_etcd():
        skip_script("etcd 3.5 is not installed; `make deps-test` installs it")
    main("etcd's clients with certificates and users", run, in_memory=True)
