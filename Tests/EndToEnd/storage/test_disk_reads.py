"""Reads of data that is not in the page cache, and the warming of that cache after a start."""

import ctypes
import itertools
import mmap
import os
import random
import shutil
import statistics
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import NamedTuple

import pytest
from harness import RANGE, Failure, StatusError, eventually, message
from harness.launcher import Launcher, launching
from harness.node import Node
from harness.reading import GRPC, MIB, Connection, Model, Native, each_protocol, get, pages, random_values, start, successful
from harness.slowdisk import is_on_disk
from harness.testbed import TIMEOUT
from harness.users import Caller, enable_users
from harness.web import metric
from storage.test_waiting_reads import LARGE_VALUE, UNREAD_GETS, check_earlier_credential_applies, check_unread_responses_are_bounded

MEMORY = 96 * MIB
MAP_LOCKED = 0x2000
SYS_CACHESTAT = 451


class Store(NamedTuple):
    node: Node
    model: Model
    # An earlier revision that has all pairs.
    past: int

    def random_keys(self, count: int) -> Iterator[list[bytes]]:
        """Endless groups of keys. A key returns only after all others, which have evicted it from a cold store's cache."""
        keys = itertools.cycle(random.sample(list(self.model.pairs), len(self.model.pairs)))
        while True:
            yield list(itertools.islice(keys, count))


def limit_memory(cgroup: Path, limit: int) -> None:
    is_unified = (cgroup / "cgroup.controllers").exists()
    (cgroup / ("memory.max" if is_unified else "memory.limit_in_bytes")).write_text(str(limit))


@pytest.fixture
def cgroup() -> Iterator[Path]:
    is_unified = Path("/sys/fs/cgroup/cgroup.controllers").exists()
    group = Path("/sys/fs/cgroup" if is_unified else "/sys/fs/cgroup/memory") / f"needletail-test-{os.getpid()}"
    with ExitStack() as cleanup:
        try:
            group.mkdir()
            cleanup.callback(group.rmdir)
            limit_memory(group, MEMORY)
        except OSError as error:
            pytest.skip(f"cannot create a cgroup: {error}")
        yield group


def require_disk(directory: Path) -> None:
    if not is_on_disk(directory):
        pytest.skip("tmpfs has no disk")


