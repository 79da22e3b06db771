// Preloaded into the server, imitates an older kernel. REFUSED selects the behaviour:
//
//   receive, poll, write  the io_uring operation is unknown
//   no-iowait             rings lack IORING_FEAT_NO_IOWAIT, and reject its flag
//   blocking              WAL writes fail with EAGAIN: all through io_uring, and every other one through pwritev2
#define _GNU_SOURCE
#include <dlfcn.h>
#include <liburing.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define REAL(function) ((__typeof__(&function))dlsym(RTLD_NEXT, #function))

/// A reactor creates its ring on its own thread.
static __thread struct io_uring *own_ring;

static int refuses(const char *name) { return getenv("REFUSED") && !strcmp(getenv("REFUSED"), name); }

static int is_unknown(const struct io_uring_sqe *entry) {
  if (entry->opcode == IORING_OP_RECV) return refuses("receive") && entry->ioprio & IORING_RECV_MULTISHOT;
  return entry->opcode == IORING_OP_POLL_ADD ? refuses("poll") : entry->opcode == IORING_OP_WRITE && refuses("write");
}

/// Replaces the operation with a receive from an empty socket.
static void make_it_block(struct io_uring_sqe *entry) {
  static int pair[2], buffer;
  if (!pair[1] && socketpair(AF_UNIX, SOCK_STREAM, 0, pair)) abort();
  *entry = (struct io_uring_sqe){.opcode = IORING_OP_RECV, .fd = pair[0], .addr = (uintptr_t)&buffer, .len = 1,
                                 .msg_flags = MSG_DONTWAIT, .user_data = entry->user_data};
}

static void change(struct io_uring *ring) {
  for (unsigned at = *ring->sq.khead; at != ring->sq.sqe_tail; at++) {
    struct io_uring_sqe *entry = &ring->sq.sqes[at & ring->sq.ring_mask];
    if (is_unknown(entry)) entry->opcode = 255;
    // Only the WAL's writes have the flag RWF_DSYNC and a whole block. Its probe writes one byte.
    if (refuses("blocking") && entry->rw_flags == RWF_DSYNC && entry->len >= 4096) make_it_block(entry);
  }
}

int io_uring_queue_init_params(unsigned entries, struct io_uring *ring, struct io_uring_params *parameters) {
  int result = REAL(io_uring_queue_init_params)(entries, own_ring = ring, parameters);
  if (refuses("no-iowait")) ring->features = parameters->features &= ~(1u << 17);
  return result;
}

int io_uring_submit(struct io_uring *ring) {
  change(ring);
  return REAL(io_uring_submit)(ring);
}

// The type of `argument` differs between releases of liburing, so the function has another name in C.
int enter(unsigned ring, unsigned count, unsigned awaited, unsigned flags, void *argument, size_t size) __asm__("io_uring_enter2");
int enter(unsigned ring, unsigned count, unsigned awaited, unsigned flags, void *argument, size_t size) {
  if (refuses("no-iowait") && flags & 1u << 7) return -EINVAL;
  change(own_ring);
  return REAL(io_uring_enter2)(ring, count, awaited, flags, argument, size);
}

static int is_in_wal(int file) {
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/member/wal/");
}

long syscall(long number, ...) {
  static __thread unsigned writes;
  long a[6];
  va_list list;
  va_start(list, number);
  for (int i = 0; i < 6; i++) a[i] = va_arg(list, long);
  va_end(list);
  if (number == SYS_pwritev2 && refuses("blocking") && is_in_wal((int)a[0]) && writes++ % 2) {
    fputs("injected EAGAIN\n", stderr);
    errno = EAGAIN;
    return -1;
  }
  return REAL(syscall)(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
