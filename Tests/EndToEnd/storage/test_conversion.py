"""Database files of earlier releases: the commands that read them as they are, their conversion, and its rejections."""

import contextlib
import os
import re
import shutil
import socket
import struct
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from harness.disks import resize, small_disk
from harness.node import run
from harness.procedures import assert_exits_with, database, restart_as, write_everywhere
from harness.released import RELEASED, extract, is_old
from harness.servers import environment
from harness.steps import CALLS
from harness.testbed import TIMEOUT, Node, Testbed
from harness.values import END, START, History, bytes_in_use, load, restart

# Between them: every version, three page sizes, long keys, wide groups, packed and dropped trees, killed writers, and linked rows.
STORED = [
    "0.2.0/engine.db", "0.2.0/single/member/db", "0.3.0/shared/data.ntdb", "0.4.0/pages-512/data.ntdb", "0.4.0/pages-65536/data.ntdb",
    "0.5.0/replica/member/db", "0.6.0/single/member/db", "0.6.0/duplicates/data.ntdb", "0.7.0/tables.db",
]
EMPTY_DUMP = "VERSION=3\nformat=print\ntype=btree\nHEADER=END\nDATA=END\n"
REMEDY = "needletail db compact OLD NEW"
RESCUE_BEGUN = "the database is unusable"
CONVERTING = "converting the database file"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


class Commands:
    """The `db` commands of one release. No temporary copy can be made, because its directory is missing."""

    def __init__(self, program: Path, folder: Path) -> None:
        self.program, self.folder = program, folder
        self.variables = environment() | {"TMPDIR": str(folder / "missing")}

    def run(self, *arguments, dump="", wrapper: Sequence[str] = ()) -> subprocess.CompletedProcess[str]:
        command = [*wrapper, self.program, "db", *arguments]
        return subprocess.run(command, input=dump, env=self.variables, capture_output=True, text=True, errors="replace", timeout=TIMEOUT)

    def __call__(self, *arguments, dump="") -> str:
        done = self.run(*arguments, dump=dump)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def convert(self, file: Path, wrapper: Sequence[str] = ()) -> subprocess.CompletedProcess[str]:
        """Opens the file for writing, and adds nothing."""
        return self.run("import", file, dump=EMPTY_DUMP, wrapper=wrapper)

    def contents(self, file: Path, *flags: str) -> tuple[bytes, bytes, bytes]:
        """The user words, the trees and the compressed entries of a backup, by docs/internals/format-snapshot.md."""
        self("backup", file, self.folder / "snapshot", *flags)
        snapshot, frames = (self.folder / "snapshot").read_bytes(), b""
        (at,) = struct.unpack_from("<I", snapshot, 12)
        words, trees = snapshot[56:120], snapshot[192:at - 4]
        while snapshot.startswith(b"NTFR", at):
            end = at + 32 + struct.unpack_from("<I", snapshot, at + 12)[0]
            frames, at = frames + snapshot[at + 32:end], end
        return words, trees, frames


@pytest.fixture
def db(tools: Path, tmp_path: Path) -> Commands:
    return Commands(tools / "needletail", tmp_path)


@pytest.fixture
def old_db(previous_release: Path, tmp_path: Path) -> Commands:
    return Commands(previous_release, tmp_path)


def dump_of(trees: int, entries: int) -> str:
    """Values of up to three pages."""
    rows = "".join(f" key-{number:04}\n {f'value-{number:04},' * (number % 11) ** 3}\n" for number in range(entries))
    return "".join(f"VERSION=3\nformat=print\ndatabase=tree-{tree}\ntype=btree\nHEADER=END\n{rows}DATA=END\n" for tree in range(trees))


@pytest.fixture
def old(old_db: Commands, tmp_path: Path) -> Path:
    """A file of the previous release, alone in its directory."""
    file = tmp_path / "old/data.ntdb"
    old_db("import", file, dump=f"{EMPTY_DUMP}{dump_of(trees=2, entries=60)}")
    return file


@contextlib.contextmanager
def unchanged(file: Path) -> Iterator[None]:
    def state():
        return file.stat().st_ino, hash(file.read_bytes()), sorted(os.listdir(file.parent))

    before = state()
    yield
    assert state() == before


def corrupt(file: Path, text: bytes) -> None:
    """Alters every copy of the text, because some may be in free pages."""
    stored = file.read_bytes()
    assert text in stored
    file.write_bytes(stored.replace(text, text.upper()))


# Commands


