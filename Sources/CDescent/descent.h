// A lookup from the root.
//
// A hint never decides a result. The descent begins at the snapshot's root, so even a wrong leaf belongs to the
// snapshot, and a record in it with the whole key is the right one. Any other outcome of a guess is discarded.
#pragma once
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

/// The hint of a deleted key would make each of its gets descend twice.
NT_INLINE void forget_if_missing(const Lookup *lookup, Way way) {
  if (lookup->result.count != NT_MISSING || !lookup->bucket) return;
  uint32_t *word = way.find_tag(lookup->bucket, (uint8_t)lookup->trail);
  if (word) __atomic_store_n(word, 0, __ATOMIC_RELAXED);
}

NT_INLINE Span get(Pages *pages, Span key, bool follows_hint, Way way) {
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  request_hint(pages, &lookup, follows_hint, way);
  way.is_watched = follows_hint;
  if (step_to_root(pages, &lookup, way)) descend(pages, &lookup, NULL, way);
  if (!follows_hint) forget_if_missing(&lookup, way);
  return conclude(pages, &lookup, way);
}

NT_INLINE bool seek(Pages *pages, Span key, struct nt_path_step *path, Way way) {
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  way.is_watched = pages->finger && pages->finger->wait >= 0;
  if (!step_to_root(pages, &lookup, way)) return false;
  descend(pages, &lookup, path, way);
  if (lookup.result.count == NT_UNUSUAL) return false;
  path[pages->level] = (struct nt_path_step){lookup.page, lookup.index};
  return true;
}
