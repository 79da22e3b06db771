/* The records that list the named databases in the main one, and how the database `default` hides them.
 *
 * Under `run`, a named database is also a key of the main tree. In LMDB `default` is a database like any other, and so
 * it is in a file with the tree separate_default. In other files it is the main tree, and programs may have stored rows
 * there. So its calls treat a record as absent. A row of its own may take a record's place. */
#include "engine.h"

#include <stdlib.h>

/* DATABASE_RECORD of _trees.py. */
static const unsigned char record_bytes[48] = {[40 ... 47] = 0xFF};
static const nt_bytes record = {record_bytes, sizeof record_bytes};
/* MAIN_TREE and SEPARATE_DEFAULT of _trees.py. */
static const nt_bytes main_tree = {"default", 7}, separate_default = {"default\0separate", 16};

bool names_is_alias(const Database *db) { return db->name && are_equal(object_bytes(db->name), main_tree); }

int names_check_alias(nt_txn *txn) {
  nt_tree *tree;
  int code = nt_tree_open_bytes(txn, separate_default, 0, &tree);
  return code == NT_OK ? NT_NOT_FOUND : code == NT_NOT_FOUND ? NT_OK : code;
}

/* As part of the program's first commit, this needs no sync of its own, and no crash or other writer can come between. */
int names_separate_default(nt_txn *txn, Attachment *attachment) {
  const nt_bytes *trees;
  size_t count;
  nt_tree *tree;
  if (attachment->has_trees) return NT_OK;
  int code = nt_tree_names_bytes(txn, &trees, &count);
  if (code != NT_OK) return code;
  attachment->has_trees = count > 0;
  return count > 0 ? NT_OK : nt_tree_open_bytes(txn, separate_default, NT_CREATE, &tree);
}

/* Returns NT_OK or NT_NOT_FOUND, unless the library fails. */
static int find_database(Transaction *txn, nt_bytes name) {
  unsigned marks;
  if (memchr(name.data, 0, name.size) || are_equal(name, main_tree)) return NT_NOT_FOUND;
  int code = tree_find_marks(txn->handle, name, &marks);
  return code == NT_INVALID || (code == NT_OK && !marks) ? NT_NOT_FOUND : code;
}

int names_filter(Transaction *txn, nt_bytes key, nt_bytes value) {
  if (!are_equal(value, record)) return NT_OK;
  int code = find_database(txn, key);
  return code == NT_OK ? NT_NOT_FOUND : code == NT_NOT_FOUND ? NT_OK : code;
}

APART int names_skip(Transaction *txn, nt_cursor *handle, int operation, nt_bytes *key, nt_bytes *value) {
  Entry unwanted;
  if (!key) key = &unwanted.key;
  if (!value) value = &unwanted.value;
  int step = operation == NT_PREV || operation == NT_LAST ? NT_PREV : NT_NEXT, code;
  for (; (code = nt_cursor_get(handle, operation, key, value)) == NT_OK; operation = step) {
    code = names_filter(txn, *key, *value);
    if (code != NT_NOT_FOUND || operation == NT_CURRENT) break;
  }
  return code;
}

int names_put(Transaction *txn, nt_bytes key, nt_bytes value, uint32_t flags) {
  int code = nt_put(txn->handle, NULL, key, value, flags);
  if (code != NT_EXISTS) return code;
  /* The obstacle may be a record. */
  nt_cursor *handle;
  nt_bytes found = key;
  if ((code = nt_cursor_open(txn->handle, NULL, &handle)) != NT_OK) return code;
  code = names_skip(txn, handle, NT_SEEK, &found, NULL);
  if (code == NT_OK) code = flags & NT_APPEND || are_equal(found, key) ? NT_EXISTS : NT_NOT_FOUND;
  nt_cursor_close(handle);
  return code == NT_NOT_FOUND ? nt_put(txn->handle, NULL, key, value, 0) : code;
}

int names_delete(Transaction *txn, nt_bytes key) {
  nt_bytes value;
  if (!txn->write) return NT_NOT_WRITABLE;
  int code = find_database(txn, key);
  if (code != NT_OK) return code == NT_NOT_FOUND ? nt_delete(txn->handle, NULL, key) : code;
  if ((code = nt_get(txn->handle, NULL, key, &value)) != NT_OK) return code;
  return are_equal(value, record) ? NT_NOT_FOUND : nt_put(txn->handle, NULL, key, record, 0);
}

static nt_bytes without_mark(nt_bytes tree) { return (nt_bytes){tree.data, strnlen(tree.data, tree.size)}; }

/* As in names_delete, a database whose name was a key has its record afterwards. */
int names_delete_range(Transaction *txn, Range range, uint64_t *count) {
  const nt_bytes *trees;
  size_t tree_count;
  uint64_t negated_records = 0;
  int code = names_discount(txn, range, &negated_records);
  if (code != NT_OK || (code = nt_tree_names_bytes(txn->handle, &trees, &tree_count)) != NT_OK) return code;
  bool *is_listed = calloc(tree_count + 1, sizeof *is_listed);
  if (!is_listed) return NT_IO;
  for (size_t at = 0; code == NT_OK && at < tree_count; at++) {
    nt_bytes name = without_mark(trees[at]);
    if (!is_in_range(name, range)) continue;
    if ((code = find_database(txn, name)) == NT_OK) code = nt_get(txn->handle, NULL, name, NULL);
    is_listed[at] = code == NT_OK;
    if (code == NT_NOT_FOUND) code = NT_OK;
  }
  if (code == NT_OK) code = nt_delete_range(txn->handle, NULL, range.start, range.stop.data ? &range.stop : NULL, count);
  if (code == NT_OK) *count += negated_records;
  for (size_t at = 0; code == NT_OK && at < tree_count; at++) {
    if (is_listed[at]) code = nt_put(txn->handle, NULL, without_mark(trees[at]), record, 0);
  }
  free(is_listed);
  return code;
}

int names_discount(Transaction *txn, Range range, uint64_t *entries) {
  const nt_bytes *trees;
  size_t count;
  nt_bytes previous = NO_BYTES, value;
  int code = nt_tree_names_bytes(txn->handle, &trees, &count);
  for (size_t at = 0; code == NT_OK && at < count; at++) {
    nt_bytes name = without_mark(trees[at]);
    if (are_equal(name, previous) || !is_in_range(name, range)) continue;
    code = nt_get(txn->handle, NULL, previous = name, &value);
    if (code == NT_OK && (code = names_filter(txn, name, value)) == NT_NOT_FOUND) --*entries;
    if (code == NT_NOT_FOUND) code = NT_OK;
  }
  return code;
}

bool names_unlist(Transaction *txn, const Database *db) {
  nt_bytes name = object_bytes(db->name), value;
  name.size = strlen(name.data);
  int code = nt_get(txn->handle, NULL, name, &value);
  if (code != NT_OK) return code == NT_NOT_FOUND || succeeded(code);
  return !are_equal(value, record) || record_remove(txn, NULL, NULL, name) != RAISED;
}
