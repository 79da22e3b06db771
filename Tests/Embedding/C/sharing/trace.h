/* Stops a child at a chosen system call or instruction, with ptrace. The child calls mark before and after the code of interest. */
#ifndef TRACE_H
#define TRACE_H

#include <stddef.h>

#include "children.h"

typedef struct {
  unsigned long address;
  size_t earlier_visits;
} instruction;

/* The instructions that a child executed between two marks. */
typedef struct {
  instruction *instructions;
  size_t count;
} path;

/* Returns when the child is at its first mark. Skips the test if ptrace is not permitted. */
child spawn_traced(void (*run)(void));

/* In a traced child: stops it. */
void mark(void);

void run_to_mark(child child);

/* Lets a child without further marks run to its end. */
void finish_traced(child child);

/* Runs to the next entry to or exit from a system call. Returns 0 at a mark, whose own call counts as MARK_STOPS stops. */
int step_system_call(child child);
enum { MARK_STOPS = 2 };

/* Executes one instruction and appends it to path. Returns 0 at a mark. */
int step_instruction(child child, path *path);

/* Runs a child from the mark where path began until just before the instruction of that index. Returns 0 if the child took
 * another branch and reached its next mark. */
int run_to_instruction(child child, const path *path, size_t index);

/* The distance between the steps to interrupt, so that about `sample` of `count` are. NEEDLETAIL_EVERY_STEP makes it 1. */
size_t stride_for(size_t count, size_t sample);

#endif
