/* The methods of Cursor. */
#include "engine.h"

static PyObject *read_entry(Cursor *cursor, Part parts) {
  Entry entry;
  if (!cursor_enter(cursor) || (cursor->positioned && !cursor_move(cursor, NT_CURRENT, parts, &entry))) return NULL;
  if (!cursor->positioned) entry = (Entry){NO_BYTES, NO_BYTES};
  return cursor_result(cursor, parts, &entry);
}

static PyObject *key_method(Cursor *cursor, NO_PARAMETERS) { return read_entry(cursor, PART_KEY); }
static PyObject *value_method(Cursor *cursor, NO_PARAMETERS) { return read_entry(cursor, PART_VALUE); }
static PyObject *item_method(Cursor *cursor, NO_PARAMETERS) { return read_entry(cursor, PART_ITEM); }

static PyObject *step(Cursor *cursor, int operation) {
  Entry entry;
  if (!cursor_enter(cursor) || !cursor_move(cursor, operation, PART_KEY, &entry)) return NULL;
  return PyBool_FromLong(cursor->positioned);
}

static PyObject *first_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, NT_FIRST); }
static PyObject *last_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, NT_LAST); }
static PyObject *next_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, NT_NEXT); }
static PyObject *prev_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, NT_PREV); }

/* As in LMDB, the steps for duplicates are ordinary steps in a plain database. */
static int step_for(const Cursor *cursor, int operation) {
  if (cursor->pairs) return operation;
  return operation == NT_NEXT || operation == NEXT_DUP || operation == NEXT_NODUP ? NT_NEXT : NT_PREV;
}

static PyObject *next_dup_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, step_for(cursor, NEXT_DUP)); }
static PyObject *prev_dup_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, step_for(cursor, PREV_DUP)); }
static PyObject *next_nodup_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, step_for(cursor, NEXT_NODUP)); }
static PyObject *prev_nodup_method(Cursor *cursor, NO_PARAMETERS) { return step(cursor, step_for(cursor, PREV_NODUP)); }

static bool require_duplicates(Cursor *cursor, const char *method) {
  return cursor->pairs ||
         (cursor_enter(cursor) && raise_error("IncompatibleError", "%s() needs a database with dupsort=True", method));
}

static PyObject *first_dup_method(Cursor *cursor, NO_PARAMETERS) {
  return require_duplicates(cursor, "first_dup") ? step(cursor, FIRST_DUP) : NULL;
}

static PyObject *last_dup_method(Cursor *cursor, NO_PARAMETERS) {
  return require_duplicates(cursor, "last_dup") ? step(cursor, LAST_DUP) : NULL;
}

static PyObject *count_method(Cursor *cursor, NO_PARAMETERS) {
  return require_duplicates(cursor, "count") ? duplicates_count(cursor) : NULL;
}

static PyObject *seek(Cursor *cursor, PyObject *object, bool exact) {
  nt_bytes key;
  OWNED owner = exact ? parse_key(object, &key) : parse_search_key(object, &key);
  if (!owner || !cursor_enter(cursor) || !cursor_seek(cursor, key, exact)) return NULL;
  return PyBool_FromLong(cursor->positioned);
}

static PyObject *set_key_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "set_key", 1, {"key"});
  return seek(cursor, argument[0], true);
}

static PyObject *set_range_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "set_range", 1, {"key"});
  return seek(cursor, argument[0], false);
}

static PyObject *seek_value(Cursor *cursor, PyObject *const *argument, Match match) {
  nt_bytes key;
  VALUE_BUFFER value = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !cursor_enter(cursor)) return NULL;
  unsigned char integers[2][INTEGER_MAX];
  nt_bytes target = buffer_bytes(&value);
  if (!integers_encode_key(cursor->txn, cursor->db, &key, integers[0], false) ||
      !integers_encode_value(cursor->txn, cursor->db, key, &target, integers[1]) ||
      !duplicates_seek(cursor, key, target, match))
    return NULL;
  return PyBool_FromLong(cursor->positioned);
}

static PyObject *set_key_dup_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "set_key_dup", 2, {"key", "value"});
  return require_duplicates(cursor, "set_key_dup") ? seek_value(cursor, argument, MATCH_PAIR) : NULL;
}

static PyObject *set_range_dup_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "set_range_dup", 2, {"key", "value"});
  return require_duplicates(cursor, "set_range_dup") ? seek_value(cursor, argument, MATCH_KEY) : NULL;
}

static PyObject *get_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "get", 1, {"key", "default"});
  OWNED found = seek(cursor, argument[0], true);
  if (found == Py_False) return Py_NewRef(argument[1] ? argument[1] : Py_None);
  return found ? read_entry(cursor, PART_VALUE) : NULL;
}

