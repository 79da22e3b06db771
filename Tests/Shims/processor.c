// Compares the processor-specific CRC-32C and page searches with their definitions. run.sh builds and runs this.
#include <stdio.h>
#include <stdlib.h>
#include "crc32c.h"
#include "lookups.h"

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

/// A tree of one leaf. Key i is the first i bytes of `text`, and its value has i % 3 bytes.
static void check_descent(void) {
  enum { KEYS = 60 };
  static _Alignas(64) uint8_t page[4096], text[KEYS + 1], buckets[32 * NT_BUCKET_BYTES];
  for (size_t i = 0; i < sizeof text; i++) text[i] = (uint8_t)next_random();
  page[16] = 1, page[20] = KEYS;
  uint16_t record = sizeof page;
  const uint8_t *values[KEYS + 1];
  for (int i = 1; i <= KEYS; i++) {
    const int tail = i > 8 ? i - 8 : 0;
    record -= 4 + tail + i % 3;
    page[record] = i, page[record + 2] = i % 3, values[i] = page + record + 4 + tail;
    memcpy(page + record + 4, text + 8, tail);
    for (int byte = 0; byte < i - tail; byte++) page[32 + 8 * i - 1 - byte] = text[byte];
    memcpy(page + 32 + 8 * KEYS + 2 * (i - 1), &record, 2);
  }
  static struct nt_finger finger;
  const struct nt_pages pages = {
      .base = page, .shift = 12, .size = sizeof page, .prefix = page, .limit = 1, .buckets = buckets, .bucket_count = 32,
      .finger = &finger};
  // The second round follows the hints of the first.
  for (int round = 0; round < 2; round++) {
    for (int i = 1; i <= KEYS; i++) {
      const struct nt_span value = nt_best_descent()->get(&pages, (struct nt_span){text, i});
      check(value.start == values[i] && value.count == i % 3, "a get", i);
      check(nt_best_descent()->get(&pages, (struct nt_span){text + 1, i}).count == NT_MISSING, "a missing key", i);
    }
  }
}

int main(void) {
  check_checksums();
  check_descent();
  for (size_t count = 0; count <= 400; count++) check_searches(count);
#if defined(__aarch64__)
  check(nt_has_crc32(), "nt_has_crc32", 0);
#endif
  return 0;
}
