"""`load --replace` and `del --batch`, with Needletail and with etcd."""

import base64
import json
import random
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
from etcd.test_ctl_against_etcd import FAST_ELECTION, Tool, start_etcd
from harness.launcher import Launcher, etcd, launching
from harness.node import run

Pairs = Iterable[tuple[bytes, bytes]]


def lines(pairs: Pairs) -> str:
    return "".join(json.dumps({"key64": base64.b64encode(key).decode(), "value64": base64.b64encode(value).decode()}) + "\n"
                   for key, value in pairs)


def numbered(prefix: str, count: int, value: bytes = b"v") -> list[tuple[bytes, bytes]]:
    return [(f"{prefix}{number:04}".encode(), value) for number in range(count)]


class Store:
    def __init__(self, ctl: Tool) -> None:
        self.ctl = ctl

    def range(self, prefix: str, *flags: str) -> Any:
        return json.loads(self.ctl("get", "--prefix", prefix, "-w", "json", *flags))

    def pairs(self, prefix: str, *flags: str) -> dict[bytes, bytes]:
        found = self.range(prefix, *flags).get("kvs", [])
        return {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in found}

    def revision(self) -> int:
        return int(self.range("none")["header"]["revision"])

    def replace(self, prefix: str, pairs: Pairs, *flags: str) -> str:
        return self.ctl("load", "--replace", prefix, "-", *flags, stdin=lines(pairs))

    def rejection(self, prefix: str, text: str) -> str:
        before = self.revision()
        done = self.ctl.attempt("load", "--replace", prefix, "-", stdin=text)
        assert (done.returncode, done.stdout, self.revision()) == (1, "", before)
        assert done.stderr.endswith("nothing was changed\n")
        return done.stderr


def start(launcher: Launcher, *flags: str, program: str = "") -> Store:
    node = launcher.node().start(*FAST_ELECTION, *flags, program=program).ready()
    return Store(Tool(launcher.programs / "needletailctl", f"--endpoints={node.url}", "--command-timeout=60s", "--dial-timeout=60s"))