static PyObject *put_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "put", 2, {"key", "value", "dupdata", "overwrite", "append"});
  nt_bytes key;
  uint32_t flags;
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  PAIR pair = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !parse_put_flags(argument + 2, &flags) ||
      !cursor_enter_tree(cursor, &tree))
    return NULL;
  int code = record_store(cursor->txn, cursor->db, tree, &key, &value, flags, &pair);
  return code != RAISED && cursor_follow_put(cursor, key, flags, code == NT_OK) ? PyBool_FromLong(code == NT_OK) : NULL;
}

static PyObject *replace_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "replace", 2, {"key", "value"});
  nt_bytes key;
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !cursor_enter_tree(cursor, &tree)) return NULL;
  PAIR pair = {0};
  unsigned char integer[INTEGER_MAX];
  nt_bytes stored = key;
  if (!integers_encode_key(cursor->txn, cursor->db, &stored, integer, false) ||
      (cursor->pairs && !pair_join(&pair, stored, NO_BYTES)))
    return NULL;
  OWNED previous = record_exchange(cursor->txn, cursor->db, tree, key, &value);
  if (!previous || !cursor_follow_put(cursor, cursor->pairs ? pair_key(&pair) : stored, 0, true)) return NULL;
  return present(cursor->txn, Py_NewRef(previous));
}

static PyObject *pop_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "pop", 1, {"key"});
  nt_bytes key;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  uint64_t count;
  if (!owner || !cursor_enter_tree(cursor, &tree) || !cursor_seek(cursor, key, true) ||
      !tree_count(cursor->txn, cursor->db, tree, &count))
    return NULL;
  /* As in py-lmdb, a loop that pops the only entry continues with those that it adds. So no gap may open. */
  if (count == 1 && cursor->positioned) cursor->on_entry = false;
  return present(cursor->txn, record_exchange(cursor->txn, cursor->db, tree, key, NULL));
}

static PyObject *delete_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "delete", 0, {"dupdata"});
  Entry entry;
  nt_tree *tree;
  bool all_values = false;
  if (!parse_flag(argument[0], &all_values) || !cursor_enter(cursor) ||
      (cursor->positioned && !cursor_move(cursor, NT_CURRENT, PART_KEY, &entry)))
    return NULL;
  if (!cursor->positioned) return Py_NewRef(Py_False);
  if (!cursor_enter_tree(cursor, &tree)) return NULL;
  pages_before_edit(cursor->txn);
  if (cursor->pairs) return duplicates_delete_current(cursor, tree, all_values) ? Py_NewRef(Py_True) : NULL;
  int code = cursor->flags & HIDES_NAMES ? names_delete(cursor->txn, entry.key) : nt_cursor_delete(cursor->handle);
  if (!edited(cursor->txn, code) || !gaps_open(cursor->txn, tree, entry.key, cursor)) return NULL;
  return cursor_move(cursor, NT_NEXT, PART_KEY, &entry) ? Py_NewRef(Py_True) : NULL;
}

/* The arguments are keys, values and limit. The defaults of the first two are in parts. */
static PyObject *iterate(Cursor *cursor, int operation, Part parts, PyObject *const *argument) {
  bool with_keys = parts & PART_KEY, with_values = parts & PART_VALUE;
  Py_ssize_t limit = NO_LIMIT;
  if (!parse_flag(argument[0], &with_keys) || !parse_flag(argument[1], &with_values) || !parse_limit(argument[2], &limit))
    return NULL;
  parts = !with_values ? PART_KEY : with_keys ? PART_ITEM : PART_VALUE;
  bool stays_in_key = operation == NEXT_DUP || operation == PREV_DUP;
  return (stays_in_key ? iterator_from_position : iterator_new)(cursor, step_for(cursor, operation), parts, limit);
}

#define ITERATOR_METHOD(name, operation, parts)                                                                        \
  static PyObject *name##_method(Cursor *cursor, FASTCALL_PARAMETERS) {                                                \
    PARSE(argument, #name, 0, {"keys", "values", "limit"});                                                            \
    return iterate(cursor, operation, parts, argument);                                                                \
  }

ITERATOR_METHOD(iternext, NT_NEXT, PART_ITEM)
ITERATOR_METHOD(iterprev, NT_PREV, PART_ITEM)
ITERATOR_METHOD(iternext_dup, NEXT_DUP, PART_VALUE)
ITERATOR_METHOD(iterprev_dup, PREV_DUP, PART_VALUE)
ITERATOR_METHOD(iternext_nodup, NEXT_NODUP, PART_KEY)
ITERATOR_METHOD(iterprev_nodup, PREV_NODUP, PART_KEY)

