// File system calls that Swift's Glibc module lacks, or whose flags it lacks.
#pragma once
#include <errno.h>
#include <fcntl.h>
#include <linux/stat.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "sandbox.h"

// Values of the Linux ABI, for headers that hide them without _GNU_SOURCE.
#define NT_RWF_DSYNC 0x00000002
#define NT_SEEK_DATA 3
#define NT_OFD_GETLK 36
#define NT_OFD_SETLK 37
#define NT_IOC_GETFLAGS _IOR('f', 1, long)
#define NT_IOC_SETFLAGS _IOW('f', 2, long)
#define NT_NOCOW_FL 0x00800000
#if defined(__aarch64__)
#define NT_O_DIRECT 0200000
#else
#define NT_O_DIRECT 040000
#endif

/// Opens relative to a directory. Returns the descriptor or -errno.
static inline int nt_openat(int directory, const char *_Nonnull name, int flags, unsigned mode) {
  for (;;) {
    int fd = openat(directory, name, flags | O_CLOEXEC, (mode_t)mode);
    if (fd >= 0) return fd;
    if (errno != EINTR) return -errno;
  }
}

/// Returns the bytes written, which may be fewer than `count`, or -errno. Retries EINTR, which writes nothing.
static inline ssize_t nt_pwrite(int fd, const void *_Nonnull bytes, size_t count, int64_t offset) {
  for (;;) {
    ssize_t n = pwrite(fd, bytes, count, (off_t)offset);
    if (n >= 0) return n;
    if (errno != EINTR) return -errno;
  }
}

/// One write that is durable when it returns; bytes written or -errno. Where a file system or sandbox lacks RWF_DSYNC or
/// pwritev2, the call has written nothing, and pwrite and fdatasync replace it.
static inline ssize_t nt_pwrite_dsync(int fd, const void *_Nonnull bytes, size_t count, int64_t offset) {
  struct iovec vector = {.iov_base = (void *)bytes, .iov_len = count};
  for (;;) {
    ssize_t n = syscall(SYS_pwritev2, fd, &vector, 1, (long)offset, (long)((uint64_t)offset >> 32), NT_RWF_DSYNC);
    if (n >= 0) return n;
    if (errno == EOPNOTSUPP || errno == ENOSYS) break;
    if (errno != EINTR) return -errno;
  }
  ssize_t written = nt_pwrite(fd, bytes, count, offset);
  return written < 0 || fdatasync(fd) == 0 ? written : -errno;
}

/// pread; bytes read (0 at the end of the file) or -errno.
static inline ssize_t nt_pread(int fd, void *_Nonnull bytes, size_t count, int64_t offset) {
  for (;;) {
    ssize_t n = pread(fd, bytes, count, (off_t)offset);
    if (n >= 0) return n;
    if (errno != EINTR) return -errno;
  }
}

/// fsync, once: after an error Linux may forget what failed, so a second call proves nothing. 0 or -errno.
static inline int nt_fsync(int fd) { return fsync(fd) == 0 ? 0 : -errno; }

/// Reserves the blocks of a file and sets its size; where the file system cannot, sets the size alone. 0 or -errno.
static inline int nt_reserve(int fd, int64_t size) {
  for (;;) {
    if (syscall(SYS_fallocate, fd, 0, (long)0, (long)size) == 0) return 0;
    if (errno == EINTR) continue;
    if (errno != EOPNOTSUPP && errno != ENOSYS) return -errno;
    return ftruncate(fd, (off_t)size) == 0 ? 0 : -errno;
  }
}

/// The size of an open file or -errno.
static inline int64_t nt_file_size(int fd) {
  struct stat status;
  return fstat(fd, &status) == 0 ? (int64_t)status.st_size : -(int64_t)errno;
}

/// Whether `path` names that file. False after an error. Unlike `stat`, this does not ask for the file's times, which would
/// make the next write update the inode, and would flush the file on NFS.
static inline bool nt_names_file(const char *_Nonnull path, dev_t device, ino_t inode) {
  struct statx status;
  return syscall(SYS_statx, AT_FDCWD, path, 0, STATX_INO, &status) == 0 && status.stx_ino == inode &&
         makedev(status.stx_dev_major, status.stx_dev_minor) == device;
}

