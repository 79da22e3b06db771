"""Full disks: small file systems of their own, in memory, ext4, XFS and btrfs on loop devices, that are filled by the server itself
and by somebody else.

Whatever happens then, the server goes on: reads are answered, writes are refused and told why, nothing that was acknowledged is lost,
also when it is killed and started again on the full disk, and with room it takes writes by itself. Needs root for mounting; what cannot
be mounted is skipped."""

import contextlib
import os
import re
import time

from harness import RESOURCE_EXHAUSTED, Failure, Process, StatusError, main, start_server
from harness.disks import run_tool, small_disk, take_space

SIZE_MIB = 420
BALLAST_MIB = 150


def put_until_refused(server, acknowledged, puts):
    """The error that ended the puts, or None."""
    try:
        with server.client() as client:
            for key, value in puts:
                client.put(key, value)
                acknowledged[key] = value
    except (StatusError, OSError) as failure:
        return failure
    return None


def lost(server, acknowledged):
    with server.client() as client:
        return [key for key, value in acknowledged.items() if not is_it(client.get(key), value)]


def goes_on(report, name, programs, server, directory, acknowledged, error):
    """On the full disk: reads at once, and after a kill and a start. A put may find room that a checkpoint gave back, or is
    refused."""
    code = server.wait(1)
    said = server.log()
    report.check(
        code is None and re.search("no space left", f"{said} {error}", re.I),
        f"{name}: the server stays up and says what it lacks", f"exit {code}, the client saw {error!r}\n{said[-2000:]}")
    if code is None:
        gone = lost(server, acknowledged)
        report.check(not gone, f"{name}: reads go on", gone[:5])
        server.kill()
    server = start_server(programs.server, directory, wait=False)
    # Its health may say at once that there is no space.
    with contextlib.suppress(StatusError):
        server.ready()
    gone = lost(server, acknowledged)
    report.check(not gone, f"{name}: killed, it starts on the full disk with all {len(acknowledged)} acknowledged puts", gone[:5])
    with server.client() as client:
        answer = None
        try:
            client.put(b"on the full disk", b"1")
        except StatusError as refusal:
            answer = refusal
        report.check(answer is None or answer.code == RESOURCE_EXHAUSTED, f"{name}: a put is taken or refused", answer)
    return server


def with_room_again(report, name, programs, server, directory, acknowledged):
    """Puts go on by themselves, and all is there after another kill. A put whose answer was an error may be there or not."""
    with server.client() as client:
        # It tries the disk again now and then, and refuses puts until it has seen the room.
        deadline = time.monotonic() + 60
        while True:
            try:
                client.put(b"after", b"1")
                break
            except StatusError as refusal:
                if refusal.code != RESOURCE_EXHAUSTED or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        report.check(client.get(b"after") == b"1", f"{name}: with room it takes puts again, without a restart")
    server.kill()
    clean, said = programs.check(directory)
    report.check(clean, f"{name}: db check is clean", said)
    server = start_server(programs.server, directory)
    gone = lost(server, acknowledged)
    report.check(not gone, f"{name}: it starts, and all {len(acknowledged)} acknowledged puts are there", gone[:5])
    with server.client() as client:
        client.put(b"again", b"1")
        report.check(client.get(b"again") == b"1", f"{name}: a restarted server takes puts")
    report.check(server.stop() == 0, f"{name}: and stops in peace")


def is_it(found, value):
    """The value that was acknowledged last, or that of the one put behind it that was never answered: values of one key begin
    with numbers that go up by one round."""
    if found == value or found is None:
        return found == value
    return int(found[:6]) == int(value[:6]) + OVERWRITTEN


OVERWRITTEN = 400


def filled_by_server(report, kind, programs, folder, rng):
    """New keys until there is no room: the log or the tree's file cannot grow."""
    name = f"{kind} filled by the server"
    with small_disk(kind, folder, SIZE_MIB) as disk:
        take_space(os.path.join(disk, "ballast"), BALLAST_MIB << 20)
        directory = os.path.join(disk, "data")
        server = start_server(programs.server, directory)
        acknowledged, filling = {}, rng.randbytes(100_000)
        puts = ((b"/fill/%06d" % i, b"%06d" % i + filling) for i in range(20_000))
        error = put_until_refused(server, acknowledged, puts)
        report.check(error is not None, f"{name}: that ends the puts ({len(acknowledged)} of 100 kB)")
        server = goes_on(report, name, programs, server, directory, acknowledged, error)
        os.unlink(os.path.join(disk, "ballast"))
        with_room_again(report, name, programs, server, directory, acknowledged)


