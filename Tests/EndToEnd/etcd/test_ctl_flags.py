"""Every command and flag of etcdctl works in needletailctl, or the manual lists it as a difference."""

import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.launcher import FAST_ELECTIONS, Launcher, etcd, launching
from harness.node import Node, run
from harness.servers import environment
from harness.testbed import TIMEOUT, wait_for

DIRECTORY = Path(__file__).parent


def command(node: Node, *words: str) -> list[str]:
    return [str(node.program.with_name("needletailctl")), f"--endpoints={node.url}", "--dial-timeout=60s", "--command-timeout=60s", *words]


def attempt(node: Node, *words: str, stdin: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command(node, *words), input=stdin, env=environment() | variables, capture_output=True, text=True, timeout=TIMEOUT)


@pytest.fixture(scope="module")
def member(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """Each test uses keys with a prefix of its own."""
    with launching(programs, tmp_path_factory.mktemp("flags")) as launcher:
        yield launcher.node().start(*FAST_ELECTIONS).ready()


def unsupported(ctl: Path, name: str, flags: list[str]) -> Iterator[str]:
    """What is unknown or has no effect. Nothing here runs a command that connects to a server."""
    words = ["version"] if name == "*" else name.split()
    text = run(ctl, *words, *([] if words[0] == "completion" else ["--help"])).stdout
    if not text:
        yield name
    for flag in flags:
        *short, long = flag.removesuffix("=").split(",")
        spelling = ", ".join([*short, long]) + (r" \S+" if flag.endswith("=") else "")
        described = re.search(rf"^ +(?:-\w, )?{spelling}  +(.*)$", text, re.MULTILINE)
        if not described or "no effect" in described[1]:
            yield long if name == "*" else f"{name} {long}"


def test_the_manual_lists_exactly_what_is_unsupported(programs: Path) -> None:
    """The help is generated from the parser's tables, so it shows what is accepted."""
    rows = [line.split(":") for line in (DIRECTORY / "etcdctl-flags.txt").read_text().splitlines() if not line.startswith("#")]
    found = {item for name, flags in rows for item in unsupported(programs / "needletailctl", name, flags.split())}
    manual = (DIRECTORY.parents[2] / "docs/reference/needletailctl.md").read_text()
    table = manual.partition("### Unsupported commands and flags")[2].partition("\n#")[0]
    cells = re.findall(r"^\| (`[^|]*)", table, re.MULTILINE)
    assert found == {item for cell in cells for item in re.findall(r"`([^`]+)`", cell)}


def test_options_lists_the_global_flags(programs: Path) -> None:
    assert "--endpoints" in run(programs / "needletailctl", "options").stdout


def test_member_commands_print_hexadecimal_ids_in_json(launcher: Launcher) -> None:
    first, second = launcher.node("a").start(*FAST_ELECTIONS, "--strict-reconfig-check=false").ready(), launcher.node("b")
    decimal = json.loads(first.ctl("member", "list", "-w", "json"))
    cluster, own = (f"{decimal['header'][name]:x}" for name in ("cluster_id", "member_id"))

    def ids(*words: str) -> set[str]:
        response = json.loads(first.ctl("member", *words, "-w", "json", "--hex"))
        assert (response["header"]["cluster_id"], response["header"]["member_id"]) == (cluster, own)
        assert isinstance(response["header"]["raft_term"], int)
        assert decimal["members"][0] | {"ID": own} in response["members"]
        assert "member" not in response or response["member"] in response["members"]
        return {each["ID"] for each in response["members"]}

    assert ids("list") == {own}
    (added,) = ids("add", "b", "--learner", f"--peer-urls={second.peer_url}") - {own}
    assert ids("update", added, f"--peer-urls={second.peer_url}") == {own, added}
    assert ids("remove", added) == {own}


def test_other_json_keeps_decimal_ids(member: Node) -> None:
    assert member.ctl("get", "absent", "-w", "json", "--hex") == member.ctl("get", "absent", "-w", "json")
    (status,) = json.loads(member.ctl("endpoint", "status", "-w", "json", "--hex"))
    assert isinstance(status["Status"]["header"]["member_id"], int)


def test_fields_keep_decimal_ids(member: Node) -> None:
    assert member.ctl("member", "list", "-w", "fields", "--hex") == member.ctl("member", "list", "-w", "fields")


@pytest.fixture(scope="module")
def revisions(member: Node) -> list[int]:
    """Those of four puts: of job/1, job/2, job/3 and again job/1."""
    return [json.loads(member.ctl("put", f"job/{name}", "value", "-w", "json"))["header"]["revision"] for name in "1231"]


@pytest.mark.parametrize(("flags", "expected"), [
    ("--min-mod-rev={2}", "13"), ("--max-mod-rev={2}", "23"), ("--min-create-rev={1}", "23"), ("--max-create-rev={1}", "12"),
    ("--min-mod-rev={1} --max-mod-rev={1}", "2"), ("--min-mod-rev={2} --max-create-rev={1}", "1"),
    ("--min-create-rev={1} --limit=1", "2"), ("--min-mod-rev=-1 --max-mod-rev=-1 --max-create-rev=0", "123"),
])
def test_revision_filters(member: Node, revisions: list[int], flags: str, expected: str) -> None:
    words = ["get", "job/", "--prefix", "--keys-only", *flags.format(*revisions).split()]
    keys = [f"job/{name}" for name in expected]
    assert member.ctl(*words).split() == keys
    assert member.ctl(*words, "--stream").split() == keys
    assert attempt(member, "txn", stdin=f"\n{' '.join(words)} --stream\n\n\n").stdout.split() == ["SUCCESS", *keys]


@pytest.mark.parametrize("kind", ["mod", "create"])
def test_a_minimum_revision_above_the_maximum_is_rejected(member: Node, kind: str) -> None:
    words = ["get", "key", f"--min-{kind}-rev=5", f"--max-{kind}-rev=4"]
    for done in (attempt(member, *words), attempt(member, "txn", stdin=f"\n{' '.join(words)}\n\n\n")):
        assert (done.returncode, done.stderr) == (4, f"Error: getMin{kind.title()}Rev(=5) > getMax{kind.title()}Rev(=4)\n")


@pytest.fixture(scope="module")
def large(member: Node) -> list[str]:
    """The arguments that select a range of 1 MB, which is several chunks."""
    for number in range(20):
        member.write(b"large/%02d" % number, b"x" * 50_000)
    return ["large/", "--prefix"]


@pytest.mark.parametrize("form", ["simple", "json", "fields", "table", "protobuf"])
def test_stream_prints_what_a_range_prints(member: Node, large: list[str], form: str) -> None:
    def output(*words: str) -> bytes:
        return subprocess.run(command(member, "get", "-w", form, *words), env=environment(), capture_output=True, check=True).stdout

    selections = [["large/03", "--keys-only"], ["absent"], [*large, "--count-only"], [*large, "--keys-only", "--limit=-1"],
                  [*large, "--keys-only", "--limit=7", "--order=DESCEND"]]
    for words in [*selections, [*large, "--limit=15"]] if form in ("json", "protobuf") else selections:
        assert output(*words, "--stream") == output(*words), words


def test_stream_rejects_other_sort_targets(member: Node) -> None:
    done = attempt(member, "get", "a", "--prefix", "--stream", "--sort-by=MODIFY")
    assert (done.returncode, done.stderr) == (1, "Error: RangeStream does not support custom sort orders\n")


def test_range_delete_warns_only_on_a_terminal_and_without_the_flag(member: Node) -> None:
    def delete(*words: str, terminal: bool = False, stdin: str = "") -> tuple[str, str]:
        for name in b"abc":
            member.write(b"del/%c" % name)
        reader, writer = os.openpty() if terminal else os.pipe()
        with open(reader, "rb") as errors, open(writer, "wb", buffering=0) as sink:
            output = subprocess.check_output(command(member, *words), input=stdin, env=environment(), stderr=sink, text=True)
            sink.write(b"\n")
            return output, errors.readline().decode().strip()

    assert delete("del", "del/a", "del/c", "--range", terminal=True) == ("2\n", "")
    assert delete("del", "del/a", "--range") == ("1\n", "")
    assert delete("del", "del/a", "del/c") == ("2\n", "")
    assert delete("txn", stdin="\ndel del/a del/c --range\n\n\n") == ("SUCCESS\n\n2\n", "")
    output, warning = delete("del", "del/a", "del/c", terminal=True)
    assert output == "2\n" and "--range" in warning


def test_a_request_above_the_limit_is_not_sent(member: Node) -> None:
    # The request has 2 + 4 bytes for the key, and 2 + 100 for the value.
    value, error = "x" * 100, "trying to send message larger than max (108 vs. 107)"
    for done in (attempt(member, "put", "send", value, "--max-request-bytes=107"),
                 attempt(member, "put", "send", value, ETCDCTL_MAX_REQUEST_BYTES="107"),
                 attempt(member, "load", "-", "--max-request-bytes=107", stdin=json.dumps({"key": "send", "value": value}))):
        assert done.returncode == 1 and error in done.stderr
    assert member.read(b"send") is None
    for limit in (108, 0, -1):
        assert member.ctl("put", "send", value, f"--max-request-bytes={limit}") == "OK\n"
    for words in (["get", value, "--prefix"], ["watch", value], ["lock", value]):
        done = attempt(member, *words, "--max-request-bytes=100")
        assert done.returncode != 0 and "trying to send message larger than max" in done.stderr, words


def test_the_request_limit_can_be_raised_for_etcd(launcher: Launcher) -> None:
    node = launcher.node().start(*FAST_ELECTIONS, "--max-request-bytes=4000000", program=etcd()).ready()
    assert attempt(node, "put", "key", stdin="x" * 3_000_000).returncode == 1
    assert attempt(node, "put", "key", "--max-request-bytes=4000000", stdin="x" * 3_000_000).stdout == "OK\n"
    assert "received message larger than max" in attempt(node, "get", "key", "--max-recv-bytes=3000000").stderr


def test_a_response_above_the_limit_fails_the_command(member: Node, large: list[str]) -> None:
    size = len(subprocess.check_output(command(member, "get", *large, "-w", "protobuf"), env=environment()))
    done = attempt(member, "get", *large, f"--max-recv-bytes={size - 1}")
    assert (done.returncode, done.stdout, done.stderr) == (1, "", f"Error: grpc: received message larger than max ({size} vs. {size - 1})\n")
    whole = member.ctl("get", *large)
    assert member.ctl("get", *large, f"--max-recv-bytes={size}") == whole
    assert member.ctl("get", *large, f"--max-recv-bytes={size // 2}", "--stream") == whole
    for words in (["get", *large, "--stream"], ["dump", "--prefix=large/"], ["watch", *large, "--rev=1"]):
        done = attempt(member, *words, "--max-recv-bytes=1000")
        assert done.returncode != 0 and "received message larger than max" in done.stderr, words


def test_a_snapshot_is_read_in_chunks_within_the_limit(member: Node, tmp_path: Path) -> None:
    member.write(b"snapshot", os.urandom(100_000))
    member.ctl("snapshot", "save", str(tmp_path / "file"), "--max-recv-bytes=40000")
    member.ctl("snapshot", "status", str(tmp_path / "file"))


@pytest.mark.parametrize(("words", "status", "error"), [
    ("get key --max-request-bytes=11 --max-recv-bytes=10", 2, "recv limit (10 bytes) must be greater than send limit (11 bytes)"),
    ("get key --max-recv-bytes=1k", 1, 'invalid argument "1k" for "--max-recv-bytes" flag'),
    ("make-mirror {url} --max-txn-ops=-1", 1, 'invalid argument "-1" for "--max-txn-ops" flag'),
])
def test_invalid_limits(member: Node, words: str, status: int, error: str) -> None:
    done = attempt(member, *words.format(url=member.url).split())
    assert done.returncode == status and error in done.stderr


@pytest.mark.parametrize(("flag", "transactions"), [
    ("--max-txn-ops=128", 2), ("--max-txn-ops=60", 3), ("--max-txn-ops=150", 1), ("--max-txn-ops=0", 1), ("--max-request-bytes=1000", None),
])
def test_mirror_splits_a_revision_at_its_limits(launcher: Launcher, flag: str, transactions: int | None) -> None:
    node = launcher.node().start(*FAST_ELECTIONS, "--max-txn-ops=150").ready()
    puts = [{"request_put": {"key": b"from/%d" % number}} for number in range(150)]

    def wait_for_copies(count: int) -> None:
        wait_for(f"{count} copies", lambda: mirror.poll() is not None or int(node.ctl("get", "to/", "--prefix", "--count-only")) == count)
        assert mirror.poll() is None

    def revision() -> int:
        return int(node.read_all().body["header"]["revision"])

    node.retry("kv/txn", {"success": puts})
    start = revision()
    with subprocess.Popen(command(node, "make-mirror", node.url, "--prefix=from/", "--dest-prefix=to/", flag), env=environment()) as mirror:
        try:
            wait_for_copies(150)
            copied = revision()
            node.ctl("del", "from/", "--prefix")
            wait_for_copies(0)
        finally:
            mirror.kill()
    if transactions:
        assert (copied - start, revision() - copied - 1) == (transactions, transactions)


@pytest.mark.parametrize(("words", "input_command"), [
    ("put huge/key", "head -c 200M /dev/zero"),
    ("txn", "echo; yes put huge/key 1 | head -n 1000000"),
    pytest.param("txn", "echo; yes put huge/key $(printf %0100000d 0) | head -n 2000", marks=pytest.mark.soak),
], ids=["put", "short lines", "long lines"])
def test_huge_input_is_not_read_to_its_end(member: Node, words: str, input_command: str) -> None:
    with subprocess.Popen(["sh", "-c", input_command], stdout=subprocess.PIPE) as source:
        done = subprocess.run(command(member, *words.split()), stdin=source.stdout, env=environment(), capture_output=True, text=True,
                              timeout=TIMEOUT)
    assert done.returncode == 1 and "standard input is too large" in done.stderr
    assert source.returncode in (-signal.SIGPIPE, 128 + signal.SIGPIPE)
    assert member.read(b"huge/key") is None


@pytest.mark.parametrize("control", "\n\x1b\u202e", ids=lambda control: f"{ord(control):x}")
def test_load_prints_a_name_without_control_characters(member: Node, tmp_path: Path, control: str) -> None:
    (file := tmp_path / "pairs.jsonl").write_text(json.dumps({f"head{control}tail": 1}) + "\n")
    done = attempt(member, "load", str(file))
    assert done.returncode != 0 and re.search(r"head\\\S+tail", done.stderr)
