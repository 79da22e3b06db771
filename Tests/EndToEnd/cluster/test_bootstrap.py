"""A member that is wiped, or killed while it bootstraps or joins, never forms a cluster of its own."""

import re
import signal
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from harness.procedures import (
    FORCE, add_voter, agreed_history, assert_exits_with, grow_from_one, restore, save_snapshot, wipe, write_everywhere)
from harness.steps import Steps, kill_at_step
from harness.testbed import NO_RECONFIG_CHECK, Node, Testbed, copy_directory, during, wait_for

ADVICE = re.compile(r"--initial-cluster|member add|add it again|empty (data )?directory")
# A joiner that does not know its ID yet exits if no member responds. A service manager restarts it.
CANNOT_REACH_CLUSTER = "cannot join the cluster"
AWAITS_PEERS = "listening for two seconds"


def assert_never_leads(testbed: Testbed, *nodes: Node) -> None:
    """Watches partitioned members for longer than the longest election timeout."""
    for node in nodes:
        node.wait_until_started()
    for _ in during(2.5 * testbed.election_timeout):
        for node in nodes:
            flags = "with" if node.bootstrap_flags else "without"
            assert not node.put(b"alone", timeout=0.1), f"{node} acknowledged a write alone, {flags} bootstrap flags"
            assert not node.is_leader(), f"{node} leads alone, {flags} bootstrap flags"


def assert_exited_with_advice(node: Node, also_accepted: str | None = None) -> None:
    status, last_line = node.wait(), node.output().strip().rpartition("\n")[2]
    assert status is not None and status > 0, f"{node} exited with status {status}: {last_line}"
    assert ADVICE.search(last_line) or (also_accepted and also_accepted in last_line), f"no advice: {last_line}"


def assert_same_cluster(node: Node, other: Node) -> None:
    header = node.write(b"rejoined", node.name.encode()).body["header"]
    assert header["cluster_id"] == cluster_id(other)
    assert int(header["member_id"]) == node.id
    assert other.read(b"rejoined") == node.name.encode()
    assert {member["ID"] for member in node.members()} == {member["ID"] for member in other.members()}


def cluster_id(node: Node) -> str:
    return str(node.retry("kv/range", {"key": b"any"}).body["header"]["cluster_id"])


def test_joiner_killed_during_fetch(testbed: Testbed) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, _ = testbed.bootstrap(2)
    leader.fill(2)
    leader.write(b"before")
    joiner = testbed.add(leader)
    testbed.start_slow_join(joiner)
    joiner.kill()

    testbed.partition(joiner)
    joiner.start()
    assert_never_leads(testbed, joiner)

    testbed.heal()
    if not joiner.alive():
        joiner.start()
    assert joiner.read(b"before") == b"1"
    assert_same_cluster(joiner, leader)


def test_founder_killed_early(testbed: Testbed) -> None:
    """Before the first checkpoint, the data directory already defines the membership."""
    leader, founder, _ = testbed.bootstrap(3)
    founder.kill()
    leader.write(b"later")

    testbed.partition(founder)
    founder.bootstrap_flags = []
    founder.start()
    assert_never_leads(testbed, founder)

    testbed.heal()
    assert founder.read(b"later") == b"1"
    assert_same_cluster(founder, leader)


def test_two_of_three_members_start_a_new_cluster(testbed: Testbed) -> None:
    *running, late = testbed.plan(3)
    testbed.start(running)
    write_everywhere(running, b"before")
    assert "without some of its initial members" in running[0].output()
    late.start()
    assert late.read(b"before") == b"1"


@pytest.mark.parametrize("is_restored", [False, True], ids=["bootstrapped", "restored"])
def test_two_wiped_members_exit_beside_a_survivor(testbed: Testbed, is_restored: bool) -> None:
    survivor, *wiped = nodes = testbed.bootstrap(3)
    survivor.write(b"key")
    if is_restored:
        restore(testbed, save_snapshot(testbed, survivor), nodes)
        testbed.start(nodes)
    agreed_history(nodes)
    for node in wiped:
        wipe(node)

    # A service manager restarts them. The first time, the survivor responds only after the longest election timeout.
    for pause in (3 * testbed.election_timeout, 0):
        survivor.send_signal(signal.SIGSTOP)
        for node in wiped:
            node.start()
        time.sleep(pause)
        survivor.send_signal(signal.SIGCONT)
        for node in wiped:
            assert_exits_with(node, "This member has no data")
            assert "elected leader" not in node.output()

    assert survivor.alive()
    survivor.kill()
    survivor.start(more=[FORCE])
    assert survivor.read(b"key") == b"1"
    # The survivor now knows them as removed.
    wiped[0].start()
    wait_for("the removed member to exit", lambda: not wiped[0].alive())
    assert "This member has no data" in wiped[0].output()


