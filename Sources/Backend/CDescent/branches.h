// The steps of a lookup in a branch. `BranchPage` has the layout.
#pragma once
#include "leaves.h"

NT_INLINE const uint32_t *children_of(const uint64_t *heads, long n) { return (const void *)(heads + n); }
NT_INLINE const uint16_t *counts_of(const uint64_t *heads, long n) { return (const void *)(children_of(heads, n) + n + 1); }

/// The counts before the slots have 2, 4 or 8 bytes.
NT_INLINE const uint16_t *branch_slots(const void *page, long n) {
  return counts_of(branch_heads(page, n), n) + ((n + 1) << min(level_of(page) - 1, 2));
}

/// Prefetches the samples of a lowest branch. A single lookup adds the first blocks of heads, which are all that a branch
/// with long separators has.
NT_INLINE void prefetch_branch(const void *page, Way way) {
  for (long line = 1; line < (way.is_batch ? 3 : 8); line++) prefetch(page + line * LINE);
}

/// The first separator of the block with the first head that is not less than `head`.
NT_INLINE long find_block(const void *page, long n, uint64_t head, Way way) {
  return n < BLOCK ? 0 : BLOCK * nt_search_with(way.below, page + HEADER, n / BLOCK, head);
}

NT_INLINE long find_in_block(const uint64_t *heads, long n, long first, uint64_t head, Way way) {
  return first + way.below(heads + first, min(n - first, BLOCK), head);
}

NT_INLINE bool step_to_block(Pages *pages, Lookup *lookup, long level, Way way) {
  if (!enter(pages, lookup, level)) return false;
  const uint64_t *heads = lookup->heads;
  const long n = lookup->count, first = lookup->index = find_block(lookup->page, n, lookup->head, way);
  prefetch(heads + first), prefetch(heads + first + BLOCK / 2);
  prefetch(children_of(heads, n) + first), prefetch(children_of(heads, n) + first + BLOCK - 1);
  if (level > 1) return true;
  if (way.is_batch && !lookup->bucket) prefetch(counts_of(heads, n));
  else prefetch(counts_of(heads, n) + first), prefetch(counts_of(heads, n) + first + BLOCK - 1);
  return true;
}

/// Finds the first separator whose head is not less than the key's.
NT_INLINE void step_to_separator(Lookup *lookup, Way way) {
  lookup->index = find_in_block(lookup->heads, lookup->count, lookup->index, lookup->head, way);
}

/// Finds the child by the tails of the separators from `low` on that have the key's head. The result is out of range
/// for a corrupt page.
NT_INLINE long compare_separators(Pages *pages, const void *page, const void *key, long length, long low, Way way) {
  const long n = count_of(page), prefix = prefix_of(page);
  const uint16_t *slots = branch_slots(page, n);
  if (unlikely((const void *)(slots + n) > page + pages->size)) return n + 1;
  prefetch(page + slots[low]);
  const uint64_t *heads = branch_heads(page, n), next = heads[low] + 1;
  long high = low + 1;
  if (heads[high] == heads[low]) high = next ? find_in_block(heads, n, find_block(page, n, next, way), next, way) : n;
  while (low < high) {
    const long middle = (low + high) >> 1, slot = slots[middle];
    prefetch(page + slots[(low + middle) >> 1]), prefetch(page + slots[(middle + high) >> 1]);
    prefetch_tail(page + slot, length - prefix);
    if (unlikely(slot + 2 > pages->size)) return n + 1;
    const long rest = slot < HEADER ? min(slot, 8) : u16(page + slot);
    if (unlikely(slot + 2 + rest - 8 > pages->size)) return n + 1;
    if (compare_tails(key + prefix + 8, length - prefix, page + slot + 2, rest) >= 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/// The child, given the first separator with the key's head. It may be out of range.
NT_INLINE long settle_tie(Pages *pages, Lookup *lookup, long first, Way way) {
  const long n = lookup->count, used = lookup->used;
  const long bits = distance_bits(lookup->heads + first, n - first);
  if (unlikely(!pages->guesses) || unlikely(used + bits > HINT_BITS))
    return way.compare_separators(pages, lookup->page, lookup->key, lookup->length, first);
  const uint32_t hint = hint_of(lookup, way);
  long distance = hint >> used & ((1 << bits) - 1);
  if (likely(hint)) lookup->is_guess = true;
  else distance = way.compare_separators(pages, lookup->page, lookup->key, lookup->length, first) - first;
  lookup->trail |= distance << used, lookup->used += bits;
  return first + distance;
}

/// `preserve_most` leaves the registers to the descents that need no call.
__attribute__((noinline, preserve_most)) static bool verify_child(Pages *pages, const void *branch, long child) {
  return pages->finger && pages->finger->verify(pages, branch, child);
}

/// Counts a descent to the same leaf as the last one, or to a neighbour.
NT_INLINE void watch(Finger *finger, const uint32_t *reference) {
  finger->wait -= (uintptr_t)(reference + 1) - finger->reference <= 2 * sizeof *reference;
  finger->reference = (uintptr_t)reference;
}

/// Also records the branch and the child in `path`, unless that is NULL.
NT_INLINE bool step_to_child(Pages *pages, Lookup *lookup, long level, struct nt_path_step *path, Way way) {
  const void *page = lookup->page;
  const uint64_t *heads = lookup->heads;
  const long n = lookup->count;
  long i = lookup->index;
  if (heads[i] == lookup->head && i < n) {
    i = settle_tie(pages, lookup, i, way);
    if (unlikely(i > n)) return end(lookup, NT_UNUSUAL);
  }
  if (unlikely(children_of(heads, n)[i] >= pages->limit)) return end(lookup, NT_UNUSUAL);
  move_to(pages, lookup, children_of(heads, n)[i]);
  prefetch(lookup->page);
  // A wrong guess must not read from disk, so it touches no unverified page.
  if (unlikely(!is_verified(pages, lookup->id)) && (lookup->is_guess || !verify_child(pages, page, i)))
    return end(lookup, NT_UNUSUAL);
  if (level == 1 && way.is_watched) watch(pages->finger, children_of(heads, n) + i);
  // The branch has the leaf's count, which locates its arrays before its header arrives.
  if (level == 1) prefetch_leaf(pages, lookup, counts_of(heads, n)[way.is_batch && !lookup->bucket ? 0 : i], way);
  else if (level == 2) prefetch_branch(lookup->page, way);
  if (path) path[pages->level - level] = (struct nt_path_step){page, i};
  return true;
}