/* py-lmdb does not document this method, but libraries call it. */
static PyObject *iter_from_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "_iter_from", 1, {"key", "reverse"});
  bool is_reverse = false;
  OWNED found = parse_flag(argument[1], &is_reverse) ? seek(cursor, argument[0], false) : NULL;
  if (!found) return NULL;
  return (is_reverse ? iterator_new : iterator_from_position)(cursor, is_reverse ? NT_PREV : NT_NEXT, PART_ITEM, NO_LIMIT);
}

static PyObject *cursor_iter(Cursor *cursor) { return iterator_new(cursor, NT_NEXT, PART_ITEM, NO_LIMIT); }

static void close_if_open(Cursor *cursor) {
  if (cursor->handle && transaction_wait(cursor->txn) && cursor->handle) cursor_free_handle(cursor);
}

static PyObject *close_method(Cursor *cursor, PyObject *Py_UNUSED(args)) {
  close_if_open(cursor);
  Py_RETURN_NONE;
}

static PyObject *cursor_new(PyTypeObject *type, PyObject *args, PyObject *kwargs) {
  PyObject *db, *txn;
  static char *names[] = {"db", "txn", NULL};
  if (!PyArg_ParseTupleAndKeywords(args, kwargs, "OO!:Cursor", names, &db, types_of(type)->transaction, &txn))
    return NULL;
  return cursor_open((Transaction *)txn, db);
}

static void cursor_dealloc(Cursor *cursor) {
  close_if_open(cursor);
  if (cursor->handle && cursor->generation == cursor->txn->generation) link_remove(&cursor->link);
  Py_XDECREF(cursor->deleted_key);
  Py_XDECREF(cursor->key_object);
  pair_free(&cursor->key);
  Py_XDECREF((PyObject *)cursor->db);
  Py_XDECREF((PyObject *)cursor->txn);
  free_object(cursor);
}

RESTATED_NOARGS(Cursor, first_dup_method, "mdb_cursor_get")
RESTATED_NOARGS(Cursor, last_dup_method, "mdb_cursor_get")
RESTATED_NOARGS(Cursor, count_method, "mdb_cursor_count")
RESTATED(Cursor, set_key_dup_method, "mdb_cursor_get")
RESTATED(Cursor, set_range_dup_method, "mdb_cursor_get")
RESTATED(Cursor, set_key_method, "mdb_cursor_get")
RESTATED(Cursor, set_range_method, "mdb_cursor_get")
RESTATED(Cursor, get_method, "mdb_cursor_get")
RESTATED(Cursor, batch_getmulti, "mdb_cursor_get")
RESTATED(Cursor, put_method, "mdb_put")
RESTATED(Cursor, replace_method, "mdb_put")
RESTATED(Cursor, pop_method, "mdb_cursor_del")
RESTATED(Cursor, delete_method, "mdb_cursor_del")

