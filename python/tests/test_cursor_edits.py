"""Where a cursor goes after an edit, compared with py-lmdb."""

import itertools

import lmdb
import needletail
import pytest

# The larger values fill several leaves of either engine.
SIZES = [(1, 1), (2, 1), (3, 1), (20, 900)]
# Some loops never end.
STEPS_MAX = 50
# The main database of each engine, by the class of its transactions.
MAIN = {}


@pytest.fixture(scope="module")
def envs(tmp_path_factory):
    """They stay empty, because every transaction is aborted."""
    tmp_path = tmp_path_factory.mktemp("cursors")
    with (
        needletail.open(tmp_path / "ours", sync=False) as ours,
        lmdb.open(str(tmp_path / "theirs"), sync=False) as theirs,
    ):
        MAIN.update({needletail.Transaction: ours.open_db(), lmdb.Transaction: theirs.open_db()})
        yield ours, theirs


def name(number):
    return b"%03d" % number


def fill(txn, count, size=1):
    for number in range(1, count + 1):
        txn.put(name(number), bytes(size))


def delete_at(cursor, key):
    return cursor.set_key(key) and cursor.delete()


# Each takes the transaction, the loop's cursor, another cursor and a key.
DELETES = {
    "cursor.pop": lambda txn, cursor, other, key: cursor.pop(key),
    "other.pop": lambda txn, cursor, other, key: other.pop(key),
    "other.delete": lambda txn, cursor, other, key: delete_at(other, key),
    "txn.pop": lambda txn, cursor, other, key: txn.pop(key),
    "txn.delete": lambda txn, cursor, other, key: txn.delete(key),
}
PUTS = {
    "cursor.put": lambda txn, cursor, other, key: cursor.put(key, bytes(700)),
    "cursor.put if absent": lambda txn, cursor, other, key: cursor.put(key, b"new", overwrite=False),
    "cursor.append": lambda txn, cursor, other, key: cursor.put(key, b"new", append=True),
    "cursor.replace": lambda txn, cursor, other, key: cursor.replace(key, b"new"),
    "cursor.putmulti": lambda txn, cursor, other, key: cursor.putmulti([(name(1), b"new"), (key, b"new")]),
    "other.put": lambda txn, cursor, other, key: other.put(key, bytes(700)),
    "other.replace": lambda txn, cursor, other, key: other.replace(key, b"new"),
    "other.putmulti": lambda txn, cursor, other, key: other.putmulti([(key, b"new")]),
    "txn.put": lambda txn, cursor, other, key: txn.put(key, bytes(700)),
    "txn.replace": lambda txn, cursor, other, key: txn.replace(key, b"new"),
}
EDITS = DELETES | PUTS | {
    "cursor.delete": lambda txn, cursor, other, key: cursor.delete(),
    "txn.drop": lambda txn, cursor, other, key: txn.drop(MAIN[type(txn)], delete=False),
}
# The key that is edited while the loop is at a key.
TARGETS = {
    "same": lambda key: key,
    "next": lambda key: name(int(key[:3]) + 1),
    "previous": lambda key: name(max(int(key[:3]) - 1, 0)),
    "just after": lambda key: key + b"+",
    "just before": lambda key: name(max(int(key[:3]) - 1, 0)) + b"~",
}


def step_through(cursor, start, step):
    found = start()
    while found:
        yield cursor.key()
        found = step()


# Each is forwards or not, and yields the keys.
LOOPS = {
    "for": (True, lambda cursor: (key for key, _ in cursor)),
    "iternext": (True, lambda cursor: cursor.iternext(values=False)),
    "while next": (True, lambda cursor: step_through(cursor, cursor.first, cursor.next)),
    "iterprev": (False, lambda cursor: (key for key, _ in cursor.iterprev())),
    "while prev": (False, lambda cursor: step_through(cursor, cursor.last, cursor.prev)),
}


def run(env, loop, size, edit, only=None):
    """Returns the keys that the loop visits, the results of its edits, and the entries that remain."""
    with env.begin(write=True) as txn:
        fill(txn, *size)
        cursor, other, keys, results = txn.cursor(), txn.cursor(), [], []
        for key in itertools.islice(LOOPS[loop][1](cursor), STEPS_MAX):
            keys.append(key)
            if only in (None, key):
                results.append(edit(txn, cursor, other, key))
        entries = list(txn.cursor())
        txn.abort()
    return keys, results, entries


