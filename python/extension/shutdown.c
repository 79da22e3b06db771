/* The end of the interpreter, which stops daemon threads without ending their transactions.
 *
 * The library's exit handler syncs each open file, and can close it cleanly only without a write transaction or a commit. */
#include "engine.h"

#include <time.h>

static bool is_installed;

/* Runs after the last Python code, so atexit functions and finalizers can still commit. A daemon thread may be in the
 * library, but it stops when it next needs the GIL. */
static void abort_writers(void) {
  /* A program that embeds Python may initialize it again. */
  is_installed = false;
  for (Link *node = environments.next; node != &environments; node = node->next) {
    Environment *env = LINK_OWNER(Environment, node);
    if (env->process.generation != process_generation || env->readonly) continue;
    pthread_mutex_lock(&env->process.writer_call);
    nt_abort(env->process.writer);
    env->process.writer = NULL;
    pthread_mutex_unlock(&env->process.writer_call);
    while (env->process.commits) nanosleep(&(struct timespec){.tv_nsec = 100000}, NULL);
  }
}

bool shutdown_install(void) {
  if (!is_installed) is_installed = Py_AtExit(abort_writers) == 0;
  return is_installed || PyErr_Format(PyExc_ImportError, "too many exit functions are registered");
}

bool shutdown_allows_wait(Environment *env) {
  int available;
  if (Py_IsInitialized() || (sem_getvalue(&env->process.write_lock, &available) == 0 && available > 0)) return true;
  return raise_error("LockError", "the interpreter is shutting down, and a write transaction is still open");
}
