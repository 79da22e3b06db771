// CRC-32C, with the processor's instructions where it has them. Tests/Embedding/Shims/run.sh checks every variant.
#pragma once
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#if defined(__aarch64__)
#include <sys/auxv.h>
#endif

#if defined(__x86_64__)
/// The CRC of three consecutive lanes of `lane` bytes, computed in parallel. The instruction has a latency of three
/// cycles and a throughput of one, so a single lane would leave the unit two thirds idle. `near` and `far` are
/// x^(8·lane − 33) and x^(16·lane − 33) modulo the polynomial. Multiplying by them shifts a lane's CRC past the bytes
/// that follow it, and the reducing instruction supplies the missing 33 steps. Each `step` prefetches as many bytes of
/// `one` and `other` as it reads.
__attribute__((target("sse4.2,pclmul"), always_inline)) static inline uint64_t nt_crc32c_lanes(
    uint64_t crc, const uint8_t *_Nonnull b, size_t lane, size_t step, uint32_t near, uint32_t far,
    const char *_Nullable one, const char *_Nullable other) {
  uint64_t first = crc, second = 0, third = 0;
  for (size_t at = 0; at < lane; at += step) {
#pragma clang loop unroll(full)
    for (size_t line = 0; line < 3 * step; line += 64) {
      if (one) __builtin_prefetch(one + 3 * at + line);
      if (other) __builtin_prefetch(other + 3 * at + line);
    }
#pragma clang loop unroll(full)
    for (size_t i = 0; i < step; i += 8) {
      uint64_t x, y, z;
      memcpy(&x, b + at + i, 8);
      memcpy(&y, b + lane + at + i, 8);
      memcpy(&z, b + 2 * lane + at + i, 8);
      first = __builtin_ia32_crc32di(first, x);
      second = __builtin_ia32_crc32di(second, y);
      third = __builtin_ia32_crc32di(third, z);
    }
  }
  typedef long long pair __attribute__((vector_size(16)));
  pair left = {(long long)first, 0}, leftBy = {(long long)far, 0};
  pair middle = {(long long)second, 0}, middleBy = {(long long)near, 0};
  pair moved = (pair)__builtin_ia32_pclmulqdq128(left, leftBy, 0) ^ (pair)__builtin_ia32_pclmulqdq128(middle, middleBy, 0);
  return __builtin_ia32_crc32di(0, (uint64_t)moved[0]) ^ third;
}

__attribute__((target("sse4.2,pclmul"))) static inline uint32_t nt_crc32c_hw(
    uint32_t crc, const void *_Nonnull p, size_t n, const char *_Nullable one, const char *_Nullable other) {
  const uint8_t *b = (const uint8_t *)p;
  uint64_t c = ~crc;
  // A page of 4 KiB is three lanes of 1,360 bytes and 12 bytes more.
  for (; n >= 3 * 1360; n -= 3 * 1360, b += 3 * 1360) {
    // Constant arguments remove the tests for prefetches from the loop.
    c = one || other ? nt_crc32c_lanes(c, b, 1360, 80, 0x3f70cc6f, 0x5aa1f3cf, one, other)
                     : nt_crc32c_lanes(c, b, 1360, 272, 0x3f70cc6f, 0x5aa1f3cf, NULL, NULL);
    if (one) one += 3 * 1360;
    if (other) other += 3 * 1360;
  }
  for (; n >= 3 * 168; n -= 3 * 168, b += 3 * 168) c = nt_crc32c_lanes(c, b, 168, 56, 0x1b3d8f29, 0xa60ce07b, NULL, NULL);
  while (n >= 8) {
    uint64_t w;
    memcpy(&w, b, 8);
    c = __builtin_ia32_crc32di(c, w);
    b += 8;
    n -= 8;
  }
  while (n--) c = __builtin_ia32_crc32qi((uint32_t)c, *b++);
  return ~(uint32_t)c;
}
#elif defined(__aarch64__)
/// The CRC instructions are optional in ARMv8.0.
static inline int nt_has_crc32(void) { return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0; }

/// In assembly, because compilers offer the intrinsics only with a flag or an attribute that they spell differently.
static inline uint32_t nt_crc32c_word(uint32_t crc, const uint8_t *_Nonnull bytes) {
  uint64_t word;
  memcpy(&word, bytes, 8);
  __asm__ volatile(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(crc) : "r"(word));
  return crc;
}

static inline uint32_t nt_crc32c_hw(
    uint32_t crc, const void *_Nonnull p, size_t n, const char *_Nullable one, const char *_Nullable other) {
  const uint8_t *b = (const uint8_t *)p;
  uint32_t c = ~crc;
  size_t at = 0;
  for (; n - at >= 64; at += 64) {
    if (one) __builtin_prefetch(one + at);
    if (other) __builtin_prefetch(other + at);
#pragma GCC unroll 8
    for (size_t i = 0; i < 64; i += 8) c = nt_crc32c_word(c, b + at + i);
  }
  for (; n - at >= 8; at += 8) c = nt_crc32c_word(c, b + at);
  for (; at < n; at++) __asm__ volatile(".arch_extension crc\n\tcrc32cb %w0, %w0, %w1" : "+r"(c) : "r"((uint32_t)b[at]));
  return ~c;
}
#endif