@pytest.mark.parametrize("name", STORED)
def test_commands_read_a_stored_file_as_it_is(db: Commands, old_db: Commands, tmp_path: Path, name: str) -> None:
    version, inner = name.split("/", 1)
    file, compacted, rolled_back = tmp_path / "stored/file", tmp_path / "compacted", tmp_path / "rolled-back"
    file.parent.mkdir()
    extract(RELEASED / version / "data/stored.tar.zst", inner, file)
    with unchanged(file):
        assert db("check", file) == old_db("check", file)
        db("compact", file, compacted)
        contents = db.contents(file)
        assert db.contents(file, "--skip-damaged") == contents
    assert not is_old(compacted) and "clean" in db("check", compacted)
    assert db.contents(compacted) == contents

    # The previous release judges the contents. The format of its snapshots depends on a file's past, so both files are new.
    old_db("restore", tmp_path / "snapshot", rolled_back)
    old_db("compact", file, tmp_path / "original")
    assert old_db.contents(rolled_back) == old_db.contents(tmp_path / "original")


def test_export_needs_no_copy(db: Commands, old_db: Commands, old: Path) -> None:
    with unchanged(old):
        for flags in ([], ["--tree", "tree-1", "--print"]):
            assert db("export", old, *flags) == old_db("export", old, *flags)
        done = db.run("export", old, "--tree", "absent")
    assert done.returncode == 1 and "absent" in done.stderr and not done.stdout


def test_export_of_packed_trees_reads_a_copy(db: Commands, old_db: Commands, old: Path, tmp_path: Path) -> None:
    old_db("import", old, dump=dump_of(trees=50, entries=2))
    with unchanged(old):
        done = db.run("export", old)
        assert done.returncode == 1 and "TMPDIR" in done.stderr and REMEDY in done.stderr
        (tmp_path / "missing").mkdir()
        assert db("export", old) == old_db("export", old)
    assert not os.listdir(tmp_path / "missing")


@pytest.mark.parametrize("command", [["stats"], ["dump-page", "0"]], ids=["stats", "dump-page"])
def test_pages_of_an_old_file_are_not_described(db: Commands, old: Path, command: list[str]) -> None:
    with unchanged(old):
        done = db.run(command[0], old, *command[1:])
    assert (done.returncode, done.stdout) == (1, "") and "old format" in done.stderr and REMEDY in done.stderr


def test_import_converts_through_a_link_and_keeps_the_mode(db: Commands, old: Path, tmp_path: Path) -> None:
    link, before = tmp_path / "link", db("export", old)
    link.symlink_to(old)
    old.chmod(0o640)
    assert db.convert(link).returncode == 0
    assert link.is_symlink() and not is_old(old) and old.stat().st_mode & 0o777 == 0o640
    assert db("export", old) == before


def test_import_does_not_convert_the_database_of_a_server(db: Commands, tmp_path: Path) -> None:
    extract(RELEASED / "data/stopped.tar.zst", "stopped", tmp_path / "data")
    with unchanged(tmp_path / "data/member/db"):
        assert "is a server's database" in db.convert(tmp_path / "data/member/db").stderr


def test_kill_at_each_step_loses_nothing(db: Commands, old: Path, tmp_path: Path) -> None:
    trace, original, before = tmp_path / "trace", old.read_bytes(), db("export", old)
    # Without -f, strace sees only the main thread, which converts, and whose calls it counts for `when`.
    strace = ["strace", "-qq", "-y", "-s0", "-o", str(trace), "-e", f"trace={CALLS},fchmod,fchown"]
    assert db.convert(old, strace).returncode == 0
    counts, steps = Counter(), []
    for call, arguments in re.findall(r"^(\w+)\((.*)", trace.read_text(), re.MULTILINE):
        counts[call] += 1
        if str(old.parent) in arguments:
            steps.append((call, counts[call]))
    outcomes = Counter()
    for call, ordinal in steps:
        old.write_bytes(original)
        assert db.convert(old, [*strace, "-e", f"inject={call}:signal=KILL:when={ordinal}"]).returncode != 0, (call, ordinal)
        outcomes[is_old(old)] += 1
        assert not is_old(old) or old.read_bytes() == original, (call, ordinal)
        assert db.convert(old).returncode == 0 and os.listdir(old.parent) == [old.name], (call, ordinal)
        assert db("export", old) == before, (call, ordinal)
    assert outcomes[True] >= 3 and outcomes[False] >= 1


# Rejections


def assert_rejected(db: Commands, file: Path, *words: str, wrapper: Sequence[str] = ()) -> None:
    with unchanged(file):
        done = db.convert(file, wrapper)
    assert done.returncode == 1 and all(word in done.stderr for word in words), done.stderr


