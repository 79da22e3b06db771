// The descent, compiled for each instruction set. It is in C because Swift cannot inline the searches of heads.h, which use
// CPU features beyond the compilation target.
//
// Every read stays inside its page or key, whatever the pages contain.
#include "branches.h"

NT_INLINE bool step_down(Pages *pages, Lookup *lookup, long level, struct nt_path_step *path, Way way) {
  const void *page = lookup->page;
  if (!step_to_block(pages, lookup, level, way)) return false;
  if (step_to_separator(lookup, way) && !step_through_tie(pages, lookup, level, way)) return false;
  if (!step_to_child(pages, lookup, level, way)) return false;
  if (path) path[pages->level - level] = (struct nt_path_step){page, lookup->index};
  return true;
}

NT_INLINE Span find_leaf(Pages *pages, Span key, struct nt_path_step *path, Way way) {
  Lookup lookup;
  uint64_t word;
  bool goes_on = step_to_root(pages, &lookup, key, &word);
  for (long level = pages->level; goes_on && level > 1; level--) goes_on = step_down(pages, &lookup, level, path, way);
  if (goes_on && likely(pages->level > 0)) step_down(pages, &lookup, 1, path, way);
  return (Span){lookup.page, lookup.outcome};
}

#define EACH_SEARCHING(lookup) for (Lookup *lookup = lookups; lookup < lookups + count; lookup++) if (lookup->outcome >= 0)

/// Each step prefetches for the next, so that the cache misses of all lookups overlap. Those with a tie go last.
NT_INLINE void step_all_down(Pages *pages, Lookup *lookups, size_t count, long level, Way way) {
  Lookup *tied[NT_BATCH];
  long tie_count = 0, open_count = 0;
  EACH_SEARCHING(lookup) step_to_block(pages, lookup, level, way);
  EACH_SEARCHING(lookup) {
    if (step_to_separator(lookup, way))
      tied[tie_count++] = lookup, prefetch(slots_of(lookup->heads, lookup->count, level) + lookup->index);
    else step_to_child(pages, lookup, level, way);
  }
  Tie ties[NT_BATCH], *open[NT_BATCH];
  for (long i = 0; i < tie_count; i++) if (step_to_tie(pages, tied[i], level, ties + i, way)) open[open_count++] = ties + i;
  settle_all(open, open_count);
  for (long i = 0; i < tie_count; i++)
    if (likely(tied[i]->outcome >= 0)) tied[i]->index = ties[i].low, step_to_child(pages, tied[i], level, way);
}

NT_INLINE void find_leaves(Pages *pages, Span *spans, size_t count, Way way) {
  way.is_batch = true;
  Lookup lookups[NT_BATCH];
  uint64_t words[NT_BATCH];
  for (size_t i = 0; i < count; i++) {
    if (likely(spans[i].count > 0)) step_to_root(pages, lookups + i, spans[i], words + i);
    else lookups[i] = (Lookup){.outcome = spans[i].count};
  }
  for (long level = pages->level; level > 1; level--) step_all_down(pages, lookups, count, level, way);
  if (pages->level > 0) step_all_down(pages, lookups, count, 1, way);
  for (size_t i = 0; i < count; i++) spans[i] = (Span){lookups[i].page, lookups[i].outcome};
}

// The C API's library exports every visible name that begins with nt_.
#define HIDDEN __attribute__((visibility("hidden")))

#define DESCENT(way, attributes)                                                                                       \
  static const Way way;                                                                                                \
  attributes static Span find_leaf_##way(Pages *pages, Span key, struct nt_path_step *path) {                          \
    return find_leaf(pages, key, path, way);                                                                           \
  }                                                                                                                    \
  attributes static void find_leaves_##way(Pages *pages, Span *spans, size_t count) {                                  \
    find_leaves(pages, spans, count, way);                                                                             \
  }                                                                                                                    \
  static const Way way = {nt_count_below_##way};                                                                       \
  HIDDEN const struct nt_descent nt_##way##_descent = {find_leaf_##way, find_leaves_##way};

// Without `noinline`, Swift's clang takes some of these functions for cold, and optimizes them for size.
DESCENT(scalar, __attribute__((noinline)))
DESCENT(vector, __attribute__((noinline)) NT_VECTOR)
