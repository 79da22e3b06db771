// Preloaded into the server. Counts swift_retain by thread and object, and appends a line to the file $RETAINS whenever a count
// reaches a multiple of 1,000: the thread, the object and the caller. A retain is an atomic write to the object's first cache line.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static __thread struct {
  void *object;
  unsigned count;
} counts[1021];

static inline __attribute__((always_inline)) void count(void *object) {
  if (!object) return;
  unsigned slot = ((uintptr_t)object >> 4) % 1021;
  // A frequent object keeps its slot: a rare one only wears the count down.
  if (counts[slot].object != object && counts[slot].count > 0) {
    counts[slot].count--;
    return;
  }
  counts[slot].object = object;
  if (++counts[slot].count % 1000) return;
  int file = open(getenv("RETAINS"), O_WRONLY | O_CREAT | O_APPEND, 0600);
  Dl_info caller;
  void *from = __builtin_return_address(0);
  dladdr(from, &caller);
  dprintf(file, "%d %p %#tx\n", gettid(), object, (char *)from - (char *)caller.dli_fbase);
  close(file);
}

void *swift_retain(void *object) {
  static void *(*retain)(void *);
  if (!retain) retain = dlsym(RTLD_NEXT, "swift_retain");
  count(object);
  return retain(object);
}
