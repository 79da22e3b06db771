// The search among separators that have the key's head. Keys with long common parts spend most of their descent here.
#pragma once
#include "keys.h"

enum { HEADER = 32, WINDOW = 32 };
typedef uint8_t Window __attribute__((ext_vector_type(WINDOW)));

/// A key as it is compared with the tails of one branch.
typedef struct {
  const void *page, *tail;
  long page_size, rest;
  /// The tail's first 32 bytes, or else the 32 bytes that end with it. Then `start` is negative, and `inside` lacks that
  /// many bits.
  Window window;
  long start;
  uint32_t inside;
  /// The key's child is one from `low` to `high`, inclusive.
  const uint16_t *slots;
  long low, high;
} Tie;

NT_INLINE void load_window(Tie *tie, const void *key, long length, long prefix) {
  const long end = min(length, prefix + 8 + WINDOW), least = min(0, length - 8);
  tie->tail = key + prefix + 8, tie->rest = length - prefix, tie->start = end - prefix - 8 - WINDOW;
  tie->inside = (uint32_t)(~0ul << -tie->start);
  // No tail has one of a key's first 8 bytes.
  typedef uint64_t Words __attribute__((ext_vector_type(4)));
  if (end >= WINDOW) memcpy(&tie->window, key + end - WINDOW, WINDOW);
  else tie->window = (Window)(Words){0, u64(key + max(end - 24, least)), u64(key + max(end - 16, least)), u64(key + end - 8)};
}

/// A separator outside the page is greater than all keys.
__attribute__((noinline, preserve_most)) static bool passes_slowly(const void *page, long size, long slot, const void *tail, long rest) {
  if (unlikely(slot + 2 > size)) return false;
  const long other = slot < HEADER ? min(slot, 8) : u16(page + slot);
  return likely(slot + 2 + other - 8 <= size) && is_at_least(tail, rest, page + slot + 2, other);
}

/// Whether the key is not less than the separator with that slot.
NT_INLINE bool passes(const Tie *tie, long slot) {
  // The window begins up to 40 bytes before the tail.
  if (likely((unsigned long)slot - 2 * HEADER <= tie->page_size - 2 * HEADER - 2 - WINDOW)) {
    const void *tail = tie->page + slot + 2;
    const long other = u16(tail - 2), end = other - 8 - tie->start;
    Window own = tie->window, stored;
    memcpy(&stored, tail + tie->start, WINDOW);
    const long first = __builtin_ctzl((NT_MASK(32, own != stored) & tie->inside) | 1ul << WINDOW);
    if (likely(first < WINDOW | end <= WINDOW)) return (first >= end) | ((uint64_t)NT_MASK(32, own >= stored) >> first & 1);
    const long last = min(other, tie->rest) - 8 - WINDOW;
    for (long at = 0; at < last && likely(slot + 2 + last + WINDOW <= tie->page_size);) {
      at = min(at + WINDOW, last);
      memcpy(&own, tie->tail + at, WINDOW), memcpy(&stored, tail + at, WINDOW);
      const uint32_t differing = NT_MASK(32, own != stored);
      if (differing) return NT_MASK(32, own >= stored) >> __builtin_ctz(differing) & 1;
      if (at == last) return tie->rest >= other;
    }
  }
  return passes_slowly(tie->page, tie->page_size, slot, tie->tail, tie->rest);
}

/// Halves the tie until at most that many separators are left. Branches are faster than conditional moves here, because a
/// right prediction already requests the next page.
NT_INLINE void narrow(Tie *tie, long separators) {
  while (tie->high - tie->low > separators) {
    const long middle = (tie->low + tie->high) >> 1;
    if (passes(tie, tie->slots[middle])) {
      tie->low = middle + 1;
      __asm__ volatile("");
    } else {
      tie->high = middle;
    }
  }
}

/// Settles many ties, each of at least one separator. They take turns without a branch, so that their waits overlap.
NT_INLINE void settle_all(Tie **ties, long count) {
  while (count > 0) {
    Tie **kept = ties;
    for (Tie **next = ties; next < ties + count; next++) {
      Tie *tie = *kept = *next;
      const long middle = (tie->low + tie->high) >> 1;
      const bool is_after = passes(tie, tie->slots[middle]);
      tie->low = nt_choose(is_after, middle + 1, tie->low), tie->high = nt_choose(is_after, tie->high, middle);
      kept += tie->low < tie->high;
    }
    count = kept - ties;
  }
}