// A CRC is linear, so the entries for the eight single bits determine a table: NT_SPAN_8 lists all their XOR combinations.
#define NT_SPAN_1(v, a) v, v ^ a
#define NT_SPAN_2(v, a, b) NT_SPAN_1(v, a), NT_SPAN_1(v ^ b, a)
#define NT_SPAN_4(v, a, b, c, d) \
  NT_SPAN_2(v, a, b), NT_SPAN_2(v ^ c, a, b), NT_SPAN_2(v ^ d, a, b), NT_SPAN_2(v ^ c ^ d, a, b)
#define NT_SPAN_6(v, a, b, c, d, e, f)                                                     \
  NT_SPAN_4(v, a, b, c, d), NT_SPAN_4(v ^ e, a, b, c, d), NT_SPAN_4(v ^ f, a, b, c, d), \
      NT_SPAN_4(v ^ e ^ f, a, b, c, d)
#define NT_SPAN_8(v, a, b, c, d, e, f, g, h)                                                                 \
  NT_SPAN_6(v, a, b, c, d, e, f), NT_SPAN_6(v ^ g, a, b, c, d, e, f), NT_SPAN_6(v ^ h, a, b, c, d, e, f), \
      NT_SPAN_6(v ^ g ^ h, a, b, c, d, e, f)

/// Table-driven CRC-32C (slicing-by-8), for processors without the instruction. Not inlined, so that callers stay small.
__attribute__((noinline)) static inline uint32_t nt_crc32c_soft(uint32_t crc, const void *_Nonnull p, size_t n) {
  // table[k][x] is the CRC register after the byte x and k zero bytes.
  static const uint32_t table[8][256] = {
      {NT_SPAN_8(0, 0xf26b8303, 0xe13b70f7, 0xc79a971f, 0x8ad958cf, 0x105ec76f, 0x20bd8ede, 0x417b1dbc, 0x82f63b78)},
      {NT_SPAN_8(0, 0x13a29877, 0x274530ee, 0x4e8a61dc, 0x9d14c3b8, 0x3fc5f181, 0x7f8be302, 0xff17c604, 0xfbc3faf9)},
      {NT_SPAN_8(0, 0xa541927e, 0x4f6f520d, 0x9edea41a, 0x38513ec5, 0x70a27d8a, 0xe144fb14, 0xc76580d9, 0x8b277743)},
      {NT_SPAN_8(0, 0xdd45aab8, 0xbf672381, 0x7b2231f3, 0xf64463e6, 0xe964b13d, 0xd725148b, 0xaba65fe7, 0x52a0c93f)},
      {NT_SPAN_8(0, 0x38116fac, 0x7022df58, 0xe045beb0, 0xc5670b91, 0x8f2261d3, 0x1ba8b557, 0x37516aae, 0x6ea2d55c)},
      {NT_SPAN_8(0, 0xef306b19, 0xdb8ca0c3, 0xb2f53777, 0x6006181f, 0xc00c303e, 0x85f4168d, 0x0e045beb, 0x1c08b7d6)},
      {NT_SPAN_8(0, 0x68032cc8, 0xd0065990, 0xa5e0c5d1, 0x4e2dfd53, 0x9c5bfaa6, 0x3d5b83bd, 0x7ab7077a, 0xf56e0ef4)},
      {NT_SPAN_8(0, 0x493c7d27, 0x9278fa4e, 0x211d826d, 0x423b04da, 0x847609b4, 0x0d006599, 0x1a00cb32, 0x34019664)},
  };
  const uint8_t *b = (const uint8_t *)p;
  uint32_t c = ~crc;
  for (; n >= 8; n -= 8, b += 8) {
    c = table[7][b[0] ^ (c & 255)] ^ table[6][b[1] ^ (c >> 8 & 255)] ^ table[5][b[2] ^ (c >> 16 & 255)] ^
        table[4][b[3] ^ (c >> 24)] ^ table[3][b[4]] ^ table[2][b[5]] ^ table[1][b[6]] ^ table[0][b[7]];
  }
  while (n--) c = (c >> 8) ^ table[0][*b++ ^ (c & 255)];
  return ~c;
}

/// `nt_crc32c` that also prefetches n bytes each at `one` and `other`. The prefetches are spread over the computation,
/// during which the memory bus is idle. Issued all at once, they would stall when the CPU's miss buffers are full.
static inline uint32_t nt_crc32c_fetching(
    uint32_t crc, const void *_Nonnull p, size_t n, const void *_Nullable one, const void *_Nullable other) {
#if defined(__x86_64__)
  if (__builtin_cpu_supports("sse4.2") && __builtin_cpu_supports("pclmul")) {
    return nt_crc32c_hw(crc, p, n, (const char *)one, (const char *)other);
  }
#elif defined(__aarch64__)
  if (nt_has_crc32()) return nt_crc32c_hw(crc, p, n, (const char *)one, (const char *)other);
#endif
  return nt_crc32c_soft(crc, p, n);
}

/// CRC-32C (Castagnoli) of n bytes, continuing from `crc` (0 to begin).
static inline uint32_t nt_crc32c(uint32_t crc, const void *_Nonnull p, size_t n) {
  return nt_crc32c_fetching(crc, p, n, NULL, NULL);
}
