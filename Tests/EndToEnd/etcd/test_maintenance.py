"""Alarms, automatic compaction and snapshot streams, as etcd's applications use them."""

import base64
import hashlib
import json
import time

import pytest
from harness import OK
from harness.calls import SCHEMA, start
from harness.grpc import Connection
from harness.launcher import FAST_ELECTIONS, Launcher, etcd
from harness.node import Node
from harness.testbed import wait_for
from harness.users import Caller
from harness.web import exchange


@pytest.mark.parametrize("kind", ["NOSPACE", "CORRUPT"])
@pytest.mark.parametrize("server", ["needletail", "etcd"])
def test_alarm_for_all_members(launcher: Launcher, server: str, kind: str) -> None:
    """Member ID 0 is the default of client libraries. Its alarm is separate from those of members."""
    node = launcher.node().start(*FAST_ELECTIONS, program=etcd() if server == "etcd" else "").ready()
    caller = Caller(node.port)
    member = caller.do("maintenance/status")["header"]["member_id"]

    def alarm(action: str, member: str = "0") -> list[str]:
        response = caller.do("maintenance/alarm", action=action, alarm=kind, memberID=member)
        return sorted(found.get("memberID", "0") for found in response.get("alarms", []))

    assert alarm("DEACTIVATE") == []
    assert alarm("ACTIVATE") == alarm("ACTIVATE") == alarm("GET") == ["0"]
    assert caller.error("kv/put", key=b"key")
    assert alarm("ACTIVATE", member) == [member]
    assert alarm("GET") == ["0", member]
    assert alarm("DEACTIVATE") == ["0"]
    assert alarm("GET") == [member]
    alarm("ACTIVATE")
    node.ctl("alarm", "disarm")
    assert alarm("GET") == []
    caller.do("kv/put", key=b"key")


def test_alarm_for_all_members_is_replayed(launcher: Launcher) -> None:
    node = launcher.node().start().ready()
    Caller(node.port).do("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE")
    node.kill()
    node.start()
    wait_for("the restart", lambda: node.request("/readyz") == 200)
    assert node.ctl("alarm", "list") == "alarm:NOSPACE \n"


def test_periodic_compaction_keeps_the_whole_retention(launcher: Launcher) -> None:
    """A slow machine can only increase the measured ages."""
    caller = Caller(launcher.node().start("--auto-compaction-retention=1s").ready().port)
    # No later than the write that replaced each revision.
    replaced: dict[int, float] = {}
    oldest, ages = 1, []

    def write_and_probe() -> bool:
        nonlocal oldest
        now, first = time.monotonic(), oldest
        replaced[int(caller.do("kv/put", key=b"key")["header"]["revision"]) - 1] = now
        while "compacted" in (caller.error("kv/range", key=b"key", revision=oldest) or ""):
            oldest += 1
        if oldest > first:
            ages.append(time.monotonic() - replaced[oldest - 1])
        return len(ages) == 2

    wait_for("two compactions", write_and_probe)
    assert min(ages) >= 1


def snapshot_by_grpc(node: Node) -> list[tuple[bytes, int]]:
    with Connection(node.port) as connection:
        stream = start(connection, "Maintenance.Snapshot")
        connection.wait([stream])
    assert stream.code == OK, stream.message
    parts = [SCHEMA.decode("SnapshotResponse", data) for data in stream.messages]
    return [(part.get("blob", b""), part.get("remaining_bytes", 0)) for part in parts]


def snapshot_by_gateway(node: Node) -> list[tuple[bytes, int]]:
    with exchange(node.port, "/v3/maintenance/snapshot", "{}") as response:
        parts = [json.loads(line)["result"] for line in response]
    return [(base64.b64decode(part.get("blob", "")), int(part.get("remaining_bytes", 0))) for part in parts]


@pytest.mark.parametrize("mib", [0, 3])
def test_snapshot_has_remaining_bytes_until_its_last_data(launcher: Launcher, mib: int) -> None:
    """Some clients stop at the first 0, and take the next message as the checksum."""
    node = launcher.node().start().ready()
    node.fill(mib)
    for parts in (snapshot_by_grpc(node), snapshot_by_gateway(node)):
        *data, checksum = (blob for blob, _ in parts)
        assert [remaining > 0 for _, remaining in parts] == [True] * (len(parts) - 2) + [False, False]
        assert all(data) and sum(map(len, data)) > mib << 20
        assert checksum == hashlib.sha256(b"".join(data)).digest()
