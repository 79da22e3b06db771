"""Membership changes keep a quorum, a learner is not ready, and a removed member stops."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.procedures import FORCE, ctl, endpoint_flags
from harness.testbed import NO_RECONFIG_CHECK, TIMEOUT, Node, Testbed, initial_cluster, wait_for


def wait_until_disconnected(node: Node, peer: Node) -> None:
    wait_for(f"{node} to notice that {peer} is down", lambda: not node.is_connected_to(peer))


def test_remove_leader_of_two(testbed: Testbed) -> None:
    """The remaining member is the only voter, but it still has to elect itself."""
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, survivor = testbed.bootstrap(2)
    wait_for("the removal", lambda: leader.call("cluster/member/remove", {"ID": leader.id}) or not leader.alive())

    wait_for("the remaining member to lead", survivor.is_leader)
    survivor.write(b"key")
    assert [int(member["ID"]) for member in survivor.members()] == [survivor.id]
    wait_for("a healthy member", lambda: '"health":"true"' in survivor.page("/health"))
    assert survivor.stop() == 0


def test_removal_keeps_quorum(testbed: Testbed) -> None:
    """One of three members is down. Another has just reconnected, and the quorum depends on it."""
    leader, restarted, dead = testbed.bootstrap(3)
    restarted.kill()
    wait_until_disconnected(leader, restarted)
    restarted.start()
    restarted.write(b"back")
    wait_for("connections", lambda: all(a.is_connected_to(b) for a in (leader, restarted) for b in testbed.nodes if a is not b))
    dead.kill()
    for node in (leader, restarted):
        wait_until_disconnected(node, dead)

    removal = leader.call("cluster/member/remove", {"ID": restarted.id})
    assert not removal, "the removal leaves one live member of two"
    leader.write(b"key")
    assert len(leader.members()) == 3


def test_dead_learner_is_not_promoted(testbed: Testbed) -> None:
    """The learner's log is complete, but as a voter it would cost the cluster its quorum."""
    (leader,) = testbed.bootstrap(1)
    learner = testbed.add(leader, learner=True)
    learner.start()
    wait_for("the learner to publish its name", lambda: all(member.get("name") for member in leader.members()))
    leader.write(b"joined")
    wait_for("the learner to catch up", lambda: learner.read_local(b"joined").value and leader.is_connected_to(learner))
    learner.kill()
    wait_until_disconnected(leader, learner)

    promotion = leader.call("cluster/member/promote", {"ID": learner.id})
    assert not promotion, "a learner that is down became a voter"
    leader.write(b"key")
    assert [int(member["ID"]) for member in leader.members() if member.get("isLearner")] == [learner.id]


def test_joiner_of_restarted_single_member_gets_snapshot(testbed: Testbed) -> None:
    """After the restart the leader has its whole log in memory, and no entry of it names the initial member."""
    (founder,) = testbed.bootstrap(1)
    founder.write(b"before")
    # Not `testbed.add`, which reads through the quorum that the second voter takes away.
    joiner = testbed.node()
    assert founder.call("cluster/member/add", {"peerURLs": [joiner.peer_url]})
    joiner.bootstrap_flags = [initial_cluster([founder, joiner]), "--initial-cluster-state=existing"]
    assert founder.stop() == 0
    founder.start()
    assert founder.wait_until_started()
    joiner.start()

    founder.write(b"after")
    assert joiner.read(b"after") == b"1"
    assert len(joiner.members()) == 2


@pytest.mark.smoke
def test_removed_member_exits(testbed: Testbed) -> None:
    """The member never receives its removal from the log, and the connections that it opened stay up."""
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, removed, other = testbed.bootstrap(3)
    wait_for("connections", lambda: removed.is_connected_to(leader) and removed.is_connected_to(other))
    removed.relay.cut(True)
    leader.retry("cluster/member/remove", {"ID": removed.id}, done="member not found")
    other.write(b"after")
    testbed.heal()
    assert removed.wait(TIMEOUT) == 0, "the removed member keeps serving stale data"

    removed.start()
    assert removed.wait(TIMEOUT) == 0, "the removed member came back"


def test_removed_member_responds_to_its_pending_writes(testbed: Testbed) -> None:
    """Their outcome will never reach the member, so it must not wait for them while it stops."""
    # Both timeouts are longer than the test waits.
    testbed.flags += [NO_RECONFIG_CHECK, f"--stop-timeout={int(TIMEOUT) * 2000}"]
    leader, removed, _ = testbed.bootstrap(3)
    removed.stop()
    removed.start(more=["--election-timeout=40000"])
    removed.write(b"connected")
    testbed.partition(removed)
    with ThreadPoolExecutor() as pool:
        put = pool.submit(removed.put, b"key", timeout=TIMEOUT)
        wait_for("a pending write", lambda: removed.metric("etcd_server_proposals_pending"))
        leader.retry("cluster/member/remove", {"ID": removed.id}, done="member not found")
        testbed.heal()
        assert "timed out" in put.result().error
    assert removed.wait(TIMEOUT) == 0


