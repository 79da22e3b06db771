/* Runs every test in the current directory, and prints a line for each. usage: tests SEED */
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

unsigned long long seed;

void fail(const char *file, int line, const char *what, const char *detail) {
  fprintf(stderr, "%s:%d: %s: %s (last error: %s)\n", file, line, what, detail, nt_last_error());
  _exit(1);
}

static int passes(const test *test) {
  fflush(stdout);
  pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    alarm(120); /* ends a deadlock */
    CHECK(mkdir(test->name, 0700) == 0 && chdir(test->name) == 0);
    test->run();
    exit(0);
  }
  int status;
  return waitpid(child, &status, 0) == child && status == 0;
}

int main(int argc, char **argv) {
  CHECK(argc == 2);
  seed = strtoull(argv[1], NULL, 10);
  const test *lists[] = {basic_tests, argument_tests, process_tests, model_tests};
  for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
    for (const test *test = lists[i]; test->name; test++) printf("%s %s\n", passes(test) ? "ok" : "FAILED", test->name);
  }
  return 0;
}
