"""A lock or an election has one holder, also if a member is cut off, lags or runs the previous release."""

import base64
import json
import signal
from contextlib import ExitStack, closing
from pathlib import Path
from dataclasses import dataclass

from harness.grpc import Connection
from harness.locks import (
    CAMPAIGN,
    CLIENT,
    HOLDER,
    LOCK,
    LOST,
    RIVAL,
    WITNESS,
    errors_after_lost_turn,
    grant_leases,
    is_queued,
    is_waiting,
    keys_kept_after_failover,
    queue_up,
    release,
    win,
)
from harness.native import OK
from harness.testbed import Node, Testbed, wait_for
from harness.users import Caller
from harness.waiting import eventually


@dataclass
class PausedMember:
    """A `Lag`. The sockets of a stopped process keep what is sent before the partition."""

    testbed: Testbed
    member: Node
    leader: Node

    def hold_back(self) -> None:
        self.member.send_signal(signal.SIGSTOP)

    def cut(self) -> None:
        # This write follows the earlier ones on the link, and tells the member that they are committed.
        padding, carried = bytes(range(256)) * 64, self.member.relay.bytes_carried
        self.leader.write(b"padding", padding)
        eventually(lambda: self.member.relay.bytes_carried >= carried + len(padding), 5)
        self.testbed.partition(self.member)

    def deliver(self) -> None:
        self.member.send_signal(signal.SIGCONT)

    def heal(self) -> None:
        self.testbed.heal()


def test_cancelled_call_spares_later_holder(testbed: Testbed) -> None:
    leader, follower, _ = testbed.bootstrap(3)
    kept = keys_kept_after_failover(follower, leader, lambda: testbed.isolate(follower), testbed.heal)
    assert kept == {LOCK: True, CAMPAIGN: True}


def test_lagging_member_grants_no_lost_lock(testbed: Testbed) -> None:
    leader, follower, _ = testbed.bootstrap(3)
    assert errors_after_lost_turn(follower, leader, PausedMember(testbed, follower, leader)) == LOST


def test_repeated_campaign_is_not_observed(server: Node) -> None:
    """The second Campaign writes the leader's key again, and changes nothing."""
    server.start()
    grant_leases(server)
    campaign = {"name": b"election", "lease": HOLDER, "value": b"first"}
    leader = server.retry("election/campaign", campaign).body["leader"]
    with closing(Caller(server.port).send("election/observe", {"name": b"election"})) as connection:
        stream = connection.getresponse()

        def observed() -> bytes:
            return base64.b64decode(json.loads(stream.readline())["result"]["kv"]["value"])

        assert observed() == b"first"
        assert server.retry("election/campaign", campaign).body["leader"] == leader
        server.retry("election/proclaim", {"leader": leader, "value": b"second"})
        assert observed() == b"second"


def test_lock_passes_between_releases(testbed: Testbed, previous_release: Path) -> None:
    old, new, _ = nodes = testbed.plan(3)
    old.program = previous_release
    testbed.start(nodes)
    grant_leases(new)
    win(new, LOCK, HOLDER)
    with ExitStack() as stack:
        connections = {node: stack.enter_context(Connection(node.port)) for node in (old, new)}
        for node, connection in connections.items():
            connection.reset(queue_up(node, connection, LOCK, WITNESS))
            connection.flush()
            wait_for(f"{node} to delete its waiter's key", lambda: not any(is_queued(each, LOCK, WITNESS) for each in nodes))

        at_old = queue_up(old, connections[old], LOCK, CLIENT)
        at_new = queue_up(new, connections[new], LOCK, RIVAL)
        assert is_waiting(connections[old], at_old)
        release(new, LOCK, HOLDER)
        connections[old].wait([at_old])
        assert at_old.code == OK, at_old.message
        assert is_waiting(connections[new], at_new)
        release(old, LOCK, CLIENT)
        connections[new].wait([at_new])
        assert at_new.code == OK, at_new.message

    # The old member applies the write with which a new one adopts a key.
    win(new, LOCK, RIVAL)
    assert old.read_all().body["kvs"] == new.read_all().body["kvs"]
