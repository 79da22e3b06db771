"""One anonymous request for every RPC of proto/rpcs.toml on every frontend, and for every path of the v2 API."""

import contextlib
import http.client
import json
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from . import grpc
from .native import Client
from .protobuf import PROTO, Schema
from .testbed import HOST, to_json

# The requests refer to these, so that a member that skips authorization has something to return or change.
KEY, ELECTION, LEASE, USER = b"private", b"election", 7, "alice"
DEADLINE_EXCEEDED, UNAVAILABLE, END_OF_STREAM = 4, 14, 2
# Longer than the server's request timeout, so that a request that waits is seen to its end.
SECONDS = 20
DENIALS = ("user name is empty", "permission denied", "Insufficient credentials")


@dataclass(frozen=True)
class Outcome:
    """`code` is a gRPC status, or an HTTP status of the v2 API. It is None if there was no response."""

    code: int | None
    text: str

    @property
    def is_denied(self) -> bool:
        return any(denial in self.text for denial in DENIALS)

    @property
    def reveals_nothing(self) -> bool:
        """Errors such as "member not found" do not count: they show that the request got past authorization."""
        # The Lock and Election services, canceled watches and the v2 API report unavailability only in the text.
        texts = ("etcdserver: request timed out", "etcdserver: no leader", "etcdserver: leader changed", "Unavailable")
        is_unavailable = self.code in (None, DEADLINE_EXCEEDED, UNAVAILABLE, 503) or any(t in self.text for t in texts)
        return self.is_denied or is_unavailable


@dataclass(frozen=True)
class Probe:
    name: str
    needs_credentials: bool
    send: Callable[[int], Outcome]

    def run(self, port: int) -> Outcome:
        try:
            return self.send(port)
        except (OSError, http.client.HTTPException, grpc.Broken) as error:
            return Outcome(None, repr(error))


def requests(unused_peer_url: str) -> dict[str, dict[str, Any]]:
    """A valid request for each RPC. An RPC that is not listed gets an empty one."""
    leader = {"name": ELECTION, "key": ELECTION + b"/%x" % LEASE, "rev": 1, "lease": LEASE}
    local_read = {"key": KEY, "serializable": True}
    return {
        "KV.Range": local_read,
        "KV.Range linearizable": {"key": KEY},
        "KV.RangeStream": local_read,
        "KV.Put": {"key": KEY, "value": b"anonymous"},
        "KV.DeleteRange": {"key": KEY},
        "KV.Txn": {"success": [{"request_put": {"key": KEY, "value": b"anonymous"}}]},
        "KV.Txn read-only": {"success": [{"request_range": local_read}]},
        "KV.Compact": {"revision": 2},
        "Watch.Watch": {"create_request": {"key": KEY, "start_revision": 1}},
        "Lease.LeaseGrant": {"ID": LEASE + 1, "TTL": 600},
        "Lease.LeaseRevoke": {"ID": LEASE},
        "Lease.LeaseKeepAlive": {"ID": LEASE},
        "Lease.LeaseTimeToLive": {"ID": LEASE, "keys": True},
        "Maintenance.Alarm deactivate": {"action": 2, "memberID": 1, "alarm": 1},
        "Maintenance.MoveLeader": {"targetID": 1},
        "Cluster.MemberList linearizable": {"linearizable": True},
        "Cluster.MemberAdd": {"peerURLs": [unused_peer_url], "isLearner": True},
        "Cluster.MemberRemove": {"ID": 1},
        "Cluster.MemberUpdate": {"ID": 1, "peerURLs": [unused_peer_url]},
        "Cluster.MemberPromote": {"ID": 1},
        "Lock.Lock": {"name": b"lock", "lease": LEASE},
        "Lock.Lock without a lease": {"name": b"other-lock"},
        "Lock.Unlock": {"key": KEY},
        "Election.Campaign": {"name": b"other-election", "lease": LEASE, "value": b"anonymous"},
        "Election.Proclaim": {"leader": leader, "value": b"anonymous"},
        "Election.Leader": {"name": ELECTION},
        "Election.Observe": {"name": ELECTION},
        "Election.Resign": {"leader": leader},
        "Auth.Authenticate": {"name": USER, "password": "wrong"},
        "Auth.UserAdd": {"name": "anonymous", "options": {"no_password": True}},
        "Auth.UserGet": {"name": USER},
        "Auth.UserDelete": {"name": USER},
        "Auth.UserChangePassword": {"name": USER, "password": "anonymous"},
        "Auth.UserGrantRole": {"user": USER, "role": "root"},
        "Auth.UserRevokeRole": {"name": USER, "role": USER},
        "Auth.RoleAdd": {"name": "anonymous"},
        "Auth.RoleGet": {"role": USER},
        "Auth.RoleDelete": {"role": USER},
        "Auth.RoleGrantPermission": {"name": USER, "perm": {"permType": 2, "key": b"anonymous"}},
        "Auth.RoleRevokePermission": {"role": USER, "key": KEY},
    }