@pytest.fixture(scope="module", params=[pytest.param("needletail", marks=pytest.mark.smoke), "etcd"])
def store(request: pytest.FixtureRequest, programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    """Its limits are below the defaults, so a reload must adapt to them."""
    with launching(programs, tmp_path_factory.mktemp("reload")) as launcher:
        yield start(launcher, "--max-txn-ops=50", "--max-request-bytes=20000", program=etcd() if request.param == "etcd" else "")


def test_reload_writes_only_the_differences(store: Store) -> None:
    old = dict(numbered("a/", 300))
    assert store.replace("a/", old.items()) == "added 300, changed 0, deleted 0\n"
    store.ctl("put", "a0", "outside")
    new = dict(list(old.items())[1:-99]) | {b"a/": b"first", b"a/0007": b"", b"a/0007\0": b"\xff", b"a/\xff": b"last"}
    pairs = [(b"a/0001", b"superseded"), *random.Random(1).sample(list(new.items()), len(new))]
    before = store.revision()
    assert store.replace("a/", pairs, "--dry-run") == "added 3, changed 1, deleted 100\n"
    assert store.revision() == before
    assert store.replace("a/", pairs) == "added 3, changed 1, deleted 100\n"
    assert store.pairs("a") == new | {b"a0": b"outside"}
    assert len(store.pairs("a/", f"--min-mod-rev={before + 1}")) == 4
    assert store.pairs("a/", f"--rev={before + 1}") == old | new

    before = store.revision()
    windows = "\ufeff" + lines(pairs).replace("\n", "\r\n\r\n")
    assert store.ctl("load", "--replace", "a/", "-", stdin=windows) == "added 0, changed 0, deleted 0\n"
    assert store.revision() == before


def test_bad_input_changes_nothing(store: Store) -> None:
    store.replace("b/", numbered("b/", 4))
    good = lines(numbered("b/", 200, b"new"))
    cut = store.rejection("b/", good[:-4])
    assert "line 200: expected {" in cut and "the line ends within the object" in cut
    assert 'line 201: key "b0" does not begin with the prefix "b/"' in store.rejection("b/", good + lines([(b"b0", b"")]))
    assert "line 1: the key is empty" in store.rejection("", lines([(b"", b"")]))
    for size in (21_000, 700_000):
        assert f'key "b/z" with its value of {size} bytes' in store.rejection("b/", good + lines([(b"b/z", bytes(size))]))


def test_deleting_more_than_half_needs_force(store: Store) -> None:
    store.replace("c/", numbered("c/", 6))
    assert store.replace("c/", numbered("c/", 3)) == "added 0, changed 0, deleted 3\n"
    assert "lacks 2 of the 3 keys" in store.rejection("c/", lines(numbered("c/", 1) + numbered("c/new", 9)))
    assert store.replace("c/", [], "--dry-run") == "added 0, changed 0, deleted 3\n"
    assert store.replace("c/", [], "--force") == "added 0, changed 0, deleted 3\n"
    assert store.pairs("c/") == {}


def test_large_values_are_divided_among_requests(store: Store) -> None:
    pairs = numbered("d/", 40, bytes(19_000))
    store.replace("d/", pairs)
    assert store.pairs("d/") == dict(pairs)


def test_reload_detaches_a_lease(store: Store) -> None:
    lease = store.ctl("lease", "grant", "600").split()[1]
    store.ctl("put", "e/", "v", f"--lease={lease}")
    assert store.replace("e/", [(b"e/", b"v")]) == "added 0, changed 1, deleted 0\n"
    store.ctl("lease", "revoke", lease)
    assert store.pairs("e/") == {b"e/": b"v"}


@pytest.mark.parametrize(("words", "sizes"), [
    (["--prefix", "z/"], [100, 100, 100]), (["--from-key", "z/0150"], [100, 50]),
    (["z/0010", "z/0110"], [100]), (["z/0010"], [1]), (["--prefix", "z/none"], [])])
def test_deletion_in_batches(store: Store, words: list[str], sizes: list[int]) -> None:
    store.replace("z/", numbered("z/", 300))
    before = store.revision()
    assert store.ctl("del", *words, "--batch=100") == f"{sum(sizes)}\n"
    counts = [store.range("z/", f"--rev={revision}", "--limit=1").get("count", 0) for revision in range(before, store.revision() + 1)]
    assert [earlier - later for earlier, later in zip(counts, counts[1:], strict=False)] == sizes
    assert store.ctl("del", *words) == "0\n"


def test_input_of_several_sorted_runs(launcher: Launcher) -> None:
    """The sorter holds 32 MiB. The last line with a key must also win against an earlier run."""
    store = start(launcher)
    filler = (json.dumps({"key": "k/0002", "value": "x" * 1_000_000}) + "\n") * 34
    text = lines(numbered("k/", 6, b"old")[::-1]) + filler + lines(numbered("k/", 4, b"new"))
    assert store.ctl("load", "--replace", "k/", "-", stdin=text) == "added 6, changed 0, deleted 0\n"
    assert store.pairs("k/") == dict(numbered("k/", 6, b"old") + numbered("k/", 4, b"new"))


def test_deletion_of_several_listings(launcher: Launcher) -> None:
    """A listing holds 16 MiB of keys."""
    store = start(launcher)
    store.ctl("load", "-", stdin="".join(json.dumps({"key": f"k/{n:02}" + "x" * 500_000, "value": ""}) + "\n" for n in range(20)))
    before = store.revision()
    assert store.ctl("del", "--from-key", "", "--batch=1") == "20\n"
    assert (store.revision(), store.pairs("")) == (before + 20, {})


def test_user_of_one_prefix_over_tls(launcher: Launcher, certificates: Path) -> None:
    server = start_etcd(launcher, str(launcher.programs / "needletail"), certificates)
    for command in ("user add app:secret", "role add app", "user grant-role app app", "role grant-permission app readwrite app/ --prefix"):
        server.ctl(*command.split())
    store = Store(server.anonymous)
    assert store.replace("app/", numbered("app/", 5), "--user=app:secret") == "added 5, changed 0, deleted 0\n"
    assert store.replace("app/", numbered("app/", 4), "--user=app:secret") == "added 0, changed 0, deleted 1\n"
    assert store.ctl("del", "--prefix", "app/", "--batch=3", "--user=app:secret") == "4\n"


@pytest.mark.parametrize(("command", "message"), [
    ("load --dry-run -", "`--dry-run` needs `--replace`"), ("load --force -", "`--force` needs `--replace`"),
    ("load --replace a --skip 1 -", "`--skip`"), ("load --replace file", "after --replace PREFIX"),
    ("del a --batch 0", "must be at least 1"), ("del a --batch 1 --prev-kv", "`--prev-kv`")])
def test_invalid_arguments(launcher: Launcher, command: str, message: str) -> None:
    done = launcher.ctl(f"--endpoints={launcher.node().url}", *command.split())
    assert done.returncode != 0 and message in done.stderr


def test_missing_temporary_directory(launcher: Launcher, tmp_path: Path) -> None:
    done = run("env", f"TMPDIR={tmp_path}/missing", launcher.programs / "needletailctl", f"--endpoints={launcher.node().url}",
               "load", "--replace", "a", __file__)
    assert done.returncode == 1 and "no such file or directory; set TMPDIR" in done.stderr


def test_load_stores_no_value_that_was_cut_off_in_a_dump(store: Store) -> None:
    done = store.ctl.attempt("load", "-", stdin="VERSION=3\nformat=print\nHEADER=END\n cut/a\n rack 4\n cut/b\n rack")
    assert (done.returncode, done.stdout) == (1, "loaded 1\n")
    assert store.pairs("cut/") == {b"cut/a": b"rack 4"}
