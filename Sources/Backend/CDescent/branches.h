// The steps of a lookup in a branch. `BranchPage` has the layout.
#pragma once
#include "ties.h"
#include "masks.h"
#define V 5

#define prefetch __builtin_prefetch

typedef const struct nt_pages Pages;
typedef struct nt_span Span;

typedef struct {
  const void *key, *page;
  long length;
  /// The key's first 8 bytes after the page's prefix.
  uint64_t head;
  /// The number of the page's separators, and their heads.
  long count;
  const uint64_t *heads;
  /// The separator at which the next step begins.
  long index;
  /// The page's number.
  uint32_t id;
  /// The `count` of the result: a code, or the summary of the leaf.
  long outcome;
} Lookup;

/// The variant of the descent, which is constant wherever the steps are inlined.
typedef struct {
  nt_count_below below;
  bool is_batch;
} Way;

enum { LINE = 64, BLOCK = 16, LEAVES_AHEAD = 4 };

/// The offsets of a header's fields, and the type of a branch, as in Sources/Backend/Pages/PageHeader.swift.
enum { NUMBER_AT = 4, TYPE_AT = 16, COUNT_AT = 20, PREFIX_AT = 22, BRANCH = 2 };

NT_INLINE long count_of(const void *page) { return u16(page + COUNT_AT); }
NT_INLINE long prefix_of(const void *page) { return u16(page + PREFIX_AT); }
NT_INLINE const uint64_t *heads_of(const void *page, long n) { return page + ((HEADER + n / BLOCK * 8 + 63) & ~63); }
NT_INLINE const uint32_t *children_of(const uint64_t *heads, long n) { return (const void *)(heads + n); }
NT_INLINE const uint16_t *counts_of(const uint64_t *heads, long n) { return (const void *)(children_of(heads, n) + n + 1); }

/// The counts before the slots have 2, 4 or 8 bytes.
NT_INLINE const uint16_t *slots_of(const uint64_t *heads, long n, long level) {
  return counts_of(heads, n) + ((n + 1) << min(level - 1, 2));
}

/// Ends the lookup. A step returns whether its lookup goes on.
NT_INLINE bool end(Lookup *lookup, long code) {
  lookup->outcome = code;
  return false;
}

NT_INLINE const void *page_at(Pages *pages, uint32_t id) { return pages->base + ((uint64_t)id << pages->shift); }

NT_INLINE void move_to(Pages *pages, Lookup *lookup, uint32_t id) { lookup->id = id, lookup->page = page_at(pages, id); }

/// `word` must outlive the lookup.
NT_INLINE bool step_to_root(Pages *pages, Lookup *lookup, Span key, uint64_t *word) {
  lookup->key = padded(key.start, key.count, word), lookup->length = key.count, lookup->outcome = 0;
  move_to(pages, lookup, pages->root);
  return likely(has_prefix(lookup->key, key.count, pages->prefix, pages->prefix_length)) || end(lookup, NT_MISSING);
}

/// The first separator of the block with the first head that is not less than `head`.
NT_INLINE long find_block(const void *page, long n, uint64_t head, Way way) {
  return n < BLOCK ? 0 : BLOCK * nt_search_with(way.below, page + HEADER, n / BLOCK, head);
}

NT_INLINE long find_in_block(const uint64_t *heads, long n, long first, uint64_t head, Way way) {
  return first + way.below(heads + first, min(n - first, BLOCK), head);
}

/// Checks the page's number and kind, and searches its samples.
NT_INLINE bool step_to_block(Pages *pages, Lookup *lookup, long level, Way way) {
  const void *page = lookup->page;
  const long n = lookup->count = count_of(page), prefix = prefix_of(page);
  // One load covers the type and the level. Counts of 2 bytes end by byte 14.5 n + 101 of a branch, and a
  // valid one has more than 16 n + 70 bytes.
  if (unlikely(u32(page + NUMBER_AT) != lookup->id) || unlikely(u16(page + TYPE_AT) != (BRANCH | level << 8)) ||
      unlikely(n * 16 + 70 > pages->size) || unlikely(prefix > lookup->length))
    return end(lookup, NT_UNUSUAL);
  const uint64_t *heads = lookup->heads = heads_of(page, n);
  lookup->head = key_head(lookup->key, prefix, lookup->length);
  const long first = lookup->index = find_block(page, n, lookup->head, way);
  if (level > 1) return true;
  prefetch(heads + first), prefetch(heads + first + BLOCK / 2);
  prefetch(children_of(heads, n) + first), prefetch(children_of(heads, n) + first + BLOCK - 1);
  if (level == 1) prefetch(counts_of(heads, n) + first), prefetch(counts_of(heads, n) + first + BLOCK - 1);
  return true;
}

