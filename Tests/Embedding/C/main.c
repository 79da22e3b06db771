/* Runs every test in the current directory, and prints a line for each. usage: tests SEED [NAME...] */
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

enum { SKIPPED = 77 };

unsigned long long seed;
static const char *running;

void fail(const char *file, int line, const char *what, const char *detail) {
  fprintf(stderr, "%s:%d: %s: %s (last error: %s)\n", file, line, what, detail, nt_last_error());
  _exit(1);
}

void skip(const char *reason) {
  dprintf(STDOUT_FILENO, "SKIPPED %s - %s\n", running, reason);
  _exit(SKIPPED);
}

static void run_test(const test *test) {
  running = test->name;
  fflush(stdout);
  pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    alarm(DEADLOCK_SECONDS);
    CHECK(mkdir(test->name, 0700) == 0 && chdir(test->name) == 0);
    test->run();
    exit(0);
  }
  int status;
  CHECK(waitpid(child, &status, 0) == child);
  if (WIFEXITED(status) && WEXITSTATUS(status) == SKIPPED) return;
  printf("%s %s\n", status == 0 ? "ok" : "FAILED", test->name);
}

static int is_selected(const test *test, char **names) {
  for (char **name = names; *name; name++) {
    if (strcmp(*name, test->name) == 0) return 1;
  }
  return !*names;
}

int main(int argc, char **argv) {
  CHECK(argc >= 2);
  seed = strtoull(argv[1], NULL, 10);
  for (const test *const *list = test_lists; *list; list++) {
    for (const test *test = *list; test->name; test++) {
      if (is_selected(test, argv + 2)) run_test(test);
    }
  }
  return 0;
}
