// Brings the leaf that a finger reaches next into the CPU cache. Leaves follow each other in key order and not in memory,
// so the hardware cannot predict them.
#pragma once
#include "branches.h"

/// The largest record that is prefetched whole, and the bytes of a leaf's start that are prefetched at once.
enum { SHARE_MAX = 512, START_BYTES = 4 * LINE };

NT_INLINE long direction_of(const Finger *finger) { return finger->stride < 0 ? -1 : 1; }

/// Child i of a branch, or 0 if it has none in the file.
NT_INLINE uint32_t child_of(Pages *pages, uint32_t branch, long i) {
  const void *page = page_at(pages, branch);
  const long n = count_of(page);
  if (i < 0 || i > n || unlikely(!is_searchable(pages, n))) return 0;
  const uint32_t id = children_of(branch_heads(page, n), n)[i];
  return likely(id < pages->limit) ? id : 0;
}

NT_INLINE uint32_t neighbour(Pages *pages, const struct nt_fork *fork, long distance) {
  return child_of(pages, fork->page, fork->child + distance);
}

/// Whether a page that no key is known to need may be read. It must not come from disk.
NT_INLINE bool may_touch(Pages *pages, uint32_t id) { return id && pages->guesses && is_verified(pages, id); }

NT_INLINE void prefetch_start(Pages *pages, uint32_t id) {
  for (long at = 0; at < START_BYTES; at += LINE) prefetch(page_at(pages, id) + at);
}

/// Chooses what the gets in the finger's leaf prefetch. After a step, more are likely, and it reads pages to choose well.
NT_INLINE void look_ahead(Pages *pages, Finger *finger, bool is_step) {
  const long direction = direction_of(finger);
  uint32_t next = neighbour(pages, finger->forks, direction), first = 0;
  if (is_step) {
    const uint32_t later = neighbour(pages, finger->forks, 2 * direction);
    const uint32_t branch = !later && pages->level > 1 ? neighbour(pages, finger->forks + 1, direction) : 0;
    prefetch_start(pages, later ?: branch);
    if (may_touch(pages, next)) {
      // Skip the free space.
      const void *leaf = page_at(pages, next);
      if (leaf_prefix(leaf, count_of(leaf)) <= leaf + START_BYTES) first = (uint32_t)min(upper_of(leaf), pages->size);
    } else if (!next && may_touch(pages, branch)) {
      next = child_of(pages, branch, direction > 0 ? 0 : count_of(page_at(pages, branch)));
    }
  }
  prefetch_start(pages, finger->ahead = next ?: finger->leaf);
  prefetch(page_at(pages, finger->ahead) + pages->size - 1);
  finger->first = first, finger->share = ((uint32_t)pages->size - first) / (uint32_t)max(finger->count, 1);
}

/// Each entry requests its share of the next leaf: all at once would fill the CPU's miss buffers and stall. Of large
/// values it requests only the ends, and assumes that they lie where this leaf's do.
NT_INLINE void prefetch_share(Pages *pages, const Finger *finger, const Lookup *lookup, long i) {
  const void *ahead = page_at(pages, finger->ahead), *start = ahead + finger->first + i * finger->share;
  long bytes = finger->share;
  if (unlikely(bytes > SHARE_MAX) && bytes > 3 * lookup->length) {
    start = ahead + leaf_slots(lookup->page, lookup->count)[i], bytes = lookup->length + LINE;
    prefetch(start - 1);
  }
  prefetch(start), prefetch(start + LINE);
#pragma nounroll
  for (long at = 2 * LINE; at < bytes; at += 2 * LINE) prefetch(start + at), prefetch(start + at + LINE);
}