/// Finds the first separator whose head is not less than the key's. Returns whether the two are equal.
NT_INLINE bool step_to_separator(Lookup *lookup, Way way) {
  const long i = lookup->index = find_in_block(lookup->heads, lookup->count, lookup->index, lookup->head, way);
  return lookup->heads[i] == lookup->head && i < lookup->count;
}

/// Finds the separators with the key's head.
NT_INLINE bool step_to_tie(Pages *pages, Lookup *lookup, long level, Tie *tie, Way way) {
  const void *page = tie->page = lookup->page;
  const uint64_t *heads = lookup->heads, next = lookup->head + 1;
  const long n = lookup->count, low = tie->low = lookup->index;
  tie->slots = slots_of(heads, n, level), tie->page_size = pages->size, tie->high = low + 1;
  if (unlikely((const void *)(tie->slots + n) > page + pages->size)) return end(lookup, NT_UNUSUAL);
  // The heads of a corrupt page may not ascend.
  if (heads[low + 1] == lookup->head)
    tie->high = next ? max(find_in_block(heads, n, find_block(page, n, next, way), next, way), low + 1) : n;
  prefetch(page + tie->slots[(low + tie->high) >> 1]);
  load_window(tie, lookup->key, lookup->length, prefix_of(page));
  return true;
}

/// Settles a single lookup's tie.
NT_INLINE bool step_through_tie(Pages *pages, Lookup *lookup, long level, Way way) {
  Tie tie;
  if (!step_to_tie(pages, lookup, level, &tie, way)) return false;
  if (level == 1) {
    // The wait for the last tails then overlaps that for the leaf.
    narrow(&tie, LEAVES_AHEAD);
    for (long i = tie.low; i <= tie.high; i++) {
      const void *leaf = page_at(pages, children_of(lookup->heads, lookup->count)[i]);
      prefetch(leaf), prefetch(leaf + LINE), prefetch(tie.page + tie.slots[min(i, tie.high - 1)]);
    }
  }
  narrow(&tie, 0);
  lookup->index = tie.low;
  return true;
}

NT_INLINE bool is_verified(Pages *pages, uint32_t id) {
  const uint32_t *bits = pages->verified;
  return unlikely(!bits) || likely(__atomic_load_n(bits + (uint64_t)(id / 32) * 2, __ATOMIC_RELAXED) >> id % 32 & 1);
}

/// `preserve_most` leaves the registers to the descents that need no call.
__attribute__((noinline, preserve_most)) static bool verify_child(Pages *pages, const void *branch, long child) {
  return pages->verify(pages, branch, child);
}

NT_INLINE bool step_to_child(Pages *pages, Lookup *lookup, long level, Way way) {
  const void *page = lookup->page;
  const long n = lookup->count;
  const uint32_t id = children_of(lookup->heads, n)[lookup->index];
  if (unlikely(id >= pages->limit)) return end(lookup, NT_UNUSUAL);
  move_to(pages, lookup, id);
  prefetch(lookup->page);
  if (unlikely(!is_verified(pages, id)) && !verify_child(pages, page, lookup->index)) return end(lookup, NT_UNUSUAL);
  if (level == 1) lookup->outcome = counts_of(lookup->heads, n)[lookup->index];
  // The samples of a lowest branch. A single lookup adds the first blocks of heads, which are all that a branch with long
  // separators has.
  if (level == 2) for (long line = 1; line < (way.is_batch ? 3 : 8); line++) prefetch(lookup->page + line * LINE);
  return true;
}