/// The offset of the first data at or after `offset`, or INT64_MAX if there is none. Bytes before it read as zeros.
/// Returns `offset` if the file system cannot report holes.
static inline int64_t nt_next_data(int fd, int64_t offset) {
  off_t found = lseek(fd, offset, NT_SEEK_DATA);
  if (found >= 0) return found;
  return errno == ENXIO ? INT64_MAX : offset;
}

/// 0 or -errno.
static inline int nt_renameat(int directory, const char *_Nonnull from, const char *_Nonnull to) {
  return renameat(directory, from, directory, to) == 0 ? 0 : -errno;
}
static inline int nt_unlinkat(int directory, const char *_Nonnull name) {
  return unlinkat(directory, name, 0) == 0 ? 0 : -errno;
}

/// Fills `bytes` from the system's random source. 0 or -errno.
static inline int nt_random(void *_Nonnull bytes, size_t count) {
  uint8_t *p = (uint8_t *)bytes;
  while (count > 0) {
    ssize_t n = getrandom(p, count, 0);
    if (n < 0) {
      if (errno == EINTR) continue;
      return -errno;
    }
    p += n;
    count -= (size_t)n;
  }
  return 0;
}

/// A non-blocking eventfd, or -errno.
static inline int nt_signal_open(void) {
  int fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  return fd >= 0 ? fd : -errno;
}
static inline void nt_signal_raise(int fd) {
  uint64_t one = 1;
  ssize_t ignored = write(fd, &one, sizeof one);
  (void)ignored;
}

/// Disables copy-on-write for a new, empty file on btrfs, so that overwrites of reserved space succeed on a full disk.
/// That also disables btrfs's checksums, but the files have their own. Does nothing on other file systems.
static inline void nt_overwrite_in_place(int fd) {
  struct statfs status;
  int flags = 0;
  if (fstatfs(fd, &status) != 0 || (uint32_t)status.f_type != 0x9123683E) return;
  if (ioctl(fd, NT_IOC_GETFLAGS, &flags) != 0) return;
  flags |= NT_NOCOW_FL;
  (void)ioctl(fd, NT_IOC_SETFLAGS, &flags);
}

/// `nt_overwrite_in_place` for a file whose contents are not needed, also through an overlay. btrfs ignores the flag
/// unless the file is empty, so this may empty it.
static inline void nt_overwrite_in_place_discarding(int fd) {
  struct statfs status;
  int flags = 0;
  if (fstatfs(fd, &status) != 0 || ((uint32_t)status.f_type != 0x9123683E && status.f_type != 0x794C7630)) return;
  if (ioctl(fd, NT_IOC_GETFLAGS, &flags) != 0 || flags & NT_NOCOW_FL) return;
  int wanted = (flags | NT_NOCOW_FL) & ~0x4;  // FS_COMPR_FL excludes it
  if (ioctl(fd, NT_IOC_SETFLAGS, &wanted) != 0 || ioctl(fd, NT_IOC_GETFLAGS, &flags) != 0 || flags & NT_NOCOW_FL) return;
  if (ftruncate(fd, 0) == 0) (void)ioctl(fd, NT_IOC_SETFLAGS, &wanted);
}

/// Sets or removes an open file description lock on `count` bytes, or to the end if that is 0. Does not wait. 0 or -errno.
static inline int nt_lock_bytes(int fd, int type, int64_t start, int64_t count) {
  struct flock lock = {.l_type = (short)type, .l_whence = SEEK_SET, .l_start = start, .l_len = count};
  return fcntl(fd, NT_OFD_SETLK, &lock) == 0 ? 0 : -errno;
}

