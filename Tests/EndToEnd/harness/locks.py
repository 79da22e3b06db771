"""Lock and Campaign calls at a member or replica that falls behind. The replica's tests use these too."""

from collections.abc import Callable
from typing import Protocol

from .calls import Message, call, start
from .grpc import Connection, Stream
from .testbed import Node, during, wait_for
from .waiting import eventually

LOCK, CAMPAIGN = "Lock.Lock", "Election.Campaign"
# The gateway's paths. Each method has a queue with its own name.
PATHS = {LOCK: "lock/lock", CAMPAIGN: "election/campaign"}
# Lease IDs.
HOLDER, CLIENT, RIVAL, WITNESS = 1, 2, 3, 4
LOST = {LOCK: "mutex: session is expired", CAMPAIGN: "election: not leader"}


def grant_leases(node: Node) -> None:
    for lease in (HOLDER, CLIENT, RIVAL, WITNESS):
        node.retry("lease/grant", {"ID": lease, "TTL": 3600}, done="already exists")


def queue_key(method: str, lease: int) -> bytes:
    return f"{method}/{lease:x}".encode()


def is_queued(node: Node, method: str, lease: int) -> bool:
    return node.read(queue_key(method, lease)) is not None


def request(method: str, lease: int) -> Message:
    return {"name": method.encode(), "lease": lease}


def win(node: Node, method: str, lease: int) -> None:
    node.retry(PATHS[method], request(method, lease))


def release(node: Node, method: str, lease: int) -> None:
    node.retry("lock/unlock", {"key": queue_key(method, lease)})


def queue_up(node: Node, connection: Connection, method: str, lease: int) -> Stream:
    """Starts a call on a connection to `node`, and returns once its key is in the queue."""
    stream = start(connection, method, **request(method, lease))
    connection.flush()
    wait_for(f"the key of lease {lease}", lambda: is_queued(node, method, lease))
    return stream


def is_waiting(connection: Connection, stream: Stream) -> bool:
    """A round trip first collects what the server has sent."""
    call(connection, "KV.Range", key=b"any", serializable=True)
    return not stream.done


def keys_kept_after_failover(lost: Node, healthy: Node, cut: Callable[[], None], heal: Callable[[], None]) -> dict[str, bool]:
    """A client gives up at `lost`, which is cut off, and wins at `healthy` with the same lease. Then `lost` returns."""
    grant_leases(healthy)
    for method in PATHS:
        win(healthy, method, HOLDER)
    with Connection(lost.port) as connection:
        streams = [queue_up(lost, connection, method, lease) for lease in (CLIENT, WITNESS) for method in PATHS]
        cut()
        for stream in streams:
            connection.reset(stream)
        call(connection, "KV.Range", key=b"any", serializable=True)
    for method in PATHS:
        release(healthy, method, HOLDER)
        win(healthy, method, CLIENT)

    heal()
    # The witness gave up after the client, and did not try again.
    wait_for("the cleanup of the witness's keys", lambda: not any(is_queued(healthy, method, WITNESS) for method in PATHS))
    lost.write(b"barrier")
    return {method: is_queued(healthy, method, CLIENT) for method in PATHS}


class Lag(Protocol):
    """Controls which changes a member or replica sees. The steps run in this order."""

    def hold_back(self) -> None:
        """It sees no changes from now on."""

    def cut(self) -> None:
        """Separates the changes so far from later ones."""

    def deliver(self) -> None:
        """It sees the changes from before the cut."""

    def heal(self) -> None:
        """It sees all changes."""


def errors_after_lost_turn(lagging: Node, current: Node, lag: Lag) -> dict[str, str]:
    """A waiter's turn comes, its lease ends and a rival wins. Only then does `lagging` see the first of these changes.

    A slow machine can keep that change from arriving, which weakens the check but cannot fail it.
    """
    grant_leases(current)
    for method in PATHS:
        win(current, method, HOLDER)
    with Connection(lagging.port) as connection:
        streams = {method: queue_up(lagging, connection, method, CLIENT) for method in PATHS}
        # This call follows the others through the recipe thread, so they are waiting when it returns.
        release(lagging, LOCK, WITNESS)

        lag.hold_back()
        current.retry("lease/revoke", {"ID": HOLDER}, done="not found")
        lag.cut()
        current.retry("lease/revoke", {"ID": CLIENT}, done="not found")
        for method in PATHS:
            win(current, method, RIVAL)

        lag.deliver()
        eventually(lambda: lagging.read_local(queue_key(LOCK, HOLDER)).value is None, 5)
        for _ in during(0.2):
            if not any(is_waiting(connection, stream) for stream in streams.values()):
                break
        lag.heal()
        connection.wait(streams.values())
    return {method: stream.message for method, stream in streams.items()}
