"""Gets that wait for the leader. test_disk_reads.py applies the same checks to gets that wait for the disk."""

from collections.abc import Callable
from contextlib import closing

import pytest
from harness import StatusError, message
from harness.launcher import Launcher
from harness.native import CREDENTIAL
from harness.node import Node
from harness.reading import GRPC, KIB, MIB, Model, Native, get, random_values, successful
from harness.testbed import STABLE_ELECTIONS
from harness.users import DENIED, Caller, enable_users
from harness.web import metric

# Just below the limit on the streams of one connection. The responses are more than 60 MiB.
UNREAD_GETS, LARGE_VALUE = 250, 256 * KIB


def check_earlier_credential_applies(connection: Native, model: Model, key: bytes, first: Caller, second: Caller, may_read: bool) -> None:
    """Exactly one of the users may read the key. `may_read` says whether it is the first."""
    before, after = ((CREDENTIAL, message(f1=user.token.encode())) for user in (first, second))
    outcome = connection.collect(connection.submit([before, get(key), after]))[1]
    # The second credential must still apply to what follows it.
    following = connection.collect(connection.submit([get(key)]))[0]
    served, denied = (outcome, following) if may_read else (following, outcome)
    assert (denied.text if isinstance(denied, StatusError) else "served") == DENIED
    model.check(successful(served), [key])


def anonymous_memory(node: Node) -> int:
    with open(f"/proc/{node.pid}/status") as status:
        return next(int(line.split()[1]) * KIB for line in status if line.startswith("RssAnon:"))


def check_unread_responses_are_bounded(node: Node, model: Model, keys: list[bytes], wait_behind: Callable[[], None]) -> None:
    """`wait_behind` makes a get wait on another connection. The node has one reactor, which resumes gets in their order."""
    keys = [keys[number % len(keys)] for number in range(UNREAD_GETS)]
    with closing(GRPC(node)) as connection:
        before = anonymous_memory(node)
        streams = connection.submit([*map(get, keys)])
        # The server may need several turns to read all requests.
        for _ in range(5):
            wait_behind()
        assert anonymous_memory(node) - before < 20 * MIB
        for key, outcome in zip(keys, connection.collect(streams)):
            model.check(successful(outcome), [key])


@pytest.fixture
def follower(launcher: Launcher) -> Node:
    """Every linearizable get on it waits for the leader."""
    nodes = [node.start("--reactors=1", "--bcrypt-cost=4", STABLE_ELECTIONS) for node in launcher.cluster()]
    for node in nodes:
        node.ready()
    return next(node for node in nodes if not metric(node.url, "etcd_server_is_leader"))


@pytest.mark.parametrize("may_read", [False, True], ids=["denied", "served"])
def test_waiting_get_keeps_its_credential(follower: Node, may_read: bool) -> None:
    model = Model()
    with Native(follower) as connection:
        model.put(connection, {b"secret": b"value"})
        root, alice = enable_users(follower.port)
        first, second = (root, alice) if may_read else (alice, root)
        check_earlier_credential_applies(connection, model, b"secret", first, second, may_read)


def test_waiting_gets_of_a_client_that_does_not_read(follower: Node) -> None:
    model, values = Model(), random_values(b"large/", 10, LARGE_VALUE)
    with Native(follower) as other:
        model.put(other, values | {b"small": b"value"})
        check_unread_responses_are_bounded(follower, model, list(values), lambda: model.check_gets(other, [b"small"]))
