"""Failures of the work that a replica does without a request."""

import time
from contextlib import closing
from pathlib import Path

from harness.calls import SCHEMA
from harness.grpc import Connection
from harness.testbed import TIMEOUT, Node, wait_for
from replica.mock import METHODS, Call, MockUpstream
from replica.testbed import KEY, ReplicaTestbed

RETRY_SECONDS = 0.1
UNAVAILABLE = b"14"


class UpstreamWithoutDeletions(MockUpstream):
    """Creates a lock's key, and rejects its deletion with a transient error."""

    def __init__(self) -> None:
        self.deletion_times: list[float] = []
        super().__init__()

    def _execute(self, call: Call, body: bytes) -> None:
        match SCHEMA.decode(METHODS[call.path][1], body):
            case {"success": [{"request_delete_range": _}]}:
                self.deletion_times.append(time.monotonic())
                return call.send(b"", UNAVAILABLE)
            case {"success": [{"request_put": put}]}:
                self.put(put["key"], b"")
        super()._execute(call, body)


def test_deletion_of_a_lock_key_is_retried_after_a_pause(testbed: ReplicaTestbed) -> None:
    with closing(UpstreamWithoutDeletions()) as upstream:
        upstream.put(b"lock/holder", b"")
        replica = testbed.replica(upstream.port)
        with Connection(replica.port) as connection:
            connection.start(SCHEMA.methods["Lock.Lock"][0], SCHEMA.encode("LockRequest", {"name": b"lock", "lease": 1}))
            connection.flush()
            wait_for("the waiter's key", lambda: replica.read(b"lock/1") is not None)
        times = upstream.deletion_times
        wait_for("five retries", lambda: len(times) > 5)
        assert times[5] - times[0] >= 5 * RETRY_SECONDS


def test_corrupt_history_stops_a_replica(testbed: ReplicaTestbed, needletail: Node) -> None:
    replica = testbed.replica(needletail.port)
    for value in [b"<overwritten>", *[bytes(300)] * 50]:
        replica.write(KEY, value)
    replica.read(KEY)
    assert replica.stop() == 0
    database = Path(replica.directory, "member", "db")
    database.write_bytes(database.read_bytes().replace(b"<overwritten>", b"=overwritten>"))
    replica.is_damaged = True
    replica.start()
    assert replica.wait(TIMEOUT) == 1
    assert "removing compacted revisions" in replica.output() and "delete the replica's data directory" in replica.output()
