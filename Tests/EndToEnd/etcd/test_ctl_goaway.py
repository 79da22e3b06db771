"""needletailctl continues on a new connection after a proxy's GOAWAY, and executes no write twice."""

import json
import signal
from contextlib import closing

import pytest
from etcd.test_ctl_against_etcd import FAST_ELECTION, Tool, read_lines
from harness.goaway import GoAwayProxy
from harness.launcher import Launcher, etcd
from harness.node import Node
from harness.testbed import TIMEOUT, wait_for
from harness.users import Caller, enable_users

each_limit = pytest.mark.parametrize("limit", [1, 2, 7])


@pytest.fixture
def node(launcher: Launcher) -> Node:
    return launcher.node().start("--bcrypt-cost=4").ready()


def proxy(node: Node, limit: int) -> str:
    return node.cleanup.enter_context(closing(GoAwayProxy(node.port, limit))).url


def proxied(node: Node, limit: int, *flags: str, endpoints: int = 1) -> Tool:
    urls = ",".join(proxy(node, limit) for _ in range(endpoints))
    return Tool(node.program.with_name("needletailctl"), f"--endpoints={urls}", "--dial-timeout=30s", "--command-timeout=30s", *flags)


def lines(pairs: list[tuple[str, str]]) -> str:
    return "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in pairs)


@each_limit
@pytest.mark.parametrize("window", [1, 1024])
def test_load_stores_each_line_once_and_in_order(node: Node, limit: int, window: int) -> None:
    pairs = [(f"key{number % 20:02}", str(number)) for number in range(50)]
    assert proxied(node, limit)("load", f"--window={window}", "-", stdin=lines(pairs)) == "loaded 50\n"
    assert node.ctl("get", "--prefix", "key").split() == [word for pair in dict(pairs).items() for word in pair]
    assert Caller(node.port).do("kv/range", key=b"any")["header"]["revision"] == "51"


def test_load_gives_up_if_no_request_is_accepted(node: Node) -> None:
    """The login, which fails without authentication and leaves no token, uses up every connection."""
    done = proxied(node, 1, "--user=a:b", "--command-timeout=1s").attempt("load", "-", stdin=lines([("a", "1")]))
    assert (done.returncode, done.stdout) == (1, "loaded 0\n")
    assert "refused the stream" in done.stderr


@each_limit
@pytest.mark.parametrize("endpoints", [1, 2])
def test_commands_with_a_login(node: Node, limit: int, endpoints: int) -> None:
    enable_users(node.port)
    tool = proxied(node, limit, "--user=root:password", endpoints=endpoints)
    assert tool("put", "a", "1") == "OK\n"
    assert tool("load", "-", stdin=lines([("b", "2"), ("c", "3")])) == "loaded 2\n"
    assert tool("get", "a", "z").split() == ["a", "1", "b", "2", "c", "3"]
    assert len(tool("dump").splitlines()) == 3
    assert tool("lock", "name", "echo", "held") == "held\n"
    proxied(node, limit, "--user=root:password")("snapshot", "save", str(node.cwd / "file"))


@each_limit
def test_paged_dump_from_etcd(launcher: Launcher, limit: int) -> None:
    node = launcher.node().start(*FAST_ELECTION, program=etcd()).ready()
    file = launcher.directory / "pairs"
    file.write_text(lines([(f"{number:04}", "value") for number in range(800)]))
    node.ctl("load", str(file))
    assert proxied(node, limit)("dump") == node.ctl("dump")


@each_limit
def test_streams_continue_while_other_calls_reconnect(node: Node, limit: int) -> None:
    """The second candidate renews its lease and watches the first."""
    tool = proxied(node, limit)
    with tool.running("elect", "name", "first") as first:
        assert read_lines(first, 2)[1] == "first"
        with tool.running("elect", "name", "second") as second:
            wait_for("the second candidate", lambda: "second" in node.ctl("get", "--prefix", "name"))
            first.send_signal(signal.SIGTERM)
            assert first.wait(TIMEOUT) == 0
            assert read_lines(second, 2)[1] == "second"


@each_limit
def test_mirror_between_proxies(launcher: Launcher, node: Node, limit: int) -> None:
    destination, caller = launcher.node("b").start().ready(), Caller(node.port)
    caller.do("kv/put", key=b"key", value=b"copied")
    with proxied(node, limit).running("make-mirror", proxy(destination, limit)):
        wait_for("the copy", lambda: "copied" in destination.ctl("get", "key"))
        for number in range(20):
            caller.do("kv/put", key=b"key", value=b"change %d" % number)
        wait_for("the last change", lambda: "change 19" in destination.ctl("get", "key"))
    assert Caller(destination.port).do("kv/range", key=b"key")["kvs"][0]["version"] == "21"
