"""The pipelined writes of a connection, and the renewals of a stream, keep their order."""

from harness.clock import HOUR, Clock
from harness.launcher import Launcher
from harness.native import OK, PUT, Client, fields, message, put_request, revision_of
from harness.procedures import transfer_leadership
from harness.testbed import TIMEOUT, Testbed, wait_for

LEASE_KEEP_ALIVE = 10
CHECKPOINT_SECONDS = 300


def test_pipelined_writes_keep_their_order_across_an_election(testbed: Testbed) -> None:
    """The first put is lost on its way to the old leader, and the second waits for the new one."""
    leader, other, follower = testbed.bootstrap(3)
    follower.write(b"key")
    with Client(follower.port, timeout=TIMEOUT) as client:
        testbed.partition(follower)
        client.send(PUT, put_request(b"key", b"first"))
        transfer_leadership(other, [leader, other])
        testbed.isolate(follower)
        client.send(PUT, put_request(b"key", b"second"))
        testbed.heal()
        responses = sorted(client.receive()[2:] for _ in range(2))
    # On a slow machine a put can time out, which weakens the check but cannot fail it.
    revisions = [revision_of(body) for _, status, body in responses if status == OK]
    assert revisions == sorted(revisions)


def test_renewals_are_answered_in_order(clocked_launcher: Launcher, clock: Clock) -> None:
    """The first renewal waits for the entry that undoes its lease's checkpoint. The second lease has no checkpoint."""
    node = clocked_launcher.node().start().ready()

    def applied() -> int:
        return int(node.retry("maintenance/status").body["raftAppliedIndex"])

    def grant(lease: int) -> None:
        node.retry("lease/grant", {"ID": lease, "TTL": 24 * HOUR}, done="already exists")
        # The leader has then entered the lease in its table.
        node.retry("lease/timetolive", {"ID": lease})

    grant(1)
    before = applied()
    clock.advance(2 * CHECKPOINT_SECONDS)
    wait_for("the checkpoint", lambda: applied() > before)
    grant(2)
    with Client(node.port, timeout=TIMEOUT) as client:
        client.socket.sendall(b"".join(client.frame(LEASE_KEEP_ALIVE, 1, message(f1=lease)) for lease in (1, 2)))
        renewals = [dict(fields(client.receive()[4])) for _ in range(2)]
    assert [(renewal[2], renewal[3]) for renewal in renewals] == [(1, 24 * HOUR), (2, 24 * HOUR)]
