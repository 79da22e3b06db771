"""Replication over links that are one-way, slow or long."""

from concurrent.futures import ThreadPoolExecutor

from harness.testbed import STABLE_ELECTION_TIMEOUT, Testbed, wait_for

MIB = 1 << 20
SNAPSHOT_CHUNK = 256 << 10


def test_follower_that_cannot_dial_is_not_silently_stale(testbed: Testbed) -> None:
    """It still receives the leader's heartbeats, but the leader may never get its responses."""
    leader, follower, other = testbed.bootstrap(3)
    for peer in (leader, other):
        peer.relay.rejected = frozenset((follower.id,))
    # More than a leader sends without an acknowledgement, in messages and in bytes.
    for number in range(300):
        leader.write(b"small/%d" % number)
    leader.fill(20)
    leader.write(b"last")
    wait_for(
        "the follower to keep up or to report no leader",
        lambda: follower.read_local(b"last").value or follower.metric("etcd_server_has_leader") == 0,
    )

    testbed.heal()
    assert follower.read(b"last") == b"1"


def test_catch_up_over_slow_link_resends_little(testbed: Testbed) -> None:
    """The entries take 10 s, twice as long as a ping may stay unanswered."""
    # A new leader may rightly send entries again, so elections have to be unlikely.
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    size = 4 * MIB
    leader, follower, other = testbed.bootstrap(3)
    follower.kill()
    leader.fill(size // MIB)
    leader.write(b"last")
    other.read(b"last")

    for node in testbed.nodes:
        node.relay.rate = size // 10
    before = testbed.bytes_carried()
    follower.start()
    wait_for("the follower to catch up", lambda: follower.read_local(b"last").value)
    assert testbed.bytes_carried() - before < 1.5 * size


def test_snapshot_over_long_link_is_pipelined(testbed: Testbed) -> None:
    (leader,) = testbed.bootstrap(1)
    leader.fill(6)
    leader.write(b"last")
    learner = testbed.add(leader, learner=True)
    # A chunk stays in flight for this time, so even a slow sender has several there.
    for node in testbed.nodes:
        node.relay.delay = 0.5
    learner.start()
    wait_for("the learner to catch up", lambda: learner.read_local(b"last").value)

    assert "fetching a snapshot" in learner.output()
    # The learner dials for the snapshot, so only its chunks pass the leader's relay. Without pipelining there is one at a time.
    assert leader.relay.bytes_in_flight_max > 2 * SNAPSHOT_CHUNK


def test_renewal_overtakes_forwarded_writes(testbed: Testbed) -> None:
    """The link needs 16 s for each write."""
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    leader, follower, _ = testbed.bootstrap(3)
    lease = follower.retry("lease/grant", {"TTL": 600}).body["ID"]
    leader.relay.rate = MIB // 16
    before, count = leader.relay.bytes_carried, 12

    with ThreadPoolExecutor(count) as pool:
        puts = [pool.submit(follower.put, b"large/%d" % number, bytes(MIB)) for number in range(count)]
        wait_for(
            "the writes to queue",
            lambda: (follower.metric("etcd_server_proposals_pending") or 0) + sum(put.done() for put in puts) >= count,
        )
        renewed = follower.retry("lease/keepalive", {"ID": lease})
        carried = leader.relay.bytes_carried - before
        follower.kill()
    assert renewed.body["TTL"] == "600"
    assert carried < count * MIB // 2, "the renewal waited for the writes"
