/* Cursors whose entry was deleted by anything but their own delete().
 *
 * As in LMDB, the handle moves to the successor at once, and the next step forwards arrives there. So a loop that
 * renames each key does not meet the new one. A step backwards starts from the deleted key. LMDB's starts from the
 * successor, and therefore repeats a record that was put back. */
#include "engine.h"

static bool is_result(int code) { return code == NT_NOT_FOUND || succeeded(code); }

/* The cursor's key is like those that were deleted from tree, but it may be longer or belong to another tree. */
static bool open_gap(Cursor *cursor, nt_tree *tree) {
  uint64_t left;
  int code = cursor_fetch(cursor, NT_CURRENT, NULL, NULL);
  if (code != NT_NOT_FOUND) return succeeded(code);
  if (!tree_count(cursor->txn, cursor->db, tree, &left)) return false;
  /* As in py-lmdb, a loop ends in either direction once the database is empty. No key precedes the empty one. */
  if (left == 0) {
    Py_CLEAR(cursor->deleted_key);
    cursor->last_key.size = 0;
  }
  if (!cursor->deleted_key && !(cursor->deleted_key = raw_copy(cursor->last_key))) return false;
  code = cursor_fetch(cursor, NT_NEXT, &cursor->last_key, NULL);
  cursor->on_entry = code == NT_OK;
  if (!cursor->is_ahead) cursor->is_key_deleted = false;
  cursor->is_ahead = true;
  return is_result(code);
}

bool gaps_open(Transaction *txn, nt_tree *tree, nt_bytes key, const Cursor *except) {
  for (Link *node = txn->cursors.next; node != &txn->cursors; node = node->next) {
    Cursor *cursor = LINK_OWNER(Cursor, node);
    if (cursor != except && cursor->on_entry && starts_with(cursor->last_key, key) && !open_gap(cursor, tree))
      return false;
  }
  return true;
}

bool gaps_open_range(Transaction *txn, nt_tree *tree, Range range) {
  for (Link *node = txn->cursors.next; node != &txn->cursors; node = node->next) {
    Cursor *cursor = LINK_OWNER(Cursor, node);
    if (cursor->on_entry && is_in_range(cursor->last_key, range) && !open_gap(cursor, tree)) return false;
    /* A range has all values of its keys. */
    if (cursor->pairs && cursor->pairs == tree && cursor->deleted_key && is_in_range(pair_key(&cursor->key), range))
      cursor->is_key_deleted = true;
  }
  return true;
}

/* Whether an entry has been put between the deleted key and the handle, which ends up where it was. */
static bool find_refill(Cursor *cursor, nt_bytes deleted, bool *found) {
  nt_bytes previous;
  int code = cursor_fetch(cursor, NT_PREV, &previous, NULL);
  *found = code == NT_OK && compare(previous, deleted) >= 0;
  return is_result(code) && is_result(cursor_fetch(cursor, NT_NEXT, NULL, NULL));
}

bool gap_leave(Cursor *cursor, int *operation) {
  nt_bytes deleted = object_bytes(cursor->deleted_key);
  bool was_ahead = cursor->is_ahead, is_refilled = false, succeeds = true;
  cursor->is_ahead = false;
  if (*operation == NT_PREV) {
    int code = cursor_fetch(cursor, NT_SEEK, &deleted, NULL);
    cursor->on_entry = code == NT_OK;
    succeeds = is_result(code);
  } else if (*operation == NT_CURRENT) {
    succeeds = find_refill(cursor, deleted, &is_refilled);
  } else if (*operation == NT_NEXT && was_ahead) {
    *operation = NT_CURRENT;
  }
  if (!is_refilled) Py_CLEAR(cursor->deleted_key);
  if (!succeeds) cursor->on_entry = false;
  return succeeds;
}
