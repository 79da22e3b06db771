/* An iterator moves its cursor before each result but the first, so the loop body sees the cursor on that result. */
#include "engine.h"

typedef struct {
  PyObject_HEAD
  Cursor *cursor;
  int operation, step;
  Part parts;
  Py_ssize_t limit, taken; /* only a limited iterator counts */
} Iterator;

/* As in py-lmdb, a put does not give an iterator its start: after putmulti(), a new cursor yields all entries. */
static bool move_to_start(Cursor *cursor, int step) {
  Entry entry;
  bool is_forward = step == NT_NEXT || step == NEXT_NODUP;
  if (cursor->positioned && !cursor->by_put) {
    if (is_forward || !cursor->txn->write) return true;
    /* The entry may have been deleted. If it was the last one, or the last of its key, the earlier ones are to come. */
    if (!cursor_move(cursor, NT_CURRENT, PART_KEY, &entry)) return false;
    if (!cursor->positioned && cursor->pairs && cursor->on_entry) return cursor_move(cursor, NT_PREV, PART_KEY, &entry);
    Py_CLEAR(cursor->deleted_key);
    if (cursor->positioned) return true;
  }
  return cursor_move(cursor, is_forward ? NT_FIRST : NT_LAST, PART_KEY, &entry);
}

PyObject *iterator_new(Cursor *cursor, int step, Part parts, Py_ssize_t limit) {
  return cursor_enter(cursor) && move_to_start(cursor, step) ? iterator_from_position(cursor, step, parts, limit) : NULL;
}

PyObject *iterator_from_position(Cursor *cursor, int step, Part parts, Py_ssize_t limit) {
  if (!cursor_enter(cursor)) return NULL;
  const Types *types = cursor->txn->env->types;
  Iterator *iterator = (Iterator *)PyType_GenericAlloc(limit == NO_LIMIT ? types->iterator : types->limited_iterator, 0);
  if (!iterator) return NULL;
  iterator->cursor = (Cursor *)Py_NewRef((PyObject *)cursor);
  iterator->operation = NT_CURRENT;
  iterator->step = step;
  iterator->parts = parts;
  iterator->limit = limit;
  return (PyObject *)iterator;
}

HOT static PyObject *iterator_next(Iterator *iterator) {
  Cursor *cursor = iterator->cursor;
  Entry entry;
  if (!cursor_enter(cursor) || !cursor->positioned) return NULL;
  if (!cursor_move(cursor, iterator->operation, iterator->parts, &entry) || !cursor->positioned) return NULL;
  iterator->operation = iterator->step;
  return cursor_result(cursor, iterator->parts, &entry);
}

static PyObject *limited_iterator_next(Iterator *iterator) {
  if (iterator->taken == iterator->limit) return NULL;
  /* The second result needs the first step. The limit of a step within or past a key does not tell how far it reads. */
  if (iterator->taken++ == 1 && (iterator->step == NT_NEXT || iterator->step == NT_PREV)) {
    Cursor *cursor = iterator->cursor;
    if (!cursor_enter(cursor) || !succeeded(nt_cursor_expect(cursor->handle, (size_t)iterator->limit - 1))) return NULL;
  }
  return iterator_next(iterator);
}

static void iterator_dealloc(Iterator *iterator) {
  Py_DECREF(iterator->cursor);
  free_object(iterator);
}

static PyType_Slot slots[] = {
    {Py_tp_dealloc, iterator_dealloc},
    {Py_tp_iter, PyObject_SelfIter},
    {Py_tp_iternext, iterator_next},
    {0},
};

static PyType_Slot limited_slots[] = {
    {Py_tp_dealloc, iterator_dealloc},
    {Py_tp_iter, PyObject_SelfIter},
    {Py_tp_iternext, limited_iterator_next},
    {0},
};

#define FLAGS (Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION)
PyType_Spec iterator_spec = {"needletail._engine._Iterator", sizeof(Iterator), 0, FLAGS, slots};
PyType_Spec limited_iterator_spec = {"needletail._engine._LimitedIterator", sizeof(Iterator), 0, FLAGS, limited_slots};