def evict(directory: Path) -> None:
    for path in filter(Path.is_file, directory.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@pytest.fixture(scope="module")
def written_store(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    """More than MEMORY of data. The tests share it, so none may write."""
    root = tmp_path_factory.mktemp("disk")
    require_disk(root)
    with launching(programs, root) as launcher:
        node, model = start(launcher), Model()
        with Native(node) as writer:
            # Every tenth value is large enough to be sent by reference.
            sizes = [30_000 if number % 10 else 60_000 for number in range(MEMORY // 30_000)]
            model.put(writer, {b"pods/%05d" % number: random.randbytes(size) for number, size in enumerate(sizes)})
            past = writer.put(b"other", b"1")
            writer.put(b"other", b"2")
        assert node.stop() == 0
        yield Store(node, model, past)


@pytest.fixture
def evicted_store(written_store: Store) -> Iterator[Store]:
    """Its server is not running."""
    evict(written_store.node.data)
    yield written_store
    written_store.node.kill()


def start_limited(node: Node, cgroup: Path) -> None:
    wrapper = node.folder / "limited"
    wrapper.write_text(f"#!/bin/sh\necho $$ > '{cgroup}/cgroup.procs' && exec '{node.program}' \"$@\"\n")
    wrapper.chmod(0o755)
    # The stop timeout is longer than a test waits, so that it cannot hide a get that never ends.
    node.start("--reactors=1", "--stop-timeout=60000", program=str(wrapper)).ready()


# The cgroup comes first, so that it is removed after the server has been killed.
@pytest.fixture
def cold_store(cgroup: Path, evicted_store: Store) -> Store:
    """A server with one reactor, whose store is larger than its memory and not cached."""
    start_limited(evicted_store.node, cgroup)
    return evicted_store


@pytest.fixture
def own_store(cgroup: Path, written_store: Store, launcher: Launcher) -> Store:
    """A running copy of the store that a test may write to, and then pass to `restart_cold`."""
    node, model = launcher.node(), Model()
    shutil.copytree(written_store.node.data, node.data)
    node.settings = written_store.node.settings | {"data-dir": str(node.data), "bcrypt-cost": "4"} | {
        name: node.url for name in ("listen-client-urls", "advertise-client-urls")}
    model.pairs |= written_store.model.pairs
    return Store(node.start().ready(), model, written_store.past)


def restart_cold(node: Node, cgroup: Path) -> None:
    assert node.stop() == 0
    evict(node.data)
    start_limited(node, cgroup)


def bytes_read(node: Node) -> int:
    return int(dict(line.split(": ") for line in Path(f"/proc/{node.pid}/io").read_text().splitlines())["read_bytes"])


# Ranges


def test_cold_store_sorts_a_range_over_http(cold_store: Store) -> None:
    response = Caller(cold_store.node.port).do("kv/range", key=b"pods/005", range_end=b"pods/006", sort_target="MOD", limit=2, keys_only=True)
    assert (len(response["kvs"]), int(response["count"])) == (2, 100)


def test_cold_store_returns_exact_pages(cold_store: Store) -> None:
    node, model, past = cold_store
    with Native(node) as first, closing(GRPC(node)) as second:
        # A page is below 4 MiB, so only waiting for the disk makes it a stream.
        for revision in (0, past):
            for number, (request, rest) in enumerate(pages(b"pods/", sorted(model.pairs), 100, revision)):
                model.check((first, second)[number % 2].pipeline([request])[0], rest, 100)
    assert bytes_read(node) > MEMORY // 2


def test_concurrent_ranges_of_large_values_fit_in_the_memory(own_store: Store, cgroup: Path) -> None:
    node, model, _ = own_store
    values = random_values(b"large/", 60, MIB)
    with Native(node) as writer:
        model.put(writer, values)
    restart_cold(node, cgroup)
    ranges = [list(values)[number % 57 :][:3] for number in range(100)]
    with closing(GRPC(node)) as connection:
        for keys, response in zip(ranges, connection.pipeline([(RANGE, message(f1=keys[0], f2=keys[2])) for keys in ranges])):
            model.check(response, keys[:2])


# Gets that wait off their reactor


def disk_waits(node: Node) -> float:
    return metric(node.url, "needletail_disk_waits_total")


def check_concurrent_gets(store: Store, connections: list[Connection], groups: Iterator[list[bytes]]) -> None:
    """Every connection has one group of gets in flight at the same time."""
    submitted = [(connection, keys, connection.submit([*map(get, keys)])) for connection, keys in zip(connections, groups)]
    for connection, keys, streams in submitted:
        for key, outcome in zip(keys, connection.collect(streams)):
            store.model.check(successful(outcome), [key])


@each_protocol
@pytest.mark.parametrize("depth", [1, 40], ids=["lone", "pipelined"])
def test_cold_gets_wait_and_are_exact(cold_store: Store, connect: type[Connection], depth: int) -> None:
    node, groups = cold_store.node, cold_store.random_keys(depth)
    with closing(connect(node)) as first, closing(connect(node)) as second:

        def have_waited() -> bool:
            for _ in range(80 // depth):
                check_concurrent_gets(cold_store, [first, second], groups)
            return disk_waits(node) >= 300

        assert eventually(have_waited, TIMEOUT, pause=0)


def lock_in_cache(path: Path) -> mmap.mmap:
    """Reads the file into the cache. If the user may lock that much memory, no page is reclaimed until the mapping is closed."""
    with path.open("rb") as file:
        try:
            return mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | MAP_LOCKED, mmap.PROT_READ)
        except OSError:
            return mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | mmap.MAP_POPULATE, mmap.PROT_READ)


def test_cached_gets_do_not_wait(evicted_store: Store) -> None:
    node, groups = evicted_store.node, evicted_store.random_keys(2)
    with lock_in_cache(node.data / "member/db"), Native(node.start("--reactors=1").ready()) as first, closing(GRPC(node)) as second:
        for _ in range(400):
            check_concurrent_gets(evicted_store, [first, second], groups)
    assert disk_waits(node) == 0


@each_protocol
def test_connections_close_while_gets_wait(cold_store: Store, connect: type[Connection]) -> None:
    node, groups = cold_store.node, cold_store.random_keys(40)

    def sockets() -> int:
        return sum(path.is_socket() for path in Path(f"/proc/{node.pid}/fd").iterdir())

    with closing(connect(node)) as survivor:
        survivor.pipeline([get(b"other")])
        before = sockets()

        def have_waited() -> bool:
            for _ in range(3):
                with closing(connect(node)) as leaver:
                    # This key is cached, so its response shows that the server has read the gets behind it.
                    leaver.collect(leaver.submit([get(b"other"), *map(get, next(groups))])[:1])
            return disk_waits(node) >= 300

        assert eventually(have_waited, TIMEOUT, pause=0)
        cold_store.model.check_gets(survivor, next(groups))
        assert eventually(lambda: sockets() <= before)
    assert node.stop() == 0, node.output()


def test_sigterm_while_gets_wait(cold_store: Store) -> None:
    node = cold_store.node

    def load(connect: type[Connection]) -> None:
        with suppress(OSError, Failure, StatusError), closing(connect(node)) as connection:
            for keys in cold_store.random_keys(100):
                cold_store.model.check_gets(connection, keys)

    with ThreadPoolExecutor(4) as pool:
        loads = [pool.submit(load, connect) for connect in (Native, GRPC) * 2]
        try:
            assert eventually(lambda: disk_waits(node) >= 300, TIMEOUT)
            assert not any(future.done() for future in loads)
        finally:
            status = node.stop()
    assert status == 0, node.output()
    for future in loads:
        future.result()


def test_cold_get_keeps_its_credential(own_store: Store, cgroup: Path) -> None:
    node, model, _ = own_store
    enable_users(node.port)
    restart_cold(node, cgroup)
    root, alice = (Caller(node.port).log_in(name) for name in ("root", "alice"))
    groups = own_store.random_keys(20)
    with Native(node) as connection, Native(node, root.token) as other:

        def has_waited(first: Caller, second: Caller) -> bool:
            key, *others = next(groups)
            model.check_gets(other, others)
            before = disk_waits(node)
            check_earlier_credential_applies(connection, model, key, first, second, may_read=first is root)
            return disk_waits(node) > before

        for _ in range(5):
            assert eventually(lambda: has_waited(alice, root), TIMEOUT, pause=0)
            assert eventually(lambda: has_waited(root, alice), TIMEOUT, pause=0)


@pytest.mark.parametrize("must_wait", [False, pytest.param(True, marks=[pytest.mark.soak, pytest.mark.alone])])
def test_cold_gets_of_a_client_that_does_not_read(own_store: Store, cgroup: Path, must_wait: bool) -> None:
    """Gets wait only until their values are loaded, which on a busy machine can be before all of them have arrived."""
    node, model, _ = own_store
    groups, large, values = own_store.random_keys(20), Model(), random_values(b"large/", 50, LARGE_VALUE)
    with Native(node) as writer:
        large.put(writer, values)
    restart_cold(node, cgroup)
    # A server that buffers every response should fail the check instead of being killed.
    limit_memory(cgroup, 4 * MEMORY)
    with Native(node) as other:

        def has_waited() -> bool:
            before = disk_waits(node)
            model.check_gets(other, next(groups))
            return disk_waits(node) > before

        # Another attempt needs keys that are still cold.
        for at in range(0, len(values), 10):
            assert eventually(has_waited, TIMEOUT, pause=0)
            before = disk_waits(node)
            check_unread_responses_are_bounded(node, large, list(values)[at : at + 10], lambda: model.check_gets(other, next(groups)))
            # At most 100 of these were gets of the other connection.
            if disk_waits(node) - before >= UNREAD_GETS:
                return
    assert not must_wait, "too few of the large gets waited for the disk"


# Warming the page cache


def cached_pages(node: Node) -> list[bool]:
    """For each page of the database file, whether it is in the page cache."""
    with (node.data / "member/db").open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapping:
        flags = ctypes.create_string_buffer(-(-len(mapping) // mmap.PAGESIZE))
        assert ctypes.CDLL(None).mincore(ctypes.byref(ctypes.c_char.from_buffer(mapping)), ctypes.c_size_t(len(mapping)), flags) == 0
    return [bool(flag & 1) for flag in flags.raw]


def cached_share(node: Node) -> float:
    return statistics.mean(cached_pages(node))


def cached_or_reclaimed_pages(node: Node) -> int | None:
    """How many pages of the database file have been cached since `evict`. None before Linux 6.5."""
    whole_file, counts = (ctypes.c_uint64 * 2)(), (ctypes.c_uint64 * 5)()
    with (node.data / "member/db").open("rb") as file:
        if ctypes.CDLL(None).syscall(SYS_CACHESTAT, file.fileno(), whole_file, counts, 0) != 0:
            return None
    cached, _, _, reclaimed, _ = counts
    return cached + reclaimed


def await_every_page_cached(node: Node) -> None:
    """Each page must be cached at some time. A kernel with proactive reclaim can evict a page before any poll has seen it."""
    count = len(cached_pages(node))
    unseen = set(range(count))

    def has_seen_all() -> bool:
        unseen.difference_update(itertools.compress(itertools.count(), cached_pages(node)))
        return not unseen or cached_or_reclaimed_pages(node) == count

    assert eventually(has_seen_all, TIMEOUT), f"{len(unseen)} pages were never cached, from page {min(unseen)}"


def is_warming(node: Node) -> bool:
    for name in Path(f"/proc/{node.pid}/task").glob("*/comm"):
        # A thread can end in between.
        with suppress(OSError):
            if "warm" in name.read_text():
                return True
    return False


def test_start_warms_the_cache(evicted_store: Store) -> None:
    assert cached_share(evicted_store.node) < 0.5
    # The scrub reads the file too.
    node = evicted_store.node.start("--experimental-scrub-rate=0").ready()
    await_every_page_cached(node)


def test_warming_before_linux_5_14(evicted_store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """Those kernels reject MADV_POPULATE_READ. How much of a read-ahead advice they follow depends on the disk; here, nothing."""
    monkeypatch.setattr(evicted_store.node, "wrapper", [
        "strace", "-D", "-f", "--seccomp-bpf", "-o", os.devnull, "-e", "trace=madvise,fadvise64",
        "-e", "inject=madvise:error=EINVAL", "-e", "inject=fadvise64:retval=0"])
    node = evicted_store.node.start("--experimental-scrub-rate=0").ready()
    await_every_page_cached(node)


def test_warming_can_be_disabled(evicted_store: Store) -> None:
    node = evicted_store.node.start("--experimental-scrub-rate=0", "--experimental-warm-cache=false").ready()
    # If the flag were ignored, the thread would have read the whole file by its end.
    assert eventually(lambda: not is_warming(node))
    assert cached_share(node) < 0.5
    assert (cached_or_reclaimed_pages(node) or 0) < len(cached_pages(node)) / 2
