/* Converts arguments. The stable ABI has no parser for METH_FASTCALL. */
#include "engine.h"

static bool parse_keywords(const Signature *signature, PyObject *const *values, PyObject *kwnames, PyObject **out) {
  for (Py_ssize_t given = 0, count = PyTuple_Size(kwnames); given < count; given++) {
    PyObject *name = PyTuple_GetItem(kwnames, given);
    int at = 0;
    while (signature->names[at] && PyUnicode_CompareWithASCIIString(name, signature->names[at]) != 0) at++;
    if (!signature->names[at])
      return PyErr_Format(PyExc_TypeError, "%s() got an unexpected keyword argument '%U'", signature->function, name);
    if (out[at])
      return PyErr_Format(PyExc_TypeError, "%s() got multiple values for argument '%U'", signature->function, name);
    out[at] = values[given];
  }
  return true;
}

bool parse_any_arguments(const Signature *signature, FASTCALL_PARAMETERS, PyObject **out) {
  if (nargs > MAX_PARAMETERS || (nargs > 0 && !signature->names[nargs - 1]))
    return PyErr_Format(PyExc_TypeError, "%s() got too many arguments (%zd)", signature->function, nargs);
  for (int at = 0; at < MAX_PARAMETERS; at++) out[at] = at < nargs ? args[at] : NULL;
  if (kwnames && !parse_keywords(signature, args + nargs, kwnames, out)) return false;
  for (int at = 0; at < signature->required; at++) {
    if (!out[at])
      return PyErr_Format(PyExc_TypeError, "%s() requires '%s'", signature->function, signature->names[at]);
  }
  for (int at = signature->required; at < MAX_PARAMETERS; at++) {
    if (out[at] == Py_None) out[at] = NULL;
  }
  return true;
}

bool parse_flag(PyObject *object, bool *flag) {
  if (!object) return true;
  int truth = PyObject_IsTrue(object);
  *flag = truth > 0;
  return truth >= 0;
}

bool parse_limit(PyObject *object, Py_ssize_t *limit) {
  if (!object) return true;
  /* This clamps a number that does not fit. */
  *limit = PyNumber_AsSsize_t(object, NULL);
  if (*limit < 0 && !PyErr_Occurred()) PyErr_SetString(PyExc_ValueError, "limit must not be negative; None means no limit");
  return *limit >= 0;
}

bool parse_put_flags(PyObject *const arguments[3], uint32_t *flags) {
  bool dupdata = true, overwrites = true, appends = false;
  if (!parse_flag(arguments[0], &dupdata) || !parse_flag(arguments[1], &overwrites) || !parse_flag(arguments[2], &appends))
    return false;
  *flags = (dupdata ? 0 : NO_DUPDATA) | (overwrites ? 0 : NT_NO_OVERWRITE) | (appends ? NT_APPEND : 0);
  return true;
}

static bool is_bytes_like(PyObject *object, const char *role) {
  if (PyObject_CheckBuffer(object)) return true;
  const char *advice = PyUnicode_Check(object) ? "; use str.encode()" : "";
  return PyErr_Format(PyExc_TypeError, "a %s must be bytes-like, not %R%s", role, Py_TYPE(object), advice);
}

static bool is_key_size(Py_ssize_t size) {
  return size <= NT_KEY_MAX ||
         raise_error("BadValsizeError", "the key has %zd bytes; the maximum is %d", size, NT_KEY_MAX);
}

/* A mutable key is copied, because another thread could change it during a search. */
static PyObject *copy_key(PyObject *object) {
  VALUE_BUFFER buffer = {0};
  if (!is_bytes_like(object, "key") || PyObject_GetBuffer(object, &buffer, PyBUF_FULL_RO) < 0) return NULL;
  OWNED copy = is_key_size(buffer.len) ? PyBytes_FromStringAndSize(NULL, buffer.len) : NULL;
  return copy && PyBuffer_ToContiguous(PyBytes_AsString(copy), &buffer, buffer.len, 'C') == 0 ? Py_NewRef(copy) : NULL;
}

PyObject *parse_search_key(PyObject *object, nt_bytes *key) {
  if (PyBytes_CheckExact(object) && !is_key_size(Py_SIZE(object))) return NULL;
  PyObject *owner = PyBytes_CheckExact(object) ? Py_NewRef(object) : copy_key(object);
  if (owner) *key = object_bytes(owner);
  return owner;
}

PyObject *parse_key(PyObject *object, nt_bytes *key) {
  PyObject *owner = parse_search_key(object, key);
  if (!owner || key->size > 0) return owner;
  Py_DECREF(owner);
  return raise_error("BadValsizeError", "a key must not be empty");
}

bool parse_value(PyObject *object, Py_buffer *value) {
  if (object == Py_None) return PyBuffer_FillInfo(value, NULL, "", 0, 1, PyBUF_SIMPLE) == 0;
  if (!is_bytes_like(object, "value") || PyObject_GetBuffer(object, value, PyBUF_SIMPLE) < 0) return false;
  return value->len <= NT_VALUE_MAX ||
         raise_error("BadValsizeError", "the value has %zd bytes; the maximum is %d", value->len, NT_VALUE_MAX);
}
