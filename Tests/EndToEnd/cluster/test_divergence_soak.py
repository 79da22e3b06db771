"""The comparison of hashes raises no false alarm under random faults, also beside a member of the previous release.

NEEDLETAIL_SECONDS is the length of all variants together (default: 600). NEEDLETAIL_SEED repeats the choices, but not the timing.
"""

import contextlib
import itertools
import os
import random
import re
import signal
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from harness.procedures import disconnect, remove_database
from harness.testbed import Node, Testbed, wait_for
from harness.values import FORMAT_1

SEED = int(os.environ.get("NEEDLETAIL_SEED") or 1)
# By default, a member compares only after its start within the test's time. The flag also enables the leader's alarm.
VARIANTS = {"three": (3, []), "five": (5, []), "three-often": (3, ["--corrupt-check-time=1s"]), "four-often": (4, ["--corrupt-check-time=1s"])}
SECONDS = float(os.environ.get("NEEDLETAIL_SECONDS") or 600) / len(VARIANTS)
FALSE_ALARM = re.compile(r"^.*(data (of other members )?differs|data inconsistency|different hash values|corrupt cluster).*$", re.MULTILINE)


class Load:
    """Changes keys through each member. Requests may fail, but never as corrupt."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.acknowledged: Counter[str] = Counter()
        self.is_paused = False
        self._revision = 1
        self._lock = threading.Lock()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()

        def work(node: Node) -> None:
            rng = random.Random(f"{SEED}/{node}")
            while not stop.wait(0.01):
                if not self.is_paused:
                    self._change(node, rng)

        with ThreadPoolExecutor(len(self.nodes)) as pool:
            workers = [pool.submit(work, node) for node in self.nodes]
            try:
                yield
            finally:
                stop.set()
            for worker in workers:
                worker.result()

    def _call(self, node: Node, path: str, **body: Any) -> dict[str, Any]:
        response = node.call(path, body, timeout=0.5)
        assert "corrupt" not in response.error.lower(), f"{path} on {node}: {response.error}"
        if response:
            with self._lock:
                self.acknowledged[path] += 1
                self._revision = max(self._revision, int(response.body["header"].get("revision", 0)))
        return response.body

    def _change(self, node: Node, rng: random.Random) -> None:
        first, second, third = (b"key/%03d" % number for number in rng.sample(range(300), 3))
        # The two store formats keep large values differently.
        value = rng.randbytes(rng.choice([0, 10, 100, 5000]))
        match rng.choices(["put", "txn", "delete", "lease", "compact"], [50, 20, 10, 8, 1])[0]:
            case "put":
                self._call(node, "kv/put", key=first, value=value)
            case "txn":
                self._call(
                    node, "kv/txn", compare=[{"key": first, "target": "VERSION", "result": "GREATER", "version": 1}],
                    success=[{"request_put": {"key": second, "value": value}}, {"request_delete_range": {"key": first}}],
                    failure=[{"request_put": {"key": key, "value": value}} for key in (first, second, third)])
            case "delete":
                self._call(node, "kv/deleterange", key=first, range_end=rng.choice([b"", first[:-1] + b":"]))
            case "lease":
                if lease := self._call(node, "lease/grant", TTL=2).get("ID"):
                    for key in (first, second):
                        self._call(node, "kv/put", key=key, value=value, lease=lease)
                    if rng.random() < 0.5:
                        self._call(node, "lease/revoke", ID=lease)
            case _:
                self._call(node, "kv/compaction", revision=max(1, self._revision - rng.choice([0, 0, 1, 50])))


class Faults:
    def __init__(self, testbed: Testbed, load: Load, rng: random.Random) -> None:
        self.testbed, self.nodes, self.load, self.rng = testbed, testbed.nodes, load, rng
        self.counts: Counter[str] = Counter()
        self._earlier_comparisons = 0

    @property
    def comparisons(self) -> int:
        return self._earlier_comparisons + sum(map(comparisons, self.nodes))

    def inject(self) -> None:
        """Every member is running and connected before and after."""
        fault = self.rng.choice([self.kill, self.kill, self.restart_all, self.lag, self.replace_database, self.pause, self.partition,
                                 self.cut_link, self.slow_link])
        # An idle cluster stays at one revision, which may be compacted.
        self.load.is_paused = self.rng.random() < 0.15
        fault(self.rng.choice(self.nodes))
        self.testbed.heal()
        self.counts[fault.__name__] += 1
        self._wait()

    def _wait(self) -> None:
        time.sleep(self.rng.uniform(0, 2))

    def _end(self, node: Node) -> None:
        self._earlier_comparisons += comparisons(node)
        if self.rng.random() < 0.7:
            node.kill()
        else:
            assert node.stop() == 0

    def kill(self, node: Node) -> None:
        self._end(node)
        self._wait()
        node.start()

    def restart_all(self, _: Node) -> None:
        for node in self.nodes:
            self._end(node)
        for node in self.rng.sample(self.nodes, len(self.nodes)):
            node.start()
            time.sleep(self.rng.uniform(0, 0.5))

    def lag(self, node: Node) -> None:
        """After a restart, the others have only their last entries, so the member needs a snapshot."""
        self.testbed.partition(node)
        others = [other for other in self.nodes if other is not node]
        for number in range(20):
            others[0].write(b"lag", b"%d" % number)
        for other in others:
            self._earlier_comparisons += comparisons(other)
            assert other.stop() == 0
            other.start()
        if self.rng.random() < 0.5:
            self.kill(node)

    def replace_database(self, node: Node) -> None:
        self._earlier_comparisons += comparisons(node)
        remove_database(node)
        node.start()

    def pause(self, node: Node) -> None:
        node.send_signal(signal.SIGSTOP)
        self._wait()
        node.send_signal(signal.SIGCONT)

    def partition(self, node: Node) -> None:
        self.testbed.partition(node)
        self.rng.choice([self.kill, self.pause])(self.rng.choice(self.nodes))
        self._wait()

    def cut_link(self, node: Node) -> None:
        disconnect(node, self.rng.choice([other for other in self.nodes if other is not node]))
        self.kill(node)
        self._wait()

    def slow_link(self, node: Node) -> None:
        node.relay.delay = self.rng.uniform(0.02, 0.3)
        self.kill(self.rng.choice(self.nodes))
        self._wait()


def comparisons(node: Node) -> int:
    """Since the member's last start. The previous release has no such metric."""
    return int(node.metric("needletail_hash_comparisons_total") or 0)