static PyMethodDef methods[] = {
    NOARGS("first", first_method, "first($self, /)\n--\n\nMove to the first entry. Return whether there is one."),
    NOARGS("last", last_method, "last($self, /)\n--\n\nMove to the last entry. Return whether there is one."),
    NOARGS("next", next_method, "next($self, /)\n--\n\nMove to the next entry. Return whether there is one."),
    NOARGS("prev", prev_method, "prev($self, /)\n--\n\nMove to the previous entry. Return whether there is one."),
    NOARGS("first_dup", first_dup_method_restated, "first_dup($self, /)\n--\n\nMove to the first value of the key."),
    NOARGS("last_dup", last_dup_method_restated, "last_dup($self, /)\n--\n\nMove to the last value of the key."),
    NOARGS("next_dup", next_dup_method,
           "next_dup($self, /)\n--\n\nMove to the next value of the key. Return whether there is one."),
    NOARGS("prev_dup", prev_dup_method,
           "prev_dup($self, /)\n--\n\nMove to the previous value of the key. Return whether there is one."),
    NOARGS("next_nodup", next_nodup_method,
           "next_nodup($self, /)\n--\n\nMove to the first value of the next key. Return whether there is one."),
    NOARGS("prev_nodup", prev_nodup_method,
           "prev_nodup($self, /)\n--\n\nMove to the last value of the previous key. Return whether there is one."),
    NOARGS("count", count_method_restated, "count($self, /)\n--\n\nReturn the number of values of the key."),
    FASTCALL("set_key_dup", set_key_dup_method_restated,
             "set_key_dup($self, /, key, value)\n--\n\nMove to this value of key. Return whether it exists."),
    FASTCALL("set_range_dup", set_range_dup_method_restated,
             "set_range_dup($self, /, key, value)\n--\n\n"
             "Move to the first value of key that is not less than value. Return whether there is one."),
    FASTCALL("set_key", set_key_method_restated,
             "set_key($self, /, key)\n--\n\nMove to key. Return whether it exists."),
    FASTCALL("set_range", set_range_method_restated,
             "set_range($self, /, key)\n--\n\nMove to the first entry not less than key. Return whether there is one."),
    NOARGS("key", key_method, "key($self, /)\n--\n\nReturn the key, which is empty if the cursor is unpositioned."),
    NOARGS("value", value_method, "value($self, /)\n--\n\nReturn the value."),
    NOARGS("item", item_method, "item($self, /)\n--\n\nReturn the key and the value."),
    FASTCALL("get", get_method_restated,
             "get($self, /, key, default=None)\n--\n\nMove to key. Return its value, or default."),
    FASTCALL("getmulti", batch_getmulti_restated,
             "getmulti($self, /, keys, dupdata=False, dupfixed_bytes=None, keyfixed=False, values=True)\n--\n\n"
             "Return the (key, value) pairs of the keys that exist, or with values=False only those keys. With "
             "dupdata=True, return a pair for each duplicate."),
    FASTCALL("put", put_method_restated,
             "put($self, /, key, value, dupdata=True, overwrite=True, append=False)\n--\n\n"
             "Like Transaction.put(), and move to key."),
    FASTCALL("putmulti", batch_putmulti,
             "putmulti($self, /, items, dupdata=True, overwrite=True, append=False)\n--\n\n"
             "Put (key, value) pairs. Return how many were consumed and how many were written."),
    FASTCALL("replace", replace_method_restated,
             "replace($self, /, key, value)\n--\n\nLike Transaction.replace(), and move to key."),
    FASTCALL("pop", pop_method_restated,
             "pop($self, /, key)\n--\n\nLike Transaction.pop(), and move between the neighbours of key."),
    FASTCALL("delete", delete_method_restated,
             "delete($self, /, dupdata=False)\n--\n\n"
             "Delete the entry, or with dupdata=True all values of its key, and move to the next. Return False if the "
             "cursor is unpositioned."),
    FASTCALL("iternext", iternext_method,
             "iternext($self, /, keys=True, values=True, limit=None)\n--\n\n"
             "Iterate forwards from the position or the start. A limit ends the iteration after that many results, "
             "and saves disk reads."),
    FASTCALL("iterprev", iterprev_method,
             "iterprev($self, /, keys=True, values=True, limit=None)\n--\n\n"
             "Iterate backwards from the position or the end."),
    FASTCALL("iternext_dup", iternext_dup_method,
             "iternext_dup($self, /, keys=False, values=True, limit=None)\n--\n\n"
             "Iterate forwards over the values of the key."),
    FASTCALL("iterprev_dup", iterprev_dup_method,
             "iterprev_dup($self, /, keys=False, values=True, limit=None)\n--\n\n"
             "Iterate backwards over the values of the key."),
    FASTCALL("iternext_nodup", iternext_nodup_method,
             "iternext_nodup($self, /, keys=True, values=False, limit=None)\n--\n\n"
             "Like iternext(), but visit each key once."),
    FASTCALL("iterprev_nodup", iterprev_nodup_method,
             "iterprev_nodup($self, /, keys=True, values=False, limit=None)\n--\n\n"
             "Like iterprev(), but visit each key once."),
    FASTCALL("_iter_from", iter_from_method, NULL),
    NOARGS("close", close_method, "close($self, /)\n--\n\nClose the cursor."),
    NOARGS("__enter__", return_self, NULL),
    {"__exit__", (PyCFunction)close_method, METH_VARARGS, NULL},
    {"__class_getitem__", Py_GenericAlias, METH_O | METH_CLASS, NULL},
    {0},
};

static PyMemberDef members[] = {
    {"txn", T_OBJECT_EX, offsetof(Cursor, txn), READONLY, NULL},
    {0},
};

static PyType_Slot slots[] = {
    {Py_tp_doc, "A position in a database. It is valid until it is closed or its transaction ends."},
    {Py_tp_new, cursor_new},
    {Py_tp_dealloc, cursor_dealloc},
    {Py_tp_iter, cursor_iter},
    {Py_tp_methods, methods},
    {Py_tp_members, members},
    {0},
};

PyType_Spec cursor_spec = {"needletail.Cursor", sizeof(Cursor), 0, Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE,
                           slots};
