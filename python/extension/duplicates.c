/* Reads and edits of one key in a database with sorted duplicates. Each value is an entry of the tree: see pairs.c. */
#include "engine.h"

/* LMDB's limit for a key and for a duplicate. Programs rely on its error. */
enum { DUPLICATE_MAX = 511 };

/* Opening a cursor for each get would cost a tenth of its time. */
static int open_finder(Transaction *txn, nt_tree *tree) {
  if (txn->finder && txn->finder_tree == tree) return NT_OK;
  nt_cursor_close(txn->finder);
  txn->finder_tree = tree;
  return nt_cursor_open(txn->handle, tree, &txn->finder);
}

int finder_seek(Transaction *txn, nt_tree *tree, nt_bytes *key) {
  PyThreadState *thread = transaction_suspend(txn, transaction_may_wait(txn));
  int code = open_finder(txn, tree);
  if (code == NT_OK) code = nt_cursor_get(txn->finder, NT_SEEK, key, NULL);
  transaction_resume(txn, thread);
  return code;
}

/* Moves txn->finder to the first entry from target on. Returns NT_NOT_FOUND unless that has the key of pair. */
static int find(Transaction *txn, nt_tree *tree, const Pair *pair, nt_bytes target, nt_bytes *found) {
  *found = target;
  int code = finder_seek(txn, tree, found);
  return code == NT_OK && !starts_with(*found, pair_key(pair)) ? NT_NOT_FOUND : code;
}

static int has_value_from(Transaction *txn, nt_tree *tree, const Pair *pair, nt_bytes target) {
  nt_bytes found;
  return find(txn, tree, pair, target, &found);
}

HOT PyObject *duplicates_get(Transaction *txn, nt_tree *tree, nt_bytes key) {
  PAIR pair = {0};
  nt_bytes found;
  if (!pair_join(&pair, key, NO_BYTES)) return NULL;
  int code = find(txn, tree, &pair, pair_key(&pair), &found);
  if (code == NT_NOT_FOUND) Py_RETURN_NONE;
  return succeeded(code) ? raw_copy(drop_first(found, pair.key_size)) : NULL;
}

static bool check_sizes(nt_bytes key, nt_bytes value) {
  if (key.size <= DUPLICATE_MAX && value.size <= DUPLICATE_MAX && value.size > 0) return true;
  return raise_error("BadValsizeError", "with dupsort, keys and values have 1 to %d bytes, not %zu and %zu",
                     DUPLICATE_MAX, key.size, value.size);
}

/* The value must exceed those of its key. Only sorted input as a whole can use the library's append. */
static int append(Transaction *txn, nt_tree *tree, const Pair *pair) {
  int code = nt_put(txn->handle, tree, pair_bytes(pair), NO_BYTES, NT_APPEND);
  if (code != NT_EXISTS) return code;
  code = has_value_from(txn, tree, pair, pair_bytes(pair));
  if (code != NT_NOT_FOUND) return code == NT_OK ? NT_EXISTS : code;
  return nt_put(txn->handle, tree, pair_bytes(pair), NO_BYTES, 0);
}

int duplicates_put(Transaction *txn, nt_tree *tree, nt_bytes key, nt_bytes value, uint32_t flags, Pair *pair) {
  if (!txn->write) return NT_NOT_WRITABLE;
  if (!check_sizes(key, value) || !pair_join(pair, key, value)) return RAISED;
  int code = flags & NT_NO_OVERWRITE ? has_value_from(txn, tree, pair, pair_key(pair)) : NT_NOT_FOUND;
  if (code == NT_OK) pair->size = pair->key_size;
  if (code != NT_NOT_FOUND) return code == NT_OK ? NT_EXISTS : code;
  if (flags & NT_APPEND) return append(txn, tree, pair);
  return nt_put(txn->handle, tree, pair_bytes(pair), NO_BYTES, flags & NO_DUPDATA ? NT_NO_OVERWRITE : 0);
}

static int delete_values(Transaction *txn, nt_tree *tree, const Pair *pair) {
  nt_bytes found;
  int code = find(txn, tree, pair, pair_key(pair), &found);
  if (code != NT_OK) return code;
  while (code == NT_OK && starts_with(found, pair_key(pair))) {
    code = nt_cursor_delete(txn->finder);
    if (code == NT_OK) code = nt_cursor_get(txn->finder, NT_NEXT, &found, NULL);
  }
  return code == NT_NOT_FOUND ? NT_OK : code;
}

/* A cursor whose value was deleted stays on its key, until that has no value left. */
static bool release_cursors(Transaction *txn, nt_tree *tree, const Pair *pair) {
  for (Link *node = txn->cursors.next; node != &txn->cursors; node = node->next) {
    Cursor *cursor = LINK_OWNER(Cursor, node);
    if (cursor->pairs != tree || !cursor->deleted_key || !starts_with(pair_key(&cursor->key), pair_key(pair))) continue;
    int code = has_value_from(txn, tree, pair, pair_key(pair));
    if (code != NT_NOT_FOUND) return succeeded(code);
    cursor->is_key_deleted = true;
  }
  return true;
}

int duplicates_delete(Transaction *txn, nt_tree *tree, nt_bytes key, nt_bytes value, bool all_values) {
  PAIR pair = {0};
  if (!edited(txn, txn->write ? NT_OK : NT_NOT_WRITABLE) || !pair_join(&pair, key, all_values ? NO_BYTES : value)) return RAISED;
  int code = all_values ? delete_values(txn, tree, &pair) : nt_delete(txn->handle, tree, pair_bytes(&pair));
  if (code == NT_NOT_FOUND) return code;
  bool is_done = edited(txn, code) && gaps_open(txn, tree, pair_bytes(&pair), NULL) && release_cursors(txn, tree, &pair);
  return is_done ? NT_OK : RAISED;
}

PyObject *duplicates_exchange(Transaction *txn, nt_tree *tree, nt_bytes key, const nt_bytes *value) {
  /* An invalid value must not delete the previous ones. */
  if (value && !check_sizes(key, *value)) return NULL;
  OWNED previous = duplicates_get(txn, tree, key);
  if (!previous) return NULL;
  nt_bytes first = previous == Py_None ? NO_BYTES : object_bytes(previous);
  if (duplicates_delete(txn, tree, key, first, value != NULL) == RAISED) return NULL;
  PAIR pair = {0};
  if (value && !edited(txn, duplicates_put(txn, tree, key, *value, 0, &pair))) return NULL;
  return Py_NewRef(previous);
}
