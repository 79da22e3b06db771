// The steps of the fast path of gets, for one lookup or many. Each step prefetches for the next, so that the cache
// misses of many lookups overlap. They are in C because Swift cannot inline the searches of heads.h, which use CPU
// features beyond the compilation target.
//
// Every read stays inside the mapping, whatever the pages contain. Any uncommon case ends the lookup, and the caller
// repeats it on the checked path (Sources/Backend/Tree/Lookup.swift).
#pragma once
#include "heads.h"
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/// The mapping and its verified pages; see `PageSource`.
struct nt_pages {
  const void *_Nonnull base;
  /// NULL if reads do not verify pages.
  const void *_Nullable verified;
  uint64_t shift;
  uint32_t limit, size;
};

enum nt_lookup_state {
  NT_ON_ITS_WAY = 0,
  /// There is no such key.
  NT_MISSING = 1,
  /// The lookup must be repeated on the checked path.
  NT_UNUSUAL = 2,
  /// A separator in the block has the key's head, so the tails determine the child.
  NT_TIED = 3,
};

struct nt_lookup {
  const void *_Nonnull key;
  const void *_Nonnull page;
  /// The key's first 8 bytes after the page's prefix.
  uint64_t head;
  uint32_t length;
  uint32_t id;
  enum nt_lookup_state state;
  /// In a branch the block of heads that the child is in, in a leaf the record's offset.
  uint32_t place;
};

#define NT_INLINE static inline __attribute__((always_inline))

/// A search of heads.h; constant wherever this is inlined.
typedef size_t (*nt_count_below)(const uint64_t *_Nonnull heads, size_t count, uint64_t target);

NT_INLINE uint16_t nt_u16(const char *_Nonnull p) { uint16_t v; memcpy(&v, p, 2); return v; }
NT_INLINE uint32_t nt_u32(const char *_Nonnull p) { uint32_t v; memcpy(&v, p, 4); return v; }
NT_INLINE uint64_t nt_u64(const char *_Nonnull p) { uint64_t v; memcpy(&v, p, 8); return v; }

/// As `keyHead` in Swift.
NT_INLINE uint64_t nt_key_head(const char *_Nonnull key, uint32_t prefix, uint32_t length) {
  if (prefix + 8 <= length) return __builtin_bswap64(nt_u64(key + prefix));
  if (prefix >= length) return 0;
  if (length >= 8) return __builtin_bswap64(nt_u64(key + length - 8)) << (8 * (8 - (length - prefix)));
  uint64_t head = 0;
  for (uint32_t i = prefix; i < length; i++) head |= (uint64_t)(uint8_t)key[i] << (56 - 8 * (i - prefix));
  return head;
}

/// Checks that the page has the expected number and kind, has been verified, and contains its arrays. Sets the lookup's
/// head.
NT_INLINE int nt_enter(
    const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookup, uint16_t kind, uint32_t bytes) {
  const char *page = (const char *)lookup->page;
  const uint32_t id = lookup->id, prefix = nt_u16(page + 22);
  const uint64_t *verified = (const uint64_t *)pages->verified;
  const int known = !verified || (__atomic_load_n(verified + (id >> 6), __ATOMIC_RELAXED) >> (id & 63) & 1);
  if (__builtin_expect(
          !known || nt_u32(page + 4) != id || nt_u16(page + 16) != kind || bytes > pages->size || prefix > lookup->length,
          0)) {
    lookup->state = NT_UNUSUAL;
    return 0;
  }
  lookup->head = nt_key_head((const char *)lookup->key, prefix, lookup->length);
  return 1;
}

/// Where a branch of n separators has its heads: `BranchPage.headsOffset`.
NT_INLINE const char *_Nonnull nt_branch_heads(const char *_Nonnull page, uint32_t n) {
  return page + ((32 + (n >> 4) * 8 + 63) & ~63u);
}

/// Finds the branch's block of heads from its samples.
NT_INLINE void nt_step_to_block(
    const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookup, int level, nt_count_below _Nonnull below) {
  const char *page = (const char *)lookup->page;
  const uint32_t n = nt_u16(page + 20);
  if (!nt_enter(pages, lookup, (uint16_t)(2 | level << 8), n * 13 + 128)) return;
  const uint64_t *samples = (const uint64_t *)(page + 32);
  uint32_t left = n >> 4, block = 0, some = 16;
  while (left > 16 && some == 16) {
    some = (uint32_t)below(samples + block, 16, lookup->head);
    block += some;
    left -= 16;
  }
  if (left && some == 16) block += (uint32_t)below(samples + block, left < 16 ? left : 16, lookup->head);
  lookup->place = block;
  const char *heads = nt_branch_heads(page, n), *children = heads + n * 8 + block * 64;
  __builtin_prefetch(heads + block * 128, 0, 3);
  __builtin_prefetch(heads + block * 128 + 64, 0, 3);
  __builtin_prefetch(children, 0, 3);
  __builtin_prefetch(children + 63, 0, 3);
}

/// Prefetches the first cache lines of a child of a branch of `level`.
NT_INLINE const char *_Nonnull nt_fetch_page(const struct nt_pages *_Nonnull pages, uint32_t id, int level) {
  const char *page = (const char *)pages->base + ((uint64_t)id << pages->shift);
  __builtin_prefetch(page, 0, 3);
  __builtin_prefetch(page + 64, 0, 3);
  if (level <= 2) __builtin_prefetch(page + 128, 0, 3);
  return page;
}