def is_ordered(keys, loop):
    return keys == sorted(set(keys), reverse=not LOOPS[loop][0])


def cases():
    """The loop edits at every key, or only at the first, a middle or the last one."""
    for size in SIZES:
        for only in [None, *map(name, sorted({1, (size[0] + 1) // 2, size[0]}))]:
            yield size, only


@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("edit", EDITS)
def test_a_loop_with_one_edit_matches_py_lmdb(envs, loop, edit):
    for (size, only), (target, choose) in itertools.product(cases(), TARGETS.items()):
        def body(txn, cursor, other, key, choose=choose):
            # After a miss, LMDB's position depends on its pages. An iterator ends there.
            if edit == "cursor.pop" and loop.startswith("while") and txn.get(choose(key)) is None:
                return None
            return EDITS[edit](txn, cursor, other, choose(key))

        ours, theirs = (run(env, loop, size, body, only) for env in envs)
        assert ours == theirs, (size, only, target)


@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("delete", DELETES)
@pytest.mark.parametrize("reads", [False, True])
def test_a_loop_that_deletes_and_puts_matches_py_lmdb_but_repeats_nothing(envs, loop, delete, reads):
    targets = {target: TARGETS[target] for target in ("same", "just after", "just before")}
    for (size, only), put, target in itertools.product(cases(), ["txn.put", "other.put"], targets):
        def body(txn, cursor, other, key, put=put, choose=targets[target], size=size):
            # Only the original records are renamed, so that every loop could end.
            if len(key) == 3:
                DELETES[delete](txn, cursor, other, key)
                PUTS[put](txn, cursor, other, choose(key))
                # Once the database was empty, py-lmdb shows no entry and starts over.
                if reads and size[0] > 1:
                    cursor.key()

        ours, theirs = (run(env, loop, size, body, only) for env in envs)
        assert is_ordered(ours[0], loop), (size, only, put, target)
        if is_ordered(theirs[0], loop):
            assert ours == theirs, (size, only, put, target)
        else:
            assert {key for key in ours[0] if len(key) == 3} == set(map(name, range(1, size[0] + 1)))


@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("delete", DELETES)
def test_a_loop_that_deletes_each_record_visits_all(envs, loop, delete):
    keys, _, entries = run(envs[0], loop, (40, 900), DELETES[delete])
    assert (sorted(keys), entries) == (list(map(name, range(1, 41))), [])


@pytest.mark.parametrize("edit", ["cursor.put", "cursor.append", "cursor.replace", "cursor.putmulti"])
@pytest.mark.parametrize("loop", ["for", "iterprev"])
def test_an_iterator_after_a_put_starts_as_in_py_lmdb(envs, edit, loop):
    for before, after in itertools.product(["", "first", "key"], repeat=2):
        results = []
        for env in envs:
            txn = env.begin(write=True)
            fill(txn, 5)
            cursor = txn.cursor()
            getattr(cursor, before, bool)()
            EDITS[edit](txn, cursor, None, name(3))
            getattr(cursor, after, bool)()
            results.append(list(LOOPS[loop][1](cursor)))
            txn.abort()
        assert results[0] == results[1], (before, after)


@pytest.mark.parametrize("delete", DELETES)
def test_iterprev_after_deleting_the_last_entry_yields_the_others(envs, delete):
    with envs[0].begin(write=True) as txn:
        fill(txn, 3)
        cursor = txn.cursor()
        assert cursor.last() and DELETES[delete](txn, cursor, txn.cursor(), name(3))
        assert list(cursor.iterprev(values=False)) == [name(2), name(1)]
        txn.abort()


def test_a_delete_moves_no_cursor_of_another_database(env):
    with env.begin(write=True) as txn:
        cursor = txn.cursor(env.open_db(b"named"))
        assert cursor.first() and txn.put(b"key", b"") and txn.delete(b"key")
        assert cursor.item() == (b"key", b"value") and not cursor.next()
