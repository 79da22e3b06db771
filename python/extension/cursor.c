/* Cursor: a position in one database. It caches no entry, because any edit of the transaction could move the bytes. */
#include "engine.h"

static const nt_bytes EMPTY = {"", 0};

PyObject *cursor_open(Transaction *txn, PyObject *db) {
  Database *database = txn->db;
  nt_tree *tree;
  OWNED object = PyType_GenericAlloc(txn->env->types->cursor, 0);
  Cursor *cursor = (Cursor *)object;
  if (!cursor || !parse_database(db, txn->env, &database) || !database_enter(database, txn, &tree) ||
      !succeeded(nt_cursor_open(txn->handle, tree, &cursor->handle)))
    return NULL;
  cursor->txn = (Transaction *)Py_NewRef((PyObject *)txn);
  cursor->db = (Database *)Py_XNewRef((PyObject *)database);
  cursor->generation = process_generation;
  link_insert(&txn->cursors, &cursor->link);
  return Py_NewRef(object);
}

void cursor_free_handle(Cursor *cursor) {
  if (cursor->generation == process_generation) {
    nt_cursor_close(cursor->handle);
    link_remove(&cursor->link);
  }
  cursor->handle = NULL;
}

bool cursor_enter(Cursor *cursor) {
  if (!transaction_enter(cursor->txn)) return false;
  if (!cursor->handle) return raise_error("Error", "the cursor is closed");
  return cursor->generation == process_generation || cursor_inherit(cursor);
}

bool cursor_enter_tree(Cursor *cursor, nt_tree **tree) {
  return cursor_enter(cursor) && database_enter(cursor->db, cursor->txn, tree);
}

/* As in LMDB, a step that fails at either end leaves the handle on its entry. The library would move past the end. */
static int move_handle(Cursor *cursor, int operation, nt_bytes *key, nt_bytes *value) {
  bool stays = cursor->on_entry && (operation == NT_NEXT || operation == NT_PREV);
  /* An edit may have deleted the entry. */
  int code = stays && cursor->txn->write ? nt_cursor_get(cursor->handle, NT_CURRENT, NULL, NULL) : NT_OK;
  stays = stays && code == NT_OK;
  if (code == NT_OK || code == NT_NOT_FOUND) code = nt_cursor_get(cursor->handle, operation, key, value);
  cursor->on_entry = code == NT_OK;
  if (code == NT_OK) cursor->last_key = *key;
  if (code != NT_NOT_FOUND || !stays) return code;
  code = nt_cursor_get(cursor->handle, operation == NT_NEXT ? NT_PREV : NT_NEXT, &cursor->last_key, NULL);
  cursor->on_entry = code == NT_OK;
  return code == NT_OK ? NT_NOT_FOUND : code;
}

bool cursor_move(Cursor *cursor, int operation, Part parts, Entry *entry) {
  if (cursor->deleted_key && !gap_leave(cursor, &operation)) return false;
  nt_bytes *value = parts & PART_VALUE ? &entry->value : NULL;
  PyThreadState *thread = transaction_suspend(cursor->txn, cursor->txn->env->exceeds_memory);
  int code = move_handle(cursor, operation, &entry->key, value);
  /* As in LMDB, a cursor whose entry was deleted shows the next one. */
  if (code == NT_NOT_FOUND && operation == NT_CURRENT) code = move_handle(cursor, NT_NEXT, &entry->key, value);
  if (thread && value && code == NT_OK && !cursor->txn->buffers) fault_in(*value);
  transaction_resume(cursor->txn, thread);
  cursor->positioned = code == NT_OK;
  cursor->by_put = false;
  return code == NT_NOT_FOUND || succeeded(code);
}

bool cursor_seek(Cursor *cursor, nt_bytes key, bool exact) {
  Entry entry = {.key = key};
  if (!cursor_move(cursor, NT_SEEK, PART_KEY, &entry)) return false;
  if (exact && cursor->positioned)
    cursor->positioned = entry.key.size == key.size && memcmp(entry.key.data, key.data, key.size) == 0;
  return true;
}

/* As in LMDB, a rejected append leaves the cursor on the last entry. */
bool cursor_follow_put(Cursor *cursor, nt_bytes key, uint32_t flags, bool was_written) {
  Entry entry = {.key = key};
  bool by_put = !cursor->positioned || cursor->by_put;
  if (!cursor_move(cursor, flags & NT_APPEND && !was_written ? NT_LAST : NT_SEEK, PART_KEY, &entry)) return false;
  cursor->by_put = by_put;
  return true;
}

PyObject *cursor_result(Cursor *cursor, Part parts, const Entry *entry) {
  Transaction *txn = cursor->txn;
  if (parts != PART_ITEM) return present(txn, parts == PART_KEY ? raw_copy(entry->key) : raw_value(txn, entry->value));
  OWNED key = raw_copy(entry->key);
  OWNED value = key ? raw_value(txn, entry->value) : NULL;
  if (!value || !(key = present(txn, key)) || !(value = present(txn, value))) return NULL;
  return PyTuple_Pack(2, key, value);
}

static PyObject *read_entry(Cursor *cursor, Part parts) {
  Entry entry;
  if (!cursor_enter(cursor) || (cursor->positioned && !cursor_move(cursor, NT_CURRENT, parts, &entry))) return NULL;
  if (!cursor->positioned) entry = (Entry){EMPTY, EMPTY};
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
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !parse_put_flags(argument[3], argument[4], &flags) ||
      !cursor_enter_tree(cursor, &tree))
    return NULL;
  int code = nt_put(cursor->txn->handle, tree, key, buffer_bytes(&value), flags);
  if (code != NT_EXISTS && !edited(cursor->txn, code)) return NULL;
  return cursor_follow_put(cursor, key, flags, code == NT_OK) ? PyBool_FromLong(code == NT_OK) : NULL;
}

