"""A lock or an election has one holder, also if a replica is cut off or lags."""

from contextlib import closing

from harness.locks import CAMPAIGN, LOCK, LOST, errors_after_lost_turn, keys_kept_after_failover
from harness.testbed import Node, wait_for
from replica.proxy import WithholdingProxy, watch_events
from replica.testbed import ReplicaTestbed


class WithheldEvents:
    """A `Lag` of two proxies in a row. Probes pass, because a replica publishes no event without one."""

    def __init__(self, testbed: ReplicaTestbed, upstream: Node) -> None:
        self.far = testbed.proxy(upstream)
        self.near = testbed.cleanup.enter_context(closing(WithholdingProxy(self.far.port)))

    def hold_back(self) -> None:
        self.near.withhold(watch_events)

    def cut(self) -> None:
        wait_for("the withheld events", self.near.withheld)
        self.far.withhold(watch_events)

    def deliver(self) -> None:
        self.near.release()

    def heal(self) -> None:
        self.far.release()


def test_cancelled_call_spares_later_holder(testbed: ReplicaTestbed, needletail: Node) -> None:
    replica = testbed.replica(needletail.port)
    assert keys_kept_after_failover(replica, needletail, replica.disconnect, replica.reconnect) == {LOCK: True, CAMPAIGN: True}


def test_lagging_replica_grants_no_lost_lock(testbed: ReplicaTestbed, needletail: Node) -> None:
    lag = WithheldEvents(testbed, needletail)
    assert errors_after_lost_turn(testbed.replica(lag.near.port), needletail, lag) == LOST
