// Tests the reactor's io_uring operations on a private socket pair. A successful setup proves little: Linux 5.19 has
// provided buffers but rejects a multishot receive, and a sandbox may reject any operation.
#pragma once
#include <unistd.h>

enum { nt_probe_poll, nt_probe_receive, nt_probe_send, nt_probe_cancel, nt_probe_count };

/// Consumes the available completions. `results` receives each operation's first result, and finished operations are
/// removed from `open`.
static inline void nt_ring_probe_take(struct nt_reactor_ring *_Nonnull r, int32_t *_Nonnull results,
                                      unsigned *_Nonnull open, unsigned *_Nonnull seen) {
  uint32_t head = nt_ring_head(r), tail = nt_ring_tail(r);
  for (; head != tail; head++) {
    struct nt_completion c = nt_ring_completion(r, head);
    unsigned bit = 1u << c.data;
    if (!(*seen & bit)) results[c.data] = c.result;
    *seen |= bit;
    if (!(c.flags & IORING_CQE_F_MORE)) *open &= ~bit;
    if (c.flags & IORING_CQE_F_BUFFER) nt_ring_return_buffer(r, c.flags >> IORING_CQE_BUFFER_SHIFT);
    nt_ring_advance(r, 1);
  }
  nt_ring_publish_buffers(r);
}

/// Submits what is queued and takes completions until `wanted` operations are seen, or with 0 until none is open. 0 or
/// -errno.
static inline int nt_ring_probe_wait(struct nt_reactor_ring *_Nonnull r, unsigned wanted, int32_t *_Nonnull results,
                                     unsigned *_Nonnull open, unsigned *_Nonnull seen) {
  for (int turn = 0; turn < 100; turn++) {
    int rc = nt_ring_wait(r, 100);
    if (rc < 0) return rc;
    nt_ring_probe_take(r, results, open, seen);
    if (wanted ? (*seen & wanted) == wanted : !*open) return 0;
  }
  return -ETIME;
}

static inline int nt_ring_probe_pair(struct nt_reactor_ring *_Nonnull r, const int *_Nonnull pair,
                                     const char *_Nullable *_Nonnull refused) {
  static const char *const names[nt_probe_count] = {"multishot poll by io_uring", "multishot receive by io_uring",
                                                    "send by io_uring", "cancel by io_uring"};
  const unsigned first = 1u << nt_probe_poll | 1u << nt_probe_receive | 1u << nt_probe_send;
  int32_t results[nt_probe_count] = {0};
  unsigned open = first, seen = 0;
  *refused = "io_uring_enter";
  // Write a byte first, so that every operation completes at once.
  if (write(pair[1], "", 1) != 1) return -EIO;
  if (nt_ring_poll(r, pair[0], nt_probe_poll) < 0 || nt_ring_receive(r, pair[0], nt_probe_receive, 0) < 0 ||
      nt_ring_send(r, pair[0], "", 1, nt_probe_send) < 0)
    return -EBUSY;
  int rc = nt_ring_probe_wait(r, first, results, &open, &seen);
  if (rc < 0) return rc;
  // A kernel that ignores the multishot flag ends the operation after one completion. Treat that as unsupported.
  if (results[nt_probe_receive] >= 0 && !(open & 1u << nt_probe_receive)) results[nt_probe_receive] = -EOPNOTSUPP;
  if (results[nt_probe_poll] >= 0 && !(open & 1u << nt_probe_poll)) results[nt_probe_poll] = -EOPNOTSUPP;
  // Ends the poll by a cancel, and the receive by the end of the stream.
  if (open & 1u << nt_probe_poll) {
    open |= 1u << nt_probe_cancel;
    if (nt_ring_cancel(r, nt_probe_poll, nt_probe_cancel) < 0) return -EBUSY;
  }
  shutdown(pair[1], SHUT_WR);
  rc = nt_ring_probe_wait(r, 0, results, &open, &seen);
  if (rc < 0) return rc;
  for (int i = 0; i < nt_probe_count; i++) {
    *refused = names[i];
    if (results[i] < 0) return results[i];
  }
  return 0;
}

/// Tries each operation once. Returns 0, or -errno and the name of the rejected operation; the ring is then unusable.
static inline int nt_ring_probe(struct nt_reactor_ring *_Nonnull r, const char *_Nullable *_Nonnull refused) {
  int pair[2];
  *refused = "socketpair";
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) < 0) return -errno;
  int rc = nt_ring_probe_pair(r, pair, refused);
  close(pair[0]);
  close(pair[1]);
  return rc;
}
