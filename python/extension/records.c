/* The methods of Transaction that read or write one key. */
#include "engine.h"

static bool enter(Transaction *txn, PyObject *object, Database **db, nt_tree **tree) {
  *db = txn->db;
  return parse_database(object, txn->env, db) && database_enter(*db, txn, tree);
}

APART static PyObject *get_duplicate(Transaction *txn, nt_tree *tree, nt_bytes key, PyObject *fallback) {
  OWNED first = duplicates_get(txn, tree, key);
  return first == Py_None && fallback ? Py_NewRef(fallback) : present(txn, Py_XNewRef(first));
}

HOT PyObject *record_get(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "get", 1, {"key", "default", "db"});
  nt_bytes key, value;
  Database *db;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[2], &db, &tree)) return NULL;
  if (has_duplicates(db)) return get_duplicate(txn, tree, key, argument[1]);
  /* A get from memory is too short to repay releasing the GIL. */
  PyThreadState *thread = transaction_suspend(txn, txn->env->exceeds_memory);
  int code = nt_get(txn->handle, tree, key, &value);
  if (thread && code == NT_OK && !txn->buffers) fault_in(value);
  transaction_resume(txn, thread);
  if (code == NT_NOT_FOUND) return Py_NewRef(argument[1] ? argument[1] : Py_None);
  return succeeded(code) ? present(txn, raw_value(txn, value)) : NULL;
}

HOT PyObject *record_contains(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "contains", 1, {"key", "db"});
  nt_bytes key;
  Database *db;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[1], &db, &tree)) return NULL;
  if (has_duplicates(db)) {
    OWNED first = duplicates_get(txn, tree, key);
    return first ? PyBool_FromLong(first != Py_None) : NULL;
  }
  PyThreadState *thread = transaction_suspend(txn, txn->env->exceeds_memory);
  int code = nt_get(txn->handle, tree, key, NULL);
  transaction_resume(txn, thread);
  return code == NT_NOT_FOUND || succeeded(code) ? PyBool_FromLong(code == NT_OK) : NULL;
}

int record_store(Transaction *txn, const Database *db, nt_tree *tree, nt_bytes *key, const Py_buffer *value,
                 uint32_t flags, Pair *pair) {
  int code;
  if (has_duplicates(db)) {
    code = duplicates_put(txn, tree, *key, buffer_bytes(value), flags, pair);
    *key = pair_bytes(pair);
  } else {
    code = nt_put(txn->handle, tree, *key, buffer_bytes(value), flags & ~(uint32_t)NO_DUPDATA);
  }
  return code == NT_EXISTS || edited(txn, code) ? code : RAISED;
}

HOT PyObject *record_put(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "put", 2, {"key", "value", "dupdata", "overwrite", "append", "db"});
  nt_bytes key;
  uint32_t flags;
  Database *db;
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  PAIR pair = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !parse_put_flags(argument + 2, &flags) ||
      !enter(txn, argument[5], &db, &tree))
    return NULL;
  int code = record_store(txn, db, tree, &key, &value, flags, &pair);
  return code == RAISED ? NULL : PyBool_FromLong(code == NT_OK);
}

int record_remove(Transaction *txn, nt_tree *tree, nt_bytes key) {
  int code = nt_delete(txn->handle, tree, key);
  return code == NT_NOT_FOUND || (edited(txn, code) && gaps_open(txn, tree, key, NULL)) ? code : RAISED;
}

PyObject *record_delete(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "delete", 1, {"key", "value", "db"});
  /* A plain database ignores the value. But delete(key, db) is a common mistake, and would use the wrong database. */
  VALUE_BUFFER value = {0};
  if (argument[1] && !parse_value(argument[1], &value)) return NULL;
  nt_bytes key;
  Database *db;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[2], &db, &tree)) return NULL;
  int code = has_duplicates(db) ? duplicates_delete(txn, tree, key, buffer_bytes(&value), value.len == 0)
                                : record_remove(txn, tree, key);
  return code == RAISED ? NULL : PyBool_FromLong(code == NT_OK);
}

PyObject *record_exchange(Transaction *txn, const Database *db, nt_tree *tree, nt_bytes key, const Py_buffer *value) {
  if (has_duplicates(db)) return duplicates_exchange(txn, tree, key, value);
  nt_bytes found;
  int code = nt_get(txn->handle, tree, key, &found);
  if (code != NT_NOT_FOUND && !succeeded(code)) return NULL;
  OWNED previous = code == NT_OK ? raw_copy(found) : Py_NewRef(Py_None);
  if (!previous) return NULL;
  bool is_done = value ? edited(txn, nt_put(txn->handle, tree, key, buffer_bytes(value), 0))
                       : record_remove(txn, tree, key) != RAISED;
  return is_done ? Py_NewRef(previous) : NULL;
}

PyObject *record_replace(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "replace", 2, {"key", "value", "db"});
  nt_bytes key;
  Database *db;
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !enter(txn, argument[2], &db, &tree)) return NULL;
  return present(txn, record_exchange(txn, db, tree, key, &value));
}

PyObject *record_pop(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "pop", 1, {"key", "db"});
  nt_bytes key;
  Database *db;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[1], &db, &tree)) return NULL;
  return present(txn, record_exchange(txn, db, tree, key, NULL));
}
