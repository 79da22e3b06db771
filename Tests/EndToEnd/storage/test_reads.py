"""Responses stay exact when connections move between reactors, lists are paged and clients stall."""

import random
import select
import signal
import threading
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from harness import COMPACT, DELETE_RANGE, OK, PUT, RANGE, Failure, StatusError, eventually, fields, message, put_request
from harness.launcher import Launcher
from harness.node import Node
from harness.reading import (
    GRPC, KIB, MIB, OUT_OF_RANGE, Connection, Model, Native, each_protocol, each_reactor, get, pages, random_values, start)
from harness.users import enable_users
from harness.web import metric

MOVING = ("--reactors=2", "--experimental-balancing=always")


# Moves between reactors


def moves(node: Node) -> float:
    return metric(node.url, "needletail_connections_moved_total")


def check_mixed_load(node: Node, connection: Connection) -> None:
    model = Model()
    # Together they exceed 4 MiB, so their range is streamed.
    values = random_values(b"m/large/", 5, MIB) | random_values(b"m/medium/", 8, 64 * KIB) | random_values(b"m/small/", 30, 100)
    model.put(connection, values)
    everything = (RANGE, message(f1=b"m/", f2=b"m0"))
    for turn in range(4):
        keys = random.Random(turn).sample(list(values), len(values))
        written = random_values(b"mw/%d/" % turn, 3, 100)
        requests = [*map(get, keys), everything, *((PUT, put_request(*item)) for item in written.items())]
        order = random.Random(turn).sample(requests, len(requests))
        responses = dict(zip(order, connection.pipeline(order)))
        for key in keys:
            model.check(responses[get(key)], [key])
        model.check(responses[everything], sorted(values))
        for key, value in written.items():
            model.record(key, value, responses[PUT, put_request(key, value)])
            model.check(connection.pipeline([get(key)])[0], [key])
    assert moves(node) > 0


@each_reactor
@each_protocol
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_moved_connection_gets_exact_responses(
    launcher: Launcher, certificates: Path, reactor: str, connect: type[Connection], tls: bool
) -> None:
    node = start(launcher, *MOVING, f"--reactor={reactor}", certificates=certificates if tls else None)
    assert eventually(lambda: f"transport={reactor}" in node.output())
    with closing(connect(node)) as connection:
        check_mixed_load(node, connection)


@each_protocol
def test_moved_connection_keeps_its_user(launcher: Launcher, connect: type[Connection]) -> None:
    node = start(launcher, *MOVING, "--bcrypt-cost=4")
    _, alice = enable_users(node.port)
    with closing(connect(node, alice.token)) as connection:
        check_mixed_load(node, connection)
        for _ in range(10):
            with pytest.raises(StatusError, match="permission denied"):
                connection.pipeline([get(b"z")])


def test_connection_stays_without_balancing(launcher: Launcher) -> None:
    node = start(launcher, "--reactors=2", "--experimental-balancing=never")
    with Native(node) as connection:
        for _ in range(20):
            connection.pipeline([get(b"missing")])
        assert moves(node) == 0


@each_reactor
@each_protocol
def test_watch_keeps_its_events(launcher: Launcher, reactor: str, connect: type[Connection]) -> None:
    node = start(launcher, *MOVING, f"--reactor={reactor}")
    with closing(connect(node)) as watcher, Native(node) as writer:
        watcher.pipeline([get(b"key")])
        responses = watcher.watch(b"key")
        assert dict(fields(next(responses)))[3], "created"
        for number in range(30):
            # Each request marks the connection for a move.
            watcher.pipeline([get(b"key")])
            value = b"%d" % number
            revision = writer.put(b"key", value)
            (event,) = (dict(fields(body)) for field, body in fields(next(responses)) if field == 11)
            pair = dict(fields(event[2]))
            assert (pair[3], pair[5]) == (revision, value)


