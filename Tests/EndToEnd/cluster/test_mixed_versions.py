"""A rolling upgrade from the previous release, the rollback to it, clusters that run both, and the rejection of older members."""

import base64
import contextlib
import hashlib
import itertools
import random
import secrets
import socket
import struct
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import free_port
from harness.native import Client
from harness.procedures import (
    ALLOW_INCOMPLETE, FORCE, add_voter, agreed_history, back_up, database, remove_database, restart_as, start_slow_rescue,
    transfer_leadership, write_everywhere)
from harness.released import is_old
from harness.testbed import HOST, NO_RECONFIG_CHECK, TIMEOUT, Node, Testbed, during, leader_first, wait_for
from harness.users import DENIED, NOBODY
from harness.values import History, store_format
from harness.waiting import retrying

LARGE_REQUESTS = "--max-request-bytes=33554432"
REMEDY = "upgrade it to the previous release first, or stop all members and upgrade them together"


@contextlib.contextmanager
def writing(testbed: Testbed, token: str = "") -> Iterator[list[bytes]]:
    """Writes new keys through all members in turn, and yields the growing list of acknowledged keys."""
    acknowledged: list[bytes] = []
    stop = threading.Event()

    def write(writer: int) -> None:
        for number in itertools.count():
            if stop.wait(0.01):
                return
            key = b"load/%d/%d" % (writer, number)
            node = testbed.nodes[number % len(testbed.nodes)]
            if node.call("kv/put", {"key": key, "value": key}, token, timeout=5):
                acknowledged.append(key)

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, writer) for writer in range(3)]
        try:
            yield acknowledged
        finally:
            stop.set()
        for writer in writers:
            writer.result()


def serve_under(leader: Node, nodes: list[Node], acknowledged: list[bytes], token: str = "") -> None:
    """Transfers leadership, and checks that every member then serves writes, reads and forwarded lease requests."""
    transfer_leadership(leader, nodes, token)
    for node, reader in zip(nodes, nodes[1:] + nodes[:1], strict=True):
        lease = int(node.retry("lease/grant", {"TTL": 600}, token).body["ID"])
        key = b"leased/%d" % lease
        node.write(key, key, lease, token)
        acknowledged.append(key)
        assert reader.read(key, token) == key
        assert reader.retry("lease/keepalive", {"ID": lease}, token).body["TTL"] == "600"
        attached = reader.retry("lease/timetolive", {"ID": lease, "keys": True}, token).body["keys"]
        assert [base64.b64decode(name) for name in attached] == [key]
    count = len(acknowledged)
    wait_for("more acknowledged writes", lambda: len(acknowledged) >= count + 20)


def assert_nothing_lost(nodes: list[Node], acknowledged: list[bytes], token: str = "") -> None:
    revision = nodes[0].write(b"end", token=token).body["header"]["revision"]
    hashes = set()
    for node in nodes:
        pairs = node.read_all(token).body["kvs"]
        stored = {base64.b64decode(pair["key"]): base64.b64decode(pair["value"]) for pair in pairs}
        assert not [key for key in acknowledged if stored.get(key) != key], f"{node} lost acknowledged writes"
        hashes.add(node.retry("maintenance/hashkv", {"revision": revision}, token).body["hash"])
    assert len(hashes) == 1


