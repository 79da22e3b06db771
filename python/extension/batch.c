/* The methods that take an iterable: Transaction.get_many, Cursor.getmulti and Cursor.putmulti. */
#include "engine.h"

/* Smaller batches from memory are too short to repay releasing the GIL. */
enum { MIN_KEYS_WITHOUT_GIL = 16 };
/* How many values ahead of the copy are loaded into the cache, and how much of each. */
enum { PREFETCH_VALUES = 8, PREFETCH_BYTES = 512, CACHE_LINE_BYTES = 64 };
/* The smallest chunk of a batch in a compressed tree, and the decoded size at which larger ones aim. */
enum { MIN_CHUNK_KEYS = 32, CHUNK_BYTES = 4 << 20 };

typedef struct {
  Py_ssize_t count;
  PyObject **owners, **results; /* results are raw */
  nt_bytes *keys, *values;
  unsigned char *integers; /* NULL, or the stored forms to which keys point */
} Batch;

static void batch_free(Batch *batch) {
  for (Py_ssize_t at = 0; at < batch->count; at++) {
    Py_DECREF(batch->owners[at]);
    Py_XDECREF(batch->results[at]);
  }
  PyMem_Free(batch->owners);
  PyMem_Free(batch->keys);
  PyMem_Free(batch->integers);
}
#define BATCH __attribute__((cleanup(batch_free))) Batch

/* The tuple is a snapshot: neither the conversion of a key nor another thread can change it. */
static bool batch_parse(Batch *batch, PyObject *iterable) {
  OWNED keys = PySequence_Tuple(iterable);
  if (!keys) return false;
  Py_ssize_t count = PyTuple_Size(keys);
  batch->owners = PyMem_Calloc((size_t)count, 2 * sizeof(PyObject *));
  batch->keys = PyMem_Calloc((size_t)count, 2 * sizeof(nt_bytes));
  if (!batch->owners || !batch->keys) return PyErr_NoMemory();
  batch->results = batch->owners + count;
  batch->values = batch->keys + count;
  for (Py_ssize_t at = 0; at < count; batch->count = ++at) {
    if (!(batch->owners[at] = parse_key(PyTuple_GetItem(keys, at), &batch->keys[at]))) return false;
  }
  return true;
}

static void prefetch(nt_bytes value) {
  for (size_t at = 0; at < value.size && at < PREFETCH_BYTES; at += CACHE_LINE_BYTES)
    __builtin_prefetch((const char *)value.data + at);
}

static bool batch_encode_keys(Batch *batch, Transaction *txn, Database *db) {
  if (!(batch->integers = PyMem_Calloc((size_t)batch->count, INTEGER_MAX))) return PyErr_NoMemory();
  for (Py_ssize_t at = 0; at < batch->count; at++) {
    if (!integers_encode_key(txn, db, &batch->keys[at], batch->integers + at * INTEGER_MAX, false)) return false;
  }
  return true;
}

static bool batch_hide_names(Batch *batch, Transaction *txn) {
  for (Py_ssize_t at = 0; at < batch->count; at++) {
    int code = names_filter(txn, batch->keys[at], batch->values[at].data ? batch->values[at] : NO_BYTES);
    if (code == NT_NOT_FOUND) batch->values[at] = (nt_bytes){0};
    else if (!succeeded(code)) return false;
  }
  return true;
}

static bool batch_search(Batch *batch, Transaction *txn, Database *db, nt_tree *tree) {
  bool waits_for_disk = transaction_may_wait(txn);
  PyThreadState *thread = transaction_suspend(txn, waits_for_disk || batch->count >= MIN_KEYS_WITHOUT_GIL);
  int code = nt_get_many(txn->handle, tree, (size_t)batch->count, batch->keys, batch->values);
  if (code == NT_OK && waits_for_disk && !txn->buffers) {
    for (Py_ssize_t at = 0; at < batch->count; at++) fault_in(batch->values[at]);
  }
  transaction_resume(txn, thread);
  return succeeded(code) && (!has_flag(db, HIDES_NAMES) || batch_hide_names(batch, txn));
}

static bool batch_make_results(Batch *batch, Transaction *txn, nt_tree *tree) {
  bool as_views = views_are_possible(txn, tree);
  for (Py_ssize_t at = 0; at < batch->count; at++) {
    if (at + PREFETCH_VALUES < batch->count) prefetch(batch->values[at + PREFETCH_VALUES]);
    batch->results[at] = batch->values[at].data ? raw_value(txn, batch->values[at], as_views) : Py_NewRef(Py_None);
    if (!batch->results[at]) return false;
  }
  return true;
}

HOT static bool batch_read_at_once(Batch *batch, Transaction *txn, Database *db, nt_tree *tree, bool with_values) {
  return batch_search(batch, txn, db, tree) && (!with_values || batch_make_results(batch, txn, tree));
}

