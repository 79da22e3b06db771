// What the plain loops have in common: workload W's keys and random choices, and a clock. See docs/reference/matrix.md.
#pragma once
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { KEY = 24, GETS = 200000 };

static inline uint64_t mix64(uint64_t z) {
  z += 0x9E3779B97F4A7C15u;
  z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9u;
  z = (z ^ z >> 27) * 0x94D049BB133111EBu;
  return z ^ z >> 31;
}

static inline double seconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec + now.tv_nsec * 1e-9;
}

// Keys of random records among `n`, all of which are there.
static inline char *random_keys(uint64_t n, uint64_t seed) {
  char *keys = (char *)malloc((size_t)GETS * KEY + 1);
  if (!keys) exit(2);
  for (uint64_t i = 0; i < GETS; i++) {
    uint64_t id = (uint64_t)((unsigned __int128)mix64(seed * GETS + i) * n >> 64);
    snprintf(keys + i * KEY, KEY + 1, "/registry/pods/%09llu", (unsigned long long)(2 * id));
  }
  return keys;
}

// Both ends of a value, so that it must be there.
static inline uint64_t ends(const void *value, size_t length) {
  uint64_t first, last;
  memcpy(&first, value, 8);
  memcpy(&last, (const char *)value + length - 8, 8);
  return first + last;
}

static inline int ascending(const void *a, const void *b) {
  double x = *(const double *)a, y = *(const double *)b;
  return (x > y) - (x < y);
}

// Runs all gets to warm up, and others for their rate; then times some by themselves. Prints the rate and the median in nanoseconds.
static inline void measure(uint64_t n, uint64_t (*gets)(const char *keys, int count)) {
  static double each[GETS / 10];
  char *keys = random_keys(n, 0);
  uint64_t sum = gets(keys, GETS);
  free(keys);
  keys = random_keys(n, 1);
  double before = seconds();
  sum += gets(keys, GETS);
  double rate = GETS / (seconds() - before);
  free(keys);
  keys = random_keys(n, 2);
  for (int i = 0; i < GETS / 10; i++) {
    before = seconds();
    sum += gets(keys + (size_t)i * KEY, 1);
    each[i] = seconds() - before;
  }
  free(keys);
  qsort(each, GETS / 10, sizeof each[0], ascending);
  printf("%.0f %.0f %016llx\n", rate, each[GETS / 20] * 1e9, (unsigned long long)sum);
}
