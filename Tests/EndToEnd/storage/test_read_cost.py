"""What a get costs in the server and in the Swift client. Preloaded libraries count it, so that no test depends on time."""

import json
import os
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from harness import PUT, put_request
from harness.launcher import Launcher
from harness.reading import Connection, each_protocol, get, start
from harness.users import enable_users


def build_library(name: str, directory: Path) -> Path:
    library = directory / f"{name}.so"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_name(f"{name}.c")], check=True)
    return library


@each_protocol
@pytest.mark.parametrize("authenticated", [False, True], ids=["anonymous", "user"])
def test_reactors_retain_no_common_object(launcher: Launcher, tmp_path: Path, connect: type[Connection], authenticated: bool) -> None:
    library, log, wrapper = build_library("count-retains", tmp_path), tmp_path / "retains", tmp_path / "counted"
    wrapper.write_text(f"#!/bin/sh\nRETAINS='{log}' LD_PRELOAD='{library}' exec '{launcher.programs}/needletail' \"$@\"\n")
    wrapper.chmod(0o755)
    node = launcher.node().start("--reactors=2", "--experimental-balancing=never", "--bcrypt-cost=4", program=str(wrapper)).ready()
    token = enable_users(node.port)[1].token if authenticated else ""
    with ExitStack() as stack:
        # Both reactors get connections, and all connections have the same token.
        connections = [stack.enter_context(closing(connect(node, token))) for _ in range(6)]
        connections[0].pipeline([(PUT, put_request(b"m/key", b"value"))])
        log.write_text("")
        for connection in connections:
            for size in [1] * 600 + [20] * 50:
                connection.pipeline([get(b"m/key")] * size)
        retains = [line.split() for line in log.read_text().splitlines()]
    threads = {address: {thread for thread, other, _ in retains if other == address} for _, address, _ in retains}
    assert not {(address, caller) for _, address, caller in retains if len(threads[address]) > 1}
    # Each reactor retains its own record of the user, which shows that the library counts.
    # A periodic thread also appears in the log if one of its counts happens to reach a multiple of 1,000.
    names = {Path(f"/proc/{node.pid}/task/{thread}/comm").read_text().strip() for thread in {line[0] for line in retains}}
    assert not authenticated or {"reactor-0", "reactor-1"} <= names


def test_lone_get_in_the_swift_client(launcher: Launcher, programs: Path, tmp_path: Path) -> None:
    node = start(launcher)
    variables = os.environ | {"LD_PRELOAD": str(build_library("count-costs", tmp_path))}

    def count(gets: int) -> dict[str, int]:
        # From the shipping build, because an unoptimised client allocates more.
        command = [programs / "swift-client-bench", f"127.0.0.1:{node.port}", "1", str(gets)]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stderr.splitlines()[-1])

    # The difference leaves out the cost of starting and connecting.
    few, many = count(500), count(4_500)
    costs = {name: (many[name] - few[name]) / 4_000 for name in many}
    print(costs)
    # The lower limits show that the library counts: a get returns a value, and needs a send and a receive.
    assert 1 <= costs.pop("allocations") <= 6.2
    assert 2 <= sum(costs.values()) <= 4.2
