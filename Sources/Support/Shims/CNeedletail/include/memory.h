// Memory: prefetch, search, compiler fences, membarrier.
#pragma once
#include <malloc.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static inline void nt_prefetch(const void *_Nonnull address) { __builtin_prefetch(address, 0, 3); }

/// Into the second-level cache, for bytes that are not needed at once.
static inline void nt_prefetch_far(const void *_Nonnull address) { __builtin_prefetch(address, 0, 2); }

/// A load that the compiler keeps. Unlike a prefetch, it takes a page fault.
static inline void nt_touch(const void *_Nonnull address) { (void)*(const volatile char *)address; }

/// A clock for telling a page fault from a load. Its rate may be off by a factor of 2, but it needs no system call
/// whatever the kernel's clock source, and does not wait for earlier loads.
static inline long nt_rough_nanoseconds(void) {
#if defined(__x86_64__)
  return (long)(__builtin_ia32_rdtsc() >> 1);
#elif defined(__aarch64__)
  uint64_t ticks, hertz;
  __asm__ volatile("mrs %0, cntvct_el0; mrs %1, cntfrq_el0" : "=r"(ticks), "=r"(hertz) : : "memory");
  return (long)(ticks * (1000000000 / (hertz | 1) ?: 1));
#else
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000 + now.tv_nsec;
#endif
}

/// Removes the pages and the page table of an aligned part of a shared file mapping. Other threads may go on using it.
static inline void nt_unmap_pages(void *_Nonnull start, size_t count) {
  enum { MAY_MOVE = 1, DONT_UNMAP = 4 };
  if (madvise(start, count, MADV_DONTNEED) != 0) return;
  // Kernels before Linux 6.14 keep the empty table. This moves it to a new mapping, and leaves the old one in place.
  const long moved = syscall(SYS_mremap, start, count, count, (long)(MAY_MOVE | DONT_UNMAP), NULL);
  if (moved != -1) syscall(SYS_munmap, moved, count);
}

/// string.h declares memmem only with _GNU_SOURCE.
const void *_Nullable nt_memmem(const void *_Nonnull bytes, size_t count, const void *_Nonnull wanted, size_t wanted_count)
    __asm__("memmem");

/// Orders loads and stores for the compiler only: the processor's half is membarrier's job.
static inline void nt_compiler_fence(void) { __atomic_signal_fence(__ATOMIC_SEQ_CST); }

/// Registers the process for private expedited membarriers. Returns 0, or -1 if the kernel or a sandbox rejects it.
static inline int nt_membarrier_register(void) { return (int)syscall(SYS_membarrier, 1 << 4, 0, 0); }

/// Every running thread of this process passes a full barrier before this returns.
static inline int nt_membarrier(void) { return (int)syscall(SYS_membarrier, 1 << 3, 0, 0); }

/// Copies a page with non-temporal stores, which avoid reading the destination and evicting the readers' cache lines.
/// Call `nt_store_fence` before publishing the page.
static inline void nt_store_page(void *_Nonnull to, const void *_Nonnull from, size_t n) {
#if defined(__x86_64__)
  typedef long long pair __attribute__((vector_size(16)));
  if ((((uintptr_t)to | (uintptr_t)from | n) & 15) == 0) {
#pragma clang loop unroll_count(4)
    for (size_t i = 0; i < n; i += 16) {
      __builtin_nontemporal_store(*(const pair *)((const char *)from + i), (pair *)((char *)to + i));
    }
    return;
  }
#endif
  memcpy(to, from, n);
}

/// Orders `nt_store_page` before later stores.
static inline void nt_store_fence(void) {
#if defined(__x86_64__)
  __builtin_ia32_sfence();
#endif
}

/// Returns the allocator's free memory to the system. Allocations in the same arena wait meanwhile.
static inline void nt_trim_memory(void) { malloc_trim(0); }
