// Preloaded into the server. While the file STALL_APPLY exists, the apply thread stops at the start of its next commit.
#define _GNU_SOURCE
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/// The thread reads the clock to time each commit.
int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = syscall(SYS_clock_gettime, clock, time);
  char name[16] = "";
  prctl(PR_GET_NAME, name);
  while (!strcmp(name, "apply") && !access(getenv("STALL_APPLY"), F_OK)) usleep(2000);
  return result;
}
