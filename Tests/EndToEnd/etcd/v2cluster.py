"""The v2 API on three members: quorum reads, history and expiry across a leader's death, and changes of the membership."""

import argparse
import http.client
import json
import random
from typing import Any

from harness import Cluster, Node, Programs, Report, eventually, free_port, main, plan_member

FLAGS = ["--enable-v2", "--strict-reconfig-check=false"]
Answer = tuple[int, Any]


def send(member: Node, method: str, path: str, body: object = None) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection("127.0.0.1", member.port, timeout=30)
    connection.request(method, f"/v2/{path}", None if body is None else json.dumps(body), {"Content-Type": "application/json"})
    return connection


def receive(connection: http.client.HTTPConnection) -> Answer:
    answer = connection.getresponse()
    text = answer.read().decode()
    connection.close()
    return answer.status, json.loads(text) if text.startswith("{") else text


def ask(member: Node, method: str, path: str, body: object = None) -> Answer:
    return receive(send(member, method, path, body))


def leader_first(cluster: Cluster) -> list[Node]:
    return sorted(cluster.members, key=lambda member: ask(member, "GET", "stats/self")[1]["state"] != "StateLeader")


def pages(report: Report, cluster: Cluster) -> None:
    members = leader_first(cluster)
    selves = [ask(member, "GET", "stats/self")[1] for member in members]
    found = [(one["state"], one["leaderInfo"]["leader"]) for one in selves]
    wanted = [(state, selves[0]["id"]) for state in ("StateLeader", "StateFollower", "StateFollower")]
    report.check(found == wanted, "each member tells its role and its leader", selves)
    followers = ask(members[0], "GET", "stats/leader")[1]["followers"]
    report.check(set(followers) == {one["id"] for one in selves[1:]}, "the leader lists its followers", followers)
    report.check(ask(members[1], "GET", "stats/leader") == (403, {"message": "not current leader"}), "a follower does not")
    urls = ", ".join(sorted(member.url for member in members))
    report.check(eventually(lambda: ask(members[1], "GET", "machines")[1] == urls), "/v2/machines names all members")


def quorum_reads(report: Report, cluster: Cluster) -> None:
    leader, _, behind = leader_first(cluster)
    ask(behind, "PUT", "keys/q?value=old")
    behind.relay.cut(True)
    ask(leader, "PUT", "keys/q?value=new")
    waiting = send(behind, "GET", "keys/q?quorum=true")
    local = ask(behind, "GET", "keys/q")
    report.check(local[1]["node"]["value"] == "old", "a member that is cut off answers a plain read from what it has", local)
    behind.relay.cut(False)
    found = receive(waiting)
    report.check(found[1].get("node", {}).get("value") == "new", "a quorum read waits for what was acknowledged", found)


def leaders_death(report: Report, cluster: Cluster) -> None:
    leader, one, other = leader_first(cluster)
    index = ask(one, "PUT", "keys/short?value=x&ttl=2")[1]["node"]["modifiedIndex"]
    watch = f"keys/short?wait=true&waitIndex={index + 1}"
    watchers = [send(member, "GET", watch) for member in (one, other)]
    leader.kill()
    events = [receive(watcher)[1] for watcher in watchers]
    report.check(events[0] == events[1] and events[0]["action"] == "expire", "the next leader expires a key, for all alike", events)
    written = ask(other, "PUT", "keys/next?value=y")[1]
    report.check(written["node"]["modifiedIndex"] == index + 2, "the index goes on without a gap", written)
    cluster.start(leader)
    cluster.wait()
    report.check(ask(leader, "GET", watch)[1] == events[0], "the member that was killed has the history")


def membership(report: Report, cluster: Cluster) -> None:
    leader, follower, _ = leader_first(cluster)
    new = plan_member(cluster.program, cluster.folder, "m4")
    first = [f"http://127.0.0.1:{free_port()}"]
    status, added = ask(follower, "POST", "members", {"peerURLs": first})
    report.check(status == 201 and added["peerURLs"] == first, "a follower adds a member", added)
    path = f"members/{added['id']}"
    for method, target, urls, wanted in [
        ("POST", "members", first, 409), ("POST", "members", ["x"], 400), ("POST", "members", 5, 400),
        ("PUT", path, [leader.peer_url], 409), ("PUT", "members/5", first, 404), ("DELETE", "members/zz", [], 404),
        ("PUT", path, [new.peer_url], 204),
    ]:
        found = ask(follower, method, target, {"peerURLs": urls})
        report.check(found[0] == wanted, f"{method} {target} with {urls} is {wanted}", found)
    cluster.wait()
    new.bootstrap(f"{cluster.founders},m4={new.peer_url}", "existing").start(*FLAGS)
    report.check(eventually(new.answers) and ask(new, "GET", "keys/next")[0] == 200, "it joins, and has the keys", new.log())
    codes = [ask(leader, "DELETE", path)[0] for _ in range(2)]
    report.check(codes == [204, 410] and new.wait() == 0, "it is removed for good, and stops", codes)
    codes = []
    for _ in range(3):
        status, added = ask(leader, "POST", "members", {"peerURLs": first})
        codes += [status, ask(leader, "DELETE", f"members/{added.get('id')}")[0]]
    report.check(codes == [201, 204] * 3, "a URL can be added again as soon as it is removed", codes)


def leaders_removal(report: Report, cluster: Cluster) -> None:
    leader, follower, _ = leader_first(cluster)
    found = ask(follower, "DELETE", f"members/{ask(leader, 'GET', 'stats/self')[1]['id']}")
    report.check(found[0] == 204 and leader.wait() == 0, "a follower that is asked to remove the leader says that it was done", found)
    cluster.members.remove(leader)
    cluster.wait()


def no_quorum(report: Report, cluster: Cluster) -> None:
    leader, *followers = leader_first(cluster)
    for follower in followers:
        follower.kill()
    found = ask(leader, "GET", "keys/q?quorum=true")
    report.check(found[0] == 500 and found[1]["errorCode"] == 300, "without a majority a quorum read fails", found)


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    cluster = Cluster(programs.server, folder, 3, relayed=True, more=FLAGS)
    for part in (pages, quorum_reads, leaders_death, membership, leaders_removal, no_quorum):
        part(report, cluster)


if __name__ == "__main__":
    main("the v2 API on three members", run, in_memory=True)
