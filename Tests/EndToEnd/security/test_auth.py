"""Unknown auth state grants nothing, and a restart never goes back to older auth state."""

import base64
import secrets
from collections.abc import Callable, Sequence
from concurrent import futures
from typing import Any

import pytest
from harness import free_port
from harness.probes import ELECTION, KEY, LEASE, USER, Outcome, Probe, all_probes, first_line
from harness.testbed import HOST, NO_RECONFIG_CHECK, Node, Testbed, during, wait_for

# How long requests stay with a member that lacks auth state. It may reject them at once or keep them waiting.
EXPOSURE_SECONDS = 2


@pytest.fixture
def unused_peer_url(testbed: Testbed) -> str:
    return f"http://{HOST}:{free_port()}"


def store_private_data(node: Node) -> None:
    node.retry("lease/grant", {"ID": LEASE, "TTL": 3600}, done="already exists")
    node.write(KEY, b"secret", lease=LEASE)
    node.retry("election/campaign", {"name": ELECTION, "lease": LEASE, "value": b"secret"})
    node.add_user(USER)
    node.retry("auth/role/grant", {"name": USER, "perm": {"permType": "READ", "key": KEY}})
    if "--enable-v2" in node.flags:
        wait_for("a v2 key", lambda: first_line("PUT", "/v2/keys/private?value=secret", "", node.port)[0] in (200, 201))


def joiner_without_auth_state(testbed: Testbed) -> tuple[Node, Node]:
    """Returns a member that is fetching its first snapshot from a cluster with authentication, and the leader."""
    testbed.flags.append(NO_RECONFIG_CHECK)
    leader, _ = testbed.bootstrap(2)
    store_private_data(leader)
    leader.fill(4)
    leader.enable_auth()
    joiner = testbed.add(leader, token=leader.login("root"))
    testbed.start_slow_join(joiner)
    assert joiner.wait_until_started()
    return joiner, leader


def crash_and_restart_alone(nodes: Sequence[Node], survivor: Node, token: str = "") -> None:
    """Kills all members once `survivor` denies the read, and restarts only that one.

    The change must be the last log entry: a later entry would also store the commit index that covers it.
    """
    wait_for(f"{survivor} to enforce the change", lambda: survivor.read_local(KEY, token).status in (400, 401, 403))
    for node in nodes:
        node.kill()
    survivor.start()
    assert survivor.wait_until_started()


def start_stopped(nodes: Sequence[Node]) -> None:
    for node in nodes:
        if not node.alive():
            node.start()


def assert_read_is_not_served(node: Node, token: str = "") -> None:
    for _ in during(1):
        response = node.read_local(KEY, token, timeout=1)
        assert not response, f"{node} served {response.value!r}"


def test_joiner_requires_credentials(testbed: Testbed, unused_peer_url: str) -> None:
    """The joiner forwards these two requests to the leader."""
    joiner, leader = joiner_without_auth_state(testbed)
    with futures.ThreadPoolExecutor() as pool:
        lease = pool.submit(joiner.call, "lease/timetolive", {"ID": LEASE, "keys": True})
        added = pool.submit(joiner.call, "cluster/member/add", {"peerURLs": [unused_peer_url], "isLearner": True})
        futures.wait([lease, added], 2 * EXPOSURE_SECONDS)
        testbed.heal()
    assert not lease.result(), "an anonymous client listed the keys of a lease"
    assert not added.result(), "an anonymous client added a member"
    assert len(leader.members(leader.login("root"))) == 3
    assert joiner.read(KEY, joiner.login("root")) == b"secret"


def test_restart_keeps_auth_enabled(testbed: Testbed) -> None:
    leader, follower, _ = nodes = testbed.bootstrap(3)
    leader.write(KEY, b"secret")
    leader.enable_auth()
    crash_and_restart_alone(nodes, follower)
    assert_read_is_not_served(follower)

    leader.start()
    assert follower.read(KEY, follower.login("root")) == b"secret"
    assert "user name is empty" in follower.read_local(KEY, timeout=20).error


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize(
    ("path", "body", "done"),
    [
        pytest.param("auth/role/revoke", {"role": USER, "key": KEY}, "not granted", id="permission-revoked"),
        pytest.param("auth/user/delete", {"name": USER}, "not found", id="user-deleted"),
    ],
)
def test_restart_keeps_access_revoked(testbed: Testbed, role: str, path: str, body: dict[str, Any], done: str) -> None:
    # A restart invalidates simple tokens, which would hide old permissions. A signed token stays valid.
    signing_key = testbed.folder / "jwt.key"
    signing_key.write_text(secrets.token_hex(32))
    testbed.flags.append(f"--auth-token=jwt,sign-method=HS256,priv-key={signing_key},ttl=1h")
    leader, follower, _ = nodes = testbed.bootstrap(3)
    survivor = leader if role == "leader" else follower
    store_private_data(leader)
    leader.enable_auth()
    root, user = leader.login("root"), leader.login(USER)
    assert survivor.read(KEY, user) == b"secret"
    leader.retry(path, body, root, done)
    crash_and_restart_alone(nodes, survivor, user)
    assert_read_is_not_served(survivor, user)

    start_stopped(nodes)
    assert survivor.read(KEY, survivor.login("root")) == b"secret"
    assert not survivor.read_local(KEY, user, timeout=20)


