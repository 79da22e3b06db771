// The steps of a lookup in a leaf. `LeafPage` has the layout.
#pragma once
#include "steps.h"

NT_INLINE const uint16_t *leaf_slots(const void *page, long n) { return (const void *)(leaf_heads(page) + n); }
NT_INLINE const void *leaf_prefix(const void *page, long n) { return leaf_slots(page, n) + n; }

/// Prefetches about the length of a record in a leaf of n entries, and at most 5 lines. A batch is limited by the
/// number of its misses, not by their latency, so it leaves the value until its length is known.
NT_INLINE void prefetch_record(Pages *pages, const Lookup *lookup, long offset, long n, Way way) {
  const void *record = lookup->page + offset;
  prefetch(record);
  // After a guess, the key probably has a tail.
  if (!way.is_batch || lookup->is_guess) prefetch(record + LINE);
  if (way.is_batch || n * 80 >= pages->size) return;
  prefetch(record + 2 * LINE);
  if (n * 160 >= pages->size) return;
  prefetch(record + 3 * LINE), prefetch(record + 4 * LINE);
}

/// Prefetches the heads and slots of a leaf with n entries.
NT_INLINE void prefetch_arrays(const void *page, long n, Way way) {
  prefetch(page + LINE), prefetch(page + 2 * LINE);
  // In a batch, and for very many heads, the waits of a binary search cost less than all lines.
  if (way.is_batch && n > BLOCK) prefetch(page + 3 * LINE), prefetch(leaf_slots(page, n) + n / 2);
  if (way.is_batch || n > 300) return;
  for (const void *line = page + 3 * LINE; line < leaf_prefix(page, n); line += 4 * LINE)
    for (long i = 0; i < 4; i++) prefetch(line + i * LINE);
}

/// Prefetches what the lookup will read in a leaf of n entries. With a correct hint that is everything, so the leaf
/// costs one wait for memory.
NT_INLINE void prefetch_leaf(Pages *pages, Lookup *lookup, long n, Way way) {
  const void *page = lookup->page;
  // A seek's caller copies the prefix, and often reads the neighbouring entries.
  if (way.is_seek) prefetch_arrays(page, n, way), prefetch(leaf_prefix(page, n));
  const uint32_t hint = lookup->hint = hint_of(lookup, way);
  if (hint) {
    const long i = lookup->index = (long)hint >> lookup->used << lost_bits(n, lookup->used);
    prefetch(leaf_heads(page) + i), prefetch(leaf_slots(page, n) + i);
    if (lookup->is_guess) prefetch(leaf_prefix(page, n)), prefetch(leaf_prefix(page, n) + min(lookup->length, LINE));
    prefetch_record(pages, lookup, hinted_part(hint) << pages->shift >> PART_BITS, n, way);
  } else if (!way.is_seek) {
    prefetch_arrays(page, n, way);
  }
}

/// Whether the record's lengths and its key lie inside the page.
NT_INLINE bool is_inside(Pages *pages, const void *page, long record) {
  return likely(record >= HEADER) && likely(record + 4 <= pages->size) &&
         likely(record + u16(page + record) - 4 <= pages->size);
}

/// Ends the lookup at a record with its key.
NT_INLINE bool take_value(Pages *pages, Lookup *lookup, long record) {
  const long start = record + max(u16(lookup->page + record), 8) - 4, length = u16(lookup->page + record + 2);
  lookup->result = (Span){lookup->page + start, length};
  if (likely(length < OVERFLOW_FLAG)) return unlikely(start + length > pages->size) && end(lookup, NT_UNUSUAL);
  lookup->result.count = start + OVERFLOW_BYTES <= pages->size ? NT_OVERFLOW : NT_UNUSUAL;
  return false;
}

/// Whether a record with the key's head has the rest of the key too.
NT_INLINE bool has_rest(Pages *pages, const Lookup *lookup, long record) {
  const void *page = lookup->page;
  const long rest = lookup->length - prefix_of(page);
  return is_inside(pages, page, record) && likely(u16(page + record) == rest) &&
         likely(equal_tails(lookup->key + prefix_of(page) + 8, page + record + 4, rest));
}

/// Whether entry i has the key. Its slot shows whether the record is the one that was prefetched.
NT_INLINE bool is_hinted_entry(Pages *pages, const Lookup *lookup, long i) {
  const long record = leaf_slots(lookup->page, lookup->count)[i];
  return likely(part_of(pages, record) == hinted_part(lookup->hint)) && likely(lookup->heads[i] == lookup->head) &&
         has_rest(pages, lookup, record);
}

