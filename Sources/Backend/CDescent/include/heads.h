// Searches a branch's key heads: ascending 64-bit integers, one for each separator (layout: `BranchPage`). Counting
// the heads below a target takes one comparison each and no unpredictable branch. AVX2 compares four at a time, and
// NEON two.
//
// With the tree in the CPU cache, a get over 1M records takes 90 ns with these and 110 ns without. Otherwise memory
// latency dominates, and only batched lookups gain measurably.
#pragma once
#include <stddef.h>
#include <stdint.h>
#if defined(__x86_64__)
#include <immintrin.h>
#endif

#define NT_INLINE static inline __attribute__((always_inline))

/// How many of `count` <= 16 heads are smaller than `target`. Constant wherever its user is inlined.
typedef size_t (*nt_count_below)(const uint64_t *_Nonnull heads, size_t count, uint64_t target);

static inline size_t nt_count_below_scalar(const uint64_t *_Nonnull heads, size_t count, uint64_t target) {
  size_t below = 0;
  for (size_t i = 0; i < count; i++) below += heads[i] < target;
  return below;
}

// The vector versions always read 16 heads. A function with NT_VECTOR may be called only if `nt_has_vectors`.
#if defined(__x86_64__)
#define NT_VECTOR __attribute__((target("avx2,bmi,bmi2,popcnt")))

static inline int nt_has_vectors(void) {
  return (int)__builtin_expect(__builtin_cpu_supports("avx2") && __builtin_cpu_supports("bmi2"), 1);
}

/// Which of four heads are smaller than `target`. AVX2 compares signed integers, and flipping the top bits gives the
/// unsigned order.
NT_VECTOR NT_INLINE __m256i nt_below_4(const uint64_t *_Nonnull heads, uint64_t target) {
  const __m256i top = _mm256_set1_epi64x(INT64_MIN);
  return _mm256_cmpgt_epi64(_mm256_set1_epi64x((int64_t)target) ^ top, _mm256_loadu_si256((const __m256i *)heads) ^ top);
}

NT_VECTOR NT_INLINE size_t nt_count_below_vector(const uint64_t *_Nonnull heads, size_t count, uint64_t target) {
  // Two bytes for each head. Packing works within each half of a register. Restoring the order would take longer than
  // the comparisons, so the mask of the first `count` heads has that order too.
  static const uint32_t first[17] = {
      0, 0x3, 0xf, 0x3000f, 0xf000f, 0xf003f, 0xf00ff, 0x3f00ff, 0xff00ff, 0xff03ff, 0xff0fff, 0x3ff0fff, 0xfff0fff,
      0xfff3fff, 0xfffffff, 0x3fffffff, 0xffffffff};
  const __m256i below = _mm256_packs_epi32(
      _mm256_packs_epi32(nt_below_4(heads, target), nt_below_4(heads + 4, target)),
      _mm256_packs_epi32(nt_below_4(heads + 8, target), nt_below_4(heads + 12, target)));
  return (size_t)_mm_popcnt_u32((unsigned)_mm256_movemask_epi8(below) & first[count]) / 2;
}
#else
#define NT_VECTOR

/// NEON is part of every arm64 processor.
static inline int nt_has_vectors(void) { return 1; }

NT_INLINE size_t nt_count_below_vector(const uint64_t *_Nonnull heads, size_t count, uint64_t target) {
  typedef uint64_t pair __attribute__((vector_size(16)));
  const pair wanted = {target, target}, end = {count, count};
  pair below = {0, 0};
#pragma GCC unroll 8
  for (uint64_t i = 0; i < 16; i += 2) {
    pair some, index = {i, i + 1};
    __builtin_memcpy(&some, heads + i, sizeof some);
    // A true comparison is -1 in its lane.
    below -= (pair)((some < wanted) & (index < end));
  }
  return (size_t)(below[0] + below[1]);
}
#endif

/// How many of n heads are smaller than `target`.
NT_INLINE size_t nt_search_with(nt_count_below _Nonnull below, const void *_Nonnull start, size_t n, uint64_t target) {
  const uint64_t *heads = (const uint64_t *)start;
  size_t first = 0;
  for (; n > 16; n -= n / 2) first += __builtin_unpredictable(heads[first + n / 2 - 1] < target) ? n / 2 : 0;
  return first + below(heads + first, n, target);
}

static inline size_t nt_search_heads_scalar(const void *_Nonnull heads, size_t n, uint64_t target) {
  return nt_search_with(nt_count_below_scalar, heads, n, target);
}

NT_VECTOR static inline size_t nt_search_heads_vector(const void *_Nonnull heads, size_t n, uint64_t target) {
  return nt_search_with(nt_count_below_vector, heads, n, target);
}

/// How many of n heads are smaller than `target`: a branch's samples, or one of its blocks.
///
/// This reads up to 16 heads, or n + 7 if that is more. They lie inside the page if it has at least 512 bytes, and a
/// branch of n separators has at least `13 n + 128`.
static inline size_t nt_search_heads(const void *_Nonnull heads, size_t n, uint64_t target) {
  return nt_has_vectors() ? nt_search_heads_vector(heads, n, target) : nt_search_heads_scalar(heads, n, target);
}
