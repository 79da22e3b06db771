"""stat() counts the pages when a program reads those fields."""

import copy
import dataclasses
import json
import pickle
import pprint
import shutil
import subprocess
import sys

import needletail
import pytest
from needletail._statistics import Statistics
from test_processes import run_in_child
from test_sharing import put

Report = dataclasses.make_dataclass("Report", ["stat"])
READS = [
    "s['depth']", "s.get('leaf_pages')", "s.get('absent', 1)", "list(s.items())", "list(s.values())", "list(s)", "len(s)",
    "s == exact", "exact == s", "s != exact", "env.stat() == s", "json.dumps(s)", "json.dumps(s, indent=1, sort_keys=True)",
    "dict(s)", "{**s}", "s.copy()", "s | {}", "{} | s", "repr(s)", "f'{s}'", "pprint.pformat(s, width=200, sort_dicts=False)",
    "pickle.loads(pickle.dumps(s))", "copy.copy(s)", "copy.deepcopy(s)", "dataclasses.asdict(Report(s))",
    "'{leaf_pages}'.format(**s)", "'{leaf_pages}'.format_map(s)", "'%(depth)d' % s", "s.pop('depth')", "s.setdefault('depth')",
    "[s.popitem(), s.popitem()]", "[s.update(depth=9), s.__delitem__('leaf_pages'), dict(s)]",
]


def test_every_way_to_read_gives_the_counts(env):
    exact = env.stat(pages=True)
    assert type(exact) is dict and all(exact.values())
    names = {module.__name__: module for module in (copy, dataclasses, json, pickle, pprint)} | {"Report": Report, "env": env, "exact": exact}
    for read in READS:
        assert eval(read, names | {"s": env.stat()}) == eval(read, names | {"s": dict(exact)}), read


def test_entries_need_no_count(env, records, monkeypatch):
    monkeypatch.delattr(Statistics, "_complete")
    stat = env.stat()
    assert stat and "depth" in stat and stat["psize"] and stat["entries"] == stat.get("entries") == len(records)


EDITS = {
    "put": lambda txn: txn.put(b"large", bytes(50_000)),
    "putmulti": lambda txn: txn.cursor().putmulti([(b"large", bytes(50_000))]),
    "replace": lambda txn: txn.replace(b"0001", b""),
    "delete": lambda txn: txn.delete(b"0001"),
    "cursor.delete": lambda txn: (cursor := txn.cursor()).set_key(b"0001") and cursor.delete(),
    "drop": lambda txn: txn.drop(txn.env.open_db()),
}


@pytest.mark.parametrize("edit", EDITS)
def test_a_result_describes_the_time_of_its_call(env, edit):
    before, reader = env.stat(pages=True), env.begin()
    results = [env.stat(), reader.stat()]
    with env.begin(write=True) as txn:
        results.append(txn.stat())
        EDITS[edit](txn)
        edited = txn.stat()
    after = env.stat(pages=True)
    results.append(reader.stat())
    reader.abort()
    put(env, b"later", bytes(100_000))
    assert results == [before] * 4 and edited == after != before


def test_a_result_outlasts_an_abort_and_its_file(env):
    with env.begin(env.open_db(b"named"), write=True) as txn:
        txn.put(b"large", bytes(50_000))
        results, exact = [txn.stat(), env.stat()], [txn.stat(pages=True), env.stat(pages=True)]
        txn.abort()
    results.append(env.stat())
    path = env.path()
    env.close()
    shutil.rmtree(path)
    assert results == [*exact, exact[1]]


def test_a_result_keeps_nothing_open(reader):
    path, exact, kept = reader.path(), reader.stat(pages=True), reader.begin().stat()
    assert reader.info()["num_readers"] == 0
    orphans = [needletail.open(path, readonly=True, lock=False).stat() for _ in range(2)]
    run_in_child(lambda: needletail.open(path).begin(write=True).abort())
    assert kept == orphans[0] == exact
    shutil.rmtree(path)
    with pytest.raises(needletail.NotFoundError, match="pages=True"):
        orphans[1]["depth"]


def test_a_forked_child_reads_an_inherited_result(env):
    def work():
        transactions.clear()
        assert results == [exact] * 2

    transactions = [env.begin()]
    results, exact = [env.stat(), transactions[0].stat()], env.stat(pages=True)
    run_in_child(work)


BUDGET = """
import needletail
with needletail.open("db", sync=False).begin(write=True) as txn:
    txn.cursor().putmulti((b"%06d" % number, b"") for number in range(100_000))
    def edit_after_stat():
        stat = txn.stat()
        txn.put(b"large %d" % stat["entries"], bytes(50_000))
        return stat
    for _ in range(5):
        assert txn.stat(pages=True) == edit_after_stat()
    unread = [edit_after_stat() for _ in range(5)]
    assert [stat._count.take() is not None for stat in unread] == [True, True, False, False, False]
    assert unread[-1]["overflow_pages"] == txn.stat()["overflow_pages"]
"""


def test_counts_that_are_never_read_have_a_budget(tmp_path):
    subprocess.run([sys.executable, "-c", BUDGET], cwd=tmp_path, check=True, timeout=60)
