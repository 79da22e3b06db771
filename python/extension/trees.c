/* The methods of Transaction that create, list, measure, rename or delete databases. */
#include "engine.h"

#include <stdlib.h>

/* What follows a database's name in that of its tree: see _trees.py. */
static const nt_bytes marks[] = {{"", 0}, {"\0", 1}, {"\0k", 2}, {"\0kd", 3}, {"\0i", 2}, {"\0ki", 3}};
enum { MARK_COUNT = sizeof marks / sizeof *marks, MARK_MAX = 3 };
static const Range all_keys = {.start = {"", 0}};

int tree_find_marks(nt_txn *txn, nt_bytes name, unsigned *found) {
  *found = 0;
  char *joined = malloc(name.size + MARK_MAX);
  if (!joined) return NT_IO;
  memcpy(joined, name.data, name.size);
  int code = NT_OK;
  for (int at = 0; at < MARK_COUNT && code == NT_OK; at++) {
    nt_tree *tree;
    memcpy(joined + name.size, marks[at].data, marks[at].size);
    code = nt_tree_open_bytes(txn, (nt_bytes){joined, name.size + marks[at].size}, 0, &tree);
    if (code == NT_OK) *found |= 1u << at;
    /* A mark makes the longest names invalid. */
    if (code == NT_NOT_FOUND || (code == NT_INVALID && at > 0)) code = NT_OK;
  }
  free(joined);
  return code;
}

PyObject *tree_marks(Transaction *txn, PyObject *name) {
  unsigned found;
  OWNED list = PyList_New(0);
  if (!list || PyBytes_Size(name) < 0 || !transaction_enter(txn) ||
      !succeeded(tree_find_marks(txn->handle, object_bytes(name), &found)))
    return NULL;
  for (int at = 0; at < MARK_COUNT; at++) {
    if (!(found >> at & 1)) continue;
    OWNED mark = raw_copy(marks[at]);
    if (!mark || PyList_Append(list, mark) < 0) return NULL;
  }
  return Py_NewRef(list);
}

PyObject *tree_create(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "_create_tree", 1, {"name", "compressed"});
  bool is_compressed = false;
  nt_tree *tree;
  if (PyBytes_Size(argument[0]) < 0 || !parse_flag(argument[1], &is_compressed) || !transaction_enter(txn)) return NULL;
  uint32_t flags = NT_CREATE | (is_compressed ? NT_COMPRESSED : 0);
  return edited(txn, nt_tree_open_bytes(txn->handle, object_bytes(argument[0]), flags, &tree)) ? Py_NewRef(Py_None) : NULL;
}

/* A write transaction can drop a tree and create one of the other kind, which has the same handle. */
bool tree_is_compressed(Transaction *txn, nt_tree *tree) {
  if (txn->has_known_tree && txn->known_tree == tree) return txn->is_known_tree_compressed;
  int is_compressed;
  if (nt_tree_is_compressed(txn->handle, tree, &is_compressed) != NT_OK) return true;
  txn->has_known_tree = !txn->write;
  txn->known_tree = tree;
  return txn->is_known_tree_compressed = is_compressed;
}

PyObject *tree_report_compression(Transaction *txn, PyObject *object) {
  Database *db = NULL;
  nt_tree *tree;
  int is_compressed;
  if (!parse_database(object, txn->env, &db) || !database_enter(db, txn, &tree)) return NULL;
  return succeeded(nt_tree_is_compressed(txn->handle, tree, &is_compressed)) ? PyBool_FromLong(is_compressed) : NULL;
}

static bool train(Transaction *txn, Database *db, PyObject *sample, nt_bytes *values, uint64_t total_bytes) {
  nt_tree *tree;
  Py_ssize_t count = PyTuple_Size(sample);
  for (Py_ssize_t at = 0; at < count; at++) {
    PyObject *value = PyTuple_GetItem(sample, at);
    if (PyBytes_Size(value) < 0) return false;
    values[at] = object_bytes(value);
  }
  if (!database_enter(db, txn, &tree)) return false;
  pages_before_edit(txn);
  PyThreadState *thread = transaction_suspend(txn, true);
  int code = nt_tree_train(txn->handle, tree, (size_t)count, values, total_bytes);
  transaction_resume(txn, thread);
  return edited(txn, code);
}

/* The tuple keeps the values alive while other threads run. */
PyObject *tree_train(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "_train", 3, {"db", "sample", "total_bytes"});
  Database *db = NULL;
  uint64_t total_bytes = PyLong_AsUnsignedLongLong(argument[2]);
  if (PyErr_Occurred() || !parse_database(argument[0], txn->env, &db)) return NULL;
  OWNED sample = PySequence_Tuple(argument[1]);
  if (!sample) return NULL;
  nt_bytes *values = PyMem_Calloc((size_t)PyTuple_Size(sample), sizeof *values);
  if (!values) return PyErr_NoMemory();
  bool is_done = train(txn, db, sample, values, total_bytes);
  PyMem_Free(values);
  return is_done ? Py_NewRef(Py_None) : NULL;
}

