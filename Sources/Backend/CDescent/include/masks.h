// The vector operations of a leaf's search that Swift cannot express. They need only SSE2 or NEON, so Swift inlines them.
#pragma once
#include <stdbool.h>
#include <stdint.h>

typedef uint8_t nt_bytes_16 __attribute__((ext_vector_type(16)));

/// Turns a comparison of vectors into one bit for each lane.
#define NT_MASK(lanes, comparison)                                  \
  ({                                                                \
    typedef bool flags __attribute__((ext_vector_type(lanes)));     \
    const flags result = __builtin_convertvector(comparison, flags); \
    uint##lanes##_t bits;                                           \
    __builtin_memcpy(&bits, &result, sizeof bits);                  \
    bits;                                                           \
  })

static inline nt_bytes_16 nt_load_16(const void *_Nonnull bytes) {
  nt_bytes_16 vector;
  __builtin_memcpy(&vector, bytes, sizeof vector);
  return vector;
}

static inline uint16_t nt_differing_16(const void *_Nonnull a, const void *_Nonnull b) {
  return NT_MASK(16, nt_load_16(a) != nt_load_16(b));
}

static inline uint16_t nt_at_most_16(const void *_Nonnull bytes, uint8_t limit) { return NT_MASK(16, nt_load_16(bytes) <= limit); }

static inline uint32_t nt_equal_32(const void *_Nonnull tags, uint16_t tag) {
  uint16_t __attribute__((ext_vector_type(32))) vector;
  __builtin_memcpy(&vector, tags, sizeof vector);
  return NT_MASK(32, vector == tag);
}

static inline nt_bytes_16 nt_lesser_16(nt_bytes_16 a, nt_bytes_16 b) { return __builtin_elementwise_min(a, b); }
static inline uint8_t nt_least_16(nt_bytes_16 bytes) { return __builtin_reduce_min(bytes); }

/// A conditional move, which the compiler does not turn into a branch.
static inline long nt_choose(bool condition, long yes, long no) { return __builtin_unpredictable(condition) ? yes : no; }
