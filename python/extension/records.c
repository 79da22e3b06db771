/* The methods of Transaction that read or write one key. */
#include "engine.h"

static bool enter(Transaction *txn, PyObject *db, nt_tree **tree) {
  Database *database = txn->db;
  return parse_database(db, txn->env, &database) && database_enter(database, txn, tree);
}

HOT PyObject *record_get(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "get", 1, {"key", "default", "db"});
  nt_bytes key, value;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[2], &tree)) return NULL;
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
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[1], &tree)) return NULL;
  PyThreadState *thread = transaction_suspend(txn, txn->env->exceeds_memory);
  int code = nt_get(txn->handle, tree, key, NULL);
  transaction_resume(txn, thread);
  return code == NT_NOT_FOUND || succeeded(code) ? PyBool_FromLong(code == NT_OK) : NULL;
}

PyObject *record_put(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "put", 2, {"key", "value", "dupdata", "overwrite", "append", "db"});
  nt_bytes key;
  uint32_t flags;
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !parse_put_flags(argument[3], argument[4], &flags) ||
      !enter(txn, argument[5], &tree))
    return NULL;
  int code = nt_put(txn->handle, tree, key, buffer_bytes(&value), flags);
  return code == NT_EXISTS || edited(txn, code) ? PyBool_FromLong(code == NT_OK) : NULL;
}

/* Completes an nt_delete that has returned code. */
static bool deleted(Transaction *txn, nt_tree *tree, nt_bytes key, int code) {
  return code == NT_NOT_FOUND || (edited(txn, code) && gaps_open(txn, tree, key, NULL));
}

PyObject *record_delete(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "delete", 1, {"key", "value", "db"});
  /* delete(key, db) is a common mistake, which would otherwise delete from the wrong database. */
  VALUE_BUFFER ignored = {0};
  if (argument[1] && !parse_value(argument[1], &ignored)) return NULL;
  nt_bytes key;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[2], &tree)) return NULL;
  int code = nt_delete(txn->handle, tree, key);
  return deleted(txn, tree, key, code) ? PyBool_FromLong(code == NT_OK) : NULL;
}

PyObject *record_exchange(Transaction *txn, nt_tree *tree, nt_bytes key, const Py_buffer *value) {
  nt_bytes found;
  int code = nt_get(txn->handle, tree, key, &found);
  if (code != NT_NOT_FOUND && !succeeded(code)) return NULL;
  OWNED previous = code == NT_OK ? raw_copy(found) : Py_NewRef(Py_None);
  if (!previous) return NULL;
  bool is_done = value ? edited(txn, nt_put(txn->handle, tree, key, buffer_bytes(value), 0))
                       : deleted(txn, tree, key, nt_delete(txn->handle, tree, key));
  return is_done ? Py_NewRef(previous) : NULL;
}

PyObject *record_replace(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "replace", 2, {"key", "value", "db"});
  nt_bytes key;
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !parse_value(argument[1], &value) || !enter(txn, argument[2], &tree)) return NULL;
  return present(txn, record_exchange(txn, tree, key, &value));
}

PyObject *record_pop(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "pop", 1, {"key", "db"});
  nt_bytes key;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[1], &tree)) return NULL;
  return present(txn, record_exchange(txn, tree, key, NULL));
}
