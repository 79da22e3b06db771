// Heads and comparisons of keys, in whole words or vectors and without calls.
#pragma once
#include "lookups.h"
#include "masks.h"
#include <string.h>

#define likely(condition) __builtin_expect(!!(condition), 1)
#define unlikely(condition) __builtin_expect(!!(condition), 0)

NT_INLINE long u16(const void *p) { uint16_t v; memcpy(&v, p, 2); return v; }
NT_INLINE uint32_t u32(const void *p) { uint32_t v; memcpy(&v, p, 4); return v; }
NT_INLINE uint64_t u64(const void *p) { uint64_t v; memcpy(&v, p, 8); return v; }
NT_INLINE long min(long a, long b) { return a < b ? a : b; }
NT_INLINE long max(long a, long b) { return a > b ? a : b; }

/// The functions below read the word that ends with a key. So a key of fewer than 8 bytes moves to the end of `word`.
NT_INLINE const void *padded(const uint8_t *key, long length, uint64_t *word) {
  if (likely(length >= 8)) return key;
  const uint64_t bytes = length >= 4 ? u32(key) | (uint64_t)u32(key + length - 4) << 8 * (length - 4)
                                     : key[0] | key[length / 2] << 8 * (length / 2) | key[length - 1] << 8 * (length - 1);
  *word = bytes << 8 * (8 - length);
  return (const void *)(word + 1) - length;
}

/// As `keyHead` in Swift, for `prefix` <= `length`.
NT_INLINE uint64_t key_head(const void *key, long prefix, long length) {
  const long at = min(prefix, length - 8), half = 4 * (prefix - at);
  // One shift by 64 would be undefined.
  return __builtin_bswap64(u64(key + at)) << half << half;
}

/// For at least 8 bytes.
NT_INLINE bool equal_words(const void *a, const void *b, long count) {
  if (count <= 16) return ((u64(a) ^ u64(b)) | (u64(a + count - 8) ^ u64(b + count - 8))) == 0;
  if (count <= 32) return memcmp(a, b, 16) == 0 && memcmp(a + count - 16, b + count - 16, 16) == 0;
  long at = 0;
  do {
    if (unlikely(memcmp(a + at, b + at, 32))) return false;
  } while ((at += 32) < count - 32);
  return memcmp(a + count - 32, b + count - 32, 32) == 0;
}

/// The prefix follows at least 8 readable bytes.
NT_INLINE bool has_prefix(const void *key, long length, const void *prefix, long count) {
  if (count >= 8) return count <= length && equal_words(key, prefix, count);
  const uint64_t first = u64(key + min(length - 8, 0)) >> 8 * max(8 - length, 0);
  return count == 0 || (count <= length && (first << (64 - 8 * count) ^ u64(prefix + count - 8)) >> (64 - 8 * count) == 0);
}

/// Whether a key is not less than a separator with the same head. Each has `rest` bytes after the prefix, and its tail
/// follows at least 8 readable bytes.
NT_INLINE bool is_at_least(const void *a, long a_rest, const void *b, long b_rest) {
  const long last = min(a_rest, b_rest) - 16;
  if (last <= -8) return a_rest >= b_rest;
  uint64_t x = 0, y = 0;
  long at = 0;
  while (at < last - 24 && memcmp(a + at, b + at, 32) == 0) at += 32;
  for (; at < last && x == y; at += 8) x = u64(a + at), y = u64(b + at);
  if (x == y) x = u64(a + last) >> 8 * max(-last, 0), y = u64(b + last) >> 8 * max(-last, 0);
  return x == y ? a_rest >= b_rest : __builtin_bswap64(x) > __builtin_bswap64(y);
}
