// The state of a lookup, and what its steps in branches and in leaves share.
#pragma once
#include "hints.h"

#define prefetch __builtin_prefetch

typedef const struct nt_pages Pages;
typedef struct nt_span Span;
typedef struct nt_finger Finger;

typedef struct {
  const void *key, *page;
  long length;
  /// The key's first 8 bytes after the page's prefix.
  uint64_t head;
  /// The number of the page's separators or entries, and their heads.
  long count;
  const uint64_t *heads;
  /// The separator or entry at which the next step begins.
  long index;
  /// NULL without hints.
  uint32_t *bucket;
  /// The key's tag and the choices so far, as its hint should have them, and their number of bits.
  uint32_t trail, used;
  /// The page's number, and the hint for the leaf or 0.
  uint32_t id, hint;
  /// Whether the bucket is read, and whether a hint has chosen a child.
  bool follows_hint, is_guess;
  Span result;
} Lookup;

/// The variant of the descent, which is constant wherever the steps are inlined.
typedef struct {
  nt_count_below below;
  tag_search find_tag;
  block_hash hash_blocks;
  /// These are not inlined, which leaves the registers to a lookup that needs none of them.
  long (*compare_separators)(Pages *, const void *page, const void *key, long length, long first);
  Span (*get_again)(Pages *, Span key);
  long (*seek_plainly)(Pages *, Span key, struct nt_path_step *path);
  Span (*get_nearby)(Pages *, Span key);
  Span (*move_finger)(Pages *, Span key);
  Span (*place_finger)(Pages *, Span key);
  void (*trace_forks)(Pages *, const void *key, long length);
  bool is_batch, is_seek;
  /// Whether the descent tells the finger where it has ended.
  bool is_watched;
} Way;

enum { HEADER = 32, LINE = 64, BLOCK = 16, OVERFLOW_FLAG = 0x8000, OVERFLOW_BYTES = 16 };

/// The offsets of a header's fields, and the types of pages, as in Sources/Backend/Pages/PageHeader.swift.
enum { NUMBER_AT = 4, TYPE_AT = 16, LEVEL_AT = 17, COUNT_AT = 20, PREFIX_AT = 22, UPPER_AT = 24 };
enum { LEAF = 1, BRANCH = 2 };

NT_INLINE long level_of(const uint8_t *page) { return page[LEVEL_AT]; }
NT_INLINE long count_of(const void *page) { return u16(page + COUNT_AT); }
NT_INLINE long prefix_of(const void *page) { return u16(page + PREFIX_AT); }
NT_INLINE long upper_of(const void *page) { return u32(page + UPPER_AT); }
NT_INLINE const uint64_t *branch_heads(const void *page, long n) { return page + ((HEADER + n / BLOCK * 8 + 63) & ~63); }
NT_INLINE const uint64_t *leaf_heads(const void *page) { return page + HEADER; }

/// A comparison of long keys would wait for each of their cache lines in turn.
NT_INLINE void prefetch_tail(const void *tail, long rest) {
  if (unlikely(rest > 2 * LINE)) for (long line = 1; line < 5; line++) prefetch(tail + line * LINE);
}

/// Ends the lookup. A step returns whether its lookup goes on.
NT_INLINE bool end(Lookup *lookup, long code) {
  lookup->result = (Span){NULL, code};
  return false;
}

/// Read as late as possible, so that the bucket's cache miss overlaps the descent.
NT_INLINE uint32_t hint_of(const Lookup *lookup, Way way) {
  const uint32_t *word = lookup->follows_hint ? way.find_tag(lookup->bucket, (uint8_t)lookup->trail) : NULL;
  return word ? __atomic_load_n(word, __ATOMIC_RELAXED) : 0;
}

NT_INLINE const void *page_at(Pages *pages, uint32_t id) { return pages->base + ((uint64_t)id << pages->shift); }

NT_INLINE void move_to(Pages *pages, Lookup *lookup, uint32_t id) { lookup->id = id, lookup->page = page_at(pages, id); }

NT_INLINE bool is_verified(Pages *pages, uint32_t id) {
  const uint32_t *bits = pages->verified;
  return unlikely(!bits) || likely(__atomic_load_n(bits + (uint64_t)(id / 32) * 2, __ATOMIC_RELAXED) >> id % 32 & 1);
}

/// Counts of 2 bytes end by byte 14.5 n + 101 of a branch. With its slots, a valid one has at least 16 n + 70 bytes.
NT_INLINE bool is_searchable(Pages *pages, long n) { return n * 16 + 70 <= pages->size; }

/// Checks that the page has the expected number and kind, and contains the arrays that a search by heads reads.
NT_INLINE bool enter(Pages *pages, Lookup *lookup, long level) {
  const void *page = lookup->page;
  const uint32_t id = lookup->id;
  const long n = count_of(page), prefix = prefix_of(page);
  const bool fits = level ? is_searchable(pages, n) : HEADER + n * 10 + prefix <= pages->size;
  // One load covers the type and the level.
  if (unlikely(u32(page + NUMBER_AT) != id) || unlikely(u16(page + TYPE_AT) != (level ? BRANCH | level << 8 : LEAF)) ||
      unlikely(!fits) || unlikely(prefix > lookup->length))
    return end(lookup, NT_UNUSUAL);
  lookup->count = n, lookup->heads = level ? branch_heads(page, n) : leaf_heads(page);
  lookup->head = key_head(lookup->key, prefix, lookup->length);
  return true;
}

NT_INLINE uint8_t tag_of(uint64_t hash) { return (uint8_t)hash ?: 1; }

NT_INLINE uint32_t *bucket_of(Pages *pages, uint64_t hash) {
  return pages->buckets + ((hash >> 32) * pages->bucket_count >> 32) * NT_BUCKET_BYTES;
}

/// Finds and prefetches the key's bucket.
NT_INLINE void request_bucket(Pages *pages, Lookup *lookup, uint64_t hash, bool follows) {
  prefetch(lookup->bucket = bucket_of(pages, hash));
  lookup->trail |= tag_of(hash);
  lookup->follows_hint = follows;
}

NT_INLINE void request_hint(Pages *pages, Lookup *lookup, bool follows, Way way) {
  if (unlikely(!pages->bucket_count)) return;
  request_bucket(pages, lookup, hash_key(lookup->key, lookup->length, pages->seed, way.hash_blocks), follows);
}

/// `word` must outlive the lookup.
NT_INLINE void prepare(Lookup *lookup, Span key, uint64_t *word) {
  lookup->key = padded(key.start, key.count, word), lookup->length = key.count;
  lookup->bucket = NULL, lookup->trail = 0, lookup->used = TAG_BITS + PART_BITS;
  lookup->follows_hint = lookup->is_guess = false;
}
