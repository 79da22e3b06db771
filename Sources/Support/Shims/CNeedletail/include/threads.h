// Thread functions that Swift's Glibc module lacks.
#pragma once
#include <linux/futex.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/// Names the calling thread in /proc and debuggers; the kernel keeps 15 bytes.
static inline void nt_name_thread(const char *_Nonnull name) { prctl(PR_SET_NAME, name, 0, 0, 0); }

/// Sleeps while `word` has this value, until `nt_futex_wake` or for `limit_ns` if that is not negative. Wakeups may be
/// spurious, so the caller must read the word again.
static inline void nt_futex_wait(uint32_t *_Nonnull word, uint32_t value, int64_t limit_ns) {
  struct timespec limit = {.tv_sec = limit_ns / 1000000000, .tv_nsec = limit_ns % 1000000000};
  syscall(SYS_futex, word, FUTEX_WAIT_PRIVATE, value, limit_ns < 0 ? NULL : &limit, NULL, 0);
}

/// Wakes the one thread that sleeps on `word`.
static inline void nt_futex_wake(uint32_t *_Nonnull word) {
  syscall(SYS_futex, word, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
}

/// `nt_futex_wait` and `nt_futex_wake` for a word in memory that processes share.
static inline void nt_shared_futex_wait(void *_Nonnull word, uint32_t value, int64_t limit_ns) {
  struct timespec limit = {.tv_sec = limit_ns / 1000000000, .tv_nsec = limit_ns % 1000000000};
  syscall(SYS_futex, word, FUTEX_WAIT, value, &limit, NULL, 0);
}

static inline void nt_shared_futex_wake(void *_Nonnull word) { syscall(SYS_futex, word, FUTEX_WAKE, 1, NULL, NULL, 0); }

/// Processors that the calling thread may run on, one bit each. Returns how many bytes of `mask` were written, or -1.
static inline long nt_affinity(void *_Nonnull mask, size_t size) {
  return syscall(SYS_sched_getaffinity, 0, size, mask);
}

/// Confines the calling thread to some processors. Returns 0, or -1.
static inline long nt_set_affinity(const void *_Nonnull mask, size_t size) {
  return syscall(SYS_sched_setaffinity, 0, size, mask);
}
