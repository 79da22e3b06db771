/* The methods of Transaction that take a range of keys. The stored form of every kind of key keeps its order, so a range
 * of keys is one range of the tree. */
#include "engine.h"

/* The bounds as bytes objects, which own those of a Range. NULL means none. */
typedef struct {
  PyObject *start, *stop;
  bool is_prefix;
} Bounds;

static void bounds_free(Bounds *bounds) {
  Py_XDECREF(bounds->start);
  Py_XDECREF(bounds->stop);
}
#define BOUNDS __attribute__((cleanup(bounds_free))) Bounds

static Range range_of(const Bounds *bounds) {
  return (Range){bounds->start ? object_bytes(bounds->start) : NO_BYTES,
                 bounds->stop ? object_bytes(bounds->stop) : (nt_bytes){0}};
}

/* Leaves *stop NULL if no key follows those with the prefix. */
static bool pass_prefix(nt_bytes prefix, PyObject **stop) {
  while (prefix.size > 0 && ((const unsigned char *)prefix.data)[prefix.size - 1] == 0xFF) prefix.size--;
  if (prefix.size == 0) return true;
  /* A copy of a single byte would be an object that the interpreter shares. */
  if (!(*stop = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)prefix.size))) return false;
  ((unsigned char *)memcpy(PyBytes_AsString(*stop), prefix.data, prefix.size))[prefix.size - 1]++;
  return true;
}

/* The arguments are prefix, start and stop. By position, a prefix could be mistaken for a start. */
static bool parse_bounds(const char *method, Py_ssize_t nargs, PyObject *const *argument, Bounds *bounds) {
  PyObject *prefix = argument[0], *start = prefix ?: argument[1], *stop = argument[2];
  nt_bytes key;
  if (nargs > 0) return PyErr_Format(PyExc_TypeError, "%s() takes only keyword arguments, such as prefix=b'a'", method);
  if (prefix && (argument[1] || stop))
    return PyErr_Format(PyExc_TypeError, "%s() takes either prefix, or start and stop", method);
  if (start && !(bounds->start = parse_search_key(start, &key))) return false;
  if (!prefix) return !stop || (bounds->stop = parse_search_key(stop, &key));
  bounds->is_prefix = key.size > 0;
  return pass_prefix(key, &bounds->stop);
}

/* An empty bound precedes all keys in either form. */
static bool encode_bound(Transaction *txn, Database *db, bool is_edit, PyObject **bound) {
  if (!*bound || Py_SIZE(*bound) == 0) return true;
  unsigned char integer[INTEGER_MAX];
  nt_bytes key = object_bytes(*bound);
  PAIR pair = {0};
  if (!integers_encode_key(txn, db, &key, integer, is_edit) || (has_duplicates(db) && !pair_join(&pair, key, NO_BYTES)))
    return false;
  OWNED given = *bound;
  return (*bound = raw_copy(has_duplicates(db) ? pair_key(&pair) : key));
}

/* db must have been entered. */
static bool encode_bounds(Transaction *txn, Database *db, bool is_edit, Bounds *bounds) {
  if (has_flag(db, INTEGER_KEYS) && bounds->is_prefix)
    return raise_error("IncompatibleError", "with integerkey, keys sort as numbers and have no prefix; pass start and stop");
  return !has_flag(db, INTEGER_KEYS | DUPLICATES) ||
         (encode_bound(txn, db, is_edit, &bounds->start) && encode_bound(txn, db, is_edit, &bounds->stop));
}

static bool is_empty(Range range) { return range.stop.data && compare(range.start, range.stop) >= 0; }

static bool count_entries(Transaction *txn, const Database *db, nt_tree *tree, Range range, uint64_t *count) {
  uint64_t before = *count = 0;
  if (is_empty(range)) return true;
  PyThreadState *thread = transaction_suspend(txn, transaction_may_wait(txn));
  int code = range.stop.data ? nt_rank(txn->handle, tree, range.stop, count) : nt_count(txn->handle, tree, count);
  if (code == NT_OK && range.start.size > 0) code = nt_rank(txn->handle, tree, range.start, &before);
  *count -= before;
  if (code == NT_OK && has_flag(db, HIDES_NAMES)) code = names_discount(txn, range, count);
  transaction_resume(txn, thread);
  return succeeded(code);
}

