"""Calls over the JSON gateway as a user, and the users that most scripts about them begin with."""

import base64
import http.client
import json
from dataclasses import dataclass
from typing import Any

from .native import Failure

DENIED, NOBODY, WRONG_TOKEN = (f"etcdserver: {text}" for text in ("permission denied", "user name is empty", "invalid auth token"))
WRONG_PASSWORD = "etcdserver: authentication failed, invalid user ID or password"
TOO_MANY = "etcdserver: too many requests"


@dataclass
class Caller:
    port: int
    token: str = ""
    # All of 127.0.0.0/8 is this machine, so a script can be several addresses.
    address: str = "127.0.0.1"

    def send(self, path: str, body: dict[str, Any], **headers: str) -> http.client.HTTPConnection:
        """Bytes in the body go as base64."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60, source_address=(self.address, 0))
        text = json.dumps(body, default=lambda data: base64.b64encode(data).decode())
        connection.request("POST", f"/v3/{path}", text, headers | ({"Authorization": self.token} if self.token else {}))
        return connection

    def ask(self, path: str, /, **body: Any) -> dict[str, Any]:
        return first_message(self.send(path, body))

    def error(self, path: str, /, **body: Any) -> str | None:
        """Why the call, or the watch, is refused; None where it is not."""
        answer = self.ask(path, **body)
        error = answer.get("error") or answer.get("result", {}).get("cancel_reason")
        return error["message"] if isinstance(error, dict) else error and error.split("desc = ")[-1]

    def do(self, path: str, /, **body: Any) -> dict[str, Any]:
        answer = self.ask(path, **body)
        if "error" in answer:
            raise Failure(f"{path}: {answer}")
        return answer

    def log_in(self, name: str, password: str = "password") -> "Caller":
        return Caller(self.port, self.do("auth/authenticate", name=name, password=password)["token"], self.address)


def first_message(connection: http.client.HTTPConnection) -> dict[str, Any]:
    try:
        return json.loads(connection.getresponse().readline())
    finally:
        connection.close()


def enable_users(port: int) -> tuple[Caller, Caller]:
    """root, and alice, who may read and write [m, n), read r and write w."""
    nobody = Caller(port)
    for name in ("root", "alice"):
        nobody.do("auth/user/add", name=name, password="password")
        nobody.do("auth/role/add", name=name)
        nobody.do("auth/user/grant", user=name, role=name)
    for kind, key, end in (("READWRITE", b"m", b"n"), ("READ", b"r", b""), ("WRITE", b"w", b"")):
        nobody.do("auth/role/grant", name="alice", perm={"permType": kind, "key": key, "range_end": end})
    nobody.do("auth/enable")
    return nobody.log_in("root"), nobody.log_in("alice")
