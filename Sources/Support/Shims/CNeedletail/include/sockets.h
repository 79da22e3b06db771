// Sockets, epoll and eventfd. Errors are returned as -errno unless noted. Accepts, receives and sends retry EINTR.
#pragma once
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

static inline int nt_set_blocking(int fd, int blocking) {
  int flags = fcntl(fd, F_GETFL);
  if (flags < 0) return -errno;
  return fcntl(fd, F_SETFL, blocking ? flags & ~O_NONBLOCK : flags | O_NONBLOCK) < 0 ? -errno : 0;
}

/// Returns a listening stream socket, or -errno. With a negative backlog, the socket is bound but does not listen yet.
static inline int nt_listen(const struct sockaddr *_Nonnull address, socklen_t length, int backlog) {
  int fd = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0), one = 1, error;
  if (fd < 0) return -errno;
  if (address->sa_family != AF_UNIX) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
  if (address->sa_family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &one, sizeof one);
  if (bind(fd, address, length) == 0 && (backlog < 0 || listen(fd, backlog) == 0)) return fd;
  error = errno;
  close(fd);
  return -error;
}

/// A unix socket's address; -ENAMETOOLONG when the path does not fit.
static inline int nt_unix_address(struct sockaddr_un *_Nonnull address, const char *_Nonnull path) {
  memset(address, 0, sizeof *address);
  address->sun_family = AF_UNIX;
  if (strlen(path) >= sizeof address->sun_path) return -ENAMETOOLONG;
  strcpy(address->sun_path, path);
  return 0;
}

/// Returns a listening unix socket. A stale socket file is replaced, and one in use gives EADDRINUSE.
static inline int nt_listen_unix(const char *_Nonnull path, int backlog) {
  struct sockaddr_un address;
  struct stat status;
  int rc = nt_unix_address(&address, path);
  if (rc < 0) return rc;
  if (lstat(path, &status) == 0 && S_ISSOCK(status.st_mode)) {
    int probe = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (probe < 0) return -errno;
    int refused = connect(probe, (struct sockaddr *)&address, sizeof address) < 0 && errno == ECONNREFUSED;
    close(probe);
    if (refused) unlink(path);
  }
  return nt_listen((struct sockaddr *)&address, sizeof address, backlog);
}

static inline int nt_is_unix_socket(int fd) {
  struct sockaddr_storage address;
  socklen_t length = sizeof address;
  return getsockname(fd, (struct sockaddr *)&address, &length) == 0 && address.ss_family == AF_UNIX;
}

/// The local port of a TCP socket, or 0 for other sockets.
static inline int nt_local_port(int fd) {
  struct sockaddr_storage address;
  socklen_t length = sizeof address;
  if (getsockname(fd, (struct sockaddr *)&address, &length) < 0) return 0;
  if (address.ss_family == AF_INET) return ntohs(((struct sockaddr_in *)&address)->sin_port);
  if (address.ss_family == AF_INET6) return ntohs(((struct sockaddr_in6 *)&address)->sin6_port);
  return 0;
}

/// Copies the zero-terminated local path of a unix socket. Returns its length, or 0 for other sockets.
static inline int nt_local_path(int fd, char *_Nonnull text, int size) {
  struct sockaddr_un address;
  socklen_t length = sizeof address;
  memset(&address, 0, sizeof address);
  if (getsockname(fd, (struct sockaddr *)&address, &length) < 0 || address.sun_family != AF_UNIX) return 0;
  int count = (int)strnlen(address.sun_path, sizeof address.sun_path);
  if (count >= size) return 0;
  memcpy(text, address.sun_path, (size_t)count);
  text[count] = 0;
  return count;
}

/// Sets TCP_NODELAY, and keepalives that detect a dead peer after about a minute. Errors, as on unix sockets, are
/// ignored.
static inline void nt_tune_stream(int fd) {
  int one = 1, idle = 30, interval = 10, count = 3;
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
  setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof one);
  setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof idle);
  setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval, sizeof interval);
  setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &count, sizeof count);
}

static inline int nt_accept(int listener) {
  int fd;
  do fd = (int)syscall(SYS_accept4, listener, NULL, NULL, SOCK_CLOEXEC);
  while (fd < 0 && errno == EINTR);
  return fd < 0 ? -errno : fd;
}

/// Bytes received, 0 at the end of the stream, or -errno; never blocks.
static inline long nt_receive(int fd, void *_Nonnull bytes, size_t count) {
  ssize_t n;
  do n = recv(fd, bytes, count, MSG_DONTWAIT);
  while (n < 0 && errno == EINTR);
  return n < 0 ? -errno : n;
}

/// The same, without consuming the bytes.
static inline long nt_peek(int fd, void *_Nonnull bytes, size_t count) {
  ssize_t n;
  do n = recv(fd, bytes, count, MSG_DONTWAIT | MSG_PEEK);
  while (n < 0 && errno == EINTR);
  return n < 0 ? -errno : n;
}