def without(capability: str) -> list[str]:
    """A wrapper under which root is an ordinary user in this respect."""
    return ["setpriv", f"--bounding-set=-{capability}", f"--inh-caps=-{capability}"] if os.geteuid() == 0 else []


@contextlib.contextmanager
def exporting(program: Path, file: Path) -> Iterator[None]:
    """Keeps the file open for reading. Its dump must exceed a pipe's buffer."""
    with subprocess.Popen([program, "db", "export", file], stdout=subprocess.PIPE, env=environment()) as process:
        try:
            assert process.stdout.read(1)
            yield
        finally:
            process.kill()


@contextlib.contextmanager
def full_disk(folder: Path, source: Path) -> Iterator[Path]:
    """A copy of the directory, on a file system with a few free blocks."""
    with contextlib.ExitStack() as stack:
        try:
            disk = Path(stack.enter_context(small_disk("tmpfs", str(folder), 1024)))
        except PermissionError as reason:
            pytest.skip(f"a full tmpfs: cannot be mounted here: {reason}")
        shutil.copytree(source, disk / "data")
        resize(disk, shutil.disk_usage(disk).used + (16 << 10))
        yield disk / "data"


def test_older_process_prevents_the_conversion(db: Commands, old: Path, previous_release: Path) -> None:
    with exporting(previous_release, old):
        assert_rejected(db, old, "earlier release", "stop that process")


def test_compact_is_the_remedy_for_a_full_disk(db: Commands, old: Path, tmp_path: Path) -> None:
    with full_disk(tmp_path, old.parent) as folder:
        assert_rejected(db, folder / old.name, "No space left", REMEDY)
        db("compact", folder / old.name, tmp_path / "new")
    assert db("export", tmp_path / "new") == db("export", old)


def test_directory_that_cannot_be_written(db: Commands, old: Path) -> None:
    old.parent.chmod(0o500)
    assert_rejected(db, old, "Permission denied", REMEDY, wrapper=without("dac_override"))
    old.parent.chmod(0o700)


@needs_root
def test_owner_is_kept_or_prevents_the_conversion(db: Commands, old: Path) -> None:
    os.chown(old, 12345, 54321)
    assert_rejected(db, old, "owner", REMEDY, wrapper=without("chown"))
    assert db.convert(old).returncode == 0
    assert (old.stat().st_uid, old.stat().st_gid, is_old(old)) == (12345, 54321, False)


def test_file_that_is_a_mount_point(db: Commands, old: Path) -> None:
    wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-ec", 'mount --no-mtab --bind "$0" "$0"; exec "$@"', str(old)]
    if (attempt := run(*wrapper, "true")).returncode:
        pytest.skip(f"cannot create a mount namespace: {attempt.stderr.strip()}")
    assert_rejected(db, old, "mount point", REMEDY, wrapper=wrapper)


def test_corrupt_page_is_reported_and_can_be_skipped(db: Commands, old_db: Commands, old: Path, tmp_path: Path) -> None:
    # This value has pages of its own, in both trees.
    corrupt(old, b"value-0010")
    assert_rejected(db, old, "corrupt", "--skip-damaged")
    with unchanged(old):
        assert "2 problems" in db.run("check", old).stderr
        for command in ("backup", "compact"):
            assert db.run(command, old, tmp_path / "copy").returncode == 1 and not (tmp_path / "copy").exists()
        assert re.search(r"118 entries, \d+ bytes; 2 entries skipped", db("backup", old, tmp_path / "rest", "--skip-damaged"))
    db("restore", tmp_path / "rest", tmp_path / "restored")
    old_db("backup", old, tmp_path / "rest", "--skip-damaged")
    old_db("restore", tmp_path / "rest", tmp_path / "expected")
    assert db("export", tmp_path / "restored") == old_db("export", tmp_path / "expected")


# Servers


@pytest.fixture
def stopped(testbed: Testbed, previous_release: Path) -> Node:
    """A stopped member of a cluster of the previous release. Its next start is one of this release."""
    *_, node = nodes = testbed.bootstrap(3, previous_release)
    write_everywhere(nodes, b"key", b"intact," * 20_000)
    assert node.stop() == 0
    node.program = testbed.program
    return node


def test_start_reports_the_conversion_and_makes_no_other_copy(server: Node, tmp_path: Path) -> None:
    extract(RELEASED / "data/stopped.tar.zst", "stopped", server.data)
    server.variables["TMPDIR"] = str(tmp_path / "missing")
    with unchanged(database(server)):
        done = run("env", f"TMPDIR={tmp_path / 'missing'}", server.program, "wal", "check", server.data)
    assert done.returncode == 0, done.stderr
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("")
        systemd.settimeout(TIMEOUT)
        server.start(variables={"NOTIFY_SOCKET": "@" + systemd.getsockname()[1:].decode()}).ready()
        assert systemd.recv(100).startswith(b"EXTEND_TIMEOUT_USEC=")
    assert CONVERTING in server.output() and not is_old(database(server))
    restart(server)
    assert CONVERTING not in server.output()


