"""The server under seccomp filters. Tests/Guest runs it under systemd itself, and python/tests covers embedding programs."""

import ctypes
import re
import subprocess
from pathlib import Path

import pytest
from harness import seccomp
from harness.servers import ROOT
from storage.test_disk_reads import disk_waits, evict, require_disk
from storage.test_kernels import started

NOTICE = r"running without optional system calls.* calls=\"?([\w,]+)"


def calls_of(group):
    """The names in one of systemd's groups."""
    lines = subprocess.check_output(["systemd-analyze", "syscall-filter", "--no-pager", group], text=True).splitlines()[1:]
    names = [line.strip() for line in lines if line.strip()[:1] not in ("", "#")]
    return {call for name in names for call in (calls_of(name) if name.startswith("@") else [name])}


def number_of(name):
    """Negative if this architecture has no such call."""
    return ctypes.CDLL("libseccomp.so.2").seccomp_syscall_resolve_name(name.encode())


def serve_and_restart_cold(node, *flags):
    started(node, *flags).fill(4)
    assert node.stop() == 0
    evict(node.data)
    assert len(started(node, *flags).read_all().body["kvs"]) == 8
    assert all(node.write(b"key", b"%d" % number) for number in range(20))


@pytest.mark.smoke
def test_the_server_survives_a_killing_filter_and_logs_what_it_lacks(launcher):
    node = launcher.node()
    node.wrapper = seccomp.wrapper("kill-process")
    serve_and_restart_cold(node)
    assert set(re.findall(NOTICE, node.output())) == {"mincore,cachestat"}


def test_a_filter_that_allows_everything_costs_no_call(launcher):
    node = started(launcher.node(), wrapper=seccomp.wrapper("allow", []))
    assert re.findall(NOTICE, node.output()) == ([] if seccomp.has_cachestat() else ["cachestat"])


def test_without_mincore_a_reactor_still_leaves_the_waiting_to_disk_threads(launcher):
    require_disk(launcher.root)
    node = started(launcher.node())
    node.fill(16)
    assert node.stop() == 0
    evict(node.data)
    started(node, "--experimental-scrub-rate=0", "--experimental-warm-cache=false", wrapper=seccomp.wrapper("kill-process"))
    assert len(node.read_all().body["kvs"]) == 32
    assert disk_waits(node) > 0


@pytest.mark.parametrize("flags", [[], ["--reactor=epoll", "--wal-io=pwritev2"]], ids=["default", "without-io-uring"])
def test_the_server_and_its_tools_need_no_more_than_systemds_group(launcher, flags):
    node = launcher.node()
    node.wrapper = seccomp.wrapper("allow", [number for number in map(number_of, calls_of("@system-service")) if number >= 0], "kill-process")
    serve_and_restart_cold(node, *flags)

    def run(program, *arguments):
        subprocess.run([*node.wrapper, launcher.programs / program, *arguments], cwd=launcher.directory, check=True)

    for command in ("snapshot save snapshot", "defrag", "snapshot restore snapshot --data-dir=restored"):
        run("needletailctl", f"--endpoints={node.url}", "--dial-timeout=60s", "--command-timeout=60s", *command.split())
    assert node.stop() == 0
    run("needletail", "db", "check", node.data / "member/db")


def test_only_the_optional_calls_lie_outside_systemds_group(programs):
    """glibc names most of its wrappers after their calls. Add a new call to sandbox.c, and then here."""
    symbols = subprocess.check_output(["nm", "-D", "--undefined-only", programs / "needletail", programs / "needletailctl"], text=True)
    # The function `syslog` is unrelated to the call.
    imported = {name for name in re.findall(r" U (\w+)", symbols) if number_of(name) >= 0} - {"syslog"}
    sources = [path for folder in ("Sources", "python/extension") for path in Path(ROOT, folder).rglob("*.[ch]")]
    named = {name.lower() for path in sources for name in re.findall(r"(?:SYS|__NR)_(\w+)", path.read_text())}
    assert (imported | named) - calls_of("@system-service") <= {"mincore", "cachestat"}