/// Finds the child within the block.
NT_INLINE void nt_step_to_child(
    const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookup, int level, nt_count_below _Nonnull below) {
  const uint32_t n = nt_u16((const char *)lookup->page + 20), first = lookup->place * 16, left = n - first;
  const char *heads = nt_branch_heads((const char *)lookup->page, n);
  const uint32_t i =
      first + (uint32_t)below((const uint64_t *)(heads + first * 8), left < 16 ? left : 16, lookup->head);
  if (i < n && nt_u64(heads + i * 8) == lookup->head) {
    lookup->state = NT_TIED;
    // The separator is often the key itself, so prefetch the child after it while the tails are compared.
    const uint32_t likely = nt_u32(heads + n * 8 + i * 4 + 4);
    if (likely < pages->limit) nt_fetch_page(pages, likely, level);
    return;
  }
  const uint32_t id = nt_u32(heads + n * 8 + i * 4);
  if (__builtin_expect(id >= pages->limit, 0)) {
    lookup->state = NT_UNUSUAL;
    return;
  }
  lookup->id = id;
  lookup->page = nt_fetch_page(pages, id, level);
}

/// Finds the first record with the key's head.
NT_INLINE void nt_step_to_record(
    const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookup, nt_count_below _Nonnull below) {
  const char *page = (const char *)lookup->page;
  const uint32_t n = nt_u16(page + 20);
  if (!nt_enter(pages, lookup, 1, n * 10 + 32 + nt_u16(page + 22))) return;
  const uint64_t *heads = (const uint64_t *)(page + 32), *from = heads;
  uint32_t left = n;
  while (left > 16) {
    const uint32_t half = left >> 1;
    if (from[half - 1] < lookup->head) from += half, left -= half;
    else left = half;
  }
  const uint32_t i = (uint32_t)(from - heads) + (uint32_t)below(from, left, lookup->head);
  if (i >= n || heads[i] != lookup->head) {
    lookup->state = NT_MISSING;
    return;
  }
  lookup->place = nt_u16(page + 32 + n * 8 + i * 2);
  if (__builtin_expect(lookup->place < 32 || lookup->place > pages->size - 4, 0)) lookup->state = NT_UNUSUAL;
  else __builtin_prefetch(page + lookup->place, 0, 3);
}

/// Defines the batched steps and the single descent for one instruction set.
#define NT_LOOKUPS(way, attributes)                                                                                   \
  attributes static inline int nt_find_children_##way(                                                                \
      const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookups, size_t count, int level) {           \
    int ties = 0;                                                                                                     \
    for (size_t i = 0; i < count; i++)                                                                                \
      if (!lookups[i].state) nt_step_to_block(pages, lookups + i, level, nt_count_below_##way);                       \
    for (size_t i = 0; i < count; i++) {                                                                              \
      if (!lookups[i].state) nt_step_to_child(pages, lookups + i, level, nt_count_below_##way);                       \
      ties |= lookups[i].state == NT_TIED;                                                                            \
    }                                                                                                                 \
    return ties;                                                                                                      \
  }                                                                                                                   \
  attributes static inline void nt_find_records_##way(                                                                \
      const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookups, size_t count) {                      \
    for (size_t i = 0; i < count; i++)                                                                                \
      if (!lookups[i].state) nt_step_to_record(pages, lookups + i, nt_count_below_##way);                             \
  }                                                                                                                   \
  attributes static inline int nt_find_leaf_##way(                                                                    \
      const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookup, int level) {                          \
    for (; level > 0; level--) {                                                                                      \
      nt_step_to_block(pages, lookup, level, nt_count_below_##way);                                                   \
      if (lookup->state) return level;                                                                                \
      nt_step_to_child(pages, lookup, level, nt_count_below_##way);                                                   \
      if (lookup->state) return level;                                                                                \
    }                                                                                                                 \
    return 0;                                                                                                         \
  }

NT_LOOKUPS(scalar, )
#if defined(__x86_64__)
NT_LOOKUPS(avx2, NT_AVX2)
#define NT_CALL(function, ...)                                              \
  if (__builtin_expect(nt_has_avx2(), 1)) return function##_avx2(__VA_ARGS__); \
  return function##_scalar(__VA_ARGS__)
#elif defined(__aarch64__)
NT_LOOKUPS(neon, )
#define NT_CALL(function, ...) return function##_neon(__VA_ARGS__)
#else
#define NT_CALL(function, ...) return function##_scalar(__VA_ARGS__)
#endif

/// Advances lookups from branches of `level` to their children. Returns nonzero if a lookup is tied.
static inline int nt_find_children(
    const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookups, size_t count, int level) {
  NT_CALL(nt_find_children, pages, lookups, count, level);
}

/// Advances lookups from leaves to their records.
static inline void nt_find_records(
    const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookups, size_t count) {
  NT_CALL(nt_find_records, pages, lookups, count);
}

/// Advances one lookup from a branch of `level` to its leaf. Returns 0, or the level at which it stopped.
static inline int nt_find_leaf(const struct nt_pages *_Nonnull pages, struct nt_lookup *_Nonnull lookup, int level) {
  NT_CALL(nt_find_leaf, pages, lookup, level);
}
