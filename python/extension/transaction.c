/* Transaction: how it begins and ends, and how threads share it. */
#include "engine.h"

#include <errno.h>
#include <time.h>

bool transaction_wait(Transaction *txn) {
  if (txn->generation != process_generation) return false;
  if (!txn->busy) return true;
  txn->waiters++;
  while (txn->busy && yield_to_threads()) continue;
  txn->waiters--;
  return !txn->busy;
}

COLD static bool enter_slowly(Transaction *txn) {
  if (transaction_wait(txn) && txn->state == TRANSACTION_ACTIVE) return true;
  if (txn->generation != process_generation && txn->state == TRANSACTION_ACTIVE)
    return transaction_inherit(txn) && transaction_enter(txn);
  if (txn->state == TRANSACTION_ENDED_BY_CLOSE)
    return raise_error("Error", "the transaction was aborted because its environment was closed");
  return raise_error("Error", "the transaction has ended");
}

bool transaction_enter(Transaction *txn) {
  return (txn->generation == process_generation && !txn->busy && txn->state == TRANSACTION_ACTIVE) || enter_slowly(txn);
}

/* A waiter gets the GIL whenever this thread releases it, so it would always find the transaction busy again. Keeping
 * the GIL lets the interpreter switch to the waiter between two calls instead. */
PyThreadState *transaction_suspend(Transaction *txn, bool wanted) {
  if (!wanted || txn->waiters || txn->env->closed) return NULL;
  txn->busy = true;
  if (txn->write) pthread_mutex_lock(&txn->env->process.writer_call);
  return PyEval_SaveThread();
}

void transaction_resume(Transaction *txn, PyThreadState *thread) {
  if (!thread) return;
  if (txn->write) pthread_mutex_unlock(&txn->env->process.writer_call);
  PyEval_RestoreThread(thread);
  txn->busy = false;
}

/* Waits for 100 ms at most, because a signal that another thread receives does not interrupt the wait. */
static bool try_write_lock(Environment *env) {
  enum { STEP = 100000000, SECOND = 1000000000 };
  struct timespec end;
  clock_gettime(CLOCK_MONOTONIC, &end);
  end.tv_sec += (end.tv_nsec + STEP) / SECOND;
  end.tv_nsec = (end.tv_nsec + STEP) % SECOND;
  PyThreadState *thread = PyEval_SaveThread();
  bool locked = sem_clockwait(&env->process.write_lock, CLOCK_MONOTONIC, &end) == 0;
  PyEval_RestoreThread(thread);
  return locked;
}

static bool lock_writer(Environment *env) {
  unsigned long self = thread_identity();
  while (environment_enter_writer(env)) {
    if (env->process.writer_thread == self)
      return raise_error("LockError", "this thread already has a write transaction; commit or abort it first");
    if (!shutdown_allows_wait(env)) return false;
    bool locked = try_write_lock(env);
    if (locked && environment_is_attached(env)) {
      env->process.writer_thread = self;
      env->process.writer_attachment = attachment_retain(env->process.attachment);
      return true;
    }
    if (locked) sem_post(&env->process.write_lock);
    if (PyErr_CheckSignals() < 0) return false;
  }
  return false;
}

static void unlock_writer(Environment *env) {
  env->process.writer = NULL;
  env->process.writer_thread = 0;
  attachment_release(env->process.writer_attachment);
  env->process.writer_attachment = NULL;
  sem_post(&env->process.write_lock);
}

static void note_attachment(Transaction *txn, const Attachment *attachment) {
  txn->attachment_id = attachment->id;
  txn->page_size = attachment->page_size;
  txn->excludes_writers = !attachment->shared;
}

/* The begin functions return the library's code, RAISED or WAIT_PENDING. After NT_REPLACED, env has the new file. */