static PyObject *replace_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "replace", 2, {"key", "value"});
  nt_bytes key;
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !cursor_enter_tree(cursor, &tree)) return NULL;
  OWNED previous = record_exchange(cursor->txn, tree, key, &value);
  return previous && cursor_follow_put(cursor, key, 0, true) ? present(cursor->txn, Py_NewRef(previous)) : NULL;
}

static PyObject *pop_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "pop", 1, {"key"});
  nt_bytes key;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  uint64_t count;
  if (!owner || !cursor_enter_tree(cursor, &tree) || !cursor_seek(cursor, key, true) ||
      !succeeded(nt_count(cursor->txn->handle, tree, &count)))
    return NULL;
  /* As in py-lmdb, a loop that pops the only entry continues with those that it adds. So no gap may open. */
  if (count == 1 && cursor->positioned) cursor->on_entry = false;
  return present(cursor->txn, record_exchange(cursor->txn, tree, key, NULL));
}

static PyObject *delete_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "delete", 0, {"dupdata"});
  Entry entry;
  nt_tree *tree;
  if (!cursor_enter(cursor) || (cursor->positioned && !cursor_move(cursor, NT_CURRENT, PART_KEY, &entry))) return NULL;
  if (!cursor->positioned) return Py_NewRef(Py_False);
  if (!cursor_enter_tree(cursor, &tree) || !edited(cursor->txn, nt_cursor_delete(cursor->handle)) ||
      !gaps_open(cursor->txn, tree, entry.key, cursor))
    return NULL;
  return cursor_move(cursor, NT_NEXT, PART_KEY, &entry) ? Py_NewRef(Py_True) : NULL;
}

static PyObject *iterate(Cursor *cursor, int direction, PyObject *keys, PyObject *values) {
  bool with_keys = true, with_values = true;
  if (!parse_flag(keys, &with_keys) || !parse_flag(values, &with_values)) return NULL;
  return iterator_new(cursor, direction, !with_values ? PART_KEY : with_keys ? PART_ITEM : PART_VALUE);
}

static PyObject *iternext_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "iternext", 0, {"keys", "values"});
  return iterate(cursor, NT_NEXT, argument[0], argument[1]);
}

static PyObject *iterprev_method(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "iterprev", 0, {"keys", "values"});
  return iterate(cursor, NT_PREV, argument[0], argument[1]);
}

static PyObject *cursor_iter(Cursor *cursor) { return iterator_new(cursor, NT_NEXT, PART_ITEM); }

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
  Py_XDECREF((PyObject *)cursor->db);
  Py_XDECREF((PyObject *)cursor->txn);
  free_object(cursor);
}

static PyMethodDef methods[] = {
    NOARGS("first", first_method, "first($self, /)\n--\n\nMove to the first entry. Return whether there is one."),
    NOARGS("last", last_method, "last($self, /)\n--\n\nMove to the last entry. Return whether there is one."),
    NOARGS("next", next_method, "next($self, /)\n--\n\nMove to the next entry. Return whether there is one."),
    NOARGS("prev", prev_method, "prev($self, /)\n--\n\nMove to the previous entry. Return whether there is one."),
    FASTCALL("set_key", set_key_method, "set_key($self, /, key)\n--\n\nMove to key. Return whether it exists."),
    FASTCALL("set_range", set_range_method,
             "set_range($self, /, key)\n--\n\nMove to the first entry not less than key. Return whether there is one."),
    NOARGS("key", key_method, "key($self, /)\n--\n\nReturn the key, which is empty if the cursor is unpositioned."),
    NOARGS("value", value_method, "value($self, /)\n--\n\nReturn the value."),
    NOARGS("item", item_method, "item($self, /)\n--\n\nReturn the key and the value."),
    FASTCALL("get", get_method, "get($self, /, key, default=None)\n--\n\nMove to key. Return its value, or default."),
    FASTCALL("getmulti", batch_getmulti,
             "getmulti($self, /, keys, dupdata=False, dupfixed_bytes=None, keyfixed=False, values=True)\n--\n\n"
             "Return the (key, value) pairs of the keys that exist, or with values=False only those keys."),
    FASTCALL("put", put_method,
             "put($self, /, key, value, dupdata=True, overwrite=True, append=False)\n--\n\n"
             "Like Transaction.put(), and move to key."),
    FASTCALL("putmulti", batch_putmulti,
             "putmulti($self, /, items, dupdata=True, overwrite=True, append=False)\n--\n\n"
             "Put (key, value) pairs. Return how many were consumed and how many were written."),
    FASTCALL("replace", replace_method,
             "replace($self, /, key, value)\n--\n\nLike Transaction.replace(), and move to key."),
    FASTCALL("pop", pop_method,
             "pop($self, /, key)\n--\n\nLike Transaction.pop(), and move between the neighbours of key."),
    FASTCALL("delete", delete_method,
             "delete($self, /, dupdata=False)\n--\n\n"
             "Delete the entry and move to the next. Return False if the cursor is unpositioned."),
    FASTCALL("iternext", iternext_method,
             "iternext($self, /, keys=True, values=True)\n--\n\nIterate forwards from the position or the start."),
    FASTCALL("iterprev", iterprev_method,
             "iterprev($self, /, keys=True, values=True)\n--\n\nIterate backwards from the position or the end."),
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
