/* The stored form of a duplicate: its key with each 00 written as 00 FF, then 00 00, then its value.
 *
 * That is the encoding of a pair in NeedletailTables, which docs/internals/format-keys.md specifies. */
#include "engine.h"

static unsigned char *storage(Pair *pair) { return pair->heap ? pair->heap : pair->small; }

void pair_free(Pair *pair) {
  if (pair->heap) PyMem_Free(pair->heap);
}

/* Discards the contents. */
static unsigned char *reserve(Pair *pair, size_t size) {
  pair->size = pair->key_size = 0;
  if (size <= (pair->heap ? pair->capacity : sizeof pair->small)) return storage(pair);
  pair_free(pair);
  pair->capacity = size;
  if (!(pair->heap = PyMem_Malloc(size))) PyErr_NoMemory();
  return pair->heap;
}

bool pair_join(Pair *pair, nt_bytes key, nt_bytes value) {
  const unsigned char *rest = key.data, *end = rest + key.size;
  bool has_zeros = memchr(rest, 0, key.size);
  unsigned char *start = reserve(pair, (has_zeros ? 2 : 1) * key.size + 2 + value.size), *next = start;
  if (!start) return false;
  if (!has_zeros) {
    next = mempcpy(next, rest, key.size);
  } else {
    /* Zeros come in runs, as in big-endian integers, so a search for each would be slower. */
    for (; rest < end; rest++) {
      next[0] = *rest;
      next[1] = 0xFF;
      next += 1 + (*rest == 0);
    }
  }
  next[0] = next[1] = 0;
  pair->key_size = (size_t)(next + 2 - start);
  pair->size = pair->key_size + value.size;
  memcpy(next + 2, value.data, value.size);
  return true;
}

/* 0 if pair_join never makes these bytes. */
static size_t stored_key_size(nt_bytes stored) {
  const unsigned char *start = stored.data, *end = start + stored.size;
  for (const unsigned char *at = memchr(start, 0, stored.size); at && at + 1 < end; at++) {
    if (*at != 0) continue;
    if (*++at == 0) return (size_t)(at + 1 - start);
    if (*at != 0xFF) break;
  }
  return 0;
}

size_t pair_decoded_key_size(nt_bytes stored) {
  const unsigned char *start = stored.data;
  size_t size = 0, end = stored_key_size(stored);
  for (size_t at = 0; at + 2 < end; at += 1 + (start[at] == 0)) size++;
  return size;
}

bool pair_take_key(Pair *pair, nt_bytes stored) {
  size_t size = stored_key_size(stored);
  if (size == 0) return raise_error("CorruptedError", "the database has an entry that is not a duplicate");
  if (!reserve(pair, size)) return false;
  memcpy(storage(pair), stored.data, size);
  pair->size = pair->key_size = size;
  return true;
}

bool pair_pass_key(Pair *pair, nt_bytes stored) {
  if (!pair_take_key(pair, stored)) return false;
  storage(pair)[pair->size - 1] = 1;
  return true;
}

PyObject *pair_decode_key(const Pair *pair) {
  const unsigned char *from = pair_bytes(pair).data;
  size_t size = pair->key_size - 2, zeros = 0;
  if (!memchr(from, 0, size)) return raw_copy((nt_bytes){from, size});
  for (size_t at = 0; at < size; at++) zeros += from[at] == 0;
  PyObject *key = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(size - zeros));
  char *to = key ? PyBytes_AsString(key) : NULL;
  for (size_t at = 0; to && at < size; at += 1 + (from[at] == 0)) *to++ = (char)from[at];
  return key;
}
