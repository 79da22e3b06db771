// Lookups that descend together. Each step prefetches for the next, so that their cache misses overlap.
#pragma once
#include "descent.h"

#define EACH_SEARCHING(lookup) \
  for (Lookup *lookup = lookups; lookup < lookups + count; lookup++) if (lookup->result.count == NT_SEARCHING)

/// A batch hides the leaf's latency by itself. So a hint pays for its own cache miss only if it saves a longer search:
/// among tied separators, or in a large leaf. The branch's first leaf stands for all, which saves another miss.
NT_INLINE bool needs_hint(const Lookup *lookup, long level) {
  return lookup->heads[lookup->index + 1] == lookup->head ||
         (level == 1 && *counts_of(lookup->heads, lookup->count) > BLOCK);
}

/// Lookups that must wait for a hint or for a separator's slot go last.
NT_INLINE void step_all_down(Pages *pages, Lookup *lookups, size_t count, long level, Way way) {
  Lookup *waiting[NT_BATCH], **last = waiting;
  EACH_SEARCHING(lookup) step_to_block(pages, lookup, level, way);
  EACH_SEARCHING(lookup) {
    step_to_separator(lookup, way);
    const uint64_t *heads = lookup->heads;
    const long n = lookup->count, i = lookup->index;
    if (!lookup->bucket && needs_hint(lookup, level)) {
      request_hint(pages, *last++ = lookup, true, way);
      if (level == 1) prefetch(counts_of(heads, n) + i);
    } else if (!lookup->bucket && heads[i] == lookup->head) {
      *last++ = lookup;
      prefetch(branch_slots(lookup->page, n) + i);
    } else {
      step_to_child(pages, lookup, level, NULL, way);
    }
  }
  for (Lookup **next = waiting; next < last; next++) step_to_child(pages, *next, level, NULL, way);
}

/// The first three lookups stand for all.
NT_INLINE void watch_batch(Finger *finger, const Lookup *lookups, size_t count) {
  for (const Lookup *lookup = lookups + 1; lookup < lookups + min(count, 3); lookup++) {
    const bool have_leaves = lookup[-1].result.count == NT_SEARCHING && lookup->result.count == NT_SEARCHING;
    if (have_leaves && lookup[-1].id == lookup->id) finger->wait -= (int32_t)count / 2;
  }
}

NT_INLINE void get_many(Pages *pages, Span *spans, size_t count, Way way) {
  way.is_batch = true;
  Lookup lookups[NT_BATCH];
  uint64_t words[NT_BATCH];
  for (size_t i = 0; i < count; i++) {
    if (likely(spans[i].count > 0)) prepare(lookups + i, spans[i], words + i), step_to_root(pages, lookups + i, way);
    else lookups[i] = (Lookup){.result = spans[i]};
  }
  for (long level = pages->level; level > 1; level--) step_all_down(pages, lookups, count, level, way);
  if (pages->level > 0) step_all_down(pages, lookups, count, 1, way);
  if (pages->level > 0 && pages->finger) watch_batch(pages->finger, lookups, count);
  EACH_SEARCHING(lookup) step_to_entry(pages, lookup, way);
  for (Lookup *lookup = lookups; lookup < lookups + count; lookup++, spans++) {
    if (lookup->result.count == NT_SEARCHING) step_to_record(pages, lookup, way);
    *spans = conclude(pages, lookup, way);
    // A caller that reads the values in order would otherwise stall on the end of each.
    if (spans->count > 0) prefetch(spans->start + spans->count - 1);
  }
}
