"""First starts killed at every step, which must start again, and data directories that lost a file, which must not."""

import argparse
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from random import Random

from harness import Failure, Node, Programs, Report, eventually, main, start_server
from harness.stores import READY, plan_server

RELEASED = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "Released", "data")
# What changes files. Between two of these a killed process leaves the same.
STEPS = "mkdir,symlink,rename,fallocate,ftruncate,write,pwrite64,pwritev,pwritev2,io_uring_enter,fsync,fdatasync"


def traced(programs: Programs, directory: str, trace: str, *strace: str) -> Node:
    node = plan_server(programs.server, directory)
    node.options = {"start_new_session": True}
    return node.start(wrapper=["strace", "-f", "-qq", "-o", trace, "-e", f"trace={STEPS}", *strace])


def end(node: Node) -> None:
    if node.alive():
        os.killpg(node.pid, signal.SIGKILL)
    node.wait()


def is_complete(steps: list[str]) -> bool:
    marks = [at for at, step in enumerate(steps) if "identity.tmp" in step]
    return len(marks) >= 2 and len(steps) > marks[1] + 1


def steps_of_a_first_start(programs: Programs, folder: str) -> list[tuple[str, int]] | None:
    """The first thread's steps from the first directory that is made to the mark that all is complete; None where nothing can
    be traced. A step is a system call and its ordinal, because strace counts each system call separately."""
    trace = f"{folder}/trace"
    node = traced(programs, f"{folder}/traced", trace)
    steps: list[str] = []
    deadline = time.monotonic() + 120
    while node.alive() and time.monotonic() < deadline and not is_complete(steps):
        time.sleep(0.02)
        if not os.path.exists(trace):
            continue
        with open(trace, errors="replace") as lines:
            calls = [line.split(maxsplit=1) for line in lines if line.endswith("\n")]
        steps = [call for thread, call in calls if thread == calls[0][0] and "resumed>" not in call]
    end(node)
    if not steps:
        return None
    begins = next(at for at, step in enumerate(steps) if step.startswith("mkdir"))
    marks = [at for at, step in enumerate(steps) if "identity.tmp" in step]
    # The directory is synced behind the mark.
    names = [step.partition("(")[0] for step in steps[: marks[1] + 2]]
    return [(name, names[: at + 1].count(name)) for at, name in enumerate(names) if at >= begins and name in STEPS.split(",")]


def killed_first_starts(report: Report, programs: Programs, folder: str, stride: int) -> None:
    steps = steps_of_a_first_start(programs, folder) if shutil.which("strace") else None
    if steps is None:
        report.skip("first starts killed at every step", "strace is not there, or may not trace")
        return
    steps = steps[::stride]
    faults, kills = [], 0
    for call, ordinal in steps:
        step = f"{call}-{ordinal}"
        directory = f"{folder}/killed-{step}"
        node = traced(programs, directory, "/dev/null", "-e", f"inject={call}:signal=KILL:when={ordinal}")
        # The number of writes that wake other threads varies, so a start may lack this step.
        if not eventually(lambda node=node: not node.alive() or READY in node.log(), 120):
            faults.append(f"step {step}: the start hangs")
        kills += not node.alive()
        end(node)
        try:
            server = start_server(programs.server, directory)
            with server.client() as client:
                if client.put(b"a", b"1") != 2:
                    faults.append(f"step {step}: not a new store")
            if server.stop() != 0:
                faults.append(f"step {step}: it does not stop")
        except Failure as failure:
            faults.append(f"step {step}: {failure}")
        shutil.rmtree(directory, ignore_errors=True)
    report.check(not faults and kills > len(steps) // 2, f"a first start begins again, killed at {kills} of {len(steps)} steps", "\n".join(faults))


def used(programs: Programs, directory: str, kill: bool = False) -> None:
    """A store with a key, started twice: stopped, or killed with the key in the log alone."""
    start_server(programs.server, directory).stop()
    server = start_server(programs.server, directory)
    with server.client() as client:
        client.put(b"a", b"1")
    server.kill() if kill else server.stop()


def remove(*names: str) -> Callable[[str], None]:
    def change(member: str) -> None:
        for name in names:
            path = f"{member}/{name}"
            shutil.rmtree(path) if os.path.isdir(path) else os.unlink(path)

    return change


def empty_tree(member: str) -> None:
    os.truncate(f"{member}/db", 0)


def empty_log(member: str) -> None:
    for name in os.listdir(f"{member}/wal"):
        os.unlink(f"{member}/wal/{name}")


LOSSES: list[tuple[str, Callable[[str], None], str]] = [
    ("the database file", remove("db"), "member/db is missing"),
    ("what the database file held", empty_tree, "member/db is missing"),
    ("the log", remove("wal"), "no write-ahead log"),
    ("the log's files", empty_log, "no write-ahead log"),
    ("database file and log", remove("db", "wal"), "member/db is missing"),
    ("the identity", remove("identity"), "member/identity: missing"),
    ("identity and database file", remove("identity", "db"), "member/identity: missing"),
]


def losses(report: Report, programs: Programs, name: str, directory: str, folder: str, chosen: slice) -> None:
    for what, lose, words in LOSSES[chosen]:
        copy = f"{folder}/copy"
        shutil.copytree(directory, copy)
        lose(f"{copy}/member")
        for attempt in ("at once", "again"):
            server = start_server(programs.server, copy, wait=False)
            code = server.wait()
            said = server.log()
            report.check(
                code == 1 and words in said and "restore" in said, f"{name} without {what} is refused {attempt}", f"{code}: {said}")
            server.kill()
        shutil.rmtree(copy)


def run(report: Report, programs: Programs, folder: str, options: argparse.Namespace, rng: Random) -> None:
    killed_first_starts(report, programs, folder, options.stride or (1 if options.all else 3))
    # By default, the current release and release 0.1.0 each meet every loss once.
    samples = iter([slice(None)] * 5 if options.all else [slice(0, None, 2), slice(1, None, 2), *(slice(n, None, 3) for n in range(3))])
    for name, kill in (("a stopped store", False), ("a killed store", True)):
        directory = f"{folder}/{name.split()[1]}"
        used(programs, directory, kill)
        losses(report, programs, name, directory, folder, next(samples))
        server = start_server(programs.server, directory)
        with server.client() as client:
            report.check(client.get(b"a") == b"1", f"{name} with all its files starts")
        server.stop()
    for name in ("stopped", "killed", "history"):
        released = f"{folder}/released"
        os.mkdir(released)
        subprocess.run(["tar", "--zstd", "-xf", f"{RELEASED}/{name}.tar.zst", "-C", released], check=True)
        losses(report, programs, f"release 0.1.0's `{name}`", f"{released}/{name}", folder, next(samples))
        shutil.rmtree(released)


def arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--stride", type=int, help="kill a first start at every so many steps (3, or 1 with --all)")
    parser.add_argument("--all", action="store_true", help="every step, and every loss in every data directory")


if __name__ == "__main__":
    main("files of a data directory that are missing", run, arguments, in_memory=True)
