// A lookup from the root.
//
// A hint never decides a result. The descent begins at the snapshot's root, so even a wrong leaf belongs to the
// snapshot, and a record in it with the whole key is the right one. So is a seek's place between two of its entries.
// Any other outcome of a guess is discarded.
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

NT_INLINE void forget(const Lookup *lookup, Way way) {
  uint32_t *word = way.find_tag(lookup->bucket, (uint8_t)lookup->trail);
  if (word) __atomic_store_n(word, 0, __ATOMIC_RELAXED);
}

/// The hint of a deleted key would make each of its gets descend twice.
NT_INLINE void forget_if_missing(const Lookup *lookup, Way way) {
  if (lookup->result.count == NT_MISSING && lookup->bucket) forget(lookup, way);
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

/// Descends for a seek. Returns its outcome, or 0 if it has failed or a guess has proved nothing.
NT_INLINE long fill_path(Pages *pages, Lookup *lookup, struct nt_path_step *path, Way way) {
  way.is_seek = true, way.is_watched = pages->finger && pages->finger->wait >= 0;
  if (!step_to_root(pages, lookup, way)) return 0;
  descend(pages, lookup, path, way);
  if (unlikely(lookup->result.count == NT_UNUSUAL)) return 0;
  path[pages->level] = (struct nt_path_step){lookup->page, lookup->index};
  const long outcome = NT_SEEK_DONE | (lookup->used > TAG_BITS + PART_BITS ? NT_SEEK_MET_TIE : 0);
  if (lookup->result.count != NT_MISSING) return outcome;
  return lookup->is_guess && !is_between_entries(lookup) && !pages->trusts_ends ? 0 : outcome | NT_SEEK_ABSENT;
}

NT_INLINE long seek_plainly(Pages *pages, Span key, struct nt_path_step *path, Way way) {
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  return fill_path(pages, &lookup, path, way);
}

/// An absent key has the hint of its successor. At either end of a leaf it has none, which could only be discarded.
NT_INLINE long seek(Pages *pages, Span key, struct nt_path_step *path, long options, Way way) {
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  const uint64_t hash = hash_key(lookup.key, lookup.length, pages->seed, way.hash_blocks);
  const long sample = (hash >> TAG_BITS) % NT_SAMPLE_PERIOD ? 0 : NT_SEEK_IN_SAMPLE;
  if (options & NT_HINTS_FOR_SAMPLE && likely(!sample)) return way.seek_plainly(pages, key, path);
  request_bucket(pages, &lookup, hash, true);
  const long outcome = fill_path(pages, &lookup, path, way);
  if (unlikely(!outcome)) {
    if (!lookup.is_guess) return 0;
    forget(&lookup, way);
    return way.seek_plainly(pages, (Span){lookup.key, lookup.length}, path) | sample;
  }
  if (outcome & NT_SEEK_ABSENT && options & NT_HINTS_FOR_ABSENT && likely(is_between_entries(&lookup))) {
    const uint32_t hint = hint_for(pages, &lookup, lookup.index);
    if (hint != lookup.hint) store_hint(pages, lookup.bucket, hint, way.find_tag);
  }
  return outcome | sample | (lookup.hint ? NT_SEEK_HAD_HINT : 0);
}
