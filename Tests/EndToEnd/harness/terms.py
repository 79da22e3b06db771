"""The terms in the headers of all responses that need no quorum. The replica's tests use these too."""

from collections.abc import Callable

from .calls import SCHEMA, Message, call, request_progress, start, watch_response
from .grpc import Connection
from .native import OK, RANGE, Client
from .testbed import Node, Response
from .waiting import TIMEOUT, eventually

GET: Message = {"key": b"small/0", "serializable": True}
RANGES: dict[str, Message] = {
    "get": GET,
    "large get": GET | {"key": b"large/0"},
    "range": GET | {"range_end": b"small0"},
    "large range": GET | {"key": b"large/", "range_end": b"large0"},
}
TRANSACTIONS: dict[str, Message] = {
    "txn of gets": {"success": [{"request_range": GET}] * 2},
    **{f"txn of a {name}": {"success": [{"request_range": RANGES[name]}]} for name in ("range", "large range")},
}


def write_keys(node: Node) -> int:
    """Writes what `header_terms` reads, and returns the term of the last write."""
    for number in range(5):
        node.write(b"large/%d" % number, bytes(256 << 10))
    return term(node.write(b"small/0"))


def term(response: Response) -> int:
    return int(response.body["header"]["raft_term"])


def current_term(node: Node) -> int:
    return int(node.retry("maintenance/status").body["raftTerm"])


def header_terms(node: Node) -> dict[str, int]:
    """By kind of response. Members and replicas serve all of these."""
    return gateway_terms(node) | grpc_terms(node) | native_terms(node)


def gateway_terms(node: Node) -> dict[str, int]:
    requests = {
        **{name: ("kv/range", body) for name, body in RANGES.items()},
        **{name: ("kv/txn", body) for name, body in TRANSACTIONS.items()},
        "watch creation": ("watch", {"create_request": {"key": b"any"}}),
        "member list": ("cluster/member/list", {}),
        "status": ("maintenance/status", {}),
    }
    return {f"gateway {name}": term(node.retry(path, body)) for name, (path, body) in requests.items()}


def grpc_terms(node: Node) -> dict[str, int]:
    with Connection(node.port) as connection:
        responses = {name: call(connection, "KV.Range", **body) for name, body in RANGES.items()}
        watch = start(connection, "Watch.Watch", create_request={"key": b"any"})
        responses["watch creation"] = watch_response(connection, watch)
        request_progress(connection, watch)
        responses["watch progress"] = watch_response(connection, watch)
    return {f"gRPC {name}": response["header"]["raft_term"] for name, response in responses.items()}


def native_terms(node: Node) -> dict[str, int]:
    with Client(node.port, timeout=TIMEOUT) as client:
        responses = {name: client.call(RANGE, SCHEMA.encode("RangeRequest", body)) for name, body in RANGES.items()}
        # Gets that arrive together are looked up as a group.
        client.socket.sendall(b"".join(client.frame(RANGE, 100 + number, SCHEMA.encode("RangeRequest", GET)) for number in range(2)))
        for number in range(2):
            *_, status, responses[f"pipelined get {number}"] = client.receive()
            assert status == OK
    return {f"native {name}": SCHEMA.decode("RangeResponse", body)["header"]["raft_term"] for name, body in responses.items()}


def assert_one_term(terms: dict[str, int], at_least: int, below: int) -> None:
    """The exact term is unknown, because a busy machine can cause an election at any time."""
    wrong = {name: found for name, found in terms.items() if not at_least <= found < below}
    assert not wrong, f"expected a term from {at_least} and below {below}: {wrong}"
    assert len(set(terms.values())) == 1, f"the terms differ: {terms}"


def assert_reach_current_term(node: Node, terms: Callable[[Node], dict[str, int]]) -> None:
    """No write is needed for that."""
    wrong: dict[str, int] = {}

    def are_current() -> bool:
        nonlocal wrong
        node.read(b"any")
        current = current_term(node)
        wrong = {name: found for name, found in terms(node).items() if found != current}
        return not wrong

    assert eventually(are_current, TIMEOUT, pause=0.2), f"{node} is in term {current_term(node)}: {wrong}"