/// Returns 0 if the peer is connected, 1 if it has stopped sending (it may have closed or only half-closed), and 2 if
/// the connection is gone. Unread bytes do not affect the result.
static inline int nt_peer_state(int fd) {
  struct pollfd news = {fd, EPOLLRDHUP, 0};  // poll.h has POLLRDHUP only with _GNU_SOURCE.
  if (poll(&news, 1, 0) <= 0) return 0;
  return news.revents & (POLLERR | POLLHUP) ? 2 : 1;
}

/// The bytes in the socket's send buffer that the peer has not acknowledged; 0 on an error.
static inline int nt_unacknowledged_bytes(int fd) {
  int count = 0;
  return ioctl(fd, TIOCOUTQ, &count) == 0 ? count : 0;
}

/// Bytes sent or -errno; never blocks, never raises SIGPIPE.
static inline long nt_send(int fd, const void *_Nonnull bytes, size_t count) {
  ssize_t n;
  do n = send(fd, bytes, count, MSG_NOSIGNAL | MSG_DONTWAIT);
  while (n < 0 && errno == EINTR);
  return n < 0 ? -errno : n;
}

/// `nt_send` of several pieces.
static inline long nt_send_pieces(int fd, struct iovec *_Nonnull pieces, size_t count) {
  struct msghdr message = {.msg_iov = pieces, .msg_iovlen = count};
  ssize_t n;
  do n = sendmsg(fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
  while (n < 0 && errno == EINTR);
  return n < 0 ? -errno : n;
}

/// A timerfd that expires periodically. The period is below one second.
static inline int nt_periodic_timer(int period_ms) {
  int fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
  if (fd < 0) return -errno;
  struct timespec period = {.tv_sec = period_ms / 1000, .tv_nsec = period_ms % 1000 * 1000000l};
  struct itimerspec setting = {.it_interval = period, .it_value = period};
  if (timerfd_settime(fd, 0, &setting, NULL) == 0) return fd;
  int code = errno;
  close(fd);
  return -code;
}

static inline int nt_epoll_create(void) {
  int fd = epoll_create1(EPOLL_CLOEXEC);
  return fd < 0 ? -errno : fd;
}

static inline int nt_epoll_add(int ep, int fd, uint32_t events, uint64_t data) {
  struct epoll_event event = {.events = events, .data.u64 = data};
  return epoll_ctl(ep, EPOLL_CTL_ADD, fd, &event) < 0 ? -errno : 0;
}

static inline int nt_epoll_modify(int ep, int fd, uint32_t events, uint64_t data) {
  struct epoll_event event = {.events = events, .data.u64 = data};
  return epoll_ctl(ep, EPOLL_CTL_MOD, fd, &event) < 0 ? -errno : 0;
}

static inline int nt_epoll_remove(int ep, int fd) {
  struct epoll_event event = {0};
  return epoll_ctl(ep, EPOLL_CTL_DEL, fd, &event) < 0 ? -errno : 0;
}

/// Events, 0 after the time-out or a signal, or -errno.
static inline int nt_epoll_wait(int ep, struct epoll_event *_Nonnull events, int count, int timeout_ms) {
  int n = epoll_wait(ep, events, count, timeout_ms);
  if (n < 0) return errno == EINTR ? 0 : -errno;
  return n;
}

static inline int nt_eventfd(void) {
  int fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  return fd < 0 ? -errno : fd;
}

/// Wakes the thread that polls the eventfd. EAGAIN is ignored, because a full counter has already woken that thread.
static inline void nt_eventfd_signal(int fd) {
  uint64_t one = 1;
  while (write(fd, &one, sizeof one) < 0 && errno == EINTR) {
  }
}

/// Monotonic clock in nanoseconds.
static inline uint64_t nt_nanoseconds(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return (uint64_t)t.tv_sec * 1000000000ull + (uint64_t)t.tv_nsec;
}

/// Monotonic clock in milliseconds at the kernel's tick: cheap, a few milliseconds coarse.
static inline uint64_t nt_coarse_milliseconds(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC_COARSE, &t);
  return (uint64_t)t.tv_sec * 1000ull + (uint64_t)t.tv_nsec / 1000000ull;
}

// Counters with one writing thread and readers on others: a relaxed load and store is enough, and no data race.
static inline void nt_counter_add(uint64_t *_Nonnull counter, uint64_t n) {
  __atomic_store_n(counter, __atomic_load_n(counter, __ATOMIC_RELAXED) + n, __ATOMIC_RELAXED);
}
static inline uint64_t nt_counter_read(const uint64_t *_Nonnull counter) {
  return __atomic_load_n(counter, __ATOMIC_RELAXED);
}
