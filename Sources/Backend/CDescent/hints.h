// A hint, and a bucket of them. Sources/Backend/Tree/Reading/RecordHints.swift owns the table. A hint is one atomic word:
//
//   bits 0 to 7     a tag from the key's hash, which is 0 only in an empty word
//   bits 8 to 13    the part of the leaf, of 64, in which the record begins
//   then            for each branch in which separators have the key's head: the child's distance from the first of them
//   then            the entry's index in the leaf, without the low bits that do not fit
//
// Most splits leave those distances unchanged, and copying a page keeps its offsets. The pages determine the widths of
// the fields, so a branch without a tie takes no bits.
#pragma once
#include "keys.h"

enum { TAG_BITS = 8, PART_BITS = 6, HINT_BITS = 32, BUCKET_WORDS = NT_BUCKET_BYTES / 4 };

NT_INLINE long bit_width(long value) { return 64 - __builtin_clzl((unsigned long)value | 1); }

/// The width of a child's distance, if `tied` is the first of the branch's last `count` heads. Two probes bound the
/// length of the tie more cheaply than a search. A probe beyond the heads can only widen the field.
NT_INLINE long distance_bits(const uint64_t *tied, long count) {
  const long many = __builtin_unpredictable(tied[7] == tied[0]) ? bit_width(count) : 3;
  return __builtin_unpredictable(tied[1] == tied[0]) ? many : 1;
}

/// The low bits of an index below n that do not fit after `used` bits.
NT_INLINE long lost_bits(long n, long used) {
  const long excess = n >> (HINT_BITS - used);
  return unlikely(excess) ? bit_width(excess) : 0;
}

NT_INLINE long part_of(const struct nt_pages *pages, long record) { return record << PART_BITS >> pages->shift; }
NT_INLINE long hinted_part(uint32_t hint) { return hint >> TAG_BITS & ((1 << PART_BITS) - 1); }

/// The bucket's first word with that tag, or NULL.
typedef uint32_t *(*tag_search)(uint32_t *bucket, uint8_t tag);

NT_INLINE uint32_t *find_tag_scalar(uint32_t *bucket, uint8_t tag) {
  uint32_t *found = NULL;
  for (int i = BUCKET_WORDS; i-- > 0;)
    found = (uint8_t)__atomic_load_n(bucket + i, __ATOMIC_RELAXED) == tag ? bucket + i : found;
  return found;
}

#if defined(__x86_64__)
/// The vector load is not atomic, but it only selects the word.
NT_VECTOR NT_INLINE uint32_t *find_tag_vector(uint32_t *bucket, uint8_t tag) {
  const __m256i equal = _mm256_cmpeq_epi8(_mm256_loadu_si256((const __m256i *)bucket), _mm256_set1_epi8((char)tag));
  const uint32_t matches = (uint32_t)_mm256_movemask_epi8(equal) & 0x11111111;
  return likely(matches) ? (uint32_t *)((char *)bucket + __builtin_ctz(matches)) : NULL;
}
#else
#define find_tag_vector find_tag_scalar
#endif

/// A number below 64 from the CPU's counter, because a generator would need state for each thread.
NT_INLINE uint64_t one_of_64(void) {
  uint64_t ticks = 0;
#if defined(__x86_64__)
  ticks = __builtin_ia32_rdtsc();
#elif defined(__aarch64__)
  __asm__ volatile("mrs %0, cntvct_el0" : "=r"(ticks));
#endif
  return ticks * 0x9e3779b97f4a7c15 >> 58;
}

/// Empties the 16 buckets around a full one if they have far more hints than the tree's keys explain. Most are then those
/// of deleted keys, which would keep new keys out. A margin of 32 hints is four standard deviations.
__attribute__((noinline, cold)) static void renew_if_stale(const struct nt_pages *pages, const uint32_t *bucket) {
  enum { GROUP = 16, WORDS = GROUP * BUCKET_WORDS };
  const long count = pages->bucket_count, index = (bucket - (uint32_t *)pages->buckets) / BUCKET_WORDS;
  if (count < GROUP || pages->key_count >= (uint64_t)count * (BUCKET_WORDS - 1)) return;
  uint32_t *words = pages->buckets + min(index & -GROUP, count - GROUP) * NT_BUCKET_BYTES;
  long used = 0;
  for (int i = 0; i < WORDS; i++) used += __atomic_load_n(words + i, __ATOMIC_RELAXED) != 0;
  if (used < min(pages->key_count * GROUP / count + 32, WORDS - 4)) return;
  for (int i = 0; i < WORDS; i++) __atomic_store_n(words + i, 0, __ATOMIC_RELAXED);
}

/// Replaces the hint with the same tag, or takes an empty word. A full bucket gives up a word only one time in eight:
/// its keys would otherwise evict each other for ever, and each write takes the cache line from all other readers.
/// Returns whether the bucket had the hint already.
NT_INLINE bool store_hint(const struct nt_pages *pages, uint32_t *bucket, uint32_t hint, tag_search find_tag) {
  uint32_t *word = find_tag(bucket, (uint8_t)hint) ?: find_tag(bucket, 0);
  if (!word) {
    const uint64_t victim = one_of_64();
    if (victim >= BUCKET_WORDS) return false;
    renew_if_stale(pages, bucket);
    word = bucket + victim;
  }
  if (__atomic_load_n(word, __ATOMIC_RELAXED) == hint) return true;
  __atomic_store_n(word, hint, __ATOMIC_RELAXED);
  return false;
}
