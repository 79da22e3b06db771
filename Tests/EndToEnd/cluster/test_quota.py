"""A member's quota holds for the writes that other members receive."""

import urllib.request
from collections.abc import Callable

import pytest
from harness.testbed import HOST, STABLE_ELECTION_TIMEOUT, TIMEOUT, Node, Testbed, during, wait_for

NO_SPACE = "database space exceeded"
SMALL_QUOTA = "--quota-backend-bytes=500000"
LARGE = bytes(600_000)


def alarms(node: Node) -> list[int]:
    """The members whose NOSPACE alarm is raised."""
    listed = node.retry("maintenance/alarm").body.get("alarms", [])
    return [int(alarm["memberID"]) for alarm in listed if alarm["alarm"] == "NOSPACE"]


def expect_alarm(of: Node, at: Node) -> None:
    wait_for(f"the alarm of {of.name}", lambda: alarms(at))
    assert alarms(at) == [of.id]
    assert NO_SPACE in at.put(b"small").error


def expect_no_alarm(node: Node) -> None:
    node.read(b"any")
    for _ in during(0.5):
        assert alarms(node) == []


def disarm(of: Node, at: Node) -> None:
    at.retry("maintenance/alarm", {"action": "DEACTIVATE", "memberID": of.id, "alarm": "NOSPACE"})


def restart_small(node: Node) -> None:
    node.kill()
    node.start(SMALL_QUOTA)
    node.read(b"any")


@pytest.fixture
def cluster(testbed: Testbed) -> tuple[Node, Node, Node]:
    """The leader, a follower, and a follower with the small quota."""
    testbed.election_timeout = STABLE_ELECTION_TIMEOUT
    testbed.flags.append("--enable-v2")
    leader, follower, small = testbed.bootstrap(3)
    restart_small(small)
    return leader, follower, small


def put_v2(node: Node) -> None:
    request = urllib.request.Request(f"http://{HOST}:{node.port}/v2/keys/a", b"value=1", method="PUT")
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT).close()


def test_each_write_that_needs_space_raises_the_alarm_of_a_follower(cluster: tuple[Node, Node, Node]) -> None:
    leader, _, small = cluster
    writes: list[Callable[[], object]] = [
        lambda: leader.write(b"large", LARGE),
        lambda: leader.retry("kv/txn", {"success": [{"request_put": {"key": b"a"}}]}),
        lambda: leader.retry("lease/grant", {"TTL": 600}),
        lambda: put_v2(leader),
    ]
    for write in writes:
        write()
        expect_alarm(of=small, at=leader)
        disarm(of=small, at=leader)
        leader.retry("kv/deleterange", {"key": b"a"})
        expect_no_alarm(small)
    assert small.read(b"large") == LARGE


def test_leader_raises_the_alarm_for_the_write_of_a_follower(cluster: tuple[Node, Node, Node]) -> None:
    leader, follower, small = cluster
    leader.retry("maintenance/transfer-leadership", {"targetID": small.id}, done="not leader")
    wait_for("the transfer", small.is_leader)
    follower.write(b"large", LARGE)
    expect_alarm(of=small, at=follower)


def test_alarm_needs_no_user(cluster: tuple[Node, Node, Node]) -> None:
    leader, _, small = cluster
    leader.enable_auth()
    leader.write(b"large", LARGE, token=leader.login("root"))
    wait_for("the alarm", lambda: leader.metric(f'etcd_debugging_server_alarms{{alarm_type="NOSPACE",server_id="{small.id:x}"}}'))


def test_restart_with_a_smaller_quota_raises_no_alarm_until_the_next_write(cluster: tuple[Node, Node, Node]) -> None:
    leader, follower, small = cluster
    small.kill()
    small.start()
    leader.write(b"large", LARGE)
    small.read(b"any")
    restart_small(small)
    expect_no_alarm(small)
    follower.write(b"small")
    expect_alarm(of=small, at=leader)


def test_learner_raises_the_alarm_at_the_first_write_after_its_snapshot(testbed: Testbed) -> None:
    [leader] = testbed.bootstrap(1)
    leader.write(b"large", LARGE)
    learner = testbed.add(leader, learner=True)
    learner.start(SMALL_QUOTA)
    wait_for("the snapshot", lambda: learner.read_local(b"large").value == LARGE)
    expect_no_alarm(leader)
    leader.write(b"small")
    expect_alarm(of=learner, at=leader)


def test_lagging_follower_raises_no_alarm_for_an_old_peak(testbed: Testbed, cluster: tuple[Node, Node, Node]) -> None:
    leader, _, small = cluster
    small.kill()
    # Several messages, so that the follower applies the peak before it receives the compaction.
    leader.fill(3)
    leader.retry("maintenance/alarm", {"action": "ACTIVATE", "memberID": leader.id, "alarm": "NOSPACE"})
    revision = leader.retry("kv/deleterange", {"key": b"\0", "range_end": b"\0"}).body["header"]["revision"]
    leader.retry("kv/compaction", {"revision": revision, "physical": True})
    disarm(of=leader, at=leader)
    leader.write(b"small")
    for node in testbed.nodes:
        node.relay.rate = 2 << 20
    small.start(SMALL_QUOTA)
    expect_no_alarm(small)
    assert "applied snapshot" not in small.output()
    assert leader.put(b"small")
