"""What the server asks of the kernel, and what it does on an imitated older one. Tests/Guest boots real ones."""

import re
import subprocess
from pathlib import Path

import pytest
from harness.uring import NO_IO_URING, has_io_uring
from harness.waiting import wait_for
from storage.test_disk_reads import await_every_page_cached, evict

OLD_VERSION = ["setarch", "--uname-2.6"]
needs_io_uring = pytest.mark.skipif(not has_io_uring(), reason=NO_IO_URING)


@pytest.fixture(scope="session")
def refusing(tmp_path_factory):
    library = tmp_path_factory.mktemp("preload") / "refuse.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).parents[1] / "harness/refuse-uring.c", "-ldl"], check=True)
    return lambda name: {"LD_PRELOAD": str(library), "REFUSED": name}


def started(node, *flags, **options):
    node.start(*flags, **options).ready()
    wait_for("the end of the startup log", lambda: "serving client traffic" in node.output())
    return node


@pytest.fixture
def stopped_member(launcher):
    if subprocess.check_output(["stat", "-f", "-c", "%T", launcher.root], text=True).strip() == "tmpfs":
        pytest.skip("tmpfs has no disk")
    node = started(launcher.node())
    node.fill(8)
    assert node.stop() == 0
    evict(node.data)
    return node


@needs_io_uring
@pytest.mark.parametrize("kind, transport", [("auto", '"epoll (io_uring counts idle time as iowait'), ("io_uring", "io_uring")])
def test_only_auto_avoids_a_ring_that_causes_iowait(launcher, refusing, kind, transport):
    node = started(launcher.node(), f"--reactor={kind}", variables=refusing("no-iowait"))
    assert node.put(b"key")
    assert f"transport={transport}" in node.output()
    assert "io_uring is unavailable" not in node.output()


def test_idle_reactors_do_not_count_as_blocked_on_io(launcher):
    """The kernel counts for the whole machine, so the server has more reactors than other tests can have blocked threads."""
    started(launcher.node(), "--reactors=48")
    wait_for("few blocked threads", lambda: all(
        int(re.search(r"procs_blocked (\d+)", Path("/proc/stat").read_text())[1]) < 24 for _ in range(100)))


@pytest.mark.parametrize("method", [pytest.param("io_uring", marks=needs_io_uring), "pwritev2"])
def test_a_wal_write_that_would_block_is_repeated(launcher, refusing, method):
    node = started(launcher.node(), f"--wal-io={method}", variables=refusing("blocking"))
    keys = [b"%d" % number for number in range(20)]
    assert all(node.put(key, key) for key in keys), node.output()
    assert node.output().count("injected EAGAIN") >= len(keys)
    node.kill()
    node.start().ready()
    assert [node.read(key) for key in keys] == keys


@needs_io_uring
def test_the_wal_locks_no_buffers(launcher):
    node = started(launcher.node(), "--wal-io=io_uring", "--reactor=epoll")

    def registered():
        descriptions = subprocess.getoutput(f"cat /proc/{node.pid}/fdinfo/*")
        return re.findall(r"UserBufs:\s+(\d+)", descriptions)

    assert wait_for("the description of the ring", registered) == ["0"]


@pytest.mark.parametrize("setting, wrapper, requested", [("auto", OLD_VERSION, False), ("always", OLD_VERSION, True), ("never", [], False)])
def test_the_warming_follows_the_logged_choice(stopped_member, tmp_path, setting, wrapper, requested):
    wrapper = ["strace", "-D", "-ff", "--seccomp-bpf", "-o", str(tmp_path / "trace"), "-e", "trace=madvise,prctl", *wrapper]
    node = started(stopped_member, f"--huge-pages={setting}", "--experimental-scrub-rate=0", wrapper=wrapper)
    assert re.search(f"configured huge pages .*requested={str(requested).lower()}", node.output())
    await_every_page_cached(node)
    assert len(node.read_all().body["kvs"]) == 16
    warmers = [trace for trace in map(Path.read_text, tmp_path.glob("trace.*")) if 'PR_SET_NAME, "warm"' in trace]
    assert warmers and any("MADV_HUGEPAGE" in trace for trace in warmers) == requested
