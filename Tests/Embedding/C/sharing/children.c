#include "children.h"

#include <sys/prctl.h>
#include <sys/socket.h>

#include "generations.h"

static int parent_socket;

child spawn(void (*run)(void)) {
  int sockets[2];
  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, sockets) == 0);
  fflush(stdout);
  pid_t parent = getpid(), pid = fork();
  CHECK(pid >= 0);
  if (pid == 0) {
    CHECK(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent);
    close(sockets[0]);
    parent_socket = sockets[1];
    run();
    _exit(0);
  }
  close(sockets[1]);
  return (child){pid, sockets[0]};
}

void pause_for_parent(void) {
  char byte = 0;
  CHECK(write(parent_socket, &byte, 1) == 1 && read(parent_socket, &byte, 1) == 0);
}

child await_pause(child child) {
  char byte;
  CHECK(read(child.socket, &byte, 1) == 1);
  return child;
}

int next_status(pid_t pid) {
  int status;
  CHECK(waitpid(pid, &status, WUNTRACED) == pid);
  return status;
}

static void await_end(child child, int expected) {
  int status;
  CHECK(waitpid(child.pid, &status, 0) == child.pid);
  if (status != expected) fail(__FILE__, __LINE__, "a child failed", WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "exit");
  /* Later children have copies of the descriptor, so close alone would not end the stream. */
  shutdown(child.socket, SHUT_WR);
  close(child.socket);
}

void finish(child child) {
  CHECK(shutdown(child.socket, SHUT_WR) == 0);
  await_end(child, 0);
}

void kill_child(child child) {
  CHECK(kill(child.pid, SIGKILL) == 0);
  await_end(child, SIGKILL);
}

static void write_and_pause(void) {
  overwrite(open_as("db", WRITER));
  pause_for_parent();
}

void crash_a_writer(void) { kill_child(await_pause(spawn(write_and_pause))); }
