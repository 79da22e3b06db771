/* The keys of a database with integerkey, and the values of one with integerdup.
 *
 * A program passes native integers. They are stored with their bytes reversed, so that they sort as numbers: see
 * docs/internals/format-keys.md. That order needs one size for a database's keys, and one for a key's values. LMDB
 * does not check this, and its results are then undefined. */
#include "engine.h"

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "reversing a native integer must make it big-endian");

static void reverse(unsigned char *to, nt_bytes from) {
  for (size_t at = 0; at < from.size; at++) to[at] = ((const unsigned char *)from.data)[from.size - 1 - at];
}

static bool encode(nt_bytes *bytes, unsigned char *storage, const char *flag, const char *role) {
  if (bytes->size != 4 && bytes->size != 8)
    return raise_error("BadValsizeError", "with %s, a %s has 4 or 8 bytes, not %zu", flag, role, bytes->size);
  reverse(storage, *bytes);
  bytes->data = storage;
  return true;
}

static bool measure_keys(Transaction *txn, Database *db) {
  nt_tree *tree;
  nt_bytes first = NO_BYTES;
  if (!database_enter(db, txn, &tree)) return false;
  int code = finder_seek(txn, tree, &first);
  db->key_size = 0;
  if (code != NT_OK) return code == NT_NOT_FOUND || succeeded(code);
  db->key_size = has_duplicates(db) ? pair_decoded_key_size(first) : first.size;
  return true;
}

static bool check_key_size(Transaction *txn, Database *db, size_t size) {
  return measure_keys(txn, db) &&
         (db->key_size == 0 || db->key_size == size ||
          raise_error("BadValsizeError", "with integerkey, all keys have one size: %zu bytes in this database, not %zu",
                      db->key_size, size));
}

/* Another handle may have emptied and refilled the database since db measured it. A put must not rely on that size, so it
 * trusts only the previous put of its transaction. */
APART static bool encode_key(Transaction *txn, Database *db, nt_bytes *key, unsigned char *storage, bool is_put) {
  if (!encode(key, storage, "integerkey", "key")) return false;
  if (!is_put) return key->size == db->key_size || check_key_size(txn, db, key->size);
  if (txn->sized_tree == db->handle && txn->key_size == key->size) return true;
  if (!check_key_size(txn, db, key->size)) return false;
  txn->sized_tree = db->handle;
  txn->key_size = key->size;
  return true;
}

bool integers_encode_key(Transaction *txn, Database *db, nt_bytes *key, unsigned char *storage, bool is_put) {
  return !has_flag(db, INTEGER_KEYS) || encode_key(txn, db, key, storage, is_put);
}

bool integers_encode_only_value(const Database *db, nt_bytes *value, unsigned char *storage) {
  return !has_flag(db, INTEGER_VALUES) || encode(value, storage, "integerdup", "value");
}

APART static bool encode_value(Transaction *txn, Database *db, nt_bytes key, nt_bytes *value, unsigned char *storage) {
  nt_tree *tree;
  if (!integers_encode_only_value(db, value, storage) || !database_enter(db, txn, &tree)) return false;
  OWNED first = duplicates_get(txn, tree, key);
  if (!first) return false;
  return first == Py_None || (size_t)Py_SIZE(first) == value->size ||
         raise_error("BadValsizeError", "with integerdup, a key's values have one size: %zd bytes for this key, not %zu",
                     Py_SIZE(first), value->size);
}

bool integers_encode_value(Transaction *txn, Database *db, nt_bytes key, nt_bytes *value, unsigned char *storage) {
  return !has_flag(db, INTEGER_VALUES) || encode_value(txn, db, key, value, storage);
}

APART PyObject *integers_decode(PyObject *raw) {
  if (!raw || raw == Py_None) return raw;
  OWNED stored = raw;
  PyObject *native = PyBytes_FromStringAndSize(NULL, Py_SIZE(stored));
  if (native) reverse((unsigned char *)PyBytes_AsString(native), object_bytes(stored));
  return native;
}
