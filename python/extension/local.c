/* LocalStore: local reads of a replica's store.
 *
 * A call begins and ends its own transaction, which no Python object refers to and which survives nt_close. So, unlike
 * elsewhere, Python code may run while a transaction is open. */
#include "engine.h"

typedef struct {
  PyObject_HEAD
  const Types *types;
  PyObject *directory; /* bytes: the absolute path; NULL once the store is closed */
  uint32_t max_staleness_ms;
  nt_db *handle; /* NULL until the next use, after the directory was replaced */
  unsigned long generation;
} LocalStore;

PyStructSequence_Desc key_value_description = {
    "needletail.KeyValue",
    "A key of a replica's store, with the fields of etcd's KeyValue.",
    (PyStructSequence_Field[]){{"key", NULL},
                               {"value", NULL},
                               {"create_revision", "The revision that last created the key."},
                               {"mod_revision", "The revision that last changed the key."},
                               {"version", "The number of puts since the key was created."},
                               {"lease", "The ID of the key's lease, or 0."},
                               {0}},
    6,
};

static bool is_attached(const LocalStore *store) { return store->handle && store->generation == process_generation; }

static void detach(LocalStore *store) {
  if (is_attached(store)) nt_close(store->handle);
  store->handle = NULL;
}

/* Opening can wait for another process, so other threads run meanwhile. They may open or close the store too. */
static bool attach(LocalStore *store) {
  while (!is_attached(store)) {
    if (!store->directory) return raise_error("Error", "the store is closed");
    OWNED directory = Py_NewRef(store->directory);
    const char *path = PyBytes_AsString(directory);
    nt_db *handle;
    PyThreadState *thread = PyEval_SaveThread();
    int code = nt_local_open(path, store->max_staleness_ms, &handle);
    PyEval_RestoreThread(thread);
    if (!succeeded(code)) return false;
    if (!store->directory || is_attached(store)) {
      nt_close(handle);
    } else {
      store->handle = handle;
      store->generation = process_generation;
    }
  }
  return true;
}

/* Leaves *number unchanged if object is NULL. */
static bool parse_integer(PyObject *object, long long *number) {
  if (object) *number = PyLong_AsLongLong(object);
  return !object || *number != -1 || !PyErr_Occurred();
}

static nt_txn *begin(LocalStore *store, PyObject *min_revision) {
  long long minimum = 0;
  if (!parse_integer(min_revision, &minimum)) return NULL;
  while (attach(store)) {
    nt_txn *txn;
    int code = nt_local_begin(store->handle, minimum, &txn);
    if (code != NT_REPLACED) return succeeded(code) ? txn : NULL;
    detach(store);
  }
  return NULL;
}

static void end_transaction(nt_txn **txn) { nt_abort(*txn); }
#define TRANSACTION __attribute__((cleanup(end_transaction))) nt_txn *

/* Consumes item, which may be NULL. */
static bool set_field(PyObject *result, int index, PyObject *item) {
  if (item) PyStructSequence_SetItem(result, index, item);
  return item;
}

/* key is the bytes object of kv->key, or NULL. */
static PyObject *key_value(const LocalStore *store, const nt_local_kv *kv, PyObject *key) {
  OWNED result = PyStructSequence_New(store->types->key_value);
  bool is_complete = result && set_field(result, 0, key ? Py_NewRef(key) : raw_copy(kv->key)) &&
                     set_field(result, 1, raw_copy(kv->value)) &&
                     set_field(result, 2, PyLong_FromLongLong(kv->create_revision)) &&
                     set_field(result, 3, PyLong_FromLongLong(kv->mod_revision)) &&
                     set_field(result, 4, PyLong_FromLongLong(kv->version)) &&
                     set_field(result, 5, PyLong_FromLongLong(kv->lease));
  return is_complete ? Py_NewRef(result) : NULL;
}

static PyObject *look_up(const LocalStore *store, nt_txn *txn, PyObject *object) {
  nt_bytes bytes;
  OWNED key = parse_key(object, &bytes);
  if (!key) return NULL;
  nt_local_kv kv;
  int code = nt_local_get(txn, bytes, &kv);
  if (code == NT_NOT_FOUND) Py_RETURN_NONE;
  return succeeded(code) ? key_value(store, &kv, key) : NULL;
}

static PyObject *store_get(LocalStore *store, FASTCALL_PARAMETERS) {
  PARSE(argument, "get", 1, {"key", "min_revision"});
  TRANSACTION txn = begin(store, argument[1]);
  return txn ? look_up(store, txn, argument[0]) : NULL;
}

static PyObject *store_get_many(LocalStore *store, FASTCALL_PARAMETERS) {
  PARSE(argument, "get_many", 1, {"keys", "min_revision"});
  /* An iterator runs before the transaction begins, because it could keep the snapshot pinned for any time. */
  OWNED keys = PySequence_Tuple(argument[0]);
  OWNED results = keys ? PyList_New(0) : NULL;
  TRANSACTION txn = results ? begin(store, argument[1]) : NULL;
  if (!txn) return NULL;
  for (Py_ssize_t at = 0, count = PyTuple_Size(keys); at < count; at++) {
    OWNED result = look_up(store, txn, PyTuple_GetItem(keys, at));
    if (!result || PyList_Append(results, result) < 0) return NULL;
  }
  return Py_NewRef(results);
}

