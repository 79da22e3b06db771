/* _Database: the name of a tree. It finds the tree on first use, so it survives fork, pickling and reopening. */
#include "engine.h"

bool parse_database(PyObject *object, Environment *env, Database **db) {
  if (!object) return true;
  if (!Py_IS_TYPE(object, env->types->database))
    return PyErr_Format(PyExc_TypeError, "db must be a result of open_db(), not %R", Py_TYPE(object));
  *db = (Database *)object;
  return (*db)->env == env || raise_error("InvalidParameterError", "the database belongs to another environment");
}

/* The library reports a missing tree like a missing key, so each transaction checks that the tree exists. */
static bool find_tree(Database *db, Transaction *txn) {
  const char *name = PyBytes_AsString(db->name);
  uint64_t count;
  nt_tree *tree = db->handle;
  int code = db->attachment_id == txn->attachment_id ? nt_count(txn->handle, tree, &count)
                                                     : nt_tree_open_bytes(txn->handle, object_bytes(db->name), 0, &tree);
  if (code == NT_NOT_FOUND)
    return raise_error("InvalidParameterError", "the database '%s' does not exist in this transaction", name);
  if (code == NT_OK && names_is_alias(db) && (code = names_check_alias(txn->handle)) == NT_NOT_FOUND)
    return raise_error("InvalidParameterError", "'default' is no longer the main database; call open_db() again");
  if (!succeeded(code)) return false;
  db->attachment_id = txn->attachment_id;
  db->handle = txn->existing_tree = tree;
  return true;
}

bool database_enter(Database *db, Transaction *txn, nt_tree **tree) {
  *tree = NULL;
  if (!transaction_enter(txn)) return false;
  if (!db || !db->name) return true;
  bool exists = db->attachment_id == txn->attachment_id && db->handle == txn->existing_tree;
  if (!exists && !find_tree(db, txn)) return false;
  *tree = db->handle;
  return true;
}

static PyObject *database_new(PyTypeObject *type, PyObject *args, PyObject *kwargs) {
  PyObject *env, *name;
  int dupsort = false, dupfixed = false, integerkey = false, integerdup = false, hides_names = false;
  static char *names[] = {"env", "name", "dupsort", "dupfixed", "integerkey", "integerdup", "hides_names", NULL};
  if (!PyArg_ParseTupleAndKeywords(args, kwargs, "O!O|ppppp", names, types_of(type)->environment, &env, &name, &dupsort,
                                   &dupfixed, &integerkey, &integerdup, &hides_names) ||
      (name != Py_None && PyBytes_Size(name) < 0))
    return NULL;
  Database *db = (Database *)PyType_GenericAlloc(type, 0);
  if (!db) return NULL;
  db->env = (Environment *)Py_NewRef(env);
  db->name = name == Py_None ? NULL : Py_NewRef(name);
  if (db->name && dupsort) db->flags |= DUPLICATES | (integerdup ? INTEGER_VALUES : 0);
  if (db->name && integerkey) db->flags |= INTEGER_KEYS;
  if (hides_names) db->flags = HIDES_NAMES;
  db->dupfixed = dupfixed;
  return (PyObject *)db;
}

static void database_dealloc(Database *db) {
  Py_DECREF(db->env);
  Py_XDECREF(db->name);
  free_object(db);
}

static PyObject *boolean(bool value) { return value ? Py_True : Py_False; }
static PyObject *flag(const Database *db, int which) { return boolean(has_flag(db, which)); }

static PyObject *database_flags(Database *db, FASTCALL_PARAMETERS) {
  PARSE(argument, "flags", 0, {"txn"});
  return Py_BuildValue("{sOsOsOsOsO}", "reverse_key", Py_False, "dupsort", flag(db, DUPLICATES), "integerkey",
                       flag(db, INTEGER_KEYS), "integerdup", flag(db, INTEGER_VALUES), "dupfixed", boolean(db->dupfixed));
}

static PyObject *database_reduce(Database *db, NO_PARAMETERS) {
  return Py_BuildValue("O(OOOOOOO)", db->env->types->database, db->env, db->name ? db->name : Py_None,
                       flag(db, DUPLICATES), boolean(db->dupfixed), flag(db, INTEGER_KEYS), flag(db, INTEGER_VALUES),
                       flag(db, HIDES_NAMES));
}

static PyMethodDef methods[] = {
    FASTCALL("flags", database_flags, "flags($self, /, txn=None)\n--\n\nReturn the flags of open_db()."),
    NOARGS("__reduce__", database_reduce, NULL),
    {0},
};

static PyType_Slot slots[] = {
    {Py_tp_doc, "A database in an environment. See Environment.open_db()."},
    {Py_tp_new, database_new},
    {Py_tp_dealloc, database_dealloc},
    {Py_tp_methods, methods},
    {0},
};

PyType_Spec database_spec = {"needletail._Database", sizeof(Database), 0, Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE,
                             slots};
