// Compares the processor-specific CRC-32C and page searches with their definitions. run.sh builds and runs this.
#include <stdio.h>
#include <stdlib.h>
#include "needletail.h"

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
    check(nt_leaf_search(heads, count, target) == below, "nt_leaf_search", count);
    check(nt_find_block(page, count * 16, target) == below, "nt_find_block", count);
    if (count <= 16) check(nt_find_in_block(heads, count, target) == below, "nt_find_in_block", count);
  }
}

int main(void) {
  check_checksums();
  for (size_t count = 0; count <= 400; count++) check_searches(count);
#if defined(__aarch64__)
  check(nt_has_crc32(), "nt_has_crc32", 0);
#endif
  return 0;
}