@each_reactor
def test_sigterm_during_moves(launcher: Launcher, reactor: str) -> None:
    node = start(launcher, *MOVING, f"--reactor={reactor}")
    values = random_values(b"medium", 2, 64 * KIB) | random_values(b"small", 2, 100)
    with Native(node) as writer:
        writer.put_all(values)
    rounds = [0] * 4

    def load(index: int) -> None:
        with suppress(OSError, Failure, StatusError), closing((Native, GRPC)[index % 2](node)) as connection:
            while True:
                connection.pipeline([*map(get, values), (PUT, put_request(b"other", b"1"))])
                rounds[index] += 1

    threads = [threading.Thread(target=load, args=(index,), daemon=True) for index in range(len(rounds))]
    for thread in threads:
        thread.start()
    assert eventually(lambda: min(rounds) >= 10, 120)
    assert node.stop(signal.SIGTERM) == 0, node.output()
    for thread in threads:
        thread.join()


# Lists at a past revision


def test_pages_at_a_past_revision_have_exact_counts(launcher: Launcher) -> None:
    node = start(launcher, "--reactors=2")
    with Native(node) as writer, Native(node) as first, closing(GRPC(node)) as second:
        model = Model()
        model.put(writer, random_values(b"pods/", 200, 100))
        keys = sorted(model.pairs)
        early = writer.put(b"other", b"1")
        writer.call(DELETE_RANGE, message(f1=keys[150], f2=keys[170]))
        late = writer.put(b"other", b"2")
        lists = {early: keys, late: keys[:150] + keys[170:]}

        def check(revision: int, limit: int) -> None:
            for number, (request, rest) in enumerate(pages(b"pods/", lists[revision], limit, revision)):
                writer.put(rest[-1], b"overwritten")
                writer.put(rest[0] + b"/new", b"created")
                writer.call(DELETE_RANGE, message(f1=rest[len(rest) // 2]))
                if (revision, limit, number) == (late, 7, 10):
                    writer.call(COMPACT, message(f1=late, f2=1))
                model.check((first, second)[number % 2].pipeline([request])[0], rest, limit)

        # The same pages at two revisions have different counts, and different limits share some first keys.
        for revision, limit in ((early, 20), (late, 20), (early, 30), (late, 7)):
            check(revision, limit)
        writer.call(COMPACT, message(f1=late + 1))
        for revision, listed in lists.items():
            for number, (request, _) in enumerate(pages(b"pods/", listed, 20, revision)):
                with pytest.raises(StatusError) as error:
                    (first, second)[number % 2].pipeline([request])
                assert (error.value.code, error.value.text) == (OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")


# Polling


@each_reactor
def test_polling_server_sleeps_when_idle(launcher: Launcher, reactor: str) -> None:
    node = start(launcher, "--busy-poll=50us", f"--reactor={reactor}")
    with Native(node) as client:
        client.put(b"key", b"value")
        assert all(client.get(b"key") == b"value" for _ in range(500))

        def idle_cpu_seconds() -> float:
            before = node.cpu_seconds()
            time.sleep(1)
            return node.cpu_seconds() - before

        # Background work, such as a checkpoint, can fall into one interval.
        assert eventually(lambda: idle_cpu_seconds() < 0.1, seconds=60)
        assert client.get(b"key") == b"value"


@pytest.mark.parametrize(("value", "error"), [
    ("1001us", "--busy-poll takes a duration from 0 to 1ms"), ("-1us", "--busy-poll takes a duration from 0 to 1ms"),
    ("50", 'invalid value "50" for flag -busy-poll')])
def test_invalid_polling_time_is_rejected(launcher: Launcher, value: str, error: str) -> None:
    node = launcher.node().start(f"--busy-poll={value}")
    assert node.exit_status() not in (None, 0)
    assert error in node.output()


# Clients that do not read


@each_reactor
def test_stalled_clients_do_not_block_others(launcher: Launcher, reactor: str) -> None:
    node = start(launcher, "--reactors=1", f"--reactor={reactor}")
    with ExitStack() as stack:
        # A reactor's pool has fewer buffers than there are stalled clients.
        other, *stalled = (stack.enter_context(Native(node)) for _ in range(7))
        model = Model()
        model.put(other, random_values(b"large", 7, MIB))
        own, *keys = model.pairs
        for client, key in zip(stalled, keys):
            client.health()
            for _ in range(24):
                client.send(*get(key))
            assert select.select([client.socket], [], [], 30)[0]
        for response in other.pipeline([get(own)] * 8):
            model.check(response, [own])
        other.put(b"small", b"1")
        for client, key in zip(stalled, keys):
            for _ in range(24):
                frame = client.receive()
                assert frame and frame[3] == OK
                model.check(frame[4], [key])