/* The values so far predict the next ones, but only for a few times as many keys. */
static Py_ssize_t next_chunk_keys(const Batch *chunk) {
  size_t bytes = 0;
  for (Py_ssize_t at = 0; at < chunk->count; at++) bytes += chunk->values[at].size;
  Py_ssize_t fitting = (Py_ssize_t)(CHUNK_BYTES / (bytes / (size_t)chunk->count + 1));
  return Py_MAX(MIN_CHUNK_KEYS, Py_MIN(fitting, 8 * chunk->count));
}

/* The library keeps all values of one call decoded, in addition to the results. Afterwards, the batch's values only show
 * which keys exist. */
APART static bool batch_read_in_chunks(Batch *batch, Transaction *txn, Database *db, nt_tree *tree, bool with_values) {
  for (Py_ssize_t at = 0, count = MIN_CHUNK_KEYS; at < batch->count;) {
    Batch chunk = {.count = Py_MIN(count, batch->count - at), .results = batch->results + at, .keys = batch->keys + at,
                   .values = batch->values + at};
    if (!batch_read_at_once(&chunk, txn, db, tree, with_values)) return false;
    at += chunk.count;
    count = next_chunk_keys(&chunk);
  }
  return true;
}

static bool batch_read(Batch *batch, Transaction *txn, Database *db, nt_tree *tree, bool with_values) {
  if (has_flag(db, INTEGER_KEYS) && !batch_encode_keys(batch, txn, db)) return false;
  return batch->count > MIN_CHUNK_KEYS && tree_is_compressed(txn, tree)
             ? batch_read_in_chunks(batch, txn, db, tree, with_values)
             : batch_read_at_once(batch, txn, db, tree, with_values);
}

static bool batch_find_duplicates(Batch *batch, Transaction *txn, Database *db, nt_tree *tree) {
  for (Py_ssize_t at = 0; at < batch->count; at++) {
    if (!(batch->results[at] = record_find(txn, db, tree, batch->keys[at]))) return false;
  }
  return true;
}

static PyObject *batch_take_result(Batch *batch, Transaction *txn, Py_ssize_t at) {
  PyObject *raw = batch->results[at];
  batch->results[at] = NULL;
  return present(txn, raw);
}

PyObject *batch_get_many(Transaction *txn, FASTCALL_PARAMETERS) {
  PARSE(argument, "get_many", 1, {"keys", "db"});
  BATCH batch = {0};
  Database *db = txn->db;
  nt_tree *tree;
  if (!batch_parse(&batch, argument[0]) || !parse_database(argument[1], txn->env, &db) ||
      !database_enter(db, txn, &tree))
    return NULL;
  if (has_duplicates(db) ? !batch_find_duplicates(&batch, txn, db, tree) : !batch_read(&batch, txn, db, tree, true))
    return NULL;
  OWNED list = PyList_New(batch.count);
  for (Py_ssize_t at = 0; list && at < batch.count; at++) {
    PyObject *value = batch_take_result(&batch, txn, at);
    if (!value || PyList_SetItem(list, at, value) < 0) return NULL;
  }
  return Py_XNewRef(list);
}

static PyObject *list_found(Batch *batch, Transaction *txn, bool with_values) {
  OWNED list = PyList_New(0);
  for (Py_ssize_t at = 0; list && at < batch->count; at++) {
    if (!batch->values[at].data) continue;
    OWNED key = present(txn, Py_NewRef(batch->owners[at]));
    OWNED value = key && with_values ? batch_take_result(batch, txn, at) : NULL;
    OWNED item = !with_values ? Py_XNewRef(key) : value ? PyTuple_Pack(2, key, value) : NULL;
    if (!item || PyList_Append(list, item) < 0) return NULL;
  }
  return Py_XNewRef(list);
}

/* Making a result may run Python code, so each step enters the cursor again. */
static bool list_values(Cursor *cursor, nt_bytes key, bool all_values, Part parts, PyObject *list) {
  Entry entry;
  if (!cursor_enter(cursor) || !cursor_seek(cursor, key, true)) return false;
  if (cursor->positioned && !cursor_move(cursor, NT_CURRENT, parts, &entry)) return false;
  while (cursor->positioned) {
    OWNED item = cursor_result(cursor, parts, &entry);
    if (!item || PyList_Append(list, item) < 0) return false;
    if (!all_values) break;
    if (!cursor_enter(cursor) || !cursor_move(cursor, NEXT_DUP, parts, &entry)) return false;
  }
  return true;
}

static PyObject *list_duplicates(Cursor *cursor, PyObject *keys, bool all_values, bool with_values) {
  if (all_values && !with_values) return PyErr_Format(PyExc_TypeError, "dupdata=True needs values=True");
  BATCH batch = {0};
  OWNED list = batch_parse(&batch, keys) && cursor_enter(cursor) ? PyList_New(0) : NULL;
  for (Py_ssize_t at = 0; list && at < batch.count; at++) {
    if (!list_values(cursor, batch.keys[at], all_values, with_values ? PART_ITEM : PART_KEY, list)) return NULL;
  }
  return Py_XNewRef(list);
}