@pytest.mark.parametrize("old_format", [1, 2], ids=["format-1", "format-2"])
def test_rolling_upgrade_and_rollback(testbed: Testbed, previous_release: Path, old_format: int) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    first, second, third = nodes = testbed.bootstrap(3, previous_release, [f"--store-format={old_format}"])
    history = History().extend(first)
    assert [store_format(node) for node in nodes] == [old_format] * 3

    with writing(testbed) as acknowledged:
        serve_under(first, nodes, acknowledged)
        # Only members of the old release can send this snapshot.
        joiner = testbed.add(third)
        joiner.start().wait_for_log("fetching a snapshot")
        joiner.read(b"any")
        nodes.append(joiner)
        serve_under(joiner, nodes, acknowledged)

        # The new release has to replay the log of a killed member.
        restart_as(testbed.program, second, is_killed=True)
        serve_under(second, nodes, acknowledged)
        history.extend(third).check(*nodes)

        for node in (first, third):
            serve_under(node, nodes, acknowledged)
            restart_as(testbed.program, node)
        serve_under(third, nodes, acknowledged)

        assert not [node for node in nodes if is_old(database(node))]
        before = history.extend(first).check(*nodes)
        assert_nothing_lost(nodes, list(acknowledged))

        # The old release has to replay the log of the killed leader.
        restart_as(previous_release, third, is_killed=True)
        serve_under(third, nodes, acknowledged)
        assert history.check(*nodes) == before
        # Only members of the new release can send this snapshot.
        remove_database(third)
        third.start().wait_for_log("applied snapshot")

        # The old release has never seen the joiner's directory.
        restart_as(previous_release, joiner)
        serve_under(first, nodes, acknowledged)
        for node in (first, second):
            restart_as(previous_release, node)
        serve_under(joiner, nodes, acknowledged)

    assert all(is_old(database(node)) for node in nodes)
    assert not [node for node in (first, second, joiner) if "the database is unusable" in node.log()]
    history.extend(second).check(*nodes)
    assert_nothing_lost(nodes, acknowledged)


@pytest.mark.parametrize("leading", ["old", "new"])
def test_leader_serves_other_release(testbed: Testbed, previous_release: Path, leading: str) -> None:
    # A member that joins by snapshot does not know earlier simple tokens.
    signing_key = testbed.folder / "jwt.key"
    signing_key.write_text(secrets.token_hex(32))
    testbed.flags += [NO_RECONFIG_CHECK, f"--auth-token=jwt,sign-method=HS256,priv-key={signing_key},ttl=1h"]
    programs = (previous_release, testbed.program)
    own, other = programs if leading == "old" else reversed(programs)
    leader, _, follower = nodes = testbed.plan(3, own)
    follower.program = other
    testbed.start(nodes)
    leader.fill(2)
    leader.add_user("alice")
    leader.enable_auth()
    root, alice = leader.login("root"), leader.login("alice")

    def assert_root_only(path: str, body: dict[str, object]) -> None:
        def is_rejected(token: str, error: str) -> bool:
            response = follower.call(path, body, token)
            assert not response, f"{path} was served without permission"
            return response.error == error

        wait_for(f"{path} to be rejected", lambda: is_rejected("", NOBODY) and is_rejected(alice, DENIED))

    with writing(testbed, root) as acknowledged:
        serve_under(leader, nodes, acknowledged, root)
        unused_url = f"http://{HOST}:{free_port()}"
        assert_root_only("cluster/member/add", {"peerURLs": [unused_url], "isLearner": True})
        joiner = testbed.add(follower, learner=True, token=root)
        joiner.program = other
        joiner.start()
        wait_for("the learner to catch up", lambda: joiner.read_local(b"fill/3", root).value)
        assert "fetching a snapshot" in joiner.output()

        assert_root_only("cluster/member/promote", {"ID": joiner.id})
        follower.promote(joiner, root)
        serve_under(leader, [*nodes, joiner], acknowledged, root)
        assert_nothing_lost([*nodes, joiner], list(acknowledged), root)

        update = {"ID": joiner.id, "peerURLs": [joiner.peer_url, unused_url]}
        assert_root_only("cluster/member/update", update)
        follower.retry("cluster/member/update", update, root)
        (updated,) = (member for member in leader.members(root) if int(member["ID"]) == joiner.id)
        assert not updated.get("isLearner") and unused_url in updated["peerURLs"]

        assert_root_only("cluster/member/remove", {"ID": joiner.id})
        follower.retry("cluster/member/remove", {"ID": joiner.id}, root, done="member not found")
        assert {int(member["ID"]) for member in leader.members(root)} == {node.id for node in nodes}

    assert_nothing_lost(nodes, acknowledged, root)


