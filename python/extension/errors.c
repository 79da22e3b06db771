/* Raises the exceptions of needletail._errors. */
#include "engine.h"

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

bool succeeded(int code) { return code == NT_OK || raise_code(code); }

bool edited(Transaction *txn, int code) {
  if (code != NT_NOT_WRITABLE || txn->write) return succeeded(code);
  return raise_error("ReadonlyError", "the transaction is read-only; begin it with write=True");
}
