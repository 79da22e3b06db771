#define _GNU_SOURCE
#include "children.h"

#include <errno.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

static void end_with(pid_t parent, int death_signal) {
  prctl(PR_SET_PDEATHSIG, death_signal);
  // The parent may have died before that call.
  if (getppid() != parent) _exit(1);
}

pid_t nt_fork_supervisor(const char *name, int death_signal) {
  const pid_t parent = getpid(), child = fork();
  if (child != 0) return child;
  end_with(parent, death_signal);
  prctl(PR_SET_NAME, name);
  prctl(PR_SET_CHILD_SUBREAPER, 1);
  return 0;
}

int nt_spawn(pid_t *child, char *const *arguments, char *const *environment, int death_signal) {
  const pid_t parent = getpid();
  // The child shares this memory until it has called exec.
  volatile int error = 0;
  const pid_t pid = vfork();
  if (pid == 0) {
    end_with(parent, death_signal);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execvpe(arguments[0], arguments, environment);
    error = errno;
    _exit(127);
  }
  if (pid < 0) return errno;
  if (error != 0) waitpid(pid, NULL, 0);
  *child = pid;
  return error;
}
