// Heads, comparisons and hashes of keys, in whole words and without calls.
#pragma once
#include "lookups.h"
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

/// The tails of two keys with `rest` bytes after the prefix. Each follows at least 8 readable bytes.
NT_INLINE bool equal_tails(const void *a, const void *b, long rest) {
  if (rest >= 16) return equal_words(a, b, rest - 8);
  return rest <= 8 || (u64(a + rest - 16) ^ u64(b + rest - 16)) >> 8 * (16 - rest) == 0;
}

/// As `compareTails` in Swift. Each tail follows at least 8 readable bytes.
NT_INLINE long compare_tails(const void *a, long a_rest, const void *b, long b_rest) {
  const long last = min(a_rest, b_rest) - 16;
  if (last <= -8) return a_rest - b_rest;
  uint64_t x = 0, y = 0;
  long at = 0;
  while (unlikely(at < last - 56) && memcmp(a + at, b + at, 64) == 0) at += 64;
  for (; at < last && x == y; at += 8) x = u64(a + at), y = u64(b + at);
  if (x == y) x = u64(a + last) >> 8 * max(-last, 0), y = u64(b + last) >> 8 * max(-last, 0);
  return x == y ? a_rest - b_rest : __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
}

NT_INLINE uint64_t mix(uint64_t a, uint64_t b) {
  const __uint128_t product = (__uint128_t)(a ^ 0x9e3779b97f4a7c15) * (b ^ 0xe7037ed1a0b428db);
  return (uint64_t)(product >> 64) ^ (uint64_t)product;
}

/// Hashes `count` bytes, which is a multiple of 32.
typedef uint64_t (*block_hash)(const void *bytes, long count);

NT_INLINE uint64_t hash_blocks_scalar(const void *bytes, long count) {
  uint64_t hash = 0;
  for (long at = 0; at < count; at += 16) hash = mix(u64(bytes + at), u64(bytes + at + 8) ^ hash);
  return hash;
}

#if defined(__x86_64__)
NT_VECTOR NT_INLINE uint64_t hash_blocks_vector(const void *bytes, long count) {
  uint64_t lanes[4] = {0};
#pragma nounroll
  for (const void *end = bytes + count; bytes < end; bytes += 32)
    for (long i = 0; i < 4; i++) lanes[i] = _mm_crc32_u64(lanes[i], u64(bytes + 8 * i));
  return mix(lanes[0] << 32 | lanes[1], lanes[2] << 32 | lanes[3]);
}
#else
#define hash_blocks_vector hash_blocks_scalar
#endif

/// One multiplication for every 16 bytes of a short key. Keys that are made to collide only lose their hints.
NT_INLINE uint64_t hash_key(const void *key, long length, uint64_t seed, block_hash hash_blocks) {
  uint64_t hash = seed << 32 | (uint64_t)length;
  if (length <= 16) return mix(mix(u64(key + min(0, length - 8)), u64(key + length - 8)), hash);
  long at = 0;
  if (length >= 96) hash ^= hash_blocks(key, at = length & -32);
#pragma nounroll
  for (; at < length - 16; at += 16) hash = mix(u64(key + at), u64(key + at + 8) ^ hash);
  return mix(mix(u64(key + length - 16), u64(key + length - 8)), hash);
}
