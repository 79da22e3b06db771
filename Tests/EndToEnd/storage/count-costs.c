// Preloaded into a client. Counts its allocations and its system calls for I/O, and prints them at exit as a JSON line on stderr.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

static _Atomic long allocations, sends, recvs, polls, reads, writes;

// dlsym can allocate, so these use glibc's other names for its allocator.
void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_memalign(size_t, size_t);

void *malloc(size_t size) {
  allocations++;
  return __libc_malloc(size);
}

void *calloc(size_t count, size_t size) {
  allocations++;
  return __libc_calloc(count, size);
}

int posix_memalign(void **result, size_t alignment, size_t size) {
  allocations++;
  return (*result = __libc_memalign(alignment, size)) ? 0 : ENOMEM;
}

#define FORWARD(name, ...)                    \
  static __typeof__(name) *_Atomic next;      \
  if (!next) next = dlsym(RTLD_NEXT, #name);  \
  name##s++;                                  \
  return next(__VA_ARGS__)

ssize_t send(int fd, const void *bytes, size_t count, int flags) { FORWARD(send, fd, bytes, count, flags); }
ssize_t recv(int fd, void *bytes, size_t count, int flags) { FORWARD(recv, fd, bytes, count, flags); }
int poll(struct pollfd *entries, nfds_t count, int timeout) { FORWARD(poll, entries, count, timeout); }
ssize_t read(int fd, void *bytes, size_t count) { FORWARD(read, fd, bytes, count); }
ssize_t write(int fd, const void *bytes, size_t count) { FORWARD(write, fd, bytes, count); }

__attribute__((destructor)) static void report(void) {
  dprintf(2, "{\"allocations\": %ld, \"send\": %ld, \"recv\": %ld, \"poll\": %ld, \"read\": %ld, \"write\": %ld}\n", allocations, sends,
          recvs, polls, reads, writes);
}
