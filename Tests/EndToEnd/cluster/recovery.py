"""How long a cluster is without a leader after the last one was killed: from SIGKILL until the next put is acknowledged, again and again. The
client stays with a member that lives, and is never told that a put's outcome is unknown."""

import argparse
import random
import statistics
import time

from harness import (
    OK, PUT, UNAVAILABLE, Client, Cluster, Failure, Node, Programs, Report, StatusError, eventually, fields, main, put_request)

STATUS = 16


def leader_of(cluster: Cluster) -> Node | None:
    """Whom all take for the leader. StatusResponse {1: header {2: member id}, 4: leader}."""
    told = {}
    for member in cluster.members:
        with Client(member.port) as client:
            answer = dict(fields(client.call(STATUS)))
        told[dict(fields(answer[1])).get(2)] = (member, answer.get(4))
    leaders = {leader for _, leader in told.values()}
    return told[leaders.pop()][0] if len(leaders) == 1 and leaders <= set(told) else None


def recover(cluster: Cluster, rng: random.Random) -> float:
    """Seconds until a put is acknowledged that was sent when the leader was gone, or an instant before."""
    leader = eventually(lambda: leader_of(cluster), 60)
    if leader is None:
        raise Failure("no leader within 60 s")
    other = rng.choice([member for member in cluster.members if member is not leader])
    with other.client() as client:
        client.put(b"before", b"1")
        client.send(PUT, put_request(b"during", b"1"))
        leader.kill()
        began = time.monotonic()
        _, _, _, status, answer = client.receive() or (0, 0, 0, UNAVAILABLE, b"the connection ended")
        if status != OK:
            raise StatusError(status, answer.decode())
        client.put(b"after", b"1")
        took = time.monotonic() - began
    cluster.start(leader)
    cluster.wait()
    return took


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    cluster = Cluster(programs.server, f"{folder}/cluster", options.members)
    times, failures = [], []
    for _ in range(options.kills):
        try:
            times.append(recover(cluster, rng))
        except StatusError as error:
            failures.append(str(error))
    report.check(not failures, f"{options.kills} leaders killed, and every put acknowledged", failures)
    said = f"median {statistics.median(times):.2f} s, longest {max(times):.2f} s" if times else ""
    # An election's time is drawn between one timeout and two, and votes may be split.
    report.check(times and report.in_time(statistics.median(times) <= 2.2 and max(times) <= 4.5), f"writes resume: {said}")
    report.check(cluster.stop() == [0] * options.members, "all stop when they are told to")


def arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--members", type=int, default=3, help="how many there are")
    parser.add_argument("--kills", type=int, default=10, help="how many leaders are killed")


main("how long a cluster is without a leader", run, arguments, in_memory=True)
