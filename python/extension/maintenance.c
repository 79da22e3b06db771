/* The calls that work on the whole file, for minutes if it is large.
 *
 * The library's stop function may not use the database, but a signal handler could. So these calls run no Python code, and
 * _interruptible.py gives them a thread of their own. Each takes a bytearray, and stops soon after its byte is set. */
#include "engine.h"

#include <errno.h>

typedef struct {
  const Environment *env;
  const Py_buffer *cancelled;
} Stop;

/* close() waits for the call. Other threads set both flags while this one is without the GIL. */
static int should_stop(void *context) {
  const Stop *stop = context;
  return __atomic_load_n(&stop->env->closed, __ATOMIC_RELAXED) ||
         __atomic_load_n((const char *)stop->cancelled->buf, __ATOMIC_RELAXED);
}

static bool parse_cancelled(PyObject *object, Py_buffer *cancelled) {
  return PyObject_GetBuffer(object, cancelled, PyBUF_WRITABLE) == 0 &&
         (cancelled->len == 1 || PyErr_Format(PyExc_ValueError, "the flag must have one byte"));
}

static bool finished(const Environment *env, int code) {
  if (code == NT_IO && errno == ECANCELED && env->closed) return raise_error("Error", "the environment is closed");
  return succeeded(code);
}

PyObject *maintenance_shrink(Environment *env, PyObject *flag) {
  VALUE_BUFFER cancelled = {0};
  if (!parse_cancelled(flag, &cancelled) || !environment_enter_writer(env)) return NULL;
  Attachment *attachment = attachment_retain(env->process.attachment);
  env->process.busy++;
  PyThreadState *thread = PyEval_SaveThread();
  int code = nt_shrink(attachment->handle, should_stop, &(Stop){env, &cancelled});
  PyEval_RestoreThread(thread);
  env->process.busy--;
  bool is_done = finished(env, code);
  attachment_release(attachment);
  if (!is_done) return NULL;
  environment_measure(env);
  Py_RETURN_NONE;
}

PyObject *maintenance_backup(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "_backup", 2, {"path", "cancelled"});
  VALUE_BUFFER cancelled = {0};
  OWNED path = NULL;
  if (!PyUnicode_FSConverter(argument[0], &path) || !parse_cancelled(argument[1], &cancelled) || !transaction_enter(txn))
    return NULL;
  const char *file = PyBytes_AsString(path);
  /* transaction_suspend would keep the GIL for a waiter's sake, and so stop all threads until the end. */
  txn->busy = true;
  if (txn->write) pthread_mutex_lock(&txn->env->process.writer_call);
  PyThreadState *thread = PyEval_SaveThread();
  int code = nt_backup(txn->handle, file, should_stop, &(Stop){txn->env, &cancelled});
  transaction_resume(txn, thread);
  return finished(txn->env, code) ? Py_NewRef(Py_None) : NULL;
}