def all_probes(unused_peer_url: str) -> list[Probe]:
    return [*v3_probes(unused_peer_url), *v2_probes(unused_peer_url)]


def v3_probes(unused_peer_url: str) -> Iterator[Probe]:
    schema, bodies = Schema(), requests(unused_peer_url)
    services = tomllib.loads(Path(PROTO, "rpcs.toml").read_text())
    del services["frames"]
    for service, rows in services.items():
        for method, row in rows.items():
            rpc = f"{service.rpartition('.')[2]}.{method}"
            # The schema lacks gRPC's health and reflection services. They accept an empty request.
            _, request_type, _, (is_client_stream, _) = schema.methods.get(rpc, ("", "", "", (False, False)))
            needs_credentials = row["access"] != "nobody"
            for name in sorted({rpc, *(name for name in bodies if name.startswith(f"{rpc} "))}):
                body = bodies.get(name, {})
                data = schema.encode(request_type, body) if body else b""
                send = partial(send_grpc, f"/{service}/{method}", data, is_client_stream)
                yield Probe(f"gRPC {name}", needs_credentials, send)
                if "frame" in row:
                    yield Probe(f"native {name}", needs_credentials, partial(send_native, row["frame"], data, True))
                if "frame" in row and is_client_stream:
                    yield Probe(f"native stream {name}", needs_credentials, partial(send_native, row["frame"], data, False))
                for path in row.get("paths", []):
                    yield Probe(f"gateway {name} ({path})", needs_credentials, partial(send_gateway, path, body))


def v2_probes(unused_peer_url: str) -> Iterator[Probe]:
    """The v2 API has no users, so all of it is closed while authentication is enabled."""
    member = json.dumps({"peerURLs": [unused_peer_url]})
    reads = ["keys/private", "keys/private?quorum=true", "keys/private?wait=true&waitIndex=1", "keys/?recursive=true"]
    reads += ["members", "members/leader", "machines", "stats/self", "stats/store", "stats/leader", "auth/enable"]
    calls = [("GET", path, "") for path in reads]
    calls += [(method, "keys/private?value=anonymous", "") for method in ("PUT", "DELETE")]
    calls += [("POST", "keys/queue?value=anonymous", "")]
    calls += [("POST", "members", member), ("PUT", "members/1", member), ("DELETE", "members/1", "")]
    for method, path, body in calls:
        yield Probe(f"v2 {method} {path}", True, partial(send_v2, method, path, body))


# A rejected watch is a successful response with a `cancel_reason`, so each outcome keeps the text of the first message.


def send_grpc(path: str, data: bytes, is_client_stream: bool, port: int) -> Outcome:
    with grpc.Connection(port, timeout=SECONDS) as connection:
        stream = connection.start(path, data, end=not is_client_stream)
        first = connection.wait_message(stream, SECONDS)
        return Outcome(stream.code, stream.message or "") if first is None else Outcome(0, repr(first[:300]))


def send_native(method: int, data: bytes, is_last: bool, port: int) -> Outcome:
    with Client(port, timeout=SECONDS) as client:
        client.send(method, data, END_OF_STREAM if is_last else 0)
        frame = client.receive()
        return Outcome(None, "closed") if frame is None else Outcome(frame[3], repr(frame[4][:300]))


def send_gateway(path: str, body: dict[str, Any], port: int) -> Outcome:
    status, line = first_line("POST", f"/v3/{path}", to_json(body), port)
    if not line:
        return Outcome(None, f"HTTP {status} without a message")
    message = json.loads(line)
    error = message.get("error")
    return Outcome(error["grpc_code"] if isinstance(error, dict) else message.get("code", 0), line[:400])


def send_v2(method: str, path: str, body: str, port: int) -> Outcome:
    status, line = first_line(method, f"/v2/{path}", body, port)
    return Outcome(status, line[:300])


def first_line(method: str, path: str, body: str, port: int) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=SECONDS)) as connection:
        connection.request(method, path, body.encode(), {"Content-Type": "application/json"} if body else {})
        response = connection.getresponse()
        return response.status, response.readline().decode()