def test_first_member_of_a_grown_cluster_is_told_to_start_as_existing(testbed: Testbed) -> None:
    """Its flags name no other member, so after a wipe they would start a new cluster."""
    (first,) = testbed.bootstrap(1)

    def warnings(node: Node) -> int:
        node.write(b"barrier")
        return sum(" warn " in line and "--initial-cluster-state existing" in line for line in node.output().splitlines())

    assert warnings(first) == 0
    others = [add_voter(testbed, first) for _ in range(2)]
    assert [warnings(node) for node in (first, *others)] == [1, 0, 0]
    first.kill()
    assert warnings(first.start()) == 1

    first.bootstrap_flags.append("--initial-cluster-state=existing")
    first.kill()
    assert warnings(first.start()) == 0
    assert_same_cluster(first, others[0])

    wipe(first)
    assert_exited_with_advice(first.start())
    assert "elected leader" not in first.output()


def test_wiped_first_member_serves_nothing_before_its_peers_dial(testbed: Testbed) -> None:
    first, *others = grow_from_one(testbed)
    first.write(b"kept")
    wipe(first)
    first.relay.delay = 0.2
    began = time.monotonic()
    first.start()
    while first.alive() and not (first.read_local(b"kept", timeout=0.1) or first.put(b"stray", timeout=0.1)):
        time.sleep(0.005)
    # On a busy machine the peers may be too late.
    assert not first.alive() or time.monotonic() - began >= 2, "it served at once"
    assert_exits_with(first, "has never been in a cluster")
    assert others[0].read(b"kept") == b"1"


def test_only_a_new_single_member_with_its_own_peer_url_waits(testbed: Testbed) -> None:
    node, began = testbed.node(), time.monotonic()
    node.start().write(b"key")
    assert time.monotonic() - began >= 2 and AWAITS_PEERS in node.output()

    restored, founders = testbed.plan(1), testbed.plan(2)
    restore(testbed, save_snapshot(testbed, node), restored)
    node.kill()
    for other in [each.start() for each in (node, testbed.single(), *restored, *founders)]:
        assert AWAITS_PEERS not in other.ready().output()


def test_signal_ends_the_wait_for_peers(testbed: Testbed) -> None:
    node = testbed.node().start()
    wait_for("the start", lambda: AWAITS_PEERS in node.output() or "ready to serve" in node.output())
    assert node.stop() == 0
    node.start().write(b"key")


def third_founder(testbed: Testbed) -> tuple[Node, Node]:
    *running, founder = testbed.plan(3)
    testbed.start(running)
    return founder, running[0]


def third_joiner(testbed: Testbed) -> tuple[Node, Node]:
    leader, _ = testbed.bootstrap(2)
    return testbed.add(leader), leader


@pytest.mark.parametrize("prepare", [third_founder, third_joiner], ids=["founder", "joiner"])
def test_killed_at_every_step(
    new_testbed: Callable[[str], Testbed], steps: Steps, prepare: Callable[[Testbed], tuple[Node, Node]]
) -> None:
    for count, step in enumerate(steps):
        # The cluster remembers a member's data directory, so each step needs a new cluster.
        with new_testbed(f"step-{step}") as testbed:
            testbed.election_timeout = 0.2
            testbed.flags.append(NO_RECONFIG_CHECK)
            victim, other = prepare(testbed)
            other.write(b"before")
            if not kill_and_restart(testbed, victim, other, step, rejoins_with_flags=count % 2 == 0):
                steps.not_reached(step)


def kill_and_restart(testbed: Testbed, victim: Node, other: Node, step: int, rejoins_with_flags: bool) -> bool:
    """Returns false if the member became a working part of the cluster before the step."""
    call = kill_at_step(victim, step, lambda: victim.put(b"started", timeout=3))
    print(f"step {step}: {call or 'not reached'}")
    has_identity = Path(victim.directory, "member", "identity").exists()
    bootstrap_flags = victim.bootstrap_flags

    # The member restarts twice from the same state, with and without flags. Only one of the two may reconnect.
    twin = testbed.node()
    twin.name, twin.peer_url = victim.name, victim.peer_url
    if Path(victim.directory).exists():
        copy_directory(Path(victim.directory), Path(twin.directory))
    if has_identity and not rejoins_with_flags:
        victim.bootstrap_flags, twin.bootstrap_flags = [], bootstrap_flags
    testbed.partition(victim)
    victim.start()
    twin.start()
    if has_identity:
        assert_never_leads(testbed, victim, twin)
    else:
        # Nothing durable names a cluster, so a start without flags is a new cluster.
        assert_never_leads(testbed, victim)
        if twin.wait_until_started():
            assert cluster_id(twin) != cluster_id(other)
    for node in (victim, twin):
        if not node.alive():
            assert_exited_with_advice(node, CANNOT_REACH_CLUSTER if node.bootstrap_flags else None)
    twin.kill()

    testbed.heal()
    if not victim.alive():
        victim.bootstrap_flags = bootstrap_flags
        victim.start()
    wait_for(f"{victim} to catch up or exit", lambda: not victim.alive() or victim.read_local(b"before").value)
    if victim.alive():
        assert_same_cluster(victim, other)
    else:
        assert_exited_with_advice(victim)
    return call is not None
