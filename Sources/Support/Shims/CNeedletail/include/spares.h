// Spare descriptors, which keep a file available to a forked child that loses access to its path.
//
// A spare has an open file description of its own, so it shares no lock with the parent. A fork handler may call these
// functions.
#pragma once
#include <fcntl.h>
#include <unistd.h>

/// Opens the file of `fd` again with the same access, wherever it is now. -1 without /proc or permission.
static inline int nt_open_again(int fd) {
  int flags = fcntl(fd, F_GETFL);
  if (flags < 0) return -1;
  char path[32] = "/proc/self/fd/";
  char *digit = path + sizeof "/proc/self/fd/" - 1;
  for (int rest = fd; rest >= 10; rest /= 10) digit++;
  do *digit-- = (char)('0' + fd % 10);
  while (fd /= 10);
  return open(path, (flags & O_ACCMODE) | O_NONBLOCK | O_CLOEXEC);
}

/// A daemon may close all descriptors and reuse their numbers. A spare is therefore marked by its file offset, which
/// nothing else uses.
static inline off_t nt_spare_mark(int fd) { return 0x4E544442 + (off_t)fd; }

static inline int nt_is_spare(int fd) { return fd >= 0 && lseek(fd, 0, SEEK_CUR) == nt_spare_mark(fd); }

/// Closes `fd`, and returns a spare for its file, or -1.
static inline int nt_exchange_for_spare(int fd) {
  int spare = nt_open_again(fd);
  close(fd);
  if (spare < 0 || lseek(spare, nt_spare_mark(spare), SEEK_SET) >= 0) return spare;
  close(spare);
  return -1;
}
