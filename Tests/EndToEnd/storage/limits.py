"""What the system refuses: descriptors, and operations of io_uring that a kernel does not have.

Clients that take all connections there are end neither the server nor its log, and cost no processor time; the server's pages are
still to be had. A kernel that makes a ring and then refuses its use is found out at the start."""

import contextlib
import glob
import os
import resource
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.request

from harness import PREFACE, Client, Failure, StatusError, eventually, main, start_server
from harness.servers import LONG_REQUEST_TIMEOUT
from harness.uring import NO_IO_URING, has_io_uring

LIMIT = 200


def limited(count):
    """Descriptors, for good: a server raises the limit as far as it may."""
    return lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (count, count))


def small_files(mib):
    """The largest file there may be, until the limit is raised."""
    hard = resource.getrlimit(resource.RLIMIT_FSIZE)[1]
    return lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (mib << 20, hard))


def runnable_seconds(pid):
    """Time on a CPU or waiting for one, so that a thread that spins is also noticed on a busy machine."""
    total = 0
    for path in glob.glob(f"/proc/{pid}/task/*/schedstat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(path) as file:
            total += sum(map(int, file.read().split()[:2]))
    return total / 1e9


def is_idle(server):
    before = runnable_seconds(server.pid)
    time.sleep(1)
    return runnable_seconds(server.pid) - before < 0.25


def page(port, path):
    """Empty where it is refused."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=30) as answer:
            return answer.read().decode()
    except OSError:
        return ""


def connections(port):
    return float((page(port, "/metrics").partition("\nneedletail_connections ")[2].split() or ["0"])[0])


def says(report, server, name, *words):
    report.check(eventually(lambda: all(word in server.log() for word in words)), name, server.log())


def crowd(port, count):
    """Idle connections; how each fared is for the server to say."""
    sockets = []
    for _ in range(count):
        one = socket.create_connection(("127.0.0.1", port), timeout=30)
        sockets.append(one)
        try:
            one.sendall(PREFACE)
        except OSError:
            pass  # refused already
    return sockets


def write_segments(client, mib):
    """Past the end of the log's segment, which takes new descriptors."""
    for number in range(mib):
        client.put(b"large-%d" % (number % 4), bytes(1 << 20))


def run_crowded(report, programs, folder, kind):
    name = f"{kind}: "
    server = start_server(programs.server, os.path.join(folder, f"crowd-{kind}"), more=["--reactor", kind, *LONG_REQUEST_TIMEOUT],
                    preexec_fn=limited(LIMIT))
    says(report, server, name + "says its limit", "connections-max=", f"transport={kind}")
    client = server.client()
    sockets = crowd(server.port, 2 * LIMIT)
    # The crowd's last ones are being told that there are too many.
    served = eventually(lambda: (count := connections(server.port)) > LIMIT / 2 and count)
    report.check(LIMIT / 2 < served < LIMIT, name + f"{len(sockets)} connections under a limit of {LIMIT} files", served)
    report.check("true" in eventually(lambda: page(server.port, "/health")), name + "its pages are served beside them")
    report.check(eventually(lambda: is_idle(server)), name + "waits without using the processor")
    write_segments(client, 150)
    report.check(server.alive() and client.get(b"large-1") == bytes(1 << 20), name + "the log goes on", server.log())
    for one in sockets:
        one.close()
    with_room = eventually(lambda: answers(server.port))
    report.check(with_room, name + "serves others when they have gone", server.log())
    client.close()
    report.check(server.stop() == 0, name + "stops in order", server.log())


def answers(port):
    try:
        with Client(port, timeout=10) as client:
            client.put(b"key", b"value")
        return True
    except (Failure, StatusError, OSError):
        return False


def run_without_descriptors(report, programs, folder, kind):
    """The limit is lowered beneath what the server has open: nothing can be opened at all."""
    name = f"{kind}, no descriptor left: "
    server = start_server(programs.server, os.path.join(folder, f"none-{kind}"), more=["--reactor", kind])
    client = server.client()
    client.put(b"before", b"1")
    # One reactor may respond while another still opens its descriptors.
    says(report, server, name + "has started", "ready to serve client requests")
    old = resource.prlimit(server.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (10, old[1]))
    waiting = [socket.create_connection(("127.0.0.1", server.port), timeout=30) for _ in range(10)]
    says(report, server, name + "says so", "failed to accept connections")
    report.check(eventually(lambda: is_idle(server)), name + "waits without using the processor")
    report.check(client.get(b"before") == b"1", name + "serves those who are there")
    resource.prlimit(server.pid, resource.RLIMIT_NOFILE, old)
    report.check(eventually(lambda: answers(server.port)), name + "accepts again when there are some", server.log())
    for one in waiting:
        one.close()
    client.close()
    report.check(server.stop() == 0, name + "stops in order", server.log())


def run_too_few(report, programs, folder):
    server = start_server(programs.server, os.path.join(folder, "few"), wait=False, preexec_fn=limited(30))
    report.check(server.wait() == 1 and "limit of 30 open files is too low" in server.log(), "30 files: refuses to start", server.log())


def run_small_files(report, programs, folder):
    """The limit of a file's size is like a full disk. It is raised later."""
    server = start_server(programs.server, os.path.join(folder, "tiny"), wait=False, preexec_fn=small_files(1))
    report.check(server.wait() == 1 and "no space left" in server.log(), "files of 1 MiB: refuses to start", server.log())
    server = start_server(programs.server, os.path.join(folder, "small"), preexec_fn=small_files(80))
    kept = {}
    error = None
    with server.client(timeout=5) as client:
        while error is None and len(kept) < 200:
            key = b"%d" % len(kept)
            try:
                client.put(key, key * 300_000)
                kept[key] = key * 300_000
            except (StatusError, OSError) as refusal:
                error = refusal
    report.check(error and server.alive(), "files of 80 MiB: writes that need more wait or are refused", f"{error!r}\n{server.log()}")
    with server.client() as client:
        report.check(all(client.get(key) == value for key, value in kept.items()), "files of 80 MiB: reads go on", server.log())
    hard = resource.prlimit(server.pid, resource.RLIMIT_FSIZE)[1]
    resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (hard, hard))
    report.check(eventually(lambda: answers(server.port)), "larger files allowed: writes go on", server.log())
    report.check(server.stop() == 0, "larger files allowed: stops in order", server.log())


