"""A replica's headers have the term of the latest probe whose revision it has applied."""

from harness.procedures import transfer_leadership
from harness.terms import assert_one_term, assert_reach_current_term, current_term, header_terms, term, write_keys
from harness.testbed import wait_for
from replica.proxy import watch_events
from replica.testbed import KEY, ReplicaTestbed


def test_new_term_waits_for_its_revision(testbed: ReplicaTestbed) -> None:
    leader, follower = nodes = testbed.bootstrap(2)
    written = write_keys(leader)
    proxy = testbed.proxy(leader)
    replica = testbed.replica(proxy.port)
    assert_reach_current_term(replica, header_terms)

    proxy.withhold(watch_events)
    missed = term(leader.write(KEY))
    # The first transfer does nothing, unless a busy machine has caused an election.
    for node in (leader, follower):
        transfer_leadership(node, nodes)
    wait_for("a probe with the new term", lambda: current_term(replica) > missed)
    assert_one_term(header_terms(replica), at_least=written, below=missed + 1)

    proxy.release()
    assert_reach_current_term(replica, header_terms)
