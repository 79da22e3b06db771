/* The methods of Transaction that read or write one key. */
#include "engine.h"

static bool enter(Transaction *txn, PyObject *object, Database **db, nt_tree **tree) {
  *db = txn->db;
  return parse_database(object, txn->env, db) && database_enter(*db, txn, tree);
}

/* A get from memory is too short to repay releasing the GIL. value may be NULL. */
static int search(Transaction *txn, nt_tree *tree, nt_bytes key, nt_bytes *value) {
  PyThreadState *thread = transaction_suspend(txn, transaction_may_wait(txn));
  int code = nt_get(txn->handle, tree, key, value);
  if (thread && value && code == NT_OK && !txn->buffers) fault_in(*value);
  transaction_resume(txn, thread);
  return code;
}

static PyObject *decode_value(const Database *db, PyObject *raw) {
  return has_flag(db, INTEGER_VALUES) ? integers_decode(raw) : raw;
}

HOT PyObject *record_find(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key) {
  unsigned char integer[INTEGER_MAX];
  nt_bytes value;
  if (!integers_encode_key(txn, db, &key, integer, false)) return NULL;
  if (has_duplicates(db)) return decode_value(db, duplicates_get(txn, tree, key));
  int code = search(txn, tree, key, &value);
  if (code == NT_OK && has_flag(db, HIDES_NAMES)) code = names_filter(txn, key, value);
  if (code == NT_NOT_FOUND) Py_RETURN_NONE;
  return succeeded(code) ? raw_value(txn, value, views_are_possible(txn, tree)) : NULL;
}

APART static PyObject *get_with_flags(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key, PyObject *fallback) {
  OWNED first = record_find(txn, db, tree, key);
  return first == Py_None && fallback ? Py_NewRef(fallback) : present(txn, Py_XNewRef(first));
}

HOT PyObject *record_get(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "get", 1, {"key", "default", "db"});
  nt_bytes key, value;
  Database *db;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[2], &db, &tree)) return NULL;
  if (!is_plain(db)) return get_with_flags(txn, db, tree, key, argument[1]);
  int code = search(txn, tree, key, &value);
  if (code == NT_NOT_FOUND) return Py_NewRef(argument[1] ? argument[1] : Py_None);
  return succeeded(code) ? present(txn, raw_value(txn, value, views_are_possible(txn, tree))) : NULL;
}

static PyObject *contains_stored(Transaction *txn, nt_tree *tree, nt_bytes key) {
  int code = search(txn, tree, key, NULL);
  return code == NT_NOT_FOUND || succeeded(code) ? PyBool_FromLong(code == NT_OK) : NULL;
}

APART static PyObject *contains_with_flags(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key) {
  unsigned char integer[INTEGER_MAX];
  if (db->flags == INTEGER_KEYS)
    return integers_encode_key(txn, db, &key, integer, false) ? contains_stored(txn, tree, key) : NULL;
  OWNED first = record_find(txn, db, tree, key);
  return first ? PyBool_FromLong(first != Py_None) : NULL;
}

HOT PyObject *record_contains(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "contains", 1, {"key", "db"});
  nt_bytes key;
  Database *db;
  nt_tree *tree;
  OWNED owner = parse_key(argument[0], &key);
  if (!owner || !enter(txn, argument[1], &db, &tree)) return NULL;
  return is_plain(db) ? contains_stored(txn, tree, key) : contains_with_flags(txn, db, tree, key);
}

static int put_stored(Transaction *txn, nt_tree *tree, nt_bytes key, nt_bytes value, uint32_t flags) {
  return nt_put(txn->handle, tree, key, value, flags & ~(uint32_t)NO_DUPDATA);
}

HOT APART static int put_with_flags(Transaction *txn, Database *db, nt_tree *tree, nt_bytes *key, nt_bytes value,
                                    uint32_t flags, Pair *pair) {
  if (has_flag(db, HIDES_NAMES)) return names_put(txn, *key, value, flags & ~(uint32_t)NO_DUPDATA);
  if (!has_duplicates(db))
    return integers_encode_key(txn, db, key, pair->small, true) ? put_stored(txn, tree, *key, value, flags) : RAISED;
  unsigned char integers[2][INTEGER_MAX];
  nt_bytes stored = *key;
  if (!integers_encode_key(txn, db, &stored, integers[0], true) ||
      !integers_encode_value(txn, db, stored, &value, integers[1]))
    return RAISED;
  int code = duplicates_put(txn, tree, stored, value, flags, pair);
  *key = pair_bytes(pair);
  return code;
}

int record_store(Transaction *txn, Database *db, nt_tree *tree, nt_bytes *key, const Py_buffer *value, uint32_t flags,
                 Pair *pair) {
  pages_before_edit(txn);
  int code = is_plain(db) ? put_stored(txn, tree, *key, buffer_bytes(value), flags)
                          : put_with_flags(txn, db, tree, key, buffer_bytes(value), flags, pair);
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

int record_remove(Transaction *txn, const Database *db, nt_tree *tree, nt_bytes key) {
  int code = has_flag(db, HIDES_NAMES) ? names_delete(txn, key) : nt_delete(txn->handle, tree, key);
  return code == NT_NOT_FOUND || (edited(txn, code) && gaps_open(txn, tree, key, NULL)) ? code : RAISED;
}

/* An empty value means all values. */
static int delete_duplicates(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key, nt_bytes value) {
  unsigned char integer[INTEGER_MAX];
  if (value.size > 0 && !integers_encode_value(txn, db, key, &value, integer)) return RAISED;
  return duplicates_delete(txn, tree, key, value, value.size == 0);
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
  unsigned char integer[INTEGER_MAX];
  if (!integers_encode_key(txn, db, &key, integer, false)) return NULL;
  pages_before_edit(txn);
  int code = has_duplicates(db) ? delete_duplicates(txn, db, tree, key, buffer_bytes(&value))
                                : record_remove(txn, db, tree, key);
  return code == RAISED ? NULL : PyBool_FromLong(code == NT_OK);
}

static PyObject *exchange_duplicates(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key, const Py_buffer *value) {
  unsigned char integer[INTEGER_MAX];
  nt_bytes stored = value ? buffer_bytes(value) : NO_BYTES;
  if (value && !integers_encode_only_value(db, &stored, integer)) return NULL;
  return decode_value(db, duplicates_exchange(txn, tree, key, value ? &stored : NULL));
}

PyObject *record_exchange(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key, const Py_buffer *value) {
  unsigned char integer[INTEGER_MAX];
  if (!integers_encode_key(txn, db, &key, integer, value != NULL)) return NULL;
  pages_before_edit(txn);
  if (has_duplicates(db)) return exchange_duplicates(txn, db, tree, key, value);
  nt_bytes found;
  int code = nt_get(txn->handle, tree, key, &found);
  if (code == NT_OK && has_flag(db, HIDES_NAMES)) code = names_filter(txn, key, found);
  if (code != NT_NOT_FOUND && !succeeded(code)) return NULL;
  OWNED previous = code == NT_OK ? raw_copy(found) : Py_NewRef(Py_None);
  if (!previous) return NULL;
  bool is_done = value ? edited(txn, nt_put(txn->handle, tree, key, buffer_bytes(value), 0))
                       : record_remove(txn, db, tree, key) != RAISED;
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
