"""What the end to end scripts share: clients, servers, waiting, and checks with their count.

`harness.grpc` is imported by itself: it needs a package that not every machine has."""

from .clusters import Cluster, plan_member
from .native import (
    ALARM, ANSWER, COMPACT, DELETE_RANGE, HASH_KV, HEADER, HEALTH, INVALID_ARGUMENT, LEASE_GRANT, LEASE_REVOKE,
    LEASE_TIME_TO_LIVE, OK, PREFACE, PUT, RANGE, RESOURCE_EXHAUSTED, UNAVAILABLE, UNIMPLEMENTED, WATCH, Client, Failure,
    StatusError, fields, message, prefix_end, put_request, revision_of)
from .node import Node
from .ports import free_port
from .protobuf import read_varint, varint
from .script import (
    Report, add_peer, add_seed, add_server, main, main_beside_etcd, optional_packages, skip_script)
from .servers import Process, Programs
from .stores import start_server
from .waiting import eventually, wait_for

__all__ = [
    "ALARM", "ANSWER", "COMPACT", "Cluster", "DELETE_RANGE", "HASH_KV", "HEADER", "HEALTH", "INVALID_ARGUMENT", "LEASE_GRANT",
    "LEASE_REVOKE", "LEASE_TIME_TO_LIVE", "Node", "OK", "PREFACE", "PUT", "RANGE", "RESOURCE_EXHAUSTED", "UNAVAILABLE",
    "UNIMPLEMENTED", "WATCH", "Client", "Failure", "Process", "Programs", "Report", "StatusError", "add_peer",
    "add_seed", "add_server", "eventually", "fields", "free_port", "main", "main_beside_etcd", "message",
    "optional_packages", "plan_member", "prefix_end", "put_request", "read_varint", "revision_of", "skip_script", "start_server",
    "varint", "wait_for",
]
