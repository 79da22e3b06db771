// Compares the processor-specific CRC-32C and page searches with their definitions. run.sh builds and runs this.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "crc32c.h"
#include "lookups.h"
#include "masks.h"

static void check(int holds, const char *what, size_t size) {
  if (holds) return;
  fprintf(stderr, "%s is wrong for size %zu\n", what, size);
  exit(1);
}

static uint64_t next_random(void) {
  static uint64_t state = 1;
  state ^= state << 13;
  state ^= state >> 7;
  return state ^= state << 17;
}

static uint32_t bitwise_crc(uint32_t crc, const uint8_t *bytes, size_t count) {
  crc = ~crc;
  for (size_t i = 0; i < count; i++) {
    crc ^= bytes[i];
    for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? 0x82F63B78 : 0);
  }
  return ~crc;
}

static void check_checksums(void) {
  static uint8_t bytes[9000 + 8];
  for (size_t i = 0; i < sizeof bytes; i++) bytes[i] = (uint8_t)next_random();
  check(nt_crc32c(0, "123456789", 9) == 0xE3069283, "the standard check value", 9);
  for (size_t count = 0; count <= 9000; count += count < 600 ? 1 : 13) {
    const uint8_t *start = bytes + next_random() % 8;
    const uint32_t seed = (uint32_t)next_random(), expected = bitwise_crc(seed, start, count);
    check(nt_crc32c_soft(seed, start, count) == expected, "nt_crc32c_soft", count);
    check(nt_crc32c(seed, start, count) == expected, "nt_crc32c", count);
    check(nt_crc32c_fetching(seed, start, count, bytes, start) == expected, "nt_crc32c_fetching", count);
  }
}

static int compare(const void *a, const void *b) {
  const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
  return (x > y) - (x < y);
}

/// The heads are followed by random bytes, which the vector searches read and must ignore.
static void check_searches(size_t count) {
  static uint64_t page[512];
  uint64_t *heads = page + 4;
  for (size_t i = 0; i < 512; i++) page[i] = next_random();
  if (count > 1) heads[0] = heads[1];
  qsort(heads, count, sizeof *heads, compare);
  for (size_t i = 0; i < 3 * count + 2; i++) {
    const uint64_t target = i < 3 * count ? heads[i / 3] + i % 3 - 1 : i == 3 * count ? 0 : UINT64_MAX;
    size_t below = 0;
    while (below < count && heads[below] < target) below++;
    check(nt_search_heads(heads, count, target) == below, "nt_search_heads", count);
  }
}

/// Few different values make equal lanes common, and those at both ends expose a signed comparison.
static void check_masks(size_t round) {
  static const uint8_t values[] = {0, 1, 127, 128, 254, 255};
  uint8_t bytes[1 + 64];
  for (size_t i = 0; i < sizeof bytes; i++) bytes[i] = values[round % 6 + next_random() % (6 - round % 6)];
  const uint8_t *a = bytes + round / 6 % 2, *b = a + 16, limit = values[next_random() % 6];
  uint16_t tags[32];
  memcpy(tags, a, sizeof tags);
  const uint16_t tag = tags[next_random() % 32];
  uint32_t differing = 0, at_most = 0, equal = 0, least = 255;
  const nt_bytes_16 lesser = nt_lesser_16(nt_load_16(a), nt_load_16(b));
  for (int i = 0; i < 16; i++) {
    differing |= (a[i] != b[i]) << i, at_most |= (a[i] <= limit) << i;
    if (a[i] < least) least = a[i];
    check(lesser[i] == (a[i] < b[i] ? a[i] : b[i]), "nt_lesser_16", 16);
  }
  for (int i = 0; i < 32; i++) equal |= (uint32_t)(tags[i] == tag) << i;
  check(nt_differing_16(a, b) == differing, "nt_differing_16", 16);
  check(nt_at_most_16(a, limit) == at_most, "nt_at_most_16", 16);
  check(nt_least_16(nt_load_16(a)) == least, "nt_least_16", 16);
  check(nt_equal_32(a, tag) == equal, "nt_equal_32", 32);
}

/// A tree of one branch, in page 0. The first i bytes of `text` separate child i from its predecessor. Child i is page
/// i + 1, and its summary is 100 + i.
static void check_descent(const struct nt_descent *descent) {
  enum { KEYS = 60, SIZE = 4096 };
  static _Alignas(64) uint8_t file[(KEYS + 2) * SIZE], text[KEYS];
  for (size_t i = 0; i < sizeof text; i++) text[i] = (uint8_t)next_random();
  file[16] = 2, file[17] = 1, file[20] = KEYS;
  uint8_t *heads = file + 64, *children = heads + 8 * KEYS, *counts = children + 4 * (KEYS + 1);
  uint8_t *slots = counts + 2 * (KEYS + 1);
  for (int i = 0; i <= KEYS; i++) children[4 * i] = i + 1, counts[2 * i] = 100 + i;
  uint16_t upper = SIZE;
  for (int i = 1; i <= KEYS; i++) {
    for (int byte = 0; byte < i && byte < 8; byte++) heads[8 * i - 1 - byte] = text[byte];
    if (i % 16 == 0) memcpy(file + 32 + 8 * (i / 16 - 1), heads + 8 * (i - 1), 8);
    if (i > 8) upper -= 2 + i - 8, file[upper] = i, memcpy(file + upper + 2, text + 8, i - 8);
    const uint16_t slot = i > 8 ? upper : i;
    memcpy(slots + 2 * (i - 1), &slot, 2);
  }
  const struct nt_pages pages = {.base = file, .shift = 12, .size = SIZE, .prefix = file + 32, .level = 1, .limit = KEYS + 2};
  for (int i = 1; i <= KEYS; i++) {
    struct nt_path_step step;
    struct nt_span batch[] = {{text, i}, {NULL, NT_UNUSUAL}};
    const struct nt_span leaf = descent->find_leaf(&pages, batch[0], &step);
    check(leaf.start == file + (i + 1) * SIZE && leaf.count == 100 + i, "find_leaf", i);
    check(step.page == file && step.index == i, "the path", i);
    descent->find_leaves(&pages, batch, 2);
    check(batch[0].start == leaf.start && batch[0].count == leaf.count && batch[1].count == NT_UNUSUAL, "find_leaves", i);
  }
}

int main(void) {
  check_checksums();
  check_descent(&nt_scalar_descent);
  check_descent(nt_best_descent());
  for (size_t round = 0; round < 2000; round++) check_masks(round);
  for (size_t count = 0; count <= 400; count++) check_searches(count);
#if defined(__aarch64__)
  check(nt_has_crc32(), "nt_has_crc32", 0);
#endif
  return 0;
}
