/* The methods of Transaction that create, list, measure or delete databases. */
#include "engine.h"

/* Returns whether the database exists afterwards. */
PyObject *tree_open(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "_open_tree", 2, {"name", "create"});
  char *name;
  bool create = false;
  if (PyBytes_AsStringAndSize(argument[0], &name, NULL) < 0 || !parse_flag(argument[1], &create) ||
      !transaction_enter(txn))
    return NULL;
  nt_tree *tree;
  int code = nt_tree_open(txn->handle, name, 0, &tree);
  if (code == NT_NOT_FOUND && create) code = nt_tree_open(txn->handle, name, NT_CREATE, &tree);
  return code == NT_NOT_FOUND || edited(txn, code) ? PyBool_FromLong(code == NT_OK) : NULL;
}

PyObject *tree_names(Transaction *txn, NO_PARAMETERS) {
  const char *const *names;
  size_t count;
  OWNED list = PyList_New(0);
  if (!list || !transaction_enter(txn) || !succeeded(nt_tree_names(txn->handle, &names, &count))) return NULL;
  for (size_t at = 0; at < count; at++) {
    OWNED name = PyBytes_FromString(names[at]);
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
  if (db->name && strcmp(PyBytes_AsString(db->name), "default") == 0)
    return raise_error("IncompatibleError",
                       "cannot drop the database 'default', which is the main database; to empty that, drop open_db()");
  txn->existing_tree = NULL;
  PyThreadState *thread = transaction_suspend(txn, true);
  int code = deletes && tree ? nt_tree_drop(txn->handle, tree) : nt_tree_clear(txn->handle, tree);
  transaction_resume(txn, thread);
  return edited(txn, code) ? Py_NewRef(Py_None) : NULL;
}

/* Data loaders call stat() for the number of entries, which must not read the whole file. */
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
  transaction_resume(txn, thread);
  if (!succeeded(code)) return NULL;
  typedef unsigned long long Count;
  return Py_BuildValue("{sIsIsKsKsKsK}", "psize", txn->page_size, "depth", stats.depth, "branch_pages",
                       (Count)stats.branch_pages, "leaf_pages", (Count)stats.leaf_pages, "overflow_pages",
                       (Count)stats.overflow_pages, "entries", (Count)stats.entries);
}
