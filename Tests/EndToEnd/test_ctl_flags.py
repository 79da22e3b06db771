"""The flags of etcdctl 3.5 to 3.7 work in needletailctl."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.node import Node
from harness.servers import environment
from harness.testbed import TIMEOUT
from launcher import FAST_ELECTIONS, Launcher, launching


def command(node: Node, *words: str) -> list[str]:
    return [str(node.program.with_name("needletailctl")), f"--endpoints={node.url}", "--dial-timeout=60s", "--command-timeout=60s", *words]


def attempt(node: Node, *words: str, stdin: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command(node, *words), input=stdin, env=environment() | variables, capture_output=True, text=True, timeout=TIMEOUT)


@pytest.fixture(scope="module")
def member(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """Each test uses keys with a prefix of its own."""
    with launching(programs, tmp_path_factory.mktemp("flags")) as launcher:
        yield launcher.node().start(*FAST_ELECTIONS).ready()


def test_member_commands_print_hexadecimal_ids_in_json(launcher: Launcher) -> None:
    first, second = launcher.node("a").start(*FAST_ELECTIONS, "--strict-reconfig-check=false").ready(), launcher.node("b")
    decimal = json.loads(first.ctl("member", "list", "-w", "json"))
    cluster, own = (f"{decimal['header'][name]:x}" for name in ("cluster_id", "member_id"))

    def ids(*words: str) -> set[str]:
        response = json.loads(first.ctl("member", *words, "-w", "json", "--hex"))
        assert (response["header"]["cluster_id"], response["header"]["member_id"]) == (cluster, own)
        assert isinstance(response["header"]["raft_term"], int)
        assert decimal["members"][0] | {"ID": own} in response["members"]
        assert "member" not in response or response["member"] in response["members"]
        return {each["ID"] for each in response["members"]}

    assert ids("list") == {own}
    (added,) = ids("add", "b", "--learner", f"--peer-urls={second.peer_url}") - {own}
    assert ids("update", added, f"--peer-urls={second.peer_url}") == {own, added}
    assert ids("remove", added) == {own}


def test_other_json_keeps_decimal_ids(member: Node) -> None:
    assert member.ctl("get", "absent", "-w", "json", "--hex") == member.ctl("get", "absent", "-w", "json")
    (status,) = json.loads(member.ctl("endpoint", "status", "-w", "json", "--hex"))
    assert isinstance(status["Status"]["header"]["member_id"], int)


def test_fields_have_hexadecimal_ids(member: Node) -> None:
    header = json.loads(member.ctl("member", "list", "-w", "json"))["header"]
    cluster, own = f"{header['cluster_id']:x}", f"{header['member_id']:x}"
    member.retry("lease/grant", {"ID": 0xABC, "TTL": 3600}, done="already exists")
    member.write(b"fields", lease=0xABC)
    alarm = {"action": "ACTIVATE", "memberID": header["member_id"], "alarm": "NOSPACE"}
    lease = "0000000000000abc"

    def lines(words: str) -> list[str]:
        output = member.ctl(*words.split(), "-w", "fields", "--hex").splitlines()
        assert output[:2] == [f'"ClusterID" : {cluster}', f'"MemberID" : {own}'], words
        return output[2:]

    assert f'"Lease" : {lease}' in lines("get fields")
    assert f'"PrevLease" : {lease}' in lines("del fields --prev-kv")
    assert f'"ID" : {own}' in lines("member list")
    for words in ("lease list", "lease timetolive abc", "lease keep-alive --once abc"):
        assert f'"ID" : {lease}' in lines(words)
    for words in ("lease revoke abc", "endpoint status", "endpoint hashkv", "role list"):
        lines(words)
    member.retry("maintenance/alarm", alarm)
    try:
        assert f'"MemberID" : {own}' in lines("alarm list")
    finally:
        member.ctl("alarm", "disarm")