static int begin_write(Environment *env, Transaction *txn) {
  if (!lock_writer(env)) return RAISED;
  Attachment *attachment = env->process.writer_attachment;
  note_attachment(txn, attachment);
  uint32_t flags = NT_WRITE | NT_TIMED | (env->durable ? 0 : NT_NO_SYNC);
  /* The library still waits for the previous commit to publish. */
  env->process.busy++;
  pthread_mutex_lock(&env->process.writer_call);
  PyThreadState *thread = PyEval_SaveThread();
  int code = nt_begin(attachment->handle, flags, &txn->handle);
  if (code == NT_IO && errno == ETIMEDOUT) code = WAIT_PENDING;
  /* This cannot fail in a write transaction that has just begun. */
  if (code == NT_OK && env->txn_memory) nt_txn_set_memory(txn->handle, env->txn_memory);
  if (code == NT_OK && env->separates_default && (code = names_separate_default(txn->handle, attachment)) != NT_OK)
    nt_abort(txn->handle);
  env->process.writer = code == NT_OK ? txn->handle : NULL;
  pthread_mutex_unlock(&env->process.writer_call);
  PyEval_RestoreThread(thread);
  env->process.busy--;
  if (code != NT_OK) unlock_writer(env);
  if (code != NT_REPLACED) return code;
  code = environment_follow(env, txn->attachment_id);
  if (code == NT_REPLACED) raise_write_replaced(env);
  return code == NT_OK ? NT_REPLACED : RAISED;
}

static inline int pin_snapshot(Environment *env, Transaction *txn) {
  note_attachment(txn, env->process.attachment);
  int code = nt_begin(env->process.attachment->handle, 0, &txn->handle);
  if (code == NT_OK) {
    txn->file = env->process.attachment->file;
    txn->snapshot = nt_txn_id(txn->handle);
    environment_follow_growth(env);
  }
  return code;
}

COLD static int read_after_replacement(Environment *env, Transaction *txn) {
  int code = environment_follow(env, txn->attachment_id);
  if (code != NT_REPLACED) return code == NT_OK ? NT_REPLACED : RAISED;
  /* The path has changed again since the library tried it, so the old file may still be the one to read. */
  if (!environment_is_attached(env) || pin_snapshot(env, txn) != NT_OK) return RAISED;
  PyErr_Clear();
  return NT_OK;
}

static int begin_read(Environment *env, Transaction *txn) {
  if (!environment_enter(env)) return RAISED;
  int code = pin_snapshot(env, txn);
  return code == NT_REPLACED ? read_after_replacement(env, txn) : code;
}

/* A write waits for another process's turn without a limit, in steps, so that a signal or close() can end the wait. */
static bool begin(Environment *env, Transaction *txn, bool writes) {
  int64_t deadline = 0;
  while (true) {
    int code = writes ? begin_write(env, txn) : begin_read(env, txn);
    /* During the shutdown, the turn may belong to a daemon thread that never runs again. */
    if ((code == NT_BUSY && writes) || (code == WAIT_PENDING && !Py_IsInitialized())) {
      if (!environment_await_writing(env, &deadline)) return false;
    } else if (code != NT_REPLACED && code != WAIT_PENDING) {
      return succeeded(code);
    }
    if (PyErr_CheckSignals() < 0) return false;
  }
}

PyObject *transaction_begin(Environment *env, PyObject *db, PyObject *parent, PyObject *write, PyObject *buffers) {
  if (parent) return raise_error("IncompatibleError", "nested transactions are not supported");
  Database *database = NULL;
  bool writes = false, has_buffers = false;
  if (!parse_database(db, env, &database) || !parse_flag(write, &writes) || !parse_flag(buffers, &has_buffers))
    return NULL;
  OWNED object = PyType_GenericAlloc(env->types->transaction, 0);
  Transaction *txn = (Transaction *)object;
  if (!txn) return NULL;
  link_init(&txn->page_counts);
  if (!begin(env, txn, writes))
    return restate_error(env, writes && env->readonly ? "Cannot start write transaction with read-only environment."
                                                      : "mdb_txn_begin");
  txn->env = (Environment *)Py_NewRef((PyObject *)env);
  txn->db = (Database *)Py_XNewRef((PyObject *)database);
  txn->generation = process_generation;
  txn->state = TRANSACTION_ACTIVE;
  txn->write = writes;
  txn->buffers = has_buffers;
  link_init(&txn->cursors);
  link_insert(&env->process.transactions, &txn->link);
  /* The transaction is complete, so that releasing it after an exception aborts it. */
  return issue_warning() ? Py_NewRef(object) : NULL;
}

static void close_cursors(Transaction *txn) {
  if (txn->finder) nt_cursor_close(txn->finder);
  txn->finder = NULL;
  while (!link_is_empty(&txn->cursors)) cursor_free_handle(LINK_OWNER(Cursor, txn->cursors.next));
}

static void mark_ended(Transaction *txn, TransactionState state) {
  txn->state = state;
  link_remove(&txn->link);
  if (txn->write) unlock_writer(txn->env);
}

void transaction_abort(Transaction *txn, TransactionState state) {
  close_cursors(txn);
  if (!link_is_empty(&txn->page_counts)) pages_before_abort(txn);
  if (txn->views == 0) nt_abort(txn->handle);
  mark_ended(txn, state);
  if (txn->views > 0) views_keep(txn);
}