def write_30_mib(node: Node) -> dict[bytes, bytes]:
    """Writes a large value between two small ones, and returns the acknowledged pairs. Only a clear rejection may fail it."""
    node.write(b"before", b"1")
    acknowledged, value = {b"before": b"1"}, random.Random(1).randbytes(30 << 20)

    def has_outcome() -> bool:
        response = node.put(b"large", value, TIMEOUT)
        if response:
            acknowledged[b"large"] = value
        # A timeout or an election says nothing about the size, so the put is repeated.
        return bool(response) or response.status in (400, 413, 429) and "large" in response.error

    wait_for("the large write to be acknowledged or rejected as too large", has_outcome)
    node.write(b"after", b"2")
    return acknowledged | {b"after": b"2"}


def assert_stores(node: Node, pairs: dict[bytes, bytes]) -> None:
    def read(key: bytes) -> bytes:
        # The old release is unoptimised, and needs seconds to encode a large value as JSON.
        with Client(node.port) as client:
            return retrying(lambda: client.get(key)) or b""

    # pytest would print the values.
    stored = {key: hashlib.sha256(read(key)).hexdigest() for key in pairs}
    assert stored == {key: hashlib.sha256(value).hexdigest() for key, value in pairs.items()}, f"{node} lost acknowledged writes"


@pytest.mark.parametrize("role", ["leader", "follower", "down"])
def test_30_mib_write_with_an_old_member(testbed: Testbed, previous_release: Path, role: str) -> None:
    testbed.election_timeout = 2
    old, *new = nodes = testbed.plan(3)
    old.program = previous_release
    for node in new:
        node.flags.append(LARGE_REQUESTS)
    testbed.start(nodes)
    transfer_leadership(old if role == "leader" else new[0], nodes)
    if role == "down":
        old.kill()
    acknowledged = write_30_mib(new[0])
    if role == "down":
        old.start()
    old.write(b"through-old", b"3")
    acknowledged[b"through-old"] = b"3"
    restart_as(previous_release, old, is_killed=True)
    for node in nodes:
        assert_stores(node, acknowledged)


@pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])
def test_rollback_after_a_30_mib_write(testbed: Testbed, previous_release: Path, is_killed: bool) -> None:
    """A killed member leaves the write in its WAL for the old release to replay."""
    testbed.election_timeout = 2
    nodes = testbed.plan(3)
    for node in nodes:
        node.flags.append(LARGE_REQUESTS)
    testbed.start(nodes)
    acknowledged = write_30_mib(leader_first(nodes)[0])
    for node in nodes:
        node.flags.remove(LARGE_REQUESTS)
        restart_as(previous_release, node, is_killed)
    for node in nodes:
        node.write(b"after", b"2")
        assert_stores(node, acknowledged)


def assert_restarts_keep_history(testbed: Testbed, nodes: list[Node], programs: list[Path]) -> None:
    history = agreed_history(nodes)
    for program in programs:
        for node in nodes:
            restart_as(program, node)
            write_everywhere(nodes, b"restarted", node.name.encode())
    for _ in during(2 * testbed.election_timeout):
        assert agreed_history(nodes) == history


def test_history_id_survives_upgrade_and_rollback(testbed: Testbed, previous_release: Path) -> None:
    assert_restarts_keep_history(testbed, testbed.bootstrap(3, previous_release), [testbed.program, previous_release])