@pytest.mark.smoke
def test_learner_is_live_but_not_ready(testbed: Testbed) -> None:
    (leader,) = testbed.bootstrap(1)
    learner = testbed.add(leader, learner=True)
    learner.start()
    wait_for("all other checks to pass", lambda: learner.get("/readyz?exclude=non_learner")[0] == 200)

    def fails_only_non_learner() -> bool:
        status, body = learner.get("/readyz")
        assert status == 503, body
        return [line.split()[0] for line in body.splitlines() if line.startswith("[-]")] == ["[-]non_learner"]

    wait_for("non_learner to be the only failed check", fails_only_non_learner)
    assert learner.get("/readyz/non_learner")[0] == 503
    assert learner.get("/livez")[0] == 200
    assert leader.get("/readyz/non_learner")[0] == 200

    leader.promote(learner)
    wait_for("the promoted member to be ready", lambda: learner.get("/readyz")[0] == 200)


def test_initial_member_starts_late_as_existing(testbed: Testbed) -> None:
    """The others have listed its name from the beginning, although it has never run."""
    *running, late = testbed.plan(3)
    testbed.start(running)
    running[0].write(b"before")
    late.start(more=["--initial-cluster-state=existing"])
    assert late.read(b"before") == b"1"
    assert int(late.write(b"after").body["header"]["member_id"]) == late.id


def test_joiner_that_was_removed_during_fetch_exits(testbed: Testbed) -> None:
    """No leader contacts it again, so it has to ask the members that it knew."""
    leader, *_ = testbed.bootstrap(3)
    leader.fill(4)
    joiner = testbed.add(leader, learner=True)
    testbed.start_slow_join(joiner)
    joiner.kill()
    testbed.heal()
    leader.retry("cluster/member/remove", {"ID": joiner.id}, done="member not found")

    joiner.start()
    assert joiner.wait(TIMEOUT) == 0
    assert "removed" in joiner.output()


def test_printed_variables_start_member(testbed: Testbed) -> None:
    """Another added member has not started, so the variables list it without a name."""
    testbed.flags += [NO_RECONFIG_CHECK, "--max-learners=2"]
    (leader,) = testbed.bootstrap(1)
    leader.write(b"before")
    testbed.add(leader, learner=True)
    node = testbed.node()
    printed = ctl(testbed, "member", "add", node.name, "--learner", f"--peer-urls={node.peer_url}", *endpoint_flags(leader))
    variables = dict(re.findall(r'^(ETCD_\w+)="(.*)"$', printed, re.MULTILINE))

    name = node.settings.pop("name")
    del node.settings["initial-advertise-peer-urls"]
    node.start(variables=variables)
    node.name = name
    assert node.retry("kv/range", {"key": b"before", "serializable": True}).value == b"1"
    wait_for("the member to publish its name", lambda: node.name in [member.get("name") for member in leader.members()])


def test_status_responds_while_member_catches_up(testbed: Testbed) -> None:
    (leader,) = testbed.bootstrap(1)
    leader.fill(8)
    joiner = testbed.add(leader, learner=True)
    testbed.start_slow_join(joiner)
    testbed.partition(joiner)

    assert int(joiner.retry("maintenance/status").body["header"]["member_id"]) == joiner.id
    assert not joiner.read_local(b"fill/0", timeout=0.2), "the member has caught up"


def test_survivor_that_missed_a_removal_logs_the_remedy(testbed: Testbed) -> None:
    """It still counts the removed member as a voter."""
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, removed, survivor = testbed.bootstrap(3)
    testbed.partition(survivor)
    leader.retry("cluster/member/remove", {"ID": removed.id}, done="member not found")
    for node in (leader, removed):
        node.kill()
    testbed.heal()

    def hint() -> str | None:
        lines = [line for line in survivor.output().splitlines() if "no leader can be elected" in line]
        return next((line for line in lines if f"{leader.id:x}" in line and f"{removed.id:x}" in line), None)

    line = wait_for("a hint that names both unreachable voters", hint)
    assert FORCE in line and re.search(r"last-index\W+\d", line) and re.search(r"last-term\W+\d", line)
    assert survivor.stop() == 0
    survivor.start(more=[FORCE])
    survivor.write(b"after")