def run_refused(report, programs, folder):
    """The operations that are tried before io_uring is chosen."""
    if not has_io_uring():
        return report.skip("operations of io_uring that are refused", NO_IO_URING)
    compiler = shutil.which("cc") or shutil.which("clang")
    if compiler is None:
        return report.skip("operations of io_uring that are refused", "there is no C compiler")
    library = os.path.join(folder, "refuse.so")
    source = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../harness/refuse-uring.c")
    subprocess.run([compiler, "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True, timeout=60)
    for refused, words in [
        ("receive", ['transport="epoll', "multishot receive by io_uring: Invalid argument"]),
        ("poll", ['transport="epoll', "multishot poll by io_uring: Invalid argument"]),
        ("write", ["pwritev2", "io_uring refused"]),
    ]:
        variables = {"LD_PRELOAD": library, "REFUSED": refused}
        server = start_server(programs.server, os.path.join(folder, f"refuse-{refused}"), variables=variables)
        says(report, server, f"{refused} refused: says what serves instead", *words)
        report.check(answers(server.port), f"{refused} refused: serves", server.log())
        report.check(server.stop() == 0, f"{refused} refused: stops in order", server.log())


def run(report, programs, folder, options, rng):
    for kind in ("io_uring", "epoll"):
        if kind == "io_uring" and not has_io_uring():
            report.skip("descriptor limits with io_uring", NO_IO_URING)
            continue
        run_crowded(report, programs, folder, kind)
        run_without_descriptors(report, programs, folder, kind)
    run_too_few(report, programs, folder)
    run_small_files(report, programs, folder)
    # On tmpfs, the WAL does not try io_uring.
    with tempfile.TemporaryDirectory(prefix="needletail-test-", dir="/var/tmp") as on_disk:
        run_refused(report, programs, on_disk)


if __name__ == "__main__":
    main("what the system refuses", run)
