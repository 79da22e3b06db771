"""Members whose data differs: one of three was restored from another file. It is refused at a start that compares, accused while they
run, and mended by another member's data. Members that have the same are left alone, also behind compactions."""

import argparse
import os
import random
import shutil
import subprocess

from harness import COMPACT, Cluster, Failure, Node, Programs, Report, StatusError, eventually, main, message, plan_member, start_server


def snapshots(programs: Programs, folder: str) -> list[str]:
    """Two of the same revision, with another value each."""
    files = []
    for value in (b"right", b"wrong"):
        server = start_server(programs.server, f"{folder}/{value.decode()}")
        with server.client() as client:
            client.put(b"a", b"1")
            client.put(b"a", value)
        files.append(f"{folder}/{value.decode()}.snapshot")
        done = programs.run_ctl(server.port, "snapshot", "save", files[-1])
        if done.returncode != 0:
            raise Failure(done.stderr.decode())
        server.stop()
    return files


def restore(programs: Programs, member: Node, founders: str, file: str) -> None:
    subprocess.run(
        [programs.ctl, "snapshot", "restore", file, "--data-dir", member.directory, "--name", member.name,
         "--initial-cluster", founders, "--initial-advertise-peer-urls", member.peer_url, "--bump-revision", "0"],
        check=True, capture_output=True, timeout=60)


def refusal(member: Node) -> str:
    try:
        with member.client() as client:
            client.put(b"b", b"1")
        return "taken"
    except (OSError, StatusError) as error:
        return str(error)


def different(report: Report, programs: Programs, folder: str) -> None:
    right, wrong = snapshots(programs, folder)
    os.mkdir(f"{folder}/cluster")
    members = [plan_member(programs.server, f"{folder}/cluster", f"m{number}") for number in (1, 2, 3)]
    founders = ",".join(f"{member.name}={member.peer_url}" for member in members)
    for member, file in zip(members, (right, right, wrong), strict=True):
        restore(programs, member, founders, file)
    check = ["--corrupt-check-time", "1s"]
    for member in members[:2]:
        member.bootstrap(founders).start(*check)
    report.check(all(eventually(member.answers, 30) for member in members[:2]), "two of three serve")
    # As if its data had diverged after the bootstrap. Otherwise the peer handshake would already reject it.
    shutil.copy(f"{members[0].directory}/member/origin", f"{members[2].directory}/member/origin")
    members[2].bootstrap(founders).start("--initial-corrupt-check")
    code = members[2].wait(30)
    report.check(
        code == 1 and "found data inconsistency with peers" in members[2].log(),
        "a member with other data does not start where it compares", members[2].log()[-1500:])
    members[2].bootstrap(founders).start(*check)
    accused = eventually(lambda: "CORRUPT" in refusal(members[0]).upper(), 30, 0.3)
    said = programs.run_ctl(members[0].port, "alarm", "list").stdout.decode()
    number = next(
        line.split(", ")[0] for line in programs.run_ctl(members[0].port, "member", "list").stdout.decode().splitlines()
        if ", m3, " in line)
    report.check(
        accused and said.count("CORRUPT") == 1 and str(int(number, 16)) in said,
        "while they run the one that differs is accused, and writes are refused", f"{said} {number}")
    members[2].stop()
    os.remove(f"{members[2].directory}/member/db")
    members[2].bootstrap(founders).start("--initial-corrupt-check")
    report.check(
        eventually(members[2].answers, 30) and "no corruption" in members[2].log(),
        "without its database it starts with that of another", members[2].log()[-1500:])
    programs.run_ctl(members[0].port, "alarm", "disarm")
    report.check(eventually(lambda: refusal(members[0]) == "taken", 60), "and writes go on")
    with members[2].client() as client:
        report.check(client.get(b"a") == b"right", "all have the right value")
    report.check([member.stop() for member in members] == [0, 0, 0], "all stop when they are told to")


def same(report: Report, programs: Programs, folder: str) -> None:
    more = ["--corrupt-check-time", "300ms", "--compact-hash-check-enabled", "--compact-hash-check-time", "300ms"]
    cluster = Cluster(programs.server, f"{folder}/same", 3, more=more)
    with cluster.members[0].client() as client:
        for number in range(2_000):
            client.put(b"/%d" % (number % 100), b"%d" % number)
            if number % 500 == 499:
                client.call(COMPACT, message(f1=number - 100))

    def said(text: str) -> bool:
        return any(text in member.log() for member in cluster.members)

    report.check(eventually(lambda: said("finished compaction hash check"), 60), "members are compared behind a compaction")
    report.check(eventually(lambda: said("finished peer corruption check"), 60), "and now and then")
    report.check(not said("inconsistency"), "nobody is accused of the same data")
    for member in cluster.members:
        member.kill()
    cluster.more = ["--initial-corrupt-check"]
    for member in cluster.members:
        cluster.start(member)
    cluster.wait()
    report.check(all("no corruption" in member.log() for member in cluster.members), "all start together, and compare")
    report.check(cluster.stop() == [0, 0, 0], "all stop when they are told to")


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: random.Random) -> None:
    # First: the members' logs have the same names, and are looked through.
    same(report, programs, folder)
    different(report, programs, folder)


main("members that are compared", run, in_memory=True)
