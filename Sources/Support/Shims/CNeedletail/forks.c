// Delays `fork` while another thread is between `nt_delay_forks` and `nt_allow_forks`. A forked child inherits the
// Swift runtime's locks without the threads that hold them. It would wait forever for a lazy initializer or for type
// metadata that another thread had begun. This file is C, so that it needs neither of those itself.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "forks.h"

#include <errno.h>
#include <pthread.h>

// Hide these functions, because Needletail's C API library exports every visible name that begins with nt_.
#define HIDDEN __attribute__((visibility("hidden")))

enum { HANDLERS_MAX = 8 };

// Prefers the forking thread, which overlapping opens would otherwise starve.
static pthread_rwlock_t gate = PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
static _Thread_local unsigned depth;
static struct {
  void (*prepare)(void), (*parent)(void), (*child)(void);
} handlers[HANDLERS_MAX];
static int handler_count, registration_error;
static pthread_mutex_t registration = PTHREAD_MUTEX_INITIALIZER;

HIDDEN void nt_delay_forks(void) {
  if (depth++ == 0) pthread_rwlock_rdlock(&gate);
}

HIDDEN int nt_try_delay_forks(void) {
  const int error = depth == 0 ? pthread_rwlock_tryrdlock(&gate) : 0;
  if (error == 0) depth++;
  return error;
}

HIDDEN void nt_allow_forks(void) {
  if (--depth == 0) pthread_rwlock_unlock(&gate);
}

HIDDEN int nt_at_fork(void (*prepare)(void), void (*parent)(void), void (*child)(void)) {
  nt_delay_forks();
  pthread_mutex_lock(&registration);
  int error = handler_count == HANDLERS_MAX ? ENOMEM : registration_error;
  if (error == 0) {
    handlers[handler_count].prepare = prepare;
    handlers[handler_count].parent = parent;
    handlers[handler_count++].child = child;
  }
  pthread_mutex_unlock(&registration);
  nt_allow_forks();
  return error;
}

static void before_fork(void) {
  pthread_rwlock_wrlock(&gate);
  for (int i = handler_count; i-- > 0;) handlers[i].prepare();
}

static void in_parent(void) {
  for (int i = 0; i < handler_count; i++) handlers[i].parent();
  pthread_rwlock_unlock(&gate);
}

static void in_child(void) {
  for (int i = 0; i < handler_count; i++) handlers[i].child();
  // Reinitialize the lock. Unlocking would not work, because it records the parent's thread ID and waiting threads.
  gate = (pthread_rwlock_t)PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
}

// Registers at load time, because a registration at first use could itself coincide with a fork.
__attribute__((constructor)) static void register_handlers(void) {
  registration_error = pthread_atfork(before_fork, in_parent, in_child);
}
