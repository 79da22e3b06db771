#include "trace.h"

#include <errno.h>
#include <sys/ptrace.h>
#include <sys/user.h>

#include "../check.h"

enum { NOT_PERMITTED = 2, SYSTEM_CALL_STOP = SIGTRAP | 0x80 };

static void (*traced_function)(void);
static pid_t own_pid;

static void run_traced(void) {
  if (ptrace(PTRACE_TRACEME, 0, NULL, NULL) != 0) _exit(NOT_PERMITTED);
  own_pid = getpid();
  traced_function();
}

void mark(void) { kill(own_pid, SIGSTOP); }

child spawn_traced(void (*run)(void)) {
  traced_function = run;
  child child = spawn(run_traced);
  int status = next_status(child.pid);
  if (WIFEXITED(status) && WEXITSTATUS(status) == NOT_PERMITTED) skip("ptrace is not permitted");
  CHECK(WIFSTOPPED(status) && WSTOPSIG(status) == SIGSTOP);
  CHECK(ptrace(PTRACE_SETOPTIONS, child.pid, NULL, (long)PTRACE_O_TRACESYSGOOD) == 0);
  return child;
}

/* Returns 1 if the child stopped with the signal, and 0 if it stopped at a mark. */
static int advance(child child, int request, int signal) {
  CHECK(ptrace(request, child.pid, NULL, NULL) == 0);
  int status = next_status(child.pid);
  CHECK(WIFSTOPPED(status));
  if (WSTOPSIG(status) == SIGSTOP) return 0;
  if (WSTOPSIG(status) != signal) fail(__FILE__, __LINE__, "a traced child failed", strsignal(WSTOPSIG(status)));
  return 1;
}

void run_to_mark(child child) { advance(child, PTRACE_CONT, SIGSTOP); }

void finish_traced(child child) {
  CHECK(ptrace(PTRACE_DETACH, child.pid, NULL, NULL) == 0);
  finish(child);
}

int step_system_call(child child) { return advance(child, PTRACE_SYSCALL, SYSTEM_CALL_STOP); }

size_t stride_for(size_t count, size_t sample) { return getenv("NEEDLETAIL_EVERY_STEP") ? 1 : 1 + count / sample; }

#ifdef __x86_64__

static const size_t program_counter = offsetof(struct user, regs.rip);

static unsigned long peek(child child, int request, unsigned long address) {
  errno = 0;
  unsigned long word = ptrace(request, child.pid, address, NULL);
  CHECK(errno == 0);
  return word;
}

/* A string instruction stops after each repetition, but meets a breakpoint only once. It counts as one instruction. */
static int step(child child) {
  unsigned long address = peek(child, PTRACE_PEEKUSER, program_counter);
  while (advance(child, PTRACE_SINGLESTEP, SIGTRAP)) {
    if (peek(child, PTRACE_PEEKUSER, program_counter) != address) return 1;
  }
  return 0;
}

int step_instruction(child child, path *path) {
  instruction next = {peek(child, PTRACE_PEEKUSER, program_counter), 0};
  for (size_t i = path->count; i > 0 && !next.earlier_visits; i--) {
    if (path->instructions[i - 1].address == next.address) next.earlier_visits = path->instructions[i - 1].earlier_visits + 1;
  }
  if (path->count % 4096 == 0) CHECK((path->instructions = realloc(path->instructions, (path->count + 4096) * sizeof next)));
  path->instructions[path->count++] = next;
  return step(child);
}

static int run_to_address(child child, unsigned long address) {
  const unsigned long int3 = 0xcc, code = peek(child, PTRACE_PEEKTEXT, address);
  CHECK(ptrace(PTRACE_POKETEXT, child.pid, address, (code & ~0xfful) | int3) == 0);
  int reached = advance(child, PTRACE_CONT, SIGTRAP);
  CHECK(ptrace(PTRACE_POKETEXT, child.pid, address, code) == 0);
  if (reached) CHECK(ptrace(PTRACE_POKEUSER, child.pid, program_counter, address) == 0);
  return reached;
}

static size_t stops_by_way_of(const path *path, size_t start, size_t index) {
  return 2 * path->instructions[start].earlier_visits + index - start;
}

/* Stepping from the mark every time would take quadratic time, so a breakpoint covers most of the way. */
int run_to_instruction(child child, const path *path, size_t index) {
  size_t start = 0;
  for (size_t i = 1; i <= index; i++) {
    if (stops_by_way_of(path, i, index) < stops_by_way_of(path, start, index)) start = i;
  }
  instruction breakpoint = path->instructions[start];
  int reached = run_to_address(child, breakpoint.address);
  for (size_t i = 0; reached && i < breakpoint.earlier_visits; i++) reached = step(child) && run_to_address(child, breakpoint.address);
  for (; reached && start < index; start++) reached = step(child);
  return reached;
}

#else

int step_instruction(child child, path *path) {
  (void)child, (void)path;
  skip("stepping through instructions needs x86-64");
  return 0;
}

int run_to_instruction(child child, const path *path, size_t index) {
  (void)child, (void)path, (void)index;
  return 0;
}

#endif