/// The sign of the key minus entry i, or 0 for a record outside the page.
NT_INLINE long order_at(Pages *pages, const Lookup *lookup, long i) {
  if (lookup->heads[i] != lookup->head) return lookup->head < lookup->heads[i] ? -1 : 1;
  const void *page = lookup->page;
  const long record = leaf_slots(page, lookup->count)[i], prefix = prefix_of(page);
  if (!is_inside(pages, page, record)) return 0;
  return compare_tails(lookup->key + prefix + 8, lookup->length - prefix, page + record + 4, u16(page + record));
}

/// Whether the key lies between entry i and its predecessor.
NT_INLINE bool is_before_entry(Pages *pages, const Lookup *lookup, long i) {
  return likely(i > 0) && likely(order_at(pages, lookup, i) < 0) && likely(order_at(pages, lookup, i - 1) > 0);
}

/// Whether an absent key's place has entries on both sides. Otherwise only the branches show that it is in this leaf.
NT_INLINE bool is_between_entries(const Lookup *lookup) { return lookup->index > 0 && lookup->index < lookup->count; }

/// The hint for entry i, given the choices in the branches.
NT_INLINE uint32_t hint_for(Pages *pages, const Lookup *lookup, long i) {
  const long n = lookup->count, record = leaf_slots(lookup->page, n)[i];
  return lookup->trail | (uint32_t)(part_of(pages, record) << TAG_BITS | i >> lost_bits(n, lookup->used) << lookup->used);
}

/// Ends the lookup at entry i, and remembers the way there.
NT_INLINE bool learn(Pages *pages, Lookup *lookup, long i, Way way) {
  const long record = leaf_slots(lookup->page, lookup->count)[i];
  if (lookup->bucket) store_hint(pages, lookup->bucket, hint_for(pages, lookup, i), way.find_tag);
  lookup->index = i;
  return take_value(pages, lookup, record);
}

/// Finds the first entry with the key's head.
NT_INLINE bool search_heads(Lookup *lookup, Way way) {
  const void *page = lookup->page;
  const long n = lookup->count, i = lookup->index = nt_search_with(way.below, leaf_heads(page), n, lookup->head);
  if (i == n || leaf_heads(page)[i] != lookup->head) return end(lookup, NT_MISSING);
  prefetch(page + leaf_slots(page, n)[i]);
  return true;
}

/// Enters the leaf and searches its heads, unless the hint leads to the record.
NT_INLINE bool step_to_entry(Pages *pages, Lookup *lookup, Way way) {
  if (!enter(pages, lookup, 0)) return false;
  const void *page = lookup->page;
  const long n = lookup->count;
  // After a guess, no fence keys imply the prefix.
  if (lookup->is_guess && unlikely(!has_prefix(lookup->key, lookup->length, leaf_prefix(page, n), prefix_of(page))) &&
      !pages->omits_prefix)
    return end(lookup, way.is_seek ? NT_UNUSUAL : NT_MISSING);
  if (lookup->hint && likely(lookup->index < n)) {
    if (likely(is_hinted_entry(pages, lookup, lookup->index)))
      return take_value(pages, lookup, leaf_slots(page, n)[lookup->index]);
    if (way.is_seek && is_before_entry(pages, lookup, lookup->index)) return end(lookup, NT_MISSING);
    // Insertions move an entry but not its record, and the hint may lack the index's low bits.
    for (long i = lookup->index + 1; i < min(n, lookup->index + BLOCK); i++)
      if (unlikely(is_hinted_entry(pages, lookup, i))) return learn(pages, lookup, i, way);
  }
  return search_heads(lookup, way);
}

/// Compares the tails of the entries with the key's head.
NT_INLINE bool step_to_record(Pages *pages, Lookup *lookup, Way way) {
  const void *page = lookup->page;
  const long n = lookup->count, prefix = prefix_of(page);
  const uint16_t *slots = leaf_slots(page, n);
  long low = lookup->index, high = low + 1;
  if (leaf_heads(page)[high] == lookup->head) {
    high = lookup->head + 1 ? (long)nt_search_with(way.below, leaf_heads(page), n, lookup->head + 1) : n;
    // Each comparison would otherwise wait for memory in turn. A fixed count saves a mispredicted branch.
    for (long i = 1; i < 16; i++) prefetch(page + slots[low + ((high - low) * i >> 4)] + 4);
  } else {
    if (!way.is_batch) prefetch_record(pages, lookup, slots[low], n, way);
    if (has_rest(pages, lookup, slots[low])) return learn(pages, lookup, low, way);
  }
  while (low < high) {
    const long middle = (low + high) >> 1, record = slots[middle];
    prefetch_tail(page + record, lookup->length - prefix);
    if (!is_inside(pages, page, record)) return end(lookup, NT_UNUSUAL);
    const long order =
        compare_tails(lookup->key + prefix + 8, lookup->length - prefix, page + record + 4, u16(page + record));
    if (order == 0) return learn(pages, lookup, middle, way);
    if (order > 0) low = middle + 1;
    else high = middle;
  }
  lookup->index = low;
  return end(lookup, NT_MISSING);
}
