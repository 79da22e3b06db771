"""Requests and leases while a member has no quorum."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.native import OK, Client, message
from harness.testbed import TIMEOUT, Node, Testbed, during, leader_first, wait_for

TXN, END_OF_STREAM = 4, 2


def test_expired_write_is_dropped(testbed: Testbed) -> None:
    """A write that timed out before it reached any log must not overwrite a later one."""
    leader, follower, _ = testbed.bootstrap(3)
    testbed.isolate(follower)
    expired = follower.put(b"key", b"old", timeout=TIMEOUT)
    assert expired.status and not expired, f"expected an error from the server: {expired}"
    leader.write(b"key", b"new")

    testbed.heal()
    # The follower proposes in order, so the expired write would be applied before this one.
    follower.write(b"barrier")
    assert leader.read(b"key") == b"new"


def test_expired_reads_release_memory(testbed: Testbed) -> None:
    """Waiting reads may hold 64 MiB per reactor. Expired reads must not count against that limit."""
    _, follower, _ = testbed.bootstrap(3)
    transaction = message(f2=message(f1=message(f1=b"k" * 4000))) * 100
    with Client(follower.port, timeout=TIMEOUT) as client:

        def status(deadline_ms: int) -> int:
            client.stream += 1
            client.socket.sendall(client.frame(TXN, client.stream, transaction, END_OF_STREAM, deadline_ms))
            return int(client.receive()[3])

        wait_for("a read-only transaction", lambda: status(0) == OK)
        testbed.isolate(follower)
        for _ in range((80 << 20) // len(transaction)):
            assert status(2) != OK

    testbed.heal()
    follower.write(b"key")
    assert wait_for("a linearizable read", lambda: follower.call("kv/range", {"key": b"key"}), 30).value == b"1"


def test_renewed_lease_survives_quorum_loss(testbed: Testbed) -> None:
    """The lease runs out while its renewals wait for a quorum and the leader has not stepped down yet."""
    testbed.election_timeout = 2
    ttl = 6
    nodes = testbed.bootstrap(3)
    for lease in range(1, 6):
        leader, *followers = leader_first(nodes)
        granted = time.monotonic()
        leader.retry("lease/grant", {"ID": lease, "TTL": ttl}, done="already exists")
        is_attached = leader.call("kv/put", {"key": b"lock", "value": b"1", "lease": lease})
        # The leader keeps its role for at least one election timeout. The lease must run out within that time.
        time.sleep(max(0, granted + ttl - 1.2 - time.monotonic()))
        signal_all(followers, signal.SIGSTOP)
        if is_attached and leader.is_leader() and time.monotonic() < granted + ttl - 0.5:
            break
        # The machine was too slow: the lease may have expired with a quorum, which is correct.
        signal_all(followers, signal.SIGCONT)
    else:
        pytest.fail("could not pause the followers before the lease expired")

    with ThreadPoolExecutor(64) as pool:
        is_over = False

        def renew() -> None:
            while not is_over:
                pool.submit(leader.call, "lease/keepalive", {"ID": lease})
                time.sleep(0.25)

        pool.submit(renew)
        try:
            wait_for("the leader to step down", lambda: time.monotonic() > granted + ttl + 1 and not leader.is_leader())
            signal_all(followers, signal.SIGCONT)
            leader.write(b"barrier")
            for _ in during(1):
                assert leader.read(b"lock") == b"1", "the lease was revoked although its holder kept renewing it"
        finally:
            is_over = True


def signal_all(nodes: list[Node], number: signal.Signals) -> None:
    for node in nodes:
        node.send_signal(number)
