"""The memory and the disk reads of large transactions in the C library.

Tests/Embedding/C cannot measure that memory, because its address sanitizer replaces the allocator.
"""

import json
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest
from harness.reading import MIB
from replica.test_local_reads import compile_c
from storage.test_disk_reads import cgroup as cgroup
from storage.test_disk_reads import evict, limit_memory, require_disk

MB = 1_000_000
DEFAULT_MEMORY = 200 * MIB
# Below the peak of a transaction of large values, which is about 15 MiB.
KEPT_MAX = 8 * MIB


class Usage(NamedTuple):
    """The bytes of one transaction. `peak` and `kept` are the growth of RssAnon since the file was opened."""

    peak: int
    kept: int
    read: int


class Writer(NamedTuple):
    program: Path
    file: Path

    def run(self, *steps: str, total: int = 250 * MB, value: int = 500, streams: int = 0, group: Path | None = None) -> list[Usage]:
        """Runs the steps of large-writes.c in one process."""
        wrapper = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', group / "cgroup.procs"] if group else []
        output = subprocess.check_output([*map(str, [*wrapper, self.program, self.file, total // value, value, streams]), *steps])
        usages = [Usage(**json.loads(line)) for line in output.splitlines()]
        print(*zip(steps, usages), sep="\n")
        return usages


# The module's scope also keeps the tests on one worker, so that they do not write all at once.
@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("program") / "large-writes"
    compile_c(Path(__file__).with_name("large-writes.c"), path)
    return path


@pytest.fixture
def writer(program: Path, tmp_path: Path) -> Writer:
    return Writer(program, tmp_path / "db")


# Writing this much would delay the syncs of other tests' servers.
@pytest.mark.alone
def test_transaction_of_2_gb_finishes_in_256_mib(writer: Writer, cgroup: Path) -> None:
    require_disk(writer.file.parent)
    limit_memory(cgroup, 256 * MIB)
    # With scattered keys, most puts would wait for the disk.
    writer.run("put", "verify", total=2000 * MB, value=1000, streams=4, group=cgroup)


@pytest.mark.parametrize("steps", [("put", "verify"), ("abort",)], ids=["commit", "abort"])
def test_scattered_transaction_uses_its_memory_and_returns_it(writer: Writer, steps: tuple[str, ...]) -> None:
    usage = writer.run(*steps)[0]
    assert DEFAULT_MEMORY // 2 < usage.peak < DEFAULT_MEMORY
    assert usage.kept < KEPT_MAX


@pytest.mark.parametrize("value", [5000, MB])
@pytest.mark.parametrize("steps", [("put", "verify"), ("abort",)], ids=["commit", "abort"])
def test_large_values_stay_within_the_memory_and_return_it(writer: Writer, steps: tuple[str, ...], value: int) -> None:
    """The peak has no lower bound: no edit changes such a value in place, so it is written early."""
    usage = writer.run(*steps, value=value)[0]
    assert usage.peak < DEFAULT_MEMORY
    assert usage.kept < KEPT_MAX


def test_less_memory_lowers_the_peak_of_one_transaction(writer: Writer) -> None:
    lowered, following, _ = writer.run(f"put:{16 * MIB}", "put", "verify", total=60 * MB)
    assert lowered.peak < 16 * MIB
    assert following.peak > 48 * MIB


def test_large_values_stay_within_lowered_memory(writer: Writer) -> None:
    [usage] = writer.run(f"abort:{16 * MIB}", total=100 * MB, value=MB)
    assert usage.peak < 16 * MIB


def test_more_memory_raises_the_peak_of_one_transaction(writer: Writer) -> None:
    raised, following = writer.run(f"abort:{300 * MIB}", "abort")
    assert following.peak < DEFAULT_MEMORY < raised.peak < 300 * MIB


def test_memory_of_zero_restores_the_default(writer: Writer) -> None:
    [usage] = writer.run(f"abort:{16 * MIB}:0", total=60 * MB)
    assert usage.peak > 48 * MIB


@pytest.mark.parametrize("step", ["delete", "sweep", "put", "clear"])
def test_large_values_are_freed_without_being_read(writer: Writer, step: str) -> None:
    require_disk(writer.file.parent)
    total = 200 * MB
    writer.run("put", total=total, value=MB)
    evict(writer.file.parent)
    [usage] = writer.run(step, total=total, value=MB)
    # No read at all would mean that the cache was not cold.
    assert 0 < usage.read < total // 10


@pytest.mark.parametrize("value", [500, 5000])
def test_file_contains_no_uninitialized_memory(writer: Writer, value: int, monkeypatch: pytest.MonkeyPatch) -> None:
    # glibc then fills freed memory with this byte, and new allocations with its complement.
    monkeypatch.setenv("MALLOC_PERTURB_", str(0x5A))
    writer.run("put", "delete", "put", total=5 * MB, value=value)
    contents = writer.file.read_bytes()
    assert (contents.find(b"\x5a" * 8), contents.find(b"\xa5" * 8)) == (-1, -1)
