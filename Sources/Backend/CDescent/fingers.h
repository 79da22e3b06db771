// Finger search: a lookup that begins where the reader's last one has ended, for keys that come in order.
//
// It tries the expected entry, then searches the leaf, and only then descends. No fence keys are known here. So it
// compares the leaf's prefix, and takes a key for missing only if it lies between two entries.
#pragma once
#include "descent.h"
#include "finger_ahead.h"
#include "finger_hints.h"

/// Each lookup without a descent earns one credit. A descent or a turn pays.
enum { PRICE = 2, CREDIT_MIN = -2 * PRICE, CREDIT_MAX = 16, PAUSE_MAX = 255 };

NT_INLINE bool is_in_use(const Finger *finger) { return finger->wait < 0; }

NT_INLINE void earn(Finger *finger) {
  if (finger->credit < CREDIT_MAX) finger->credit++;
  else finger->pause = 0;
}

/// Random gets in a small tree often meet the same leaf. So each failure doubles the wait for the next attempt.
NT_INLINE void pay(Finger *finger) {
  if ((finger->credit -= PRICE) >= CREDIT_MIN) return;
  finger->wait = finger->pause = (int32_t)min(2 * finger->pause + 1, PAUSE_MAX);
  finger->credit = 0;
}

/// The lowest fork already leads to the lookup's leaf. `is_step`: the finger has come from the leaf's neighbour.
NT_INLINE void arrive(Pages *pages, Finger *finger, const Lookup *lookup, bool is_step) {
  finger->leaf = lookup->id, finger->count = (int32_t)lookup->count;
  look_ahead(pages, finger, is_step);
}

/// Enters a leaf that no descent has chosen.
NT_INLINE bool open_leaf(Pages *pages, Lookup *lookup, uint32_t id) {
  move_to(pages, lookup, id);
  return enter(pages, lookup, 0) &&
         (likely(has_prefix(lookup->key, lookup->length, leaf_prefix(lookup->page, lookup->count), prefix_of(lookup->page))) ||
          pages->omits_prefix);
}

NT_INLINE bool is_entry(Pages *pages, const Lookup *lookup, long i) {
  return likely((unsigned long)i < (unsigned long)lookup->count) && likely(lookup->heads[i] == lookup->head) &&
         has_rest(pages, lookup, leaf_slots(lookup->page, lookup->count)[i]);
}

NT_INLINE Span take_entry(Pages *pages, Finger *finger, Lookup *lookup, long i, Way way) {
  finger->entry = (int32_t)i;
  earn(finger);
  prefetch_share(pages, finger, lookup, i);
  if (likely(finger->stride)) learn_later(pages, finger, lookup, i, way);
  take_value(pages, lookup, leaf_slots(lookup->page, lookup->count)[i]);
  return lookup->result;
}

/// After a missing key, the finger rests on the entry that it has passed.
NT_INLINE bool rests_before(const Finger *finger, Span result) { return result.count == NT_MISSING && finger->stride >= 0; }

/// A descent that leaves the finger at its end.
NT_INLINE Span place_finger(Pages *pages, Span key, Way way) {
  Finger *finger = pages->finger;
  struct nt_path_step path[NT_DEPTH_LIMIT];
  Lookup lookup;
  uint64_t word;
  pay(finger);
  finger->root = 0;
#pragma nounroll
  for (bool follows_hint = true;; follows_hint = false) {
    prepare(&lookup, key, &word);
    request_hint(pages, &lookup, follows_hint, way);
    if (!step_to_root(pages, &lookup, way)) return lookup.result;
    descend(pages, &lookup, path, way);
    if (!follows_hint) forget_if_missing(&lookup, way);
    if (lookup.result.start || !lookup.is_guess) break;
  }
  if (lookup.result.count == NT_UNUSUAL || pages->level == 0) return lookup.result;
  for (long i = 0; i < min(pages->level, NT_FORKS); i++) {
    const struct nt_path_step step = path[pages->level - 1 - i];
    const uint32_t id = (uint32_t)((step.page - pages->base) >> pages->shift);
    finger->forks[i] = (struct nt_fork){id, (uint16_t)step.index, (uint16_t)prefix_of(step.page)};
  }
  finger->root = pages->root, finger->stride = finger->stride ?: 1;
  finger->entry = (int32_t)lookup.index - rests_before(finger, lookup.result);
  arrive(pages, finger, &lookup, false);
  return lookup.result;
}

