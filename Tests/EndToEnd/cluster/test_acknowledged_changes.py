"""What a member has acknowledged is visible there, survives a crash, and is in an offline backup or reported as missing."""

import pytest
from harness import free_port
from harness.procedures import ALLOW_INCOMPLETE, FORCE, back_up, read_from_snapshot
from harness.testbed import HOST, NO_RECONFIG_CHECK, STABLE_ELECTION_TIMEOUT, Node, Testbed, wait_for


def leader_and_lagging_follower(testbed: Testbed) -> tuple[Node, Node]:
    """The leader's entries reach the follower late. Its responses to forwarded requests take another relay, and do not."""
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    leader, follower, _ = testbed.bootstrap(3)
    follower.relay.delay = 0.5
    return leader, follower


def add_unstarted_learner(testbed: Testbed, through: Node) -> str:
    url = f"http://{HOST}:{free_port()}"
    if not through.retry("cluster/member/add", {"peerURLs": [url], "isLearner": True}, done="already exists"):
        # The attempt that took effect was not acknowledged, so it promises nothing.
        through.members()
    return url


def local_peer_urls(node: Node) -> list[str]:
    members = node.retry("cluster/member/list", {"linearizable": False}).body["members"]
    return [url for member in members for url in member["peerURLs"]]


def raise_alarm(node: Node) -> None:
    node.retry("maintenance/alarm", {"action": "ACTIVATE", "memberID": node.id, "alarm": "NOSPACE"})


def crash_and_restart_alone(testbed: Testbed, survivor: Node) -> None:
    """Without a quorum, the survivor knows only the commit index that it has stored."""
    for node in (survivor, *testbed.nodes):
        node.kill()
    survivor.start()
    assert survivor.wait_until_started()


def test_lagging_follower_lists_member_that_it_added(testbed: Testbed) -> None:
    _, follower = leader_and_lagging_follower(testbed)
    url = add_unstarted_learner(testbed, follower)
    assert url in local_peer_urls(follower)


def test_lagging_follower_lists_acknowledged_alarm(testbed: Testbed) -> None:
    leader, follower = leader_and_lagging_follower(testbed)
    raise_alarm(leader)
    alarms = follower.retry("maintenance/alarm", {"action": "GET"}).body.get("alarms", [])
    assert [(int(alarm["memberID"]), alarm["alarm"]) for alarm in alarms] == [(leader.id, "NOSPACE")]


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_added_member_survives_crash(testbed: Testbed, role: str) -> None:
    node = testbed.bootstrap(3)[0 if role == "leader" else 1]
    url = add_unstarted_learner(testbed, node)
    crash_and_restart_alone(testbed, node)
    assert url in local_peer_urls(node)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_removal_survives_crash(testbed: Testbed, role: str) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, follower, removed = testbed.bootstrap(3)
    node = leader if role == "leader" else follower
    if not node.retry("cluster/member/remove", {"ID": removed.id}, done="member not found"):
        node.members()
    crash_and_restart_alone(testbed, node)
    assert sorted(local_peer_urls(node)) == sorted([leader.peer_url, follower.peer_url])


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_alarm_survives_crash(testbed: Testbed, role: str) -> None:
    node = testbed.bootstrap(3)[0 if role == "leader" else 1]
    raise_alarm(node)
    crash_and_restart_alone(testbed, node)
    # Listing the alarms needs a quorum.
    assert "NOSPACE" in " ".join(node.retry("maintenance/status").body.get("errors", []))


def test_offline_backup_reports_missing_write(testbed: Testbed) -> None:
    """A start and a stop do not apply the end of the log at a member without a quorum."""
    leader, *_ = testbed.bootstrap(3)
    for value in (b"earlier", b"last"):
        leader.write(b"key", value)
    crash_and_restart_alone(testbed, leader)
    wait_for("the replay", lambda: leader.read_local(b"key"))
    assert leader.stop() == 0

    strict, _ = back_up(testbed, leader)
    done, file = back_up(testbed, leader, flags=[ALLOW_INCOMPLETE])
    assert done.returncode == 0, done.stderr
    # An election after the last write stores a commit index that covers it.
    if read_from_snapshot(testbed, file, b"key") != b"last":
        assert "It lacks entries" in done.stderr and FORCE in done.stderr, done.stderr
        assert strict.returncode == 1 and FORCE in strict.stderr, strict.stderr

    leader.start(more=[FORCE])
    leader.read(b"key")
    assert leader.stop() == 0
    done, file = back_up(testbed, leader, "complete.snapshot")
    assert done.returncode == 0 and "It lacks entries" not in done.stderr, done.stderr
    assert read_from_snapshot(testbed, file, b"key") == b"last"