def filled_by_another(report, kind, programs, folder, rng):
    """Keys that are written again and again, and somebody takes all that is left: what there is in the files is used
    on, as far as the file system lets one overwrite."""
    name = f"{kind} filled by somebody else"
    with small_disk(kind, folder, SIZE_MIB) as disk:
        directory = os.path.join(disk, "data")
        server = start_server(programs.server, directory)
        acknowledged, filling = {}, rng.randbytes(40_000)

        def puts(first, last):
            return ((b"/again/%03d" % (i % OVERWRITTEN), b"%06d" % i + filling) for i in range(first, last))

        error = put_until_refused(server, acknowledged, puts(0, 1_000))
        if error:
            raise Failure(f"{name}: {error!r} while there was room")
        take_space(os.path.join(disk, "ballast"))
        error = put_until_refused(server, acknowledged, puts(1_000, 9_000))
        report.check(error is not None, f"{name}: that ends the puts sooner or later ({max(acknowledged.values())[:6]})")
        server = goes_on(report, name, programs, server, directory, acknowledged, error)
        os.unlink(os.path.join(disk, "ballast"))
        with_room_again(report, name, programs, server, directory, acknowledged)


def shared_blocks(report, kind, programs, folder, rng):
    """A plain `cp` on XFS, like a snapshot on btrfs, has both share the files' blocks: the next overwrite needs new ones."""
    name = f"{kind} filled after a copy"
    with small_disk(kind, folder, SIZE_MIB) as disk:
        directory = os.path.join(disk, "data")
        server = start_server(programs.server, directory)
        acknowledged, filling = {}, rng.randbytes(4_000)

        def puts(first, last):
            return ((b"/again/%03d" % (i % OVERWRITTEN), b"%06d" % i + filling) for i in range(first, last))

        error = put_until_refused(server, acknowledged, puts(0, 4_000))
        if error:
            raise Failure(f"{name}: {error!r} while there was room")
        copy = os.path.join(disk, "copy")
        if kind == "btrfs":
            run_tool("btrfs", "subvolume", "snapshot", disk, copy)
        else:
            run_tool("cp", "-r", directory, copy)
        take_space(os.path.join(disk, "ballast"))
        error = put_until_refused(server, acknowledged, puts(4_000, 60_000))
        report.check(server.wait(1) is None, f"{name}: the server stays up, {error!r}", server.log()[-2000:])
        gone = lost(server, acknowledged)
        report.check(not gone, f"{name}: reads go on", gone[:5])
        os.unlink(os.path.join(disk, "ballast"))
        with_room_again(report, name, programs, server, directory, acknowledged)


def too_small(report, kind, programs, folder):
    with small_disk(kind, folder, 1) as disk:
        server = start_server(programs.server, os.path.join(disk, "data"), wait=False)
        code = server.wait()
        said = server.log()
        report.check(
            code == 1 and "no space left" in said.lower() and "Fatal error" not in said,
            f"{kind} without room for the log: an error and exit 1", f"exit {code}\n{said[-2000:]}")


# Every file system and every scenario at least once.
SAMPLE = {"tmpfs": filled_by_server, "ext4": filled_by_server, "xfs": shared_blocks, "btrfs": filled_by_another}


def run(report, programs, folder, options, rng):
    for kind in options.kinds.split(","):
        try:
            if kind == "tmpfs":
                too_small(report, kind, programs, folder)
            scenarios = [filled_by_server, filled_by_another] + ([shared_blocks] if kind in ("xfs", "btrfs") else [])
            for scenario in [SAMPLE[kind]] if kind in SAMPLE and not options.all else scenarios:
                scenario(report, kind, programs, folder, rng)
        except PermissionError as reason:
            report.skip(f"a full {kind}", f"cannot be mounted here: {reason}")
    # Of machines that can mount nothing at all: main wants something that passed.
    report.check(not Process.running, "no server is left")


def arguments(parser):
    parser.add_argument("--kinds", default="tmpfs,ext4,xfs,btrfs", help="file systems, comma-separated (tmpfs,ext4,xfs,btrfs)")
    parser.add_argument("--all", action="store_true", help="every scenario on every file system")


if __name__ == "__main__":
    main("full disks", run, arguments, in_memory=True)
