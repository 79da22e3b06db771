/* Results. A View exports a value in the mapped file, and keeps the snapshot pinned for as long as it exists. */
#include "engine.h"

#include <sys/stat.h>

enum { MIN_PAGE_BYTES = 4096 };

typedef struct {
  PyObject_HEAD
  Transaction *txn;
  nt_bytes value;
} View;

/* The ended transactions that still have views. */
static Link kept = {&kept, &kept};

void views_keep(Transaction *txn) { link_insert(&kept, &txn->link); }

bool views_lock_file(const char *file) {
  struct stat wanted, held;
  if (stat(file, &wanted) != 0) return false;
  for (Link *node = kept.next; node != &kept; node = node->next) {
    Transaction *txn = LINK_OWNER(Transaction, node);
    if (txn->generation == process_generation && txn->env->closed && txn->excludes_writers &&
        stat(PyBytes_AsString(txn->env->file), &held) == 0 && held.st_dev == wanted.st_dev &&
        held.st_ino == wanted.st_ino)
      return true;
  }
  return false;
}

PyObject *raw_copy(nt_bytes bytes) { return PyBytes_FromStringAndSize(bytes.data, (Py_ssize_t)bytes.size); }

/* The next edit may overwrite a write transaction's value, and the next read a decoded one. */
bool views_are_possible(Transaction *txn, nt_tree *tree) {
  return txn->buffers && !txn->write && !tree_is_compressed(txn, tree);
}

PyObject *raw_value(Transaction *txn, nt_bytes value, bool as_view) {
  if (!as_view) return raw_copy(value);
  View *view = (View *)PyType_GenericAlloc(txn->env->types->view, 0);
  if (!view) return NULL;
  view->txn = (Transaction *)Py_NewRef((PyObject *)txn);
  view->value = value;
  txn->views++;
  return (PyObject *)view;
}

PyObject *present(Transaction *txn, PyObject *raw) {
  if (!txn->buffers || !raw || raw == Py_None) return raw;
  OWNED exporter = raw;
  return PyMemoryView_FromObject(exporter);
}

void fault_in(nt_bytes value) {
  const volatile char *bytes = value.data;
  if (!bytes || value.size == 0) return;
  for (size_t at = 0; at < value.size; at += MIN_PAGE_BYTES) (void)bytes[at];
  (void)bytes[value.size - 1];
}

static int view_get_buffer(View *view, Py_buffer *buffer, int flags) {
  return PyBuffer_FillInfo(buffer, (PyObject *)view, (void *)view->value.data, (Py_ssize_t)view->value.size, 1, flags);
}

static void view_dealloc(View *view) {
  Transaction *txn = view->txn;
  if (--txn->views == 0 && txn->state != TRANSACTION_ACTIVE) {
    link_remove(&txn->link);
    if (txn->generation == process_generation) nt_abort(txn->handle);
  }
  Py_DECREF(txn);
  free_object(view);
}

static PyType_Slot slots[] = {
    {Py_tp_dealloc, view_dealloc},
    {Py_bf_getbuffer, view_get_buffer},
    {0},
};

PyType_Spec view_spec = {"needletail._engine._View", sizeof(View), 0,
                         Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION, slots};