PyObject *range_count(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "count", 0, {"prefix", "start", "stop", "db"});
  BOUNDS bounds = {0};
  Database *db = txn->db;
  nt_tree *tree;
  uint64_t count;
  if (!parse_bounds("count", nargs, argument, &bounds) || !parse_database(argument[3], txn->env, &db) ||
      !database_enter(db, txn, &tree) || !encode_bounds(txn, db, false, &bounds))
    return NULL;
  return count_entries(txn, db, tree, range_of(&bounds), &count) ? PyLong_FromUnsignedLongLong(count) : NULL;
}

PyObject *range_delete(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "delete_range", 0, {"prefix", "start", "stop", "db"});
  BOUNDS bounds = {0};
  Database *db = txn->db;
  nt_tree *tree;
  if (!parse_bounds("delete_range", nargs, argument, &bounds)) return NULL;
  /* A variable that is None by mistake must not empty the database. */
  if (!bounds.start && !bounds.stop)
    return PyErr_Format(PyExc_TypeError, "delete_range() requires prefix, start or stop; prefix=b'' deletes all entries");
  if (!parse_database(argument[3], txn->env, &db) || !database_enter(db, txn, &tree) ||
      !edited(txn, txn->write ? NT_OK : NT_NOT_WRITABLE) || !encode_bounds(txn, db, true, &bounds))
    return NULL;
  Range range = range_of(&bounds);
  if (is_empty(range)) return PyLong_FromLong(0);
  uint64_t count;
  pages_before_edit(txn);
  PyThreadState *thread = transaction_suspend(txn, true);
  int code = has_flag(db, HIDES_NAMES)
                 ? names_delete_range(txn, range, &count)
                 : nt_delete_range(txn->handle, tree, range.start, range.stop.data ? &range.stop : NULL, &count);
  transaction_resume(txn, thread);
  return edited(txn, code) && gaps_open_range(txn, tree, range) ? PyLong_FromUnsignedLongLong(count) : NULL;
}

/* It has a cursor of its own, and so follows edits and forks as a cursor does. The keys decide where it ends, until a
 * read transaction has counted the range. A count would slow down a short scan, and an edit would change it. */
enum { SHORT_SCAN_ENTRIES = 256 };
typedef struct {
  PyObject_HEAD
  Cursor *cursor;
  Bounds bounds;
  Range range;
  size_t taken, limit, expected; /* the last is the argument of nt_cursor_expect */
  bool is_reverse, compares;
} RangeIterator;

COLD static bool count_ahead(RangeIterator *iterator) {
  Cursor *cursor = iterator->cursor;
  nt_tree *tree;
  uint64_t count;
  if (!cursor_enter_tree(cursor, &tree) || !count_entries(cursor->txn, cursor->db, tree, iterator->range, &count))
    return false;
  iterator->compares = cursor->txn->write;
  /* A comparison needs the first entry outside the range. */
  if (count < iterator->limit) iterator->expected = count + iterator->compares;
  if (count < iterator->limit && !iterator->compares) iterator->limit = count;
  return true;
}

