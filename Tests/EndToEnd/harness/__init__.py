"""What the end to end scripts share: clients, servers, waiting, and checks with their count.

`harness.grpc` and `harness.stores` are imported by themselves: they need packages that not every machine has."""

from .clusters import Cluster, Member
from .native import (
    ALARM, ANSWER, COMPACT, DELETE_RANGE, HASH_KV, HEADER, HEALTH, INVALID_ARGUMENT, LEASE_GRANT, LEASE_REVOKE,
    LEASE_TIME_TO_LIVE, OK, PREFACE, PUT, RANGE, RESOURCE_EXHAUSTED, UNAVAILABLE, UNIMPLEMENTED, WATCH, Client, Failure,
    StatusError, fields, message, prefix_end, put_request, revision_of)
from .ports import free_port
from .protobuf import read_varint, varint
from .script import (
    Report, add_peer, add_seed, add_server, main, main_beside_etcd, optional_packages, skip_script)
from .servers import Process, Programs, Server
from .waiting import eventually, wait_for

__all__ = [
    "ALARM", "ANSWER", "COMPACT", "Cluster", "DELETE_RANGE", "HASH_KV", "HEADER", "HEALTH", "INVALID_ARGUMENT", "LEASE_GRANT",
    "LEASE_REVOKE", "LEASE_TIME_TO_LIVE", "Member", "OK", "PREFACE", "PUT", "RANGE", "RESOURCE_EXHAUSTED", "UNAVAILABLE",
    "UNIMPLEMENTED", "WATCH", "Client", "Failure", "Process", "Programs", "Report", "Server", "StatusError", "add_peer",
    "add_seed", "add_server", "eventually", "fields", "free_port", "main", "main_beside_etcd", "message",
    "optional_packages", "prefix_end", "put_request", "read_varint", "revision_of", "skip_script", "varint", "wait_for",
]
