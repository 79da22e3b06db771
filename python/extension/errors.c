/* Raises the exceptions of needletail._errors. */
#include "engine.h"

#include <errno.h>
#include <stdlib.h>

/* Each interpreter has its own classes. They are kept in its dictionary, because imports fail during its shutdown. */
#define ERRORS "needletail._errors"
#define SYSTEM_ERRORS "needletail._system_errors"

static bool keep_module(const char *name) {
  OWNED module = PyImport_ImportModule(name);
  if (!module) return false;
  PyObject *kept = PyInterpreterState_GetDict(PyInterpreterState_Get());
  if (!kept) return PyErr_NoMemory();
  return PyDict_SetItemString(kept, name, module) == 0;
}

bool import_errors(void) { return keep_module(ERRORS) && keep_module(SYSTEM_ERRORS); }

static PyObject *look_up(const char *module_name, const char *name) {
  PyObject *kept = PyInterpreterState_GetDict(PyInterpreterState_Get());
  PyObject *module = kept ? PyDict_GetItemString(kept, module_name) : NULL;
  return module ? PyObject_GetAttrString(module, name) : PyErr_Format(PyExc_RuntimeError, "the interpreter has ended");
}

void *raise_error(const char *class_name, const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  OWNED message = PyUnicode_FromFormatV(format, arguments);
  va_end(arguments);
  OWNED type = message ? look_up(ERRORS, class_name) : NULL;
  if (type) PyErr_SetObject(type, message);
  return NULL;
}

/* Consumes message, which may be NULL. */
static void *raise_system_error(int cause, PyObject *message) {
  OWNED text = message;
  OWNED make = text ? look_up(SYSTEM_ERRORS, "system_error") : NULL;
  OWNED error = make ? PyObject_CallFunction(make, "iO", cause, text) : NULL;
  if (error) PyErr_SetObject((PyObject *)Py_TYPE(error), error);
  return NULL;
}

static const char *error_class(int code) {
  switch (code) {
  case NT_NOT_FOUND: return "NotFoundError";
  case NT_INVALID: return "InvalidParameterError";
  case NT_BUSY: return "LockError";
  case NT_NO_SPACE: return "DiskError";
  case NT_CORRUPT: return "CorruptedError";
  case NT_VERSION: return "VersionMismatchError";
  case NT_NOT_WRITABLE: return "ReadonlyError";
  case NT_READERS_FULL: return "ReadersFullError";
  case NT_UNAVAILABLE: return "UnavailableError";
  case NT_STALE: return "StaleError";
  default: return "Error";
  }
}

void *raise_code(int code) {
  int cause = errno;
  /* The library has one code for a full disk, a quota and a limit on the file's size. */
  if (code == NT_IO || (code == NT_NO_SPACE && (cause == EDQUOT || cause == EFBIG)))
    return raise_system_error(cause, PyUnicode_FromFormat("%s", nt_last_error()));
  /* Only a commit, a sync or close() reports this. The library's message would tell the program to reopen the file. */
  if (code == NT_REPLACED)
    return raise_error("Error", "the database file has been moved, replaced or deleted, so the latest changes are not in "
                                "the file that its path now names. The next transaction uses that file.");
  return raise_error(error_class(code), "%s", nt_last_error());
}

static void *raise_locked_by_view(const char *file) {
  return raise_error("LockError",
                     "%s is still locked by a memoryview from a closed environment. Release or delete the results of "
                     "begin(buffers=True), including loop variables, or copy them with bytes().", file);
}

void *raise_write_excluded(Environment *env) {
  const char *file = PyBytes_AsString(env->file);
  if (views_lock_file(file)) return raise_locked_by_view(file);
  return raise_error("LockError",
                     "cannot write to %s: it is open with readonly=True and lock=False, or has a writer that does not "
                     "take turns, or this thread has a write transaction in another environment. Close that first. "
                     "`needletail db readers` shows a writer. A reader that may not write to %s-shm excludes writers "
                     "too: give its user write permission for that file, and restart it.", file, file);
}

void raise_write_replaced(Environment *env) {
  PyObject *type, *error, *traceback;
  PyErr_Fetch(&type, &error, &traceback);
  PyErr_NormalizeException(&type, &error, &traceback);
  raise_error("Error", "cannot write to %s: it has been moved, deleted, or replaced by a file that does not open (%S)",
              PyBytes_AsString(env->file), error);
  Py_XDECREF(type);
  Py_XDECREF(error);
  Py_XDECREF(traceback);
}

static _Thread_local char *warning;
/* Spares each begin() the lookup of a thread's variable, which is a call in a shared library. */
static atomic_bool has_warned;

void discard_warning(void) {
  free(warning);
  warning = NULL;
}

void keep_warning(const char *message) {
  discard_warning();
  warning = strdup(message);
  has_warned = true;
}

COLD static bool issue_kept_warning(void) {
  if (!warning) return true;
  OWNED message = PyUnicode_DecodeFSDefault(warning);
  discard_warning();
  OWNED warn = message ? look_up(ERRORS, "warn") : NULL;
  OWNED result = warn ? PyObject_CallFunctionObjArgs(warn, message, NULL) : NULL;
  return result;
}

bool issue_warning(void) { return !atomic_load_explicit(&has_warned, memory_order_relaxed) || issue_kept_warning(); }

static void *raise_busy(Environment *env, const Attachment *attempt) {
  const char *file = PyBytes_AsString(env->file);
  /* The library's message names the remedy. */
  if (strstr(nt_last_error(), " has an old format")) return raise_code(NT_BUSY);
  if (views_lock_file(file)) return raise_locked_by_view(file);
  if (env->immutable)
    return raise_error("LockError",
                       "%s is being written, which readonly=True with lock=False excludes. Omit lock=False to read "
                       "concurrently with the writer.", file);
  if (!attempt->shared)
    return raise_error("LockError",
                       "%s is already open, and a writer needs exclusive access on a network file system. Close the "
                       "other environments, or open all of them with readonly=True.", file);
  return raise_code(NT_BUSY);
}

void *raise_open_error(Environment *env, const Attachment *attempt, int code) {
  int cause = errno;
  const char *file = PyBytes_AsString(env->file);
  if (code == NT_BUSY) return raise_busy(env, attempt);
  if (code == NT_CORRUPT) return raise_error("InvalidError", "cannot open %s: %s", file, nt_last_error());
  /* The library's other messages contain advice. */
  if (code == NT_NOT_FOUND || (code == NT_IO && strstr(nt_last_error(), " failed: ")))
    return raise_system_error(cause, PyUnicode_FromFormat("cannot open %s: %s", file, strerror(cause)));
  return raise_code(code);
}

void *restate_error(Environment *env, const char *call) {
  PyObject *type, *error, *traceback;
  PyErr_Fetch(&type, &error, &traceback);
  /* An exception with a traceback is the program's own, such as that of an iterable. */
  if (type && !traceback) {
    PyErr_NormalizeException(&type, &error, &traceback);
    Py_XDECREF(PyObject_CallMethod((PyObject *)env, "_restate", "Os", error, call));
  }
  PyErr_Restore(type, error, traceback);
  return NULL;
}

bool succeeded(int code) { return code == NT_OK || (code != RAISED && raise_code(code)); }

bool edited(Transaction *txn, int code) {
  if (code != NT_NOT_WRITABLE || txn->write) return succeeded(code);
  return raise_error("ReadonlyError", "the transaction is read-only; begin it with write=True");
}
