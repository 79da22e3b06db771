// Finds out which of the optional system calls a thread's seccomp filters allow.
//
// A process cannot read its filters, and a denied call may kill it. So a child tries the calls. That happens at load
// time, when the process is usually small, and has no other threads, no signal handlers and no locked files.
//
// A thread with a filter that was added later does without the calls. No child tests such a filter, because programs
// that confine themselves often forbid new processes too.
//
// Doing without the calls under any filter would need no child, but every container has a filter. Without `cachestat`, a
// server makes 0.86 write calls for each put instead of 0.015, and 7.9 instead of 2.0 for a lone put.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

// Hide these functions, because Needletail's C API library exports every visible name that begins with nt_.
#define HIDDEN __attribute__((visibility("hidden")))
// In the child, a sanitizer's locks may belong to threads that do not exist there.
#define UNSANITIZED __attribute__((no_sanitize("address", "thread")))

enum { ALL_CALLS = NT_CALL_MINCORE | NT_CALL_CACHESTAT, KNOWN = 4, UNCOUNTED = -1, KILLED = -1 };

static int filters_at_load, calls_at_load;
/// 0, or KNOWN and the allowed calls.
static _Thread_local int thread_calls;

static int has_filter(void) {
  const int mode = prctl(PR_GET_SECCOMP, 0, 0, 0, 0);
  // EINVAL is from a kernel without seccomp. Any other error is a filter's.
  return mode > 0 || (mode < 0 && errno != EINVAL);
}

/// The calling thread's filters, which can only become more. UNCOUNTED without /proc, and before Linux 5.9.
static int count_filters(void) {
  static const char label[] = "\nSeccomp_filters:\t";
  const int fd = open("/proc/thread-self/status", O_RDONLY | O_CLOEXEC);
  if (fd < 0) return UNCOUNTED;
  char text[512];
  int count = 0;
  const char *wanted = label;
  for (ssize_t length; (length = read(fd, text, sizeof text)) > 0;) {
    for (const char *next = text; next < text + length; next++) {
      if (*wanted) {
        wanted = *next == *wanted ? wanted + 1 : label + (*next == '\n');
      } else if (*next >= '0' && *next <= '9') {
        count = 10 * count + (*next - '0');
      } else {
        wanted = label;
      }
    }
  }
  close(fd);
  return count > 0 ? count : UNCOUNTED;
}

/// Runs in the child. Returns those of `calls` that have reached the kernel: a filter can also fake an error or success.
UNSANITIZED static int make_calls(int calls) {
  // The kernel resets the handler of a blocked signal that it must deliver, so a filter's trap runs none of the program.
  const uint64_t all_signals = ~(uint64_t)0;
  if (syscall(SYS_rt_sigprocmask, (long)SIG_SETMASK, &all_signals, NULL, sizeof all_signals) != 0) return 0;
  // Unlike RLIMIT_CORE, this also holds for a core dump into a pipe.
  if (syscall(SYS_prctl, (long)PR_SET_DUMPABLE, 0L, 0L, 0L, 0L) != 0) return 0;
  volatile unsigned char is_resident = 0;
  if (calls & NT_CALL_MINCORE) syscall(SYS_mincore, (uintptr_t)&is_resident & -(uintptr_t)getpagesize(), 1L, &is_resident);
  const int has_cachestat = (calls & NT_CALL_CACHESTAT) && syscall(NT_SYS_CACHESTAT, -1L, NULL, NULL, 0L) < 0 && errno == EBADF;
  return (is_resident & 1 ? NT_CALL_MINCORE : 0) | (has_cachestat ? NT_CALL_CACHESTAT : 0);
}

/// Returns those of `calls` that work, or KILLED. 0 if there can be no child.
UNSANITIZED static int try_in_child(int calls) {
  // The child inherits the mask. SIGSYS stays as it is, because the program may handle a trap of `clone` itself.
  sigset_t blocked, before;
  sigfillset(&blocked);
  sigdelset(&blocked, SIGSYS);
  if (pthread_sigmask(SIG_BLOCK, &blocked, &before) != 0) return 0;
  const long parent = syscall(SYS_getpid);
  // Unlike `fork`, this runs no fork handlers. Without an exit signal, the child is also hidden from a plain `wait`.
  const long child = syscall(SYS_clone, 0L, 0L, 0L, 0L, 0L);
  // A trapped call can return 0 too.
  if (child == 0 && syscall(SYS_getpid) != parent) {
    syscall(SYS_exit_group, (long)make_calls(calls));
    __builtin_trap();
  }
  int status = 0;
  while (child > 0 && waitpid((pid_t)child, &status, __WCLONE) < 0 && errno == EINTR) continue;
  pthread_sigmask(SIG_SETMASK, &before, NULL);
  return WIFEXITED(status) ? WEXITSTATUS(status) & calls : KILLED;
}

/// A filter that allows all calls, as in most containers, costs one child.
static int find_allowed_calls(void) {
  int allowed = try_in_child(ALL_CALLS);
  if (allowed != KILLED) return allowed;
  allowed = 0;
  for (int call = 1; call & ALL_CALLS; call <<= 1) {
    if (try_in_child(call) == call) allowed |= call;
  }
  return allowed;
}

__attribute__((constructor)) static void test_inherited_filters(void) {
  const int saved = errno;
  // The variable is for a filter that kills at `clone`, which nothing can detect.
  const char *setting = getenv("NEEDLETAIL_SECCOMP_PROBE");
  if (!(setting && setting[0] == '0') && has_filter()) {
    filters_at_load = count_filters();
    calls_at_load = find_allowed_calls();
  }
  errno = saved;
}

__attribute__((noinline)) static int ask_kernel(void) {
  const int saved = errno;
  int calls = ALL_CALLS;
  if (has_filter()) calls = calls_at_load && count_filters() == filters_at_load ? calls_at_load : 0;
  errno = saved;
  return KNOWN | calls;
}

HIDDEN int nt_may_call(int call) {
  if (thread_calls == 0) thread_calls = ask_kernel();
  return (thread_calls & call) != 0;
}

HIDDEN void nt_forget_filters(void) { thread_calls = 0; }
