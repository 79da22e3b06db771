/* An iterator moves its cursor before each result but the first, so the loop body sees the cursor on that result. */
#include "engine.h"

typedef struct {
  PyObject_HEAD
  Cursor *cursor;
  int operation, step;
  Part parts;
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

PyObject *iterator_new(Cursor *cursor, int step, Part parts) {
  return cursor_enter(cursor) && move_to_start(cursor, step) ? iterator_from_position(cursor, step, parts) : NULL;
}

PyObject *iterator_from_position(Cursor *cursor, int step, Part parts) {
  if (!cursor_enter(cursor)) return NULL;
  Iterator *iterator = (Iterator *)PyType_GenericAlloc(cursor->txn->env->types->iterator, 0);
  if (!iterator) return NULL;
  iterator->cursor = (Cursor *)Py_NewRef((PyObject *)cursor);
  iterator->operation = NT_CURRENT;
  iterator->step = step;
  iterator->parts = parts;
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

PyType_Spec iterator_spec = {"needletail._engine._Iterator", sizeof(Iterator), 0,
                             Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION, slots};
