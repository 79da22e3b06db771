// The fast descent. Each step prefetches for the next, so that the cache misses of a batch overlap. It is in C because
// Swift cannot inline the searches of heads.h, which use CPU features beyond the compilation target. With the hash
// and the comparisons of prefixes in Swift, a get took a tenth more instructions.
//
// Every read stays inside its page or key, whatever the pages and the hints contain.
//
// A hint never decides a result. The descent begins at the snapshot's root, so even a wrong leaf belongs to the
// snapshot, and a record in it with the whole key is the right one. Any other outcome of a guess is discarded.
#include "branches.h"

NT_INLINE bool step_to_root(Pages *pages, Lookup *lookup, Way way) {
  if (unlikely(!has_prefix(lookup->key, lookup->length, pages->prefix, pages->prefix_length)))
    return end(lookup, NT_MISSING);
  lookup->result.count = NT_SEARCHING;
  move_to(pages, lookup, pages->root);
  if (unlikely(pages->level == 0)) prefetch_leaf(pages, lookup, count_of(lookup->page), way);
  return true;
}

NT_INLINE bool step_down(Pages *pages, Lookup *lookup, long level, struct nt_path_step *path, Way way) {
  if (!step_to_block(pages, lookup, level, way)) return false;
  step_to_separator(lookup, way);
  return step_to_child(pages, lookup, level, path, way);
}

NT_INLINE void descend(Pages *pages, Lookup *lookup, struct nt_path_step *path, Way way) {
  for (long level = pages->level; level > 1; level--)
    if (!step_down(pages, lookup, level, path, way)) return;
  if (likely(pages->level > 0) && !step_down(pages, lookup, 1, path, way)) return;
  if (step_to_entry(pages, lookup, way)) step_to_record(pages, lookup, way);
}

/// A guess that has found no record proves nothing.
NT_INLINE Span conclude(Pages *pages, const Lookup *lookup, Way way) {
  if (likely(lookup->result.start) || !lookup->is_guess) return lookup->result;
  return way.get_again(pages, (Span){lookup->key, lookup->length});
}

NT_INLINE Span get(Pages *pages, Span key, bool follows_hint, Way way) {
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  request_hint(pages, &lookup, follows_hint);
  if (step_to_root(pages, &lookup, way)) descend(pages, &lookup, NULL, way);
  // The hint of a deleted key would make each of its gets descend twice.
  if (!follows_hint && lookup.result.count == NT_MISSING) {
    uint32_t *word = way.find_tag(lookup.bucket, (uint8_t)lookup.trail);
    if (word) __atomic_store_n(word, 0, __ATOMIC_RELAXED);
  }
  return conclude(pages, &lookup, way);
}

NT_INLINE bool seek(Pages *pages, Span key, struct nt_path_step *path, Way way) {
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  if (!step_to_root(pages, &lookup, way)) return false;
  descend(pages, &lookup, path, way);
  if (lookup.result.count == NT_UNUSUAL) return false;
  path[pages->level] = (struct nt_path_step){lookup.page, lookup.index};
  return true;
}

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
      request_hint(pages, *last++ = lookup, true);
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
  EACH_SEARCHING(lookup) step_to_entry(pages, lookup, way);
  for (Lookup *lookup = lookups; lookup < lookups + count; lookup++, spans++) {
    if (lookup->result.count == NT_SEARCHING) step_to_record(pages, lookup, way);
    *spans = conclude(pages, lookup, way);
    // A caller that reads the values in order would otherwise stall on the end of each.
    if (spans->count > 0) prefetch(spans->start + spans->count - 1);
  }
}

// The C API's library exports every visible name that begins with nt_.
#define HIDDEN __attribute__((visibility("hidden")))

#define DESCENT(way, attributes)                                                                                       \
  static const Way way;                                                                                                \
  attributes static long compare_separators_##way(                                                                     \
      Pages *pages, const void *page, const void *key, long length, long first) {                                      \
    return compare_separators(pages, page, key, length, first, way);                                                   \
  }                                                                                                                    \
  attributes static Span get_again_##way(Pages *pages, Span key) {                                                     \
    return get(pages, key, false, way);                                                                                \
  }                                                                                                                    \
  attributes static Span get_##way(Pages *pages, Span key) { return get(pages, key, true, way); }                      \
  attributes static void get_many_##way(Pages *pages, Span *spans, size_t count) {                                     \
    get_many(pages, spans, count, way);                                                                                \
  }                                                                                                                    \
  attributes static bool seek_##way(Pages *pages, Span key, struct nt_path_step *path) {                               \
    return seek(pages, key, path, way);                                                                                \
  }                                                                                                                    \
  static const Way way = {nt_count_below_##way, find_tag_##way, compare_separators_##way, get_again_##way, false};     \
  HIDDEN const struct nt_descent nt_##way##_descent = {get_##way, get_many_##way, seek_##way};

// Without `noinline`, Swift's clang takes some of these functions for cold, and optimizes them for size.
DESCENT(scalar, __attribute__((noinline)))
DESCENT(vector, __attribute__((noinline)) NT_VECTOR)
