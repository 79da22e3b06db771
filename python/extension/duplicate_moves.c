/* Moves of a cursor in a database with sorted duplicates.
 *
 * LMDB's cursor is on a key, and on one of that key's values. Here the handle is on an entry of the tree, and
 * cursor->key is the key. They differ after a search has missed, and after the last value of the key was deleted. */
#include "engine.h"

static bool move(Cursor *cursor, int operation, nt_bytes target) {
  Entry entry = {.key = target};
  return cursor_move_handle(cursor, operation, PART_KEY, &entry);
}

static bool has_key(const Cursor *cursor) { return cursor->key.size > 0; }
static bool is_on_key(const Cursor *cursor) {
  return cursor->on_entry && has_key(cursor) && starts_with(cursor->last_key, pair_key(&cursor->key));
}
static bool is_in_gap(const Cursor *cursor) { return cursor->deleted_key && cursor->is_ahead; }
static bool has_lost_key(const Cursor *cursor) { return is_in_gap(cursor) && cursor->is_key_deleted; }
static bool is_after_values(const Cursor *cursor) {
  return is_in_gap(cursor) && !cursor->is_key_deleted && !is_on_key(cursor);
}

static bool miss(Cursor *cursor) {
  cursor->positioned = cursor->by_put = false;
  return true;
}

static bool take_key(Cursor *cursor) {
  if (!cursor->positioned || is_on_key(cursor)) return true;
  Py_CLEAR(cursor->key_object);
  return pair_take_key(&cursor->key, cursor->last_key);
}

static bool seek_past_key(Cursor *cursor) {
  PAIR past = {0};
  return pair_pass_key(&past, pair_key(&cursor->key)) && move(cursor, NT_SEEK, pair_bytes(&past));
}

/* A step that fails leaves the cursor on its value. */
static bool step_in_key(Cursor *cursor, int step) {
  if (has_lost_key(cursor) || (step == NT_NEXT && is_after_values(cursor))) return miss(cursor);
  if (!move(cursor, step, NO_BYTES)) return false;
  if (!cursor->positioned || is_on_key(cursor) || !has_key(cursor)) return true;
  return move(cursor, step == NT_NEXT ? NT_PREV : NT_NEXT, NO_BYTES) && miss(cursor);
}

static bool require_key(Cursor *cursor) {
  return has_key(cursor) || raise_error("InvalidParameterError", "the cursor has no key; position it first");
}

static bool move_to_end_of_key(Cursor *cursor, bool is_last) {
  if (!require_key(cursor)) return false;
  if (has_lost_key(cursor)) {
    if (!move(cursor, NT_CURRENT, NO_BYTES) || !take_key(cursor)) return false;
    if (!cursor->positioned) return true;
  }
  if (is_last ? !seek_past_key(cursor) || !move(cursor, NT_PREV, NO_BYTES)
              : !move(cursor, NT_SEEK, pair_key(&cursor->key)))
    return false;
  return is_on_key(cursor) || miss(cursor);
}

/* Returns false, without an exception, unless it has reached another key. A search must follow, and repeats any error. */
static bool step_off_key(Cursor *cursor, int step) {
  if (cursor->deleted_key || !is_on_key(cursor)) return false;
  /* It counts as a step: see cursor_move_handle. */
  PyThreadState *thread = transaction_suspend(cursor->txn, cursor->txn->env->exceeds_memory);
  int code = nt_cursor_skip(cursor->handle, step, cursor->key.key_size, &cursor->last_key, NULL);
  transaction_resume(cursor->txn, thread);
  cursor->by_put = cursor->by_put && code != NT_OK;
  return cursor->positioned = cursor->on_entry = code == NT_OK;
}

static bool move_to_next_key(Cursor *cursor) {
  if (step_off_key(cursor, NT_NEXT)) return true;
  /* As in a plain database, a loop that renames each key does not meet the new one. */
  if (has_lost_key(cursor)) return move_to_end_of_key(cursor, false);
  return has_key(cursor) ? seek_past_key(cursor) : move(cursor, NT_NEXT, NO_BYTES);
}

static bool move_to_previous_key(Cursor *cursor) {
  if (step_off_key(cursor, NT_PREV)) return true;
  return (!has_key(cursor) || move(cursor, NT_SEEK, pair_key(&cursor->key))) && move(cursor, NT_PREV, NO_BYTES);
}

