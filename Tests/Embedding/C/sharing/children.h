/* Child processes that take turns with the test. */
#ifndef CHILDREN_H
#define CHILDREN_H

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

typedef struct {
  pid_t pid;
  int socket;
} child;

/* Runs a function in a child, which dies with its parent. */
child spawn(void (*run)(void));

/* In a child: lets await_pause return, and waits for finish. */
void pause_for_parent(void);

child await_pause(child child);

/* Resumes a child if it is paused, and fails unless it then exits with 0. */
void finish(child child);

/* Fails if the child had already ended. */
void kill_child(child child);

/* The next status from waitpid. */
int next_status(pid_t pid);

/* Kills a new writer of "db" after it has committed generations that are in no checkpoint. */
void crash_a_writer(void);

#endif
