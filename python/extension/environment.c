/* The base class of needletail.Environment. attachment.c opens its file. */
#include "engine.h"

#include <errno.h>

Link environments = {&environments, &environments};

static PyObject *environment_new(PyTypeObject *type, PyObject *Py_UNUSED(args), PyObject *Py_UNUSED(kwargs)) {
  Environment *env = (Environment *)PyType_GenericAlloc(type, 0);
  if (!env) return NULL;
  env->types = types_of(type);
  process_state_init(&env->process);
  link_init(&env->page_counts);
  link_insert(&environments, &env->link);
  return (PyObject *)env;
}

static PyObject *environment_configure(Environment *env, PyObject *args) {
  PyObject *file;
  int readonly, immutable, durable, warms, separates_default;
  long long txn_memory;
  if (!PyArg_ParseTuple(args, "O&pppppL", PyUnicode_FSConverter, &file, &readonly, &immutable, &durable, &warms,
                        &separates_default, &txn_memory))
    return NULL;
  if (env->file) {
    Py_DECREF(file);
    return raise_error("Error", "the environment is already initialized");
  }
  env->file = file;
  env->readonly = readonly;
  env->immutable = immutable;
  env->durable = durable;
  env->warms = warms;
  env->separates_default = separates_default;
  env->txn_memory = (uint64_t)txn_memory;
  Py_RETURN_NONE;
}

static void environment_dealloc(Environment *env) {
  environment_adopt(env);
  link_remove(&env->link);
  pages_settle(&env->page_counts, NULL);
  environment_detach(env);
  Py_XDECREF(env->file);
  free_object(env);
}

/* Releases the GIL for a call of the library. close() waits until resume. */
static PyThreadState *suspend(Environment *env) {
  env->process.busy++;
  return PyEval_SaveThread();
}

static void resume(Environment *env, PyThreadState *thread) {
  PyEval_RestoreThread(thread);
  env->process.busy--;
}

static PyObject *environment_close(Environment *env, NO_PARAMETERS) {
  environment_adopt(env);
  env->closed = true;
  Link *open = &env->process.transactions;
  while (env->process.busy || !link_is_empty(open)) {
    /* A busy call may be waiting for the write transaction, so transactions end first. */
    Transaction *txn = link_is_empty(open) ? NULL : LINK_OWNER(Transaction, open->next);
    if (txn && !txn->busy) transaction_abort(txn, TRANSACTION_ENDED_BY_CLOSE);
    else if (!yield_to_threads()) Py_RETURN_NONE;
  }
  pages_before_close(env);
  if (!env->process.attachment) {
    environment_detach(env);
    Py_RETURN_NONE;
  }
  /* No other reference remains. Closing the handle here releases the GIL and reports an error. */
  nt_db *handle = env->process.attachment->handle;
  env->process.attachment->handle = NULL;
  environment_detach(env);
  PyThreadState *thread = suspend(env);
  int code = nt_close(handle);
  resume(env, thread);
  return succeeded(code) ? Py_NewRef(Py_None) : NULL;
}

/* Returns the library's code, or WAIT_PENDING. */
static int sync_step(Environment *env, uint64_t *goal) {
  Attachment *attachment = attachment_retain(env->process.attachment);
  unsigned long unsynced_id = env->process.unsynced_id;
  env->process.unsynced_id = 0;
  PyThreadState *thread = suspend(env);
  int code = nt_sync_timed(attachment->handle, goal);
  /* A network file system, which is never shared, has timeouts of its own. */
  if (code == NT_IO && errno == ETIMEDOUT && attachment->shared) code = WAIT_PENDING;
  resume(env, thread);
  /* The library does not know of the commits to a file that the environment has left. */
  if (code == NT_OK && unsynced_id && unsynced_id != attachment->id) code = NT_REPLACED;
  if (code != NT_OK && code != NT_REPLACED && unsynced_id) env->process.unsynced_id = unsynced_id;
  attachment_release(attachment);
  return code;
}

/* The wait for another process has no limit, but a signal or close() can end it between two steps. */
static PyObject *environment_sync(Environment *env, FASTCALL_PARAMETERS) {
  PARSE(argument, "sync", 0, {"force"});
  uint64_t goal = 0;
  while (environment_enter(env)) {
    int code = env->readonly ? NT_OK : sync_step(env, &goal);
    if (code == NT_OK) Py_RETURN_NONE;
    if (code == WAIT_PENDING ? PyErr_CheckSignals() < 0 : !succeeded(code)) break;
  }
  return restate_error(env, "mdb_env_sync");
}

static PyObject *environment_begin(Environment *env, FASTCALL_PARAMETERS) {
  PARSE(argument, "begin", 0, {"db", "parent", "write", "buffers"});
  return transaction_begin(env, argument[0], argument[1], argument[2], argument[3]);
}

static PyObject *environment_describe(Environment *env, NO_PARAMETERS) {
  nt_db_info info = {.size = sizeof info};
  if (!environment_enter(env) || !succeeded(nt_info(env->process.attachment->handle, &info))) return NULL;
  typedef unsigned long long Count;
  return Py_BuildValue("{sIsIsKsKsKsKsK}", "page_size", info.page_size, "max_key_size", info.max_key_size, "file_bytes",
                       (Count)info.file_bytes, "max_bytes", (Count)info.max_bytes, "last_txn_id",
                       (Count)info.last_txn_id, "readers", (Count)info.readers, "max_readers", (Count)info.max_readers);
}

static PyObject *environment_readonly(Environment *env, void *Py_UNUSED(closure)) {
  environment_adopt(env);
  return PyBool_FromLong(env->readonly);
}

static PyObject *environment_closed(Environment *env, void *Py_UNUSED(closure)) { return PyBool_FromLong(env->closed); }

static PyMethodDef methods[] = {
    FASTCALL("begin", environment_begin,
             "begin($self, /, db=None, parent=None, write=False, buffers=False)\n--\n\n"
             "Begin a transaction. A write transaction waits for the previous one, in any process."),
    FASTCALL("sync", environment_sync,
             "sync($self, /, force=False)\n--\n\n"
             "Make all commits durable, also those of other processes. Does not wait for a write transaction."),
    NOARGS("close", environment_close, "close($self, /)\n--\n\nAbort all transactions, sync and close the file."),
    NOARGS("_describe", environment_describe, NULL),
    NOARGS("_readers", readers_list, NULL),
    {"_shrink", (PyCFunction)maintenance_shrink, METH_O, NULL},
    {"_configure", (PyCFunction)environment_configure, METH_VARARGS, NULL},
    {0},
};

static PyGetSetDef properties[] = {
    {"readonly", (getter)environment_readonly, NULL, "Whether writes are rejected.", NULL},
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
