/* Cursor: a position in one database. It caches no entry, because any edit of the transaction could move the bytes. */
#include "engine.h"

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
  cursor->flags = database ? database->flags : 0;
  cursor->pairs = has_duplicates(database) ? tree : NULL;
  cursor->makes_views = views_are_possible(txn, tree);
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
  int code = stays && cursor->txn->write ? cursor_fetch(cursor, NT_CURRENT, NULL, NULL) : NT_OK;
  stays = stays && code == NT_OK;
  if (code == NT_OK || code == NT_NOT_FOUND) code = cursor_fetch(cursor, operation, key, value);
  cursor->on_entry = code == NT_OK;
  if (code == NT_OK) cursor->last_key = *key;
  if (code != NT_NOT_FOUND || !stays) return code;
  code = cursor_fetch(cursor, operation == NT_NEXT ? NT_PREV : NT_NEXT, &cursor->last_key, NULL);
  cursor->on_entry = code == NT_OK;
  return code == NT_OK ? NT_NOT_FOUND : code;
}

bool cursor_move_handle(Cursor *cursor, int operation, Part parts, Entry *entry) {
  if (cursor->deleted_key && !gap_leave(cursor, &operation)) return false;
  nt_bytes *value = parts & PART_VALUE ? &entry->value : NULL;
  /* A cold scan reads ahead, and few of its steps wait. Beside a busy thread, each release would cost a switch interval. */
  bool is_step = operation == NT_NEXT || operation == NT_PREV || operation == NT_CURRENT;
  PyThreadState *thread =
      transaction_suspend(cursor->txn, is_step ? cursor->txn->env->exceeds_memory : transaction_may_wait(cursor->txn));
  int code = move_handle(cursor, operation, &entry->key, value);
  /* As in LMDB, a cursor whose entry was deleted shows the next one. */
  if (code == NT_NOT_FOUND && operation == NT_CURRENT) code = move_handle(cursor, NT_NEXT, &entry->key, value);
  if (thread && value && code == NT_OK && !cursor->txn->buffers) fault_in(*value);
  transaction_resume(cursor->txn, thread);
  cursor->positioned = code == NT_OK;
  cursor->by_put = false;
  return code == NT_NOT_FOUND || succeeded(code);
}

bool cursor_move(Cursor *cursor, int operation, Part parts, Entry *entry) {
  return cursor->pairs ? duplicates_move(cursor, operation, entry) : cursor_move_handle(cursor, operation, parts, entry);
}

bool cursor_seek(Cursor *cursor, nt_bytes key, bool exact) {
  unsigned char integer[INTEGER_MAX];
  if (cursor->flags & INTEGER_KEYS && key.size > 0 && !integers_encode_key(cursor->txn, cursor->db, &key, integer, false))
    return false;
  if (cursor->pairs) return duplicates_seek(cursor, key, NO_BYTES, exact ? MATCH_KEY : MATCH_NOTHING);
  Entry entry = {.key = key};
  if (!cursor_move_handle(cursor, NT_SEEK, PART_KEY, &entry)) return false;
  if (exact && cursor->positioned) cursor->positioned = are_equal(entry.key, key);
  return true;
}

/* As in LMDB, a rejected append leaves the cursor on the last entry, or on the last value of its key. */
bool cursor_follow_put(Cursor *cursor, nt_bytes key, uint32_t flags, bool was_written) {
  Entry entry = {.key = key};
  bool by_put = !cursor->positioned || cursor->by_put;
  bool is_rejected = flags & NT_APPEND && !was_written;
  if (!cursor_move(cursor, is_rejected && !cursor->pairs ? NT_LAST : NT_SEEK, PART_KEY, &entry)) return false;
  if (is_rejected && cursor->pairs && !(flags & NT_NO_OVERWRITE) && !cursor_move(cursor, LAST_DUP, PART_KEY, &entry))
    return false;
  cursor->by_put = by_put;
  return true;
}

static PyObject *raw_key_of(Cursor *cursor, const Entry *entry) {
  if (!cursor->flags || !cursor->positioned) return raw_copy(entry->key);
  PyObject *stored = cursor->pairs ? duplicates_key(cursor) : raw_copy(entry->key);
  return cursor->flags & INTEGER_KEYS ? integers_decode(stored) : stored;
}

/* A duplicate is part of a stored key, which is valid only until the cursor moves. */
static PyObject *raw_value_of(Cursor *cursor, const Entry *entry) {
  if (!cursor->pairs) return raw_value(cursor->txn, entry->value, cursor->makes_views);
  PyObject *stored = raw_copy(entry->value);
  return cursor->flags & INTEGER_VALUES ? integers_decode(stored) : stored;
}

PyObject *cursor_result(Cursor *cursor, Part parts, const Entry *entry) {
  Transaction *txn = cursor->txn;
  if (parts != PART_ITEM) return present(txn, parts == PART_KEY ? raw_key_of(cursor, entry) : raw_value_of(cursor, entry));
  OWNED key = raw_key_of(cursor, entry);
  OWNED value = key ? raw_value_of(cursor, entry) : NULL;
  if (!value || !(key = present(txn, key)) || !(value = present(txn, value))) return NULL;
  return PyTuple_Pack(2, key, value);
}
