"""Which tree stores a named database. Its name records the database's flags: see docs/internals/format-keys.md."""

from typing import Any

from ._engine import Transaction, _Database
from ._errors import BadValsizeError, IncompatibleError, KeyExistsError, warn
from ._files import LMDB_FILE

# The engine's name for the main database.
MAIN_TREE = b"default"
# The name `default` means the main database, unless the file has this empty tree. python/extension/names.c creates it.
SEPARATE_DEFAULT = b"default\0separate"
# In such a file, this takes the place of `default` in the name of that database's tree.
NAMED_DEFAULT = b"default\0named"
# LMDB's record of an empty named database. python/extension/names.c hides and deletes it.
DATABASE_RECORD = bytes(40) + b"\xff" * 8

# dupsort, integerkey and integerdup.
Flags = tuple[bool, bool, bool]
# What follows the database's name in that of its tree. python/extension/trees.c has the same marks.
FLAGS: dict[bytes, Flags] = {
    b"": (False, False, False),
    b"\0": (True, False, False),
    b"\0k": (False, True, False),
    b"\0kd": (True, True, False),
    b"\0i": (True, False, True),
    b"\0ki": (True, True, True),
}
MARKS = {flags: mark for mark, flags in FLAGS.items()}


def parse_name(given: bytes) -> bytes:
    if isinstance(given, str):
        raise TypeError("a database name must be bytes-like, not str; use str.encode()")
    name = bytes(memoryview(given))
    if not name or b"\0" in name:
        raise BadValsizeError("a database name must not be empty or contain a zero byte")
    return name


def database_name(tree: bytes) -> bytes:
    name, zero, suffix = tree.rpartition(b"\0")
    stem = name if zero and zero + suffix in FLAGS else tree
    return MAIN_TREE if stem == NAMED_DEFAULT else stem


def database_names(txn: Transaction[Any]) -> list[bytes]:
    return list(dict.fromkeys(database_name(tree) for tree in txn._tree_names() if tree not in (MAIN_TREE, SEPARATE_DEFAULT)))


def tree_stem(txn: Transaction[Any], name: bytes) -> bytes:
    """The name of a database's tree, without the mark of its flags."""
    if name != MAIN_TREE:
        return name
    # Under `run`, the first write transaction makes `default` separate in a file without trees.
    is_separate = txn._tree_marks(SEPARATE_DEFAULT) or (txn.env._new_name == LMDB_FILE and not txn._tree_names())
    return NAMED_DEFAULT if is_separate else MAIN_TREE


def describe(mark: bytes) -> str:
    return " and ".join(name for name, is_set in zip(("dupsort", "integerkey", "integerdup"), FLAGS[mark], strict=True) if is_set)


def list_database(txn: Transaction[Any], name: bytes) -> None:
    """Programs for py-lmdb look for a named database among the keys of the main one."""
    txn.put(name, DATABASE_RECORD, overwrite=False, db=_Database(txn.env, None))


def existing_mark(txn: Transaction[Any], name: bytes, stem: bytes, wanted: bytes) -> bytes | None:
    """As in py-lmdb, an existing database ignores the wanted flags. A plain one rejects them instead."""
    marks = txn._tree_marks(stem)
    if len(marks) > 1:
        raise IncompatibleError(f"the file has a database {name!r} with {describe(marks[1])} and one without, which another program "
                                "has created; drop one of them with that program")
    if wanted and marks == [b""]:
        raise IncompatibleError(f"the database {name!r} exists without {describe(wanted)}")
    return marks[0] if marks else None


def reject_compressed_duplicates(name: bytes, flags: Flags) -> None:
    if flags[0]:
        raise IncompatibleError(f"compressed=True is incompatible with the dupsort of the database {name!r}: duplicates are stored "
                                "in keys, so there are no values to compress")


def warn_unless_compressed(txn: Transaction[Any], tree: bytes | None, title: str) -> None:
    if not txn._is_compressed(_Database(txn.env, tree)):
        warn(f"{title} stays uncompressed, because compressed=True applies only when a database is created; "
             "`needletail db compact --compress` writes a compressed copy of the file", UserWarning)


def open_compressed_main(txn: Transaction[Any], create: bool) -> _Database | None:
    """Return None if the main database has no tree afterwards. Its first write would then create a plain one."""
    if MAIN_TREE not in txn._tree_names():
        if not create:
            return None
        txn._create_tree(MAIN_TREE, compressed=True)
    warn_unless_compressed(txn, None, "the main database")
    return _Database(txn.env, None)


def open_named(name: bytes, flags: Flags, dupfixed: bool, compressed: bool, txn: Transaction[Any], create: bool) -> _Database | None:
    """Return None if the database does not exist afterwards."""
    stem = tree_stem(txn, name)
    mark = existing_mark(txn, name, stem, MARKS[flags])
    if compressed:
        reject_compressed_duplicates(name, flags if mark is None else FLAGS[mark])
    if mark is None:
        if not create:
            return None
        txn._create_tree(stem + (mark := MARKS[flags]), compressed)
        if txn.env._new_name == LMDB_FILE:
            list_database(txn, name)
    if stem + mark == MAIN_TREE:
        if compressed and not open_compressed_main(txn, create):
            return None
        warn("in this file the name 'default' means the main database, unlike in LMDB; use open_db() or another name", UserWarning)
        return _Database(txn.env, name, hides_names=txn.env._new_name == LMDB_FILE)
    if compressed:
        warn_unless_compressed(txn, stem + mark, f"the database {name!r}")
    dupsort, integerkey, integerdup = FLAGS[mark]
    return _Database(txn.env, stem + mark, dupsort, integerdup or (dupsort and dupfixed), integerkey, integerdup)


def rename_database(txn: Transaction[Any], db: _Database, tree: bytes, given: bytes) -> _Database:
    """tree stores db, which is a named database that exists."""
    name, main, flags = parse_name(given), _Database(txn.env, None), db.flags()
    stem = tree_stem(txn, name)
    if stem == MAIN_TREE:
        raise IncompatibleError("in this file the name 'default' means the main database; use another name")
    # The library would accept the name of a database with other flags, because its tree has another mark.
    if txn._tree_marks(stem):
        raise KeyExistsError(f"the database {name!r} exists; drop it first")
    renamed = stem + MARKS[flags["dupsort"], flags["integerkey"], flags["integerdup"]]
    txn._rename_tree(db, renamed)
    if is_listed := txn.get(database_name(tree), db=main) == DATABASE_RECORD:
        txn.delete(database_name(tree), db=main)
    if is_listed or txn.env._new_name == LMDB_FILE:
        list_database(txn, name)
    return _Database(txn.env, renamed, flags["dupsort"], flags["dupfixed"], flags["integerkey"], flags["integerdup"])