def test_member_with_a_corrupt_old_file_is_rescued(stopped: Node) -> None:
    corrupt(database(stopped), b"intact,")
    damaged = database(stopped).read_bytes()
    assert stopped.start().read(b"key") == b"intact," * 20_000
    assert RESCUE_BEGUN in stopped.output()
    assert database(stopped).with_name("db.damaged").read_bytes() == damaged


def test_rejected_conversion_starts_no_rescue(stopped: Node, previous_release: Path, tmp_path: Path) -> None:
    with exporting(previous_release, database(stopped)), unchanged(database(stopped)):
        assert_exits_with(stopped.start(), "stop that process")
    with full_disk(tmp_path, stopped.data) as folder, unchanged(folder / "member/db"):
        assert_exits_with(stopped.start(f"--data-dir={folder}"), REMEDY)
    assert stopped.start().read(b"key")
    assert RESCUE_BEGUN not in stopped.log()


@pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])
def test_previous_release_rejects_a_new_file(testbed: Testbed, old_db: Commands, previous_release: Path, is_killed: bool) -> None:
    *_, node = nodes = testbed.bootstrap(3, previous_release)
    write_everywhere(nodes, b"key")
    restart_as(testbed.program, node)
    node.kill() if is_killed else node.stop()
    with unchanged(database(node)):
        assert_exits_with(node.start(program=str(previous_release)), "format version 4")
        assert "format version 4" in old_db.run("check", node.data).stderr
    assert node.start().read(b"key") == b"1"
    assert RESCUE_BEGUN not in node.log()


def test_linked_rows_that_move_into_their_leaves(server: Node, previous_release: Path) -> None:
    """The previous release stores these values in runs, and links their rows. Some now fit in a leaf."""
    history = History()
    server.start(program=str(previous_release)).ready()

    def rewrite(fill: bytes) -> None:
        history.pairs = {b"%b%d" % (START, size): fill * size for size in range(1400, 2200, 10)}
        load(server, history.pairs)
        history.record(server)

    for fill in (b"a", b"b", b"c"):
        rewrite(fill)
    before = history.check(server)
    restart(server)
    assert history.check(server) == before
    rewrite(b"d")
    server.retry("kv/deleterange", {"key": START, "range_end": END})
    history.pairs = {}
    history.record(server)
    history.check(server)

    # The rows of the compacted revision lose their links.
    history.states = dict(list(history.states.items())[2:])
    server.retry("kv/compaction", {"revision": min(history.states), "physical": True})
    restart(server)
    history.check(server)


@pytest.mark.parametrize("by", ["start", "compact"])
def test_conversion_takes_no_room_from_the_quota(
    server: Node, previous_release: Path, db: Commands, old_db: Commands, tmp_path: Path, by: str
) -> None:
    """Small entries in full pages grow the most. `db compact` after a rejected start leaves what a kill after the rename does."""
    server.start(program=str(previous_release)).ready()
    load(server, {b"%012x" % (number * 0x9E3779B97F4B % 2**48): b"" for number in range(10_000)})
    assert server.stop() == 0
    old_db("compact", server.data, tmp_path / "full")
    (tmp_path / "full").replace(database(server))
    before = bytes_in_use(server.start(program=str(previous_release)).ready())
    room = 16_000
    server.flags.append(f"--quota-backend-bytes={before + room}")

    def quota() -> int:
        return int(server.retry("maintenance/status").body["dbSizeQuota"])

    assert server.stop() == 0
    if by == "compact":
        with exporting(previous_release, database(server)):
            assert_exits_with(server.start(), "stop that process")
        db("compact", server.data, tmp_path / "converted", "--page-size=512")
        (tmp_path / "converted").replace(database(server))
    after = bytes_in_use(server.start().ready())
    assert by == "start" or after > before + room, "the store must outgrow its quota for this test"
    for _ in range(2):
        assert quota() == server.metric("etcd_server_quota_backend_bytes") == max(before, after) + room
        assert server.put(b"small") and "alarms" not in server.retry("maintenance/alarm").body
        server.kill()
        server.start().ready()
    assert "database space exceeded" in server.put(b"large", bytes(10 * room)).error

    # The allowance ends for good once the store has ample room.
    restart(server, f"--quota-backend-bytes={3 * after}")
    assert quota() == 3 * after
    restart(server)
    assert quota() == before + room