static void abort_if_active(Transaction *txn) {
  if (txn->generation != process_generation && txn->state == TRANSACTION_ACTIVE && !txn->write) {
    txn->state = TRANSACTION_ENDED;
    link_init(&txn->link);
  }
  if (transaction_wait(txn) && txn->state == TRANSACTION_ACTIVE) transaction_abort(txn, TRANSACTION_ENDED);
}

static PyObject *abort_method(Transaction *txn, NO_PARAMETERS) {
  abort_if_active(txn);
  Py_RETURN_NONE;
}

/* The transaction gives up the write lock before the commit, so that the next writer can work during the sync, and share
 * the next one. The library makes that writer wait until this commit has published, and then gives it the same handle. */
static PyObject *commit_method(Transaction *txn, NO_PARAMETERS) {
  if (!transaction_enter(txn)) return NULL;
  if (!txn->write) return abort_method(txn, NULL);
  close_cursors(txn);
  pages_hand_over(txn);
  ProcessState *process = &txn->env->process;
  Attachment *attachment = attachment_retain(process->writer_attachment);
  mark_ended(txn, TRANSACTION_ENDED);
  process->busy++;
  process->commits++;
  PyThreadState *thread = PyEval_SaveThread();
  int code = nt_commit(txn->handle);
  process->commits--;
  PyEval_RestoreThread(thread);
  process->busy--;
  /* Closing a replaced file may change the library's last error. */
  bool is_done = succeeded(code);
  if (is_done && !txn->env->durable && !process->unsynced_id) process->unsynced_id = attachment->id;
  attachment_release(attachment);
  if (!is_done) return NULL;
  environment_measure(txn->env);
  Py_RETURN_NONE;
}

/* A write transaction that close() has aborted raises here, because its changes are lost. */
static PyObject *exit_method(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "__exit__", 0, {"type", "value", "traceback"});
  bool commits = txn->write && !argument[0] && txn->state != TRANSACTION_ENDED;
  return commits ? commit_method(txn, NULL) : abort_method(txn, NULL);
}

static PyObject *id_method(Transaction *txn, NO_PARAMETERS) {
  return transaction_enter(txn) ? PyLong_FromUnsignedLongLong(nt_txn_id(txn->handle)) : NULL;
}

static PyObject *cursor_method(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "cursor", 0, {"db"});
  return cursor_open(txn, argument[0]);
}

static PyObject *transaction_new(PyTypeObject *type, PyObject *args, PyObject *kwargs) {
  static char *names[] = {"env", "db", "parent", "write", "buffers", NULL};
  PyObject *env, *db = NULL, *parent = NULL, *write = NULL, *buffers = NULL;
  if (!PyArg_ParseTupleAndKeywords(args, kwargs, "O!|OOOO:Transaction", names, types_of(type)->environment, &env, &db,
                                   &parent, &write, &buffers))
    return NULL;
  return transaction_begin((Environment *)env, db == Py_None ? NULL : db, parent == Py_None ? NULL : parent, write,
                           buffers);
}

static void transaction_dealloc(Transaction *txn) {
  abort_if_active(txn);
  /* Only an inherited transaction still has some. */
  if (!link_is_empty(&txn->page_counts)) pages_hand_over(txn);
  if (txn->weak_references) PyObject_ClearWeakRefs((PyObject *)txn);
  Py_XDECREF((PyObject *)txn->db);
  Py_XDECREF((PyObject *)txn->env);
  free_object(txn);
}

RESTATED(Transaction, record_get, "mdb_get")
RESTATED(Transaction, record_put, "mdb_put")
RESTATED(Transaction, record_replace, "mdb_put")
RESTATED(Transaction, record_pop, "mdb_cursor_del")
RESTATED(Transaction, record_delete, "mdb_del")
RESTATED(Transaction, tree_drop, "mdb_drop")
RESTATED(Transaction, tree_stat, "mdb_stat")
RESTATED(Transaction, cursor_method, "mdb_cursor_open")
RESTATED_NOARGS(Transaction, commit_method, "mdb_txn_commit")
RESTATED(Transaction, exit_method, "mdb_txn_commit")