def assert_healthy(nodes: list[Node], value: bytes) -> None:
    for node in nodes:
        assert not FALSE_ALARM.search(node.log()), f"{node}: {FALSE_ALARM.search(node.log())[0]}"
    for node in nodes:
        node.write(b"progress", value)
        assert not node.metric("needletail_server_is_diverged") and not node.metric("needletail_hash_mismatches"), node
    assert "alarms" not in nodes[0].retry("maintenance/alarm").body


@pytest.mark.soak
@pytest.mark.timeout(SECONDS + 600)
@pytest.mark.parametrize("variant", VARIANTS)
def test_no_false_alarm(testbed: Testbed, previous_release: Path, variant: str) -> None:
    print(f"NEEDLETAIL_SEED={SEED}")
    count, flags = VARIANTS[variant]
    testbed.flags += ["--snapshot-catchup-entries=5"]
    old, *new = nodes = testbed.plan(count)
    old.program = previous_release
    for node in new:
        node.flags += flags
    # The old member keeps the format that its directory began with.
    old.start(FORMAT_1)
    for node in new:
        node.start()
    for node in nodes:
        node.id = int(node.write(b"first").body["header"]["member_id"])

    load = Load(nodes)
    faults, end = Faults(testbed, load, random.Random(f"{SEED}/{variant}")), time.monotonic() + SECONDS
    with load.running():
        for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
            faults.inject()
            assert_healthy(nodes, b"%d" % number)
    wait_for("every new member to have a result", lambda: all(map(comparisons, new)))
    assert_healthy(nodes, b"last")

    snapshots = sum(node.log().count("applied snapshot") for node in nodes)
    print(f"{variant}: {faults.comparisons} comparisons, {snapshots} snapshots, faults {dict(faults.counts)}, requests {dict(load.acknowledged)}")
    assert faults.comparisons >= faults.counts.total() // 3
    assert load.acknowledged["kv/compaction"] and load.acknowledged["kv/put"] >= faults.counts.total()
    assert snapshots >= faults.counts["replace_database"]