PyObject *range_items(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "items", 0, {"prefix", "start", "stop", "db", "reverse", "limit"});
  OWNED object = PyType_GenericAlloc(txn->env->types->range_iterator, 0);
  RangeIterator *iterator = (RangeIterator *)object;
  Py_ssize_t limit = NO_LIMIT;
  if (!iterator || !parse_bounds("items", nargs, argument, &iterator->bounds) ||
      !parse_flag(argument[4], &iterator->is_reverse) || !parse_limit(argument[5], &limit) ||
      !(iterator->cursor = (Cursor *)cursor_open(txn, argument[3])) ||
      !encode_bounds(txn, iterator->cursor->db, false, &iterator->bounds))
    return NULL;
  Range range = iterator->range = range_of(&iterator->bounds);
  iterator->limit = is_empty(range) ? 0 : limit == NO_LIMIT ? SIZE_MAX : (size_t)limit;
  iterator->expected = limit == NO_LIMIT ? 0 : (size_t)limit;
  iterator->compares = iterator->is_reverse ? range.start.size > 0 : range.stop.data != NULL;
  /* From the disk, even a short scan gains by not reading ahead beyond its end. */
  if (iterator->compares && iterator->limit > 1 && transaction_may_wait(txn) && !count_ahead(iterator)) return NULL;
  return Py_NewRef(object);
}

/* The first result makes this move, so that it reflects the edits since items(). */
APART static bool move_to_first(RangeIterator *iterator, Entry *entry) {
  Cursor *cursor = iterator->cursor;
  int operation = iterator->is_reverse ? NT_LAST : NT_SEEK;
  entry->key = iterator->is_reverse ? iterator->range.stop : iterator->range.start;
  if (iterator->is_reverse && entry->key.data) {
    if (!cursor_move(cursor, NT_SEEK, PART_KEY, entry)) return false;
    if (cursor->positioned) operation = NT_PREV;
  }
  if (iterator->expected && !succeeded(nt_cursor_expect(cursor->handle, iterator->expected))) return false;
  return cursor_move(cursor, operation, PART_ITEM, entry);
}

/* No program sees this cursor, so it need not stay on its entry at either end, which costs cursor_move a call per step. */
static bool step(Cursor *cursor, int operation, Entry *entry) {
  if (cursor->flags & (DUPLICATES | HIDES_NAMES) || cursor->deleted_key || cursor->txn->env->exceeds_memory)
    return cursor_move(cursor, operation, PART_ITEM, entry);
  int code = nt_cursor_get(cursor->handle, operation, &entry->key, &entry->value);
  cursor->positioned = cursor->on_entry = code == NT_OK;
  cursor->last_key = entry->key;
  return code == NT_OK || code == NT_NOT_FOUND || succeeded(code);
}

static bool has_passed_end(const RangeIterator *iterator, nt_bytes key) {
  return iterator->is_reverse ? compare(key, iterator->range.start) < 0 : compare(key, iterator->range.stop) >= 0;
}

HOT static PyObject *range_iterator_next(RangeIterator *iterator) {
  Cursor *cursor = iterator->cursor;
  Entry entry;
  if (iterator->taken >= iterator->limit || !cursor_enter(cursor)) return NULL;
  if (iterator->compares && iterator->taken == SHORT_SCAN_ENTRIES && !cursor->txn->write && !count_ahead(iterator))
    return NULL;
  /* The count may have lowered the limit, or another thread may have taken results while this one waited to enter. */
  if (iterator->taken >= iterator->limit) return NULL;
  if (!(iterator->taken ? step(cursor, iterator->is_reverse ? NT_PREV : NT_NEXT, &entry) : move_to_first(iterator, &entry)))
    return NULL;
  if (!cursor->positioned || (iterator->compares && has_passed_end(iterator, cursor->last_key))) {
    iterator->limit = 0;
    return NULL;
  }
  iterator->taken++;
  return cursor_result(cursor, PART_ITEM, &entry);
}

static void range_iterator_dealloc(RangeIterator *iterator) {
  Py_XDECREF((PyObject *)iterator->cursor);
  bounds_free(&iterator->bounds);
  free_object(iterator);
}

static PyType_Slot slots[] = {
    {Py_tp_dealloc, range_iterator_dealloc},
    {Py_tp_iter, PyObject_SelfIter},
    {Py_tp_iternext, range_iterator_next},
    {0},
};

PyType_Spec range_iterator_spec = {"needletail._engine._RangeIterator", sizeof(RangeIterator), 0,
                                   Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION, slots};