static PyMethodDef methods[] = {
    FASTCALL("get", record_get_restated,
             "get($self, /, key, default=None, db=None)\n--\n\nReturn the value of key, or default. With dupsort, "
             "return its first value."),
    FASTCALL("contains", record_contains,
             "contains($self, /, key, db=None)\n--\n\nReturn whether key exists, without reading its value."),
    FASTCALL("get_many", batch_get_many,
             "get_many($self, /, keys, db=None)\n--\n\nReturn the keys' values, with None for a missing key."),
    FASTCALL("put", record_put_restated,
             "put($self, /, key, value, dupdata=True, overwrite=True, append=False, db=None)\n--\n\n"
             "Set key to value, or with dupsort add the value. Return False if dupdata=False, overwrite=False or "
             "append=True prevents that."),
    FASTCALL("replace", record_replace_restated,
             "replace($self, /, key, value, db=None)\n--\n\nSet key to value. Return the previous value, or None."),
    FASTCALL("pop", record_pop_restated, "pop($self, /, key, db=None)\n--\n\nDelete key. Return its value, or None."),
    FASTCALL("delete", record_delete_restated,
             "delete($self, /, key, value=b'', db=None)\n--\n\n"
             "Delete key, or with dupsort and a value only that value. Return whether it existed."),
    FASTCALL("items", range_items,
             "items($self, /, *, prefix=None, start=None, stop=None, db=None, reverse=False, limit=None)\n--\n\n"
             "Iterate over the (key, value) pairs whose keys begin with prefix, or lie from start up to but excluding "
             "stop. reverse=True begins at the end of the same range. With dupsort, each value is a pair."),
    FASTCALL("count", range_count,
             "count($self, /, *, prefix=None, start=None, stop=None, db=None)\n--\n\n"
             "Return the number of pairs that items() would yield, without reading them."),
    FASTCALL("delete_range", range_delete,
             "delete_range($self, /, *, prefix=None, start=None, stop=None, db=None)\n--\n\n"
             "Delete the pairs that items() would yield, and return their number. One bound is required; prefix=b'' "
             "deletes all pairs."),
    FASTCALL("drop", tree_drop_restated,
             "drop($self, /, db, delete=True)\n--\n\nDelete a named database, or with delete=False only its entries."),
    FASTCALL("rename", tree_rename,
             "rename($self, /, db, name)\n--\n\nGive a named database a name that no database has, and return its new "
             "handle. db goes on standing for the old name."),
    FASTCALL("stat", tree_stat_restated,
             "stat($self, /, db=None, pages=False)\n--\n\nReturn statistics of a database. The depth and the page "
             "counts need a read of the whole tree, which happens when they are first used, or at once with pages=True."),
    FASTCALL("cursor", cursor_method_restated, "cursor($self, /, db=None)\n--\n\nReturn an unpositioned cursor."),
    NOARGS("id", id_method, "id($self, /)\n--\n\nReturn the number of the commit that this transaction sees or makes."),
    NOARGS("commit", commit_method_restated, "commit($self, /)\n--\n\nCommit the transaction."),
    NOARGS("abort", abort_method, "abort($self, /)\n--\n\nAbort the transaction, unless it has ended."),
    {"_tree_marks", (PyCFunction)tree_marks, METH_O, NULL},
    FASTCALL("_create_tree", tree_create, NULL),
    FASTCALL("_rename_tree", tree_rename_stored, NULL),
    {"_is_compressed", (PyCFunction)tree_report_compression, METH_O, NULL},
    FASTCALL("_train", tree_train, NULL),
    FASTCALL("_backup", maintenance_backup, NULL),
    NOARGS("_tree_names", tree_names, NULL),
    NOARGS("__enter__", return_self, NULL),
    FASTCALL("__exit__", exit_method_restated, NULL),
    {"__class_getitem__", Py_GenericAlias, METH_O | METH_CLASS, NULL},
    {0},
};

static PyMemberDef members[] = {
    {"env", T_OBJECT_EX, offsetof(Transaction, env), READONLY, NULL},
    {"_writes", T_BOOL, offsetof(Transaction, write), READONLY, NULL},
    {"__weaklistoffset__", T_PYSSIZET, offsetof(Transaction, weak_references), READONLY, NULL},
    {0},
};

static PyType_Slot slots[] = {
    {Py_tp_doc, "A transaction. A with statement commits it, or aborts it after an exception. Dropping it aborts it."},
    {Py_tp_new, transaction_new},
    {Py_tp_dealloc, transaction_dealloc},
    {Py_tp_methods, methods},
    {Py_tp_members, members},
    {0},
};

PyType_Spec transaction_spec = {"needletail.Transaction", sizeof(Transaction), 0,
                                Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE, slots};
