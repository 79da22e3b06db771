"""Kubernetes' real API server on a given store. It needs no kubelet and no container runtime."""

import contextlib
import http.client
import json
import os
import re
import secrets
import shutil
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from .native import Failure
from .ports import free_port
from .servers import Process
from .waiting import eventually

Json = dict[str, Any]
# Kubernetes rejects a loopback address as the advertised one. This address is reserved for documentation.
NODE_ADDRESS = "192.0.2.1"
MISSING = "{} is missing: run `make deps-kubernetes` and set KUBE_BIN=.build-kubernetes/bin, or add the program to PATH"


def find_kubernetes(program: str) -> str | None:
    found = shutil.which(program, path=os.environ.get("KUBE_BIN") or None)
    return os.path.abspath(found) if found else None


class APIServer(Process):
    """Starts at once, and is ready within a `with`. Requests have an administrator's token."""

    def __init__(self, folder: Path, store_urls: Sequence[str], *flags: str) -> None:
        program = find_kubernetes("kube-apiserver")
        if program is None:
            raise Failure(MISSING.format("kube-apiserver"))
        folder.mkdir()
        super().__init__(str(folder / "log"))
        certificate, key, tokens = folder / "certificate.pem", folder / "key.pem", folder / "tokens.csv"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=apiserver",
                        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True, capture_output=True)
        self.port, self.token, self.tls = free_port(), secrets.token_hex(16), ssl.create_default_context(cafile=certificate)
        tokens.write_text(f"{self.token},admin,1,system:masters\n")
        self.launch([
            program, f"--etcd-servers={','.join(store_urls)}", "--bind-address=127.0.0.1", f"--secure-port={self.port}",
            f"--advertise-address={NODE_ADDRESS}", "--service-cluster-ip-range=10.96.0.0/24",
            f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={tokens}", "--authorization-mode=RBAC",
            f"--service-account-key-file={certificate}", f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://localhost", *flags])

    def __enter__(self) -> "APIServer":
        if not eventually(lambda: not self.alive() or self.status("GET", "/readyz") == 200, 120, 0.5) or not self.alive():
            self.kill()
            raise Failure(f"kube-apiserver did not become ready:\n{self.log()[-3000:]}")
        return self

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection("127.0.0.1", self.port, context=self.tls, timeout=90)

    def send(self, connection: http.client.HTTPSConnection, method: str, path: str, body: Json | None = None,
             accept: str = "*/*") -> http.client.HTTPResponse:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json", "Accept": accept}
        connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
        return connection.getresponse()

    @contextlib.contextmanager
    def open(self, method: str, path: str, body: Json | None = None) -> Iterator[http.client.HTTPResponse]:
        with contextlib.closing(self.connect()) as connection, self.send(connection, method, path, body) as response:
            yield response

    def status(self, method: str, path: str, body: Json | None = None) -> int:
        """0 means no response."""
        try:
            with self.open(method, path, body) as response:
                return response.status
        except (OSError, http.client.HTTPException):
            return 0

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        with self.open(method, path, body) as response:
            if response.status >= 300:
                raise Failure(f"{method} {path}: {response.status} {response.read().decode()}")
            return dict(json.load(response))

    def create(self, path: str, name: str, **fields: Any) -> Json:
        return self.call("POST", path, {"metadata": {"name": name}, **fields})

    def namespace(self, name: str) -> str:
        """Creates a namespace and returns its path."""
        self.create("/api/v1/namespaces", name)
        return f"/api/v1/namespaces/{name}"

    @contextlib.contextmanager
    def watch(self, path: str, query: str) -> Iterator[Iterator[Json]]:
        """The events end after a minute, so a missing event fails a test instead of blocking it."""
        with self.open("GET", f"{path}?watch=true&timeoutSeconds=60&{query}") as response:
            if response.status != 200:
                raise Failure(f"watch {path}: {response.status} {response.read().decode()}")
            yield map(json.loads, response)

    def metric(self, name: str, **labels: str) -> float:
        """The sum of the series that have these labels."""
        with self.open("GET", "/metrics") as response:
            series = re.findall(rf"^{name}\{{(.*)\}} (\S+)$", response.read().decode(), re.M)
        wanted = {f'{label}="{value}"' for label, value in labels.items()}
        return sum(float(value) for found, value in series if wanted <= set(found.split(",")))