PyObject *tree_names(Transaction *txn, NO_PARAMETERS) {
  const nt_bytes *names;
  size_t count;
  OWNED list = PyList_New(0);
  if (!list || !transaction_enter(txn) || !succeeded(nt_tree_names_bytes(txn->handle, &names, &count))) return NULL;
  for (size_t at = 0; at < count; at++) {
    OWNED name = raw_copy(names[at]);
    if (!name || PyList_Append(list, name) < 0) return NULL;
  }
  return Py_NewRef(list);
}

PyObject *tree_drop(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "drop", 1, {"db", "delete"});
  Database *db = NULL;
  bool deletes = true;
  nt_tree *tree;
  if (!parse_database(argument[0], txn->env, &db) || !parse_flag(argument[1], &deletes) ||
      !database_enter(db, txn, &tree))
    return NULL;
  /* In LMDB this name is a database of its own, so the program does not expect to lose the main one. */
  if (names_is_alias(db))
    return raise_error("IncompatibleError",
                       "cannot drop the database 'default', which is the main database; to empty that, drop open_db()");
  pages_before_edit(txn);
  txn->existing_tree = NULL;
  PyThreadState *thread = transaction_suspend(txn, true);
  int code = deletes && tree ? nt_tree_drop(txn->handle, tree) : nt_tree_clear(txn->handle, tree);
  transaction_resume(txn, thread);
  return edited(txn, code) && (!deletes || !tree || names_unlist(txn, db)) ? Py_NewRef(Py_None) : NULL;
}

/* _trees.py chooses the name of the tree, as it does for open_db(). */
PyObject *tree_rename(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "rename", 2, {"db", "name"});
  Database *db = NULL;
  nt_tree *tree;
  if (!parse_database(argument[0], txn->env, &db) || !database_enter(db, txn, &tree) ||
      !edited(txn, txn->write ? NT_OK : NT_NOT_WRITABLE))
    return NULL;
  if (!db->name || names_is_alias(db)) return raise_error("IncompatibleError", "cannot rename the main database");
  return PyObject_CallMethod((PyObject *)txn->env, "_rename", "OOOO", txn, db, db->name, argument[1]);
}

PyObject *tree_rename_stored(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "_rename_tree", 2, {"db", "name"});
  Database *db = NULL;
  nt_tree *tree;
  if (PyBytes_Size(argument[1]) < 0 || !parse_database(argument[0], txn->env, &db) || !database_enter(db, txn, &tree))
    return NULL;
  nt_bytes name = object_bytes(argument[1]);
  pages_before_edit(txn);
  txn->existing_tree = txn->sized_tree = NULL;
  /* The library may have to copy the entries. */
  PyThreadState *thread = transaction_suspend(txn, true);
  int code = nt_tree_rename_bytes(txn->handle, tree, name);
  transaction_resume(txn, thread);
  return edited(txn, code) ? Py_NewRef(Py_None) : NULL;
}

bool tree_count(Transaction *txn, const Database *db, nt_tree *tree, uint64_t *count) {
  return succeeded(nt_count(txn->handle, tree, count)) &&
         (!has_flag(db, HIDES_NAMES) || succeeded(names_discount(txn, all_keys, count)));
}

/* Data loaders call stat() for the number of entries, which must not read the whole file. See _statistics.py. */
PyObject *tree_stat(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "stat", 0, {"db", "pages"});
  Database *db = txn->db;
  bool pages = false;
  nt_tree *tree;
  if (!parse_database(argument[0], txn->env, &db) || !parse_flag(argument[1], &pages) ||
      !database_enter(db, txn, &tree))
    return NULL;
  nt_tree_stats stats = {.size = sizeof stats};
  PyThreadState *thread = transaction_suspend(txn, pages);
  int code = pages ? nt_tree_stat(txn->handle, tree, &stats) : nt_count(txn->handle, tree, &stats.entries);
  if (code == NT_OK && has_flag(db, HIDES_NAMES)) code = names_discount(txn, all_keys, &stats.entries);
  transaction_resume(txn, thread);
  if (!succeeded(code)) return NULL;
  typedef unsigned long long Count;
  if (!pages) {
    OWNED count = page_count_new(txn, db, stats.entries);
    return count ? PyObject_CallMethod((PyObject *)txn->env, "_make_stat", "OOOIK", txn,
                                       db && db->name ? db->name : Py_None, count, txn->page_size, (Count)stats.entries)
                 : NULL;
  }
  return Py_BuildValue("{sIsIsKsKsKsK}", "psize", txn->page_size, "depth", stats.depth, "branch_pages",
                       (Count)stats.branch_pages, "leaf_pages", (Count)stats.leaf_pages, "overflow_pages",
                       (Count)stats.overflow_pages, "entries", (Count)stats.entries);
}
