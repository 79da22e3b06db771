"""Transactions that read: a crowd of long ones is answered within the memory budget, and the fast paths change no response."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from harness import LEASE_GRANT, LEASE_TIME_TO_LIVE, StatusError, fields, message, prefix_end
from harness.launcher import Launcher
from harness.reading import KIB, MIB, TXN, Connection, Model, Native, each_protocol, random_values, start, successful


def operation(branch: int, **range_fields) -> bytes:
    return message(**{f"f{branch}": message(f1=message(**range_fields))})


@each_protocol
def test_crowd_waits_for_memory_instead_of_failing(launcher: Launcher, connect: type[Connection]) -> None:
    """The responses take four times the budget, and no client reads before all have asked."""
    node = start(launcher, "--reactors=2", f"--max-client-buffer-bytes={16 * MIB}")
    with Native(node) as writer:
        Model().put(writer, random_values(b"key/", 500, KIB))
    everything = {"f1": b"key/", "f2": prefix_end(b"key/")}
    # The filter lets no key pass, so these ranges only make the read long.
    scans = operation(2, **everything, f10=1 << 40) * 70
    with ExitStack() as stack:
        small, *clients = [stack.enter_context(connect(node)) for _ in range(129)]
        streams = [client.submit([(TXN, scans + operation(2, **everything))]) for client in clients]
        assert len(small.pipeline([(TXN, scans)])[0]) < 64 * KIB, "a small response does not wait for memory"
        with ThreadPoolExecutor(len(clients)) as pool:
            responses = {successful(outcome) for outcome, in pool.map(connect.collect, clients, streams)}
    assert len(responses) == 1 and len(responses.pop()) > 500 * KIB


def test_response_may_outgrow_its_share_of_the_memory(launcher: Launcher) -> None:
    with Native(start(launcher, "--reactors=4", f"--max-client-buffer-bytes={16 * MIB}")) as client:
        Model().put(client, random_values(b"key/", 50, 100 * KIB))
        responses = client.pipeline([(TXN, operation(2, f1=b"key/", f2=prefix_end(b"key/")))] * 8)
    assert len(set(responses)) == 1 and len(responses[0]) > 5_000 * KIB


@pytest.mark.parametrize("count", [3, 600])
def test_many_requests_for_the_keys_of_a_lease(launcher: Launcher, count: int) -> None:
    with Native(start(launcher)) as client:
        lease, values = dict(fields(client.call(LEASE_GRANT, message(f1=3_600))))[2], random_values(b"key/", count, 1)
        Model().put(client, values, lease)
        for response in client.pipeline([(LEASE_TIME_TO_LIVE, message(f1=lease, f2=1))] * 300):
            assert [value for number, value in fields(response) if number == 5] == list(values)


def test_gets_behind_comparisons_match_the_general_path(launcher: Launcher) -> None:
    draw = random.Random(1)

    def key() -> bytes:
        return b"" if draw.random() < 0.003 else b"key/%05d" % draw.randrange(60)

    def gets(branch: int) -> list[dict]:
        return [{"branch": branch, "f1": key()} for _ in range(draw.choice([0, 1, 2, 17, 40]))]

    with Native(start(launcher)) as client:
        Model().put(client, random_values(b"key/", 50, 20))
        for _ in range(300):
            comparisons = b"".join(message(f1=message(f1=draw.randrange(4), f3=key(), f4=1)) for _ in range(draw.randrange(3)))
            parts = gets(2) + gets(3)
            plain = comparisons + b"".join(operation(**part) for part in parts)
            # An unknown field leaves the fast path, and a filter that every key passes also leaves the grouped lookup.
            filtered = comparisons + b"".join(operation(**part, f10=1) for part in parts)
            outcomes = client.collect(client.submit([(TXN, plain), (TXN, plain + message(f15=1)), (TXN, filtered)]))
            assert len({str(outcome) if isinstance(outcome, StatusError) else outcome for outcome in outcomes}) == 1
