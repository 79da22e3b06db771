// Stores the hints of keys that a finger has found, so that a pass in key order prepares for random gets too.
#pragma once
#include "branches.h"

enum { KNOWN_HINTS_MIN = 24, HINT_SAMPLE = 8 };

NT_INLINE uint64_t head_at(const struct nt_fork *fork, const void *key, long length) {
  return key_head(key, min(fork->prefix_length, length), length);
}

/// Finds what `settle_tie` would record for a key with that head, and which other heads give the same.
NT_INLINE void trace_fork(Pages *pages, struct nt_fork *fork, uint64_t head, Way way) {
  const void *page = page_at(pages, fork->page);
  const long n = count_of(page), child = fork->child;
  if (unlikely(child > n) || unlikely(!is_searchable(pages, n))) return;
  const uint64_t *heads = branch_heads(page, n);
  const bool ties_below = child > 0 && heads[child - 1] == head;
  if (pages->guesses && (ties_below || (child < n && heads[child] == head))) {
    long first = child - ties_below;
    if (first > 0 && heads[first - 1] == head) first = find_in_block(heads, n, find_block(page, n, head, way), head, way);
    fork->low = head, fork->width = 1;
    fork->distance = (uint32_t)(child - first), fork->bits = (uint32_t)distance_bits(heads + first, n - first);
  } else {
    fork->low = child > 0 && pages->guesses ? heads[child - 1] + 1 : 0;
    fork->width = (child < n && pages->guesses ? heads[child] : UINT64_MAX) - fork->low;
    fork->distance = fork->bits = 0;
  }
}

/// Sets the finger's `trail` and `used` for a key of its leaf. They count as valid while the lowest fork's choice is.
/// Ties in higher branches mostly end in the lowest one's first or last leaf, and a rare wrong hint repairs itself.
NT_INLINE void trace_forks(Pages *pages, const void *key, long length, Way way) {
  Finger *finger = pages->finger;
  uint64_t trail = 0, used = TAG_BITS + PART_BITS;
  for (struct nt_fork *fork = finger->forks + pages->level; fork-- != finger->forks;) {
    const uint64_t head = head_at(fork, key, length);
    if (head - fork->low >= fork->width) trace_fork(pages, fork, head, way);
    if (likely(used + fork->bits <= HINT_BITS)) trail |= (uint64_t)fork->distance << used, used += fork->bits;
  }
  finger->trail = (uint32_t)trail, finger->used = (uint32_t)used;
  if (finger->forks->child == 0 || finger->forks->child == count_of(page_at(pages, finger->forks->page)))
    finger->forks->width = 0;
}

/// The lookup has found entry i of the finger's leaf. Its hint is stored some gets later, when its bucket has arrived.
NT_INLINE void learn_later(Pages *pages, Finger *finger, Lookup *lookup, long i, Way way) {
  if (!pages->bucket_count || unlikely(pages->level > NT_FORKS)) return;
  // Hints take a third of the time. So where they exist already, a sample suffices.
  if (finger->known_hints >= KNOWN_HINTS_MIN && ++finger->skipped_hints % HINT_SAMPLE) return;
  if (unlikely(head_at(finger->forks, lookup->key, lookup->length) - finger->forks->low >= finger->forks->width))
    way.trace_forks(pages, lookup->key, lookup->length);
  lookup->trail = finger->trail, lookup->used = finger->used;
  const uint64_t hash = hash_key(lookup->key, lookup->length, pages->seed, way.hash_blocks);
  prefetch(bucket_of(pages, hash));
  uint64_t *pending = finger->pending + finger->pending_index++ % NT_PENDING_HINTS;
  const uint64_t due = *pending;
  *pending = hash >> 32 << 32 | hint_for(pages, lookup, i) | tag_of(hash);
  const bool is_known = likely(due) && store_hint(pages, bucket_of(pages, due), (uint32_t)due, way.find_tag);
  finger->known_hints = is_known ? (uint8_t)min(finger->known_hints + 1, KNOWN_HINTS_MIN) : 0;
}