def send_all(probes: Sequence[Probe], node: Node, recover: Callable[[], None] = lambda: None) -> dict[Probe, Outcome]:
    """Sends all probes at once. Requests that wait stay open across `recover`, which is when the member could run them."""
    with futures.ThreadPoolExecutor(len(probes)) as pool:
        pending = {probe: pool.submit(probe.run, node.port) for probe in probes}
        futures.wait(pending.values(), EXPOSURE_SECONDS)
        recover()
    return {probe: future.result() for probe, future in pending.items() if probe.needs_credentials}


def assert_grants_nothing(node: Node, healthy: Node, recover: Callable[[], None], unused_peer_url: str) -> None:
    probes = all_probes(unused_peer_url)
    # A member that is catching up serves Status, which reveals no more than /metrics. The healthy member must deny it.
    outcomes = send_all([probe for probe in probes if "Maintenance.Status" not in probe.name], node, recover)
    granted = [f"{probe.name}: {outcome}" for probe, outcome in outcomes.items() if not outcome.reveals_nothing]
    if granted:
        pytest.fail(f"{len(granted)} of {len(outcomes)} anonymous requests got past authorization:\n" + "\n".join(granted))

    # A request that timed out must not take effect later. This write is ordered after any that the member still held.
    root = node.login("root")
    node.write(b"barrier", token=root)
    assert node.read(KEY, root) == b"secret"
    keys = node.retry("kv/range", {"key": b"\0", "range_end": b"\0", "keys_only": True}, root).body["kvs"]
    names = {base64.b64decode(pair["key"]).partition(b"/")[0] for pair in keys}
    assert names - {b"fill"} == {KEY, ELECTION, b"barrier"}
    assert node.retry("kv/range", {"key": KEY, "revision": 1}, root), "the history was compacted"
    assert node.retry("lease/leases", token=root).body["leases"] == [{"ID": str(LEASE)}]
    assert len(node.members(root)) == 3
    assert node.retry("auth/user/list", token=root).body["users"] == [USER, "root"]
    assert node.retry("auth/role/list", token=root).body["roles"] == [USER, "root"]
    assert node.retry("auth/user/get", {"name": USER}, root).body["roles"] == [USER]
    assert len(node.retry("auth/role/get", {"role": USER}, root).body["perm"]) == 1
    assert node.login(USER)

    # A probe that a healthy member does not deny would prove nothing. An election can make one time out, so it is repeated.
    healthy.read(KEY, healthy.login("root"))
    for _ in range(5):
        outcomes = send_all(probes, healthy)
        if not (probes := [probe for probe, outcome in outcomes.items() if not outcome.is_denied]):
            return
    pytest.fail("a healthy member did not deny:\n" + "\n".join(f"{probe.name}: {outcomes[probe]}" for probe in probes))


def test_joiner_grants_no_rpc_on_any_frontend(testbed: Testbed, unused_peer_url: str) -> None:
    testbed.flags.append("--enable-v2")
    joiner, leader = joiner_without_auth_state(testbed)
    assert_grants_nothing(joiner, leader, testbed.heal, unused_peer_url)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_restarted_member_grants_no_rpc_on_any_frontend(testbed: Testbed, role: str, unused_peer_url: str) -> None:
    testbed.flags.append("--enable-v2")
    leader, follower, other = nodes = testbed.bootstrap(3)
    survivor = leader if role == "leader" else follower
    store_private_data(leader)
    leader.enable_auth()
    crash_and_restart_alone(nodes, survivor)
    assert_grants_nothing(survivor, other, lambda: start_stopped(nodes), unused_peer_url)