/// Whether another descriptor holds a lock on some of these bytes that conflicts with `type`. A lock of the whole file does
/// not count: that is how NFS implements flock.
static inline int nt_bytes_are_locked(int fd, int type, int64_t start, int64_t count) {
  struct flock lock = {.l_type = (short)type, .l_whence = SEEK_SET, .l_start = start, .l_len = count};
  return fcntl(fd, NT_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK && lock.l_len != 0;
}

/// Whether other hosts may have the file open, with page caches of their own. FUSE counts, because it hides the
/// underlying file system.
static inline int nt_is_on_network(int fd) {
  struct statfs status;
  if (fstatfs(fd, &status) != 0) return 0;
  switch ((uint32_t)status.f_type) {
    case 0x6969:                                    // NFS
    case 0x517B: case 0xFF534D42: case 0xFE534D42:  // SMB
    case 0x5346414F: case 0x6B414653:               // AFS
    case 0x01021997:                                // 9P
    case 0x00C36400:                                // Ceph
    case 0x73757245:                                // Coda
    case 0x0BD00BD0:                                // Lustre
    case 0x19830326:                                // BeeGFS
    case 0x47504653:                                // GPFS
    case 0x01161970:                                // GFS2
    case 0x7461636F:                                // OCFS2
    case 0x65735546:                                // FUSE
      return 1;
    default: return 0;
  }
}

/// The type of the file's file system, or 0.
static inline uint32_t nt_file_system(int fd) {
  struct statfs status;
  return fstatfs(fd, &status) == 0 ? (uint32_t)status.f_type : 0;
}

/// The pages of a file's range in the page cache. `cached` includes those that are still being read.
struct nt_cache_pages { uint64_t cached, dirty, writeback, evicted, recently_evicted; };

/// 0, or -1 if the kernel cannot tell, as before Linux 6.5, or if a seccomp filter forbids asking.
static inline int nt_cache_status(int fd, long offset, long count, struct nt_cache_pages *_Nonnull pages) {
  uint64_t range[2] = {(uint64_t)offset, (uint64_t)count};
  return nt_may_call(NT_CALL_CACHESTAT) && syscall(NT_SYS_CACHESTAT, fd, range, pages, 0) == 0 ? 0 : -1;
}

/// Whether the page cache holds any of these bytes in a dirty folio: 1 or 0, and -1 if that is unknown.
static inline int nt_has_dirty(int fd, long offset, long count) {
  struct nt_cache_pages pages;
  return nt_cache_status(fd, offset, count, &pages) == 0 ? pages.dirty > 0 : -1;
}

/// How many of these pages the page cache holds or is reading. -1 if that is unknown.
static inline long nt_present_pages(int fd, long offset, long count) {
  struct nt_cache_pages pages;
  return nt_cache_status(fd, offset, count, &pages) == 0 ? (long)pages.cached : -1;
}

/// 0 if the page cache lacks the byte at `offset`, and the kernel may then start reading it. Otherwise 1, also if the
/// kernel cannot tell.
static inline int nt_reads_without_waiting(int fd, long offset) {
  enum { NO_WAIT = 8 };
  char byte;
  struct iovec vector = {.iov_base = &byte, .iov_len = 1};
  return syscall(SYS_preadv2, fd, &vector, 1L, offset, 0L, (long)NO_WAIT) >= 0 || errno != EAGAIN;
}

/// Makes `fd` a copy of `source` that is closed on exec. 0 or -errno.
static inline int nt_replace_descriptor(int fd, int source) {
  return syscall(SYS_dup3, source, fd, O_CLOEXEC) >= 0 ? 0 : -errno;
}

static inline int nt_is_tmpfs(int fd) { return nt_file_system(fd) == 0x01021994; }

/// Gives `to` the access control list of `from`, or none if that has none. 0, or -1 with `errno`.
static inline int nt_copy_acl(int from, int to) {
  const char *name = "system.posix_acl_access";
  char list[8192];
  ssize_t length = fgetxattr(from, name, list, sizeof list);
  if (length >= 0) return fsetxattr(to, name, list, (size_t)length, 0);
  if (errno == ERANGE) return -1;
  // A new file inherits the default list of its directory.
  (void)fremovexattr(to, name);
  return 0;
}