static bool perform(Cursor *cursor, int operation, const Entry *entry) {
  switch (operation) {
  case NEXT_DUP: return step_in_key(cursor, NT_NEXT);
  case PREV_DUP: return step_in_key(cursor, NT_PREV);
  case NEXT_NODUP: return move_to_next_key(cursor);
  case PREV_NODUP: return move_to_previous_key(cursor);
  case FIRST_DUP:
  case LAST_DUP: return move_to_end_of_key(cursor, operation == LAST_DUP);
  case NT_SEEK: return move(cursor, NT_SEEK, entry->key);
  /* Otherwise `while cursor.delete()` would continue with the values of the next key. */
  case NT_CURRENT: return is_after_values(cursor) ? miss(cursor) : move(cursor, NT_CURRENT, NO_BYTES);
  default: return move(cursor, operation, NO_BYTES);
  }
}

HOT APART bool duplicates_move(Cursor *cursor, int operation, Entry *entry) {
  if (!perform(cursor, operation, entry) || !take_key(cursor)) return false;
  if (cursor->positioned) entry->value = drop_first(cursor->last_key, cursor->key.size);
  return true;
}

bool duplicates_seek(Cursor *cursor, nt_bytes key, nt_bytes value, Match match) {
  PAIR target = {0};
  if (!pair_join(&target, key, value) || !move(cursor, NT_SEEK, pair_bytes(&target))) return false;
  if (cursor->positioned && match != MATCH_NOTHING) {
    cursor->positioned = match == MATCH_KEY ? starts_with(cursor->last_key, pair_key(&target))
                                            : are_equal(cursor->last_key, pair_bytes(&target));
  }
  /* After a miss, the cursor keeps the key that it has sought, so that no move in a key shows the values of another. */
  Py_CLEAR(cursor->key_object);
  return pair_take_key(&cursor->key, cursor->positioned ? cursor->last_key : pair_key(&target));
}

PyObject *duplicates_key(Cursor *cursor) {
  if (!cursor->key_object) cursor->key_object = pair_decode_key(&cursor->key);
  return Py_XNewRef(cursor->key_object);
}

/* For a handle that is not on a value of the key. */
static PyObject *count_by_ranks(Cursor *cursor, nt_tree *tree) {
  PAIR first = {0};
  PAIR past = {0};
  nt_bytes stored = has_lost_key(cursor) && cursor->on_entry ? cursor->last_key : pair_key(&cursor->key);
  if (!pair_take_key(&first, stored) || !pair_pass_key(&past, stored)) return NULL;
  uint64_t from, to;
  PyThreadState *thread = transaction_suspend(cursor->txn, transaction_may_wait(cursor->txn));
  int code = nt_rank(cursor->txn->handle, tree, pair_bytes(&first), &from);
  if (code == NT_OK) code = nt_rank(cursor->txn->handle, tree, pair_bytes(&past), &to);
  transaction_resume(cursor->txn, thread);
  return succeeded(code) ? PyLong_FromUnsignedLongLong(to - from) : NULL;
}

PyObject *duplicates_count(Cursor *cursor) {
  nt_tree *tree;
  uint64_t count;
  if (!cursor_enter_tree(cursor, &tree) || !require_key(cursor)) return NULL;
  if (!is_on_key(cursor)) return count_by_ranks(cursor, tree);
  PyThreadState *thread = transaction_suspend(cursor->txn, transaction_may_wait(cursor->txn));
  int code = nt_cursor_count(cursor->handle, cursor->key.key_size, &count);
  transaction_resume(cursor->txn, thread);
  /* An edit has deleted the entry. */
  if (code == NT_NOT_FOUND) return count_by_ranks(cursor, tree);
  return succeeded(code) ? PyLong_FromUnsignedLongLong(count) : NULL;
}

bool duplicates_delete_current(Cursor *cursor, nt_tree *tree, bool all_values) {
  OWNED key = duplicates_key(cursor);
  nt_bytes value = drop_first(cursor->last_key, cursor->key.size);
  Entry entry;
  return key && duplicates_delete(cursor->txn, tree, object_bytes(key), value, all_values) != RAISED &&
         duplicates_move(cursor, NT_CURRENT, &entry);
}