/// Moves to the next leaf if the key is its expected entry.
NT_INLINE bool step_to_neighbour(Pages *pages, Finger *finger, Lookup *lookup) {
  const long direction = direction_of(finger), i = finger->entry + (finger->stride ?: 1);
  const uint32_t next = i < 0 || i >= finger->count ? neighbour(pages, finger->forks, direction) : 0;
  if (!may_touch(pages, next) || !open_leaf(pages, lookup, next)) return false;
  lookup->index = direction < 0 ? i + lookup->count : i - finger->count;
  if (!is_entry(pages, lookup, lookup->index)) return false;
  finger->forks->child += direction, finger->forks->width = 0;
  arrive(pages, finger, lookup, true);
  return true;
}

/// Random keys in one leaf turn back two times in three, and are faster with hints.
NT_INLINE void set_stride(Pages *pages, Finger *finger, long stride) {
  const long before = finger->stride;
  finger->stride = (int32_t)stride;
  if (before * stride < 0) pay(finger);
  if ((before < 0) != (stride < 0)) look_ahead(pages, finger, false);
}

/// A get whose key is not the expected entry of the finger's leaf.
NT_INLINE Span move_finger(Pages *pages, Span key, Way way) {
  Finger *finger = pages->finger;
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  if (finger->root != pages->root) return way.place_finger(pages, key);
  if (!step_to_neighbour(pages, finger, &lookup)) {
    if (!open_leaf(pages, &lookup, finger->leaf)) return way.place_finger(pages, key);
    if (search_heads(&lookup, way)) step_to_record(pages, &lookup, way);
    if (lookup.result.count == NT_UNUSUAL) return lookup.result;
    if (lookup.result.count == NT_MISSING) {
      if (!is_between_entries(&lookup)) return way.place_finger(pages, key);
      finger->entry = (int32_t)lookup.index - rests_before(finger, lookup.result);
      earn(finger);
      prefetch_share(pages, finger, &lookup, lookup.index);
      return lookup.result;
    }
    set_stride(pages, finger, lookup.index - finger->entry);
  }
  return take_entry(pages, finger, &lookup, lookup.index, way);
}

NT_INLINE Span get_nearby(Pages *pages, Span key, Way way) {
  Finger *finger = pages->finger;
  Lookup lookup;
  uint64_t word;
  prepare(&lookup, key, &word);
  prefetch_tail(key.start, key.count);
  const long i = finger->entry + finger->stride;
  if (likely(finger->root == pages->root) && likely((unsigned long)i < (unsigned long)finger->count) &&
      likely(open_leaf(pages, &lookup, finger->leaf)) && likely(is_entry(pages, &lookup, i)))
    return take_entry(pages, finger, &lookup, i, way);
  return way.move_finger(pages, (Span){lookup.key, lookup.length});
}

/// Replaces a batch's first keys with their results while the finger is in use. Returns their number.
/// Descents and long strides cost extra, because the batch could have overlapped their cache misses.
NT_INLINE size_t get_some_nearby(Pages *pages, Span *spans, size_t count, Way way) {
  Finger *finger = pages->finger;
  size_t i = 0;
  for (; finger && is_in_use(finger) && i < count; i++) {
    const long credit = finger->credit;
    if (likely(spans[i].count > 0)) spans[i] = way.get_nearby(pages, spans[i]);
    const bool has_waited = finger->credit < credit || finger->stride * direction_of(finger) > 4;
    if (unlikely(has_waited) && is_in_use(finger)) pay(finger);
  }
  return i;
}

NT_INLINE bool can_seek_nearby(Pages *pages) {
  return pages->finger && is_in_use(pages->finger) && pages->level > 0 && pages->level <= NT_FORKS;
}

NT_INLINE long seek_nearby(Pages *pages, Span key, struct nt_path_step *path, Way way) {
  const Finger *finger = pages->finger;
  const Span result = way.get_nearby(pages, key);
  if (result.count == NT_UNUSUAL || finger->root != pages->root) return 0;
#pragma nounroll
  for (const struct nt_fork *fork = finger->forks + pages->level; fork-- != finger->forks;)
    *path++ = (struct nt_path_step){page_at(pages, fork->page), fork->child};
  *path = (struct nt_path_step){page_at(pages, finger->leaf), finger->entry + rests_before(finger, result)};
  return NT_SEEK_DONE;
}
