/* The base class of needletail.Environment: one open file, which a forked child opens again. */
#include "engine.h"

#include <errno.h>

/* Forgets the parent's state in a forked child. */
static void adopt(Environment *env) {
  if (env->generation == process_generation) return;
  env->generation = process_generation;
  env->handle = NULL;
  env->readonly = true;
  env->busy = 0;
  link_init(&env->transactions);
}

static void raise_open_error(Environment *env, int code) {
  int cause = code == NT_NOT_FOUND ? ENOENT : errno;
  const char *file = PyBytes_AsString(env->file);
  if (code == NT_BUSY && views_lock_file(file)) {
    raise_error("LockError",
                "%s is still locked by a memoryview from a closed environment. Release or delete the results of "
                "begin(buffers=True), including loop variables, or copy them with bytes().", file);
  } else if (code == NT_BUSY && env->readonly) {
    raise_error("LockError",
                "%s is open for writing, and cannot be read at the same time. Close the writing environment and "
                "release its memoryviews first. Before starting worker processes, close it and open it again with "
                "readonly=True.", file);
  } else if (code == NT_BUSY) {
    raise_error("LockError",
                "%s is already open, and a writer needs exclusive access. Close the other environments and release "
                "their memoryviews, or open all of them with readonly=True.", file);
  } else if (code == NT_CORRUPT) {
    raise_error("InvalidError", "cannot open %s: %s", file, nt_last_error());
  } else if (code == NT_NOT_FOUND || (code == NT_IO && strstr(nt_last_error(), " failed at byte 0:"))) {
    /* The offset means nothing here. Other messages of the library contain advice. */
    raise_error(code == NT_IO ? "DiskError" : "NotFoundError", "cannot open %s: %s", file, strerror(cause));
  } else {
    raise_code(code);
  }
}

void environment_update_residency(Environment *env) {
  nt_db_info info = {.size = sizeof info};
  if (nt_info(env->handle, &info) == NT_OK) env->exceeds_memory = info.exceeds_memory;
}

bool environment_enter(Environment *env) {
  if (env->closed || !env->file) return raise_error("Error", "the environment is closed");
  adopt(env);
  if (env->handle) return true;
  nt_options options = {.size = sizeof options};
  options.flags = !env->readonly ? NT_CREATE : env->immutable ? NT_IMMUTABLE : NT_READ_ONLY;
  int code = nt_open(PyBytes_AsString(env->file), &options, &env->handle);
  if (code == NT_OK) environment_update_residency(env);
  else raise_open_error(env, code);
  return code == NT_OK;
}

static PyObject *environment_new(PyTypeObject *type, PyObject *Py_UNUSED(args), PyObject *Py_UNUSED(kwargs)) {
  Environment *env = (Environment *)PyType_GenericAlloc(type, 0);
  if (!env) return NULL;
  env->generation = process_generation;
  link_init(&env->transactions);
  sem_init(&env->write_lock, 0, 1);
  pthread_mutex_init(&env->writer_call, NULL);
  shutdown_watch(env);
  return (PyObject *)env;
}

static PyObject *environment_configure(Environment *env, PyObject *args) {
  PyObject *file;
  int readonly, immutable, durable;
  if (!PyArg_ParseTuple(args, "O&ppp", PyUnicode_FSConverter, &file, &readonly, &immutable, &durable)) return NULL;
  if (env->file) {
    Py_DECREF(file);
    return raise_error("Error", "the environment is already initialized");
  }
  env->file = file;
  env->readonly = readonly;
  env->immutable = immutable;
  env->durable = durable;
  Py_RETURN_NONE;
}

static void environment_dealloc(Environment *env) {
  adopt(env);
  link_remove(&env->link);
  nt_close(env->handle);
  Py_XDECREF(env->file);
  free_object(env);
}

/* Runs function without the GIL. close() waits for it. */
static PyObject *call_unlocked(Environment *env, int (*function)(nt_db *), nt_db *handle) {
  env->busy++;
  PyThreadState *thread = PyEval_SaveThread();
  int code = function(handle);
  PyEval_RestoreThread(thread);
  env->busy--;
  return succeeded(code) ? Py_NewRef(Py_None) : NULL;
}

static PyObject *environment_close(Environment *env, NO_PARAMETERS) {
  adopt(env);
  env->closed = true;
  while (env->busy || !link_is_empty(&env->transactions)) {
    /* A busy call may be waiting for the write transaction, so transactions end first. */
    Transaction *txn = link_is_empty(&env->transactions) ? NULL : LINK_OWNER(Transaction, env->transactions.next);
    if (txn && !txn->busy) transaction_abort(txn, TRANSACTION_ENDED_BY_CLOSE);
    else if (!yield_to_threads()) Py_RETURN_NONE;
  }
  nt_db *handle = env->handle;
  env->handle = NULL;
  return call_unlocked(env, nt_close, handle);
}

static PyObject *environment_sync(Environment *env, FASTCALL_PARAMETERS) {
  PARSE(argument, "sync", 0, {"force"});
  if (!environment_enter(env)) return NULL;
  if (env->readonly || env->durable) Py_RETURN_NONE;
  return shutdown_allows_wait(env) ? call_unlocked(env, nt_sync, env->handle) : NULL;
}

static PyObject *environment_begin(Environment *env, FASTCALL_PARAMETERS) {
  PARSE(argument, "begin", 0, {"db", "parent", "write", "buffers"});
  return transaction_begin(env, argument[0], argument[1], argument[2], argument[3]);
}

static PyObject *environment_describe(Environment *env, NO_PARAMETERS) {
  nt_db_info info = {.size = sizeof info};
  if (!environment_enter(env) || !succeeded(nt_info(env->handle, &info))) return NULL;
  typedef unsigned long long Count;
  return Py_BuildValue("{sIsIsKsKsKsKsK}", "page_size", info.page_size, "max_key_size", info.max_key_size, "file_bytes",
                       (Count)info.file_bytes, "max_bytes", (Count)info.max_bytes, "last_txn_id",
                       (Count)info.last_txn_id, "readers", (Count)info.readers, "max_readers", (Count)info.max_readers);
}

static PyObject *environment_readonly(Environment *env, void *Py_UNUSED(closure)) {
  adopt(env);
  return PyBool_FromLong(env->readonly);
}

static PyObject *environment_closed(Environment *env, void *Py_UNUSED(closure)) { return PyBool_FromLong(env->closed); }

static PyMethodDef methods[] = {
    FASTCALL("begin", environment_begin,
             "begin($self, /, db=None, parent=None, write=False, buffers=False)\n--\n\n"
             "Begin a transaction. A write transaction waits for the previous one."),
    FASTCALL("sync", environment_sync, "sync($self, /, force=False)\n--\n\nMake all commits durable."),
    NOARGS("close", environment_close, "close($self, /)\n--\n\nAbort all transactions, sync and close the file."),
    NOARGS("_describe", environment_describe, NULL),
    {"_configure", (PyCFunction)environment_configure, METH_VARARGS, NULL},
    {0},
};

static PyGetSetDef properties[] = {
    {"readonly", (getter)environment_readonly, NULL, "Whether writes are rejected. True after fork.", NULL},
    {"_closed", (getter)environment_closed, NULL, NULL, NULL},
    {0},
};

static PyType_Slot slots[] = {
    {Py_tp_new, environment_new},
    {Py_tp_dealloc, environment_dealloc},
    {Py_tp_methods, methods},
    {Py_tp_getset, properties},
    {0},
};

PyType_Spec environment_spec = {"needletail._engine.BaseEnvironment", sizeof(Environment), 0,
                                Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_IMMUTABLETYPE, slots};