/* Checks the sizes that dupfixed_bytes and keyfixed promise. With keyfixed, joins all keys and values in one buffer. */
static PyObject *fix_sizes(PyObject *items, Py_ssize_t value_size, bool has_fixed_keys) {
  OWNED parts = PyList_New(0);
  Py_ssize_t first_size = 0;
  for (Py_ssize_t at = 0; parts && at < PyList_Size(items); at++) {
    PyObject *item = PyList_GetItem(items, at), *key = PyTuple_GetItem(item, 0), *value = PyTuple_GetItem(item, 1);
    if (at == 0) first_size = PyObject_Size(key);
    if (PyObject_Size(value) != value_size)
      return PyErr_Format(PyExc_ValueError, "dupfixed_bytes is %zd, but a value has %zd bytes", value_size,
                          PyObject_Size(value));
    if (!has_fixed_keys) continue;
    if (PyObject_Size(key) != first_size) return PyErr_Format(PyExc_ValueError, "keyfixed=True needs keys of one size");
    if (PyList_Append(parts, key) < 0 || PyList_Append(parts, value) < 0) return NULL;
  }
  if (!parts || !has_fixed_keys) return parts ? Py_NewRef(items) : NULL;
  OWNED separator = raw_copy(NO_BYTES);
  OWNED joined = separator ? PyObject_CallMethod(separator, "join", "O", parts) : NULL;
  return joined ? PyMemoryView_FromObject(joined) : NULL;
}

PyObject *batch_getmulti(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "getmulti", 1, {"keys", "dupdata", "dupfixed_bytes", "keyfixed", "values"});
  bool all_values = false, has_fixed_keys = false, with_values = true;
  Py_ssize_t value_size = argument[2] ? PyNumber_AsSsize_t(argument[2], PyExc_OverflowError) : 0;
  if ((value_size == -1 && PyErr_Occurred()) || !parse_flag(argument[1], &all_values) ||
      !parse_flag(argument[3], &has_fixed_keys) || !parse_flag(argument[4], &with_values))
    return NULL;
  if (value_size || has_fixed_keys) {
    if (!cursor->pairs) return raise_error("IncompatibleError", "dupfixed_bytes and keyfixed need dupsort=True");
    if (!all_values || !value_size)
      return PyErr_Format(PyExc_TypeError, "keyfixed needs dupfixed_bytes, which needs dupdata=True");
    OWNED items = list_duplicates(cursor, argument[0], true, with_values);
    return items ? fix_sizes(items, value_size, has_fixed_keys) : NULL;
  }
  if (cursor->pairs) return list_duplicates(cursor, argument[0], all_values, with_values);
  BATCH batch = {0};
  nt_tree *tree;
  if (!batch_parse(&batch, argument[0]) || !cursor_enter_tree(cursor, &tree) ||
      !batch_read(&batch, cursor->txn, cursor->db, tree, with_values) ||
      (batch.count > 0 && !cursor_seek(cursor, object_bytes(batch.owners[batch.count - 1]), true)))
    return NULL;
  return list_found(&batch, cursor->txn, with_values);
}

/* Returns the key's owner. The iterable may have ended the transaction, so each item enters it again. */
static PyObject *put_item(Cursor *cursor, PyObject *item, uint32_t flags, nt_bytes *key, Pair *pair, bool *was_written) {
  if (!PyTuple_Check(item) || PyTuple_Size(item) != 2)
    return PyErr_Format(PyExc_TypeError, "putmulti() expects (key, value) tuples");
  nt_tree *tree;
  VALUE_BUFFER value = {0};
  OWNED owner = parse_key(PyTuple_GetItem(item, 0), key);
  if (!owner || !parse_value(PyTuple_GetItem(item, 1), &value) || !cursor_enter_tree(cursor, &tree)) return NULL;
  int code = record_store(cursor->txn, cursor->db, tree, key, &value, flags, pair);
  *was_written = code == NT_OK;
  return code == RAISED ? NULL : Py_NewRef(owner);
}

COLD static void *restate_item_error(Cursor *cursor, Py_ssize_t index) {
  char call[64];
  PyOS_snprintf(call, sizeof call, "mdb_cursor_put() element #%zd", index);
  return restate_error(cursor->txn->env, call);
}

HOT PyObject *batch_putmulti(Cursor *cursor, FASTCALL_PARAMETERS) {
  PARSE(argument, "putmulti", 1, {"items", "dupdata", "overwrite", "append"});
  uint32_t flags;
  if (!parse_put_flags(argument + 1, &flags)) return NULL;
  OWNED items = PyObject_GetIter(argument[0]);
  if (!items) return NULL;
  Py_ssize_t consumed = 0, added = 0;
  nt_bytes key = {0};
  PAIR pair = {0};
  bool was_written = false;
  OWNED owner = NULL;
  for (;; consumed++) {
    OWNED item = PyIter_Next(items);
    if (!item) break;
    Py_XDECREF(owner);
    if (!(owner = put_item(cursor, item, flags, &key, &pair, &was_written))) return restate_item_error(cursor, consumed);
    added += was_written;
  }
  if (PyErr_Occurred() || !cursor_enter(cursor) || (owner && !cursor_follow_put(cursor, key, flags, was_written)))
    return NULL;
  return Py_BuildValue("nn", consumed, added);
}