def test_cluster_forced_during_rollback_gets_new_history(testbed: Testbed, previous_release: Path) -> None:
    testbed.flags.append(NO_RECONFIG_CHECK)
    survivor, *lost = nodes = testbed.bootstrap(3)
    write_everywhere(nodes, b"before")
    abandoned = agreed_history(nodes)
    for node in nodes:
        restart_as(previous_release, node)
    for node in lost:
        node.kill()
    assert survivor.stop() == 0
    survivor.start(more=[FORCE])
    nodes = [survivor, add_voter(testbed, survivor), add_voter(testbed, survivor)]

    for node in nodes:
        restart_as(testbed.program, node)
    agreed_history(nodes, other_than=abandoned)
    write_everywhere(nodes, b"after")
    assert [node.read(b"before") for node in nodes] == [b"1"] * 3


@pytest.mark.parametrize("has_run", [False, True], ids=["at-upgrade", "after-upgrade"])
def test_rescue_from_old_peer(testbed: Testbed, previous_release: Path, has_run: bool) -> None:
    _, damaged, _ = nodes = testbed.bootstrap(3, previous_release)
    if has_run:
        restart_as(testbed.program, damaged)
    write_everywhere(nodes, b"before", b"before")
    remove_database(damaged)
    damaged.program = testbed.program
    damaged.start()
    assert_nothing_lost(nodes, [b"before"])
    assert "fetched a snapshot" in damaged.output()


def test_rollback_during_rescue(testbed: Testbed, previous_release: Path) -> None:
    """The placeholder cannot be backed up, so the operator removes it. The old release then begins the rescue again."""
    _, damaged, _ = nodes = testbed.bootstrap(3)
    write_everywhere(nodes, b"before", b"before")
    start_slow_rescue(testbed, damaged)
    assert damaged.stop() == 0
    testbed.heal()
    done, _ = back_up(testbed, damaged, flags=[ALLOW_INCOMPLETE])
    assert done.returncode == 1 and "holds no data" in done.stderr
    database(damaged).unlink()
    damaged.program = previous_release
    damaged.start()

    def has_data() -> bool:
        damaged.assert_running()
        response = damaged.read_local(b"before")
        assert not response or response.value, "the member serves an empty store"
        return bool(response)

    wait_for(f"{damaged} to recover", has_data)
    assert_nothing_lost(nodes, [b"before"])
    restart_as(testbed.program, damaged)
    assert_nothing_lost(nodes, [b"before"])


# Older releases

PREFACE = b"NEEDPR\0\1"
HELLO, REJECTION = 1, 2
# The body's length, the kind, the body's checksum and the frame's number.
FRAME_HEAD = struct.Struct("<IB3xII")


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def answer_to_hello(node: Node, body: bytes) -> tuple[int, bytes]:
    """The kind and the body of the member's first frame."""
    with socket.create_connection((HOST, node.peer_port), TIMEOUT) as connection, connection.makefile("rb") as stream:
        connection.sendall(PREFACE + FRAME_HEAD.pack(len(body), HELLO, crc32c(body), 1) + body)
        length, kind, _, _ = FRAME_HEAD.unpack(stream.read(FRAME_HEAD.size))
        return kind, stream.read(length)


# After the range come the origin, the history's ID and term, and the number of disks.
@pytest.mark.parametrize("versions", [b"", bytes([1, 3]) + bytes(32)], ids=["0.2.0", "0.4.0-to-0.6.0"])
def test_older_member_is_rejected_with_the_remedy(testbed: Testbed, versions: bytes) -> None:
    member, other, absent = nodes = testbed.plan(3)
    testbed.start([member, other])
    cluster = int(member.write(b"before").body["header"]["cluster_id"])
    # The control channel, the three IDs, the incarnation, the disk and an empty member list.
    hello = struct.pack("<B5QI", 0, cluster, absent.id, member.id, 1, 1, 0)

    kind, body = answer_to_hello(member, hello + versions)
    # A member exits on most other codes.
    assert (kind, body[0]) == (REJECTION, 0)
    assert REMEDY.encode() in body
    member.wait_for_log(f"{absent.id:x}", REMEDY)

    absent.start()
    write_everywhere(nodes, b"after")