typedef struct {
  const LocalStore *store;
  PyObject *results;
  long long limit;
} Scan;

static int collect(void *context, const nt_local_kv *kv) {
  const Scan *scan = context;
  OWNED result = key_value(scan->store, kv, NULL);
  return !result || PyList_Append(scan->results, result) < 0 || PyList_Size(scan->results) == scan->limit;
}

static PyObject *store_range(LocalStore *store, FASTCALL_PARAMETERS) {
  PARSE(argument, "range", 2, {"key", "range_end", "limit", "min_revision"});
  nt_bytes first, end;
  OWNED first_owner = parse_search_key(argument[0], &first);
  OWNED end_owner = first_owner ? parse_search_key(argument[1], &end) : NULL;
  OWNED results = end_owner ? PyList_New(0) : NULL;
  Scan scan = {store, results, 0};
  if (!results || !parse_integer(argument[2], &scan.limit)) return NULL;
  if (scan.limit < 0) return raise_error("InvalidParameterError", "limit must not be negative");
  TRANSACTION txn = begin(store, argument[3]);
  if (!txn || !succeeded(nt_local_range(txn, first, end, collect, &scan)) || PyErr_Occurred()) return NULL;
  return Py_BuildValue("(LO)", (long long)nt_local_revision(txn), results);
}

static PyObject *store_close(LocalStore *store, NO_PARAMETERS) {
  detach(store);
  Py_CLEAR(store->directory);
  Py_RETURN_NONE;
}

/* Leaves *milliseconds unchanged if object is NULL. */
static bool parse_staleness(PyObject *object, uint32_t *milliseconds) {
  if (!object) return true;
  double seconds = object == Py_None ? 0 : PyFloat_AsDouble(object);
  if (PyErr_Occurred()) return false;
  if (object != Py_None && !(seconds >= 2 && seconds <= UINT32_MAX / 1000))
    return raise_error("InvalidParameterError", "max_staleness must be None, or from 2 to %u seconds", UINT32_MAX / 1000);
  *milliseconds = (uint32_t)(seconds * 1000);
  return true;
}

/* The store opens the directory again later, when the working directory may have changed. */
static bool parse_directory(PyObject *object, PyObject **directory) {
  OWNED module = PyImport_ImportModule("os.path");
  OWNED absolute = module ? PyObject_CallMethod(module, "abspath", "(O)", object) : NULL;
  return absolute && PyUnicode_FSConverter(absolute, directory);
}

static PyObject *store_new(PyTypeObject *type, PyObject *args, PyObject *kwargs) {
  PyObject *directory, *staleness = NULL;
  char *names[] = {"data_dir", "max_staleness", NULL};
  if (!PyArg_ParseTupleAndKeywords(args, kwargs, "O|O:LocalStore", names, &directory, &staleness)) return NULL;
  OWNED object = PyType_GenericAlloc(type, 0);
  LocalStore *store = (LocalStore *)object;
  if (!store) return NULL;
  store->types = types_of(type);
  store->max_staleness_ms = 10000;
  bool is_open = parse_staleness(staleness, &store->max_staleness_ms) && parse_directory(directory, &store->directory) &&
                 attach(store);
  return is_open ? Py_NewRef(object) : NULL;
}

static void store_dealloc(LocalStore *store) {
  detach(store);
  Py_XDECREF(store->directory);
  free_object(store);
}

static PyMethodDef methods[] = {
    FASTCALL("get", store_get,
             "get($self, /, key, min_revision=0)\n--\n\n"
             "Return the KeyValue of key, or None. Raise StaleError if the store's revision is below min_revision."),
    FASTCALL("get_many", store_get_many,
             "get_many($self, /, keys, min_revision=0)\n--\n\n"
             "Return a list with a KeyValue or None for each key, all from one revision."),
    FASTCALL("range", store_range,
             "range($self, /, key, range_end, limit=0, min_revision=0)\n--\n\n"
             "Return the revision, and a list of the KeyValues from key up to but excluding range_end.\n\n"
             "As in etcd, an empty range_end selects only key, a zero byte selects all keys from key on, and a limit of 0 "
             "means no limit."),
    NOARGS("close", store_close, "close($self, /)\n--\n\nClose the store. A second call does nothing."),
    NOARGS("__enter__", return_self, NULL),
    {"__exit__", (PyCFunction)store_close, METH_VARARGS, NULL},
    {0},
};

PyType_Spec local_store_spec = {
    .name = "needletail.LocalStore",
    .basicsize = sizeof(LocalStore),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE,
    .slots = (PyType_Slot[]){
        {Py_tp_doc, "LocalStore(data_dir, max_staleness=10.0)\n--\n\n"
                    "The store of a replica that runs on this host with --local-reads.\n\n"
                    "A read contains every write that the upstream acknowledged more than max_staleness seconds earlier, "
                    "or raises StaleError. None means no limit. UnavailableError means that no replica serves the "
                    "directory. The store opens it again after a fork, and after it was deleted and created again."},
        {Py_tp_new, store_new},
        {Py_tp_dealloc, store_dealloc},
        {Py_tp_methods, methods},
        {0},
    },
};
