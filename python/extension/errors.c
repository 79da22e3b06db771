/* Raises the exceptions of needletail._errors. */
#include "engine.h"

#include <errno.h>

static PyObject *errors;

bool import_errors(void) { return (errors = PyImport_ImportModule("needletail._errors")) != NULL; }

void *raise_error(const char *class_name, const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  OWNED message = PyUnicode_FromFormatV(format, arguments);
  va_end(arguments);
  OWNED type = message ? PyObject_GetAttrString(errors, class_name) : NULL;
  if (type) PyErr_SetObject(type, message);
  return NULL;
}

static const char *error_class(int code) {
  switch (code) {
  case NT_NOT_FOUND: return "NotFoundError";
  case NT_INVALID: return "InvalidParameterError";
  case NT_BUSY: return "LockError";
  case NT_NO_SPACE:
  case NT_IO: return "DiskError";
  case NT_CORRUPT: return "CorruptedError";
  case NT_VERSION: return "VersionMismatchError";
  case NT_NOT_WRITABLE: return "ReadonlyError";
  case NT_READERS_FULL: return "ReadersFullError";
  default: return "Error";
  }
}

void *raise_code(int code) { return raise_error(error_class(code), "%s", nt_last_error()); }

static void *raise_busy(Environment *env, const Attachment *attempt) {
  const char *file = PyBytes_AsString(env->file);
  if (views_lock_file(file))
    return raise_error("LockError",
                       "%s is still locked by a memoryview from a closed environment. Release or delete the results of "
                       "begin(buffers=True), including loop variables, or copy them with bytes().", file);
  if (attempt->shared && attempt->writes)
    return raise_error("LockError",
                       "cannot write to %s: another environment is its writer, or has it open with readonly=True and "
                       "lock=False. A writer keeps its role until it closes. Close that environment, or send the "
                       "writes to its process. `needletail db readers` shows the writer.", file);
  if (env->immutable)
    return raise_error("LockError",
                       "%s is open for writing, which readonly=True with lock=False excludes. Omit lock=False to read "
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
  if (code == NT_NOT_FOUND) return raise_error("NotFoundError", "cannot open %s: %s", file, strerror(ENOENT));
  /* The offset means nothing here. Other messages of the library contain advice. */
  if (code == NT_IO && strstr(nt_last_error(), " failed at byte 0:"))
    return raise_error("DiskError", "cannot open %s: %s", file, strerror(cause));
  return raise_code(code);
}

bool succeeded(int code) { return code == NT_OK || raise_code(code); }

bool edited(Transaction *txn, int code) {
  if (code != NT_NOT_WRITABLE || txn->write) return succeeded(code);
  return raise_error("ReadonlyError", "the transaction is read-only; begin it with write=True");
}
