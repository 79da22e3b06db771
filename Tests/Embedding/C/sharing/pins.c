/* A snapshot lasts exactly as long as its transaction and its process. */
#include <sched.h>
#include <sys/prctl.h>
#include <sys/stat.h>

#include "children.h"
#include "generations.h"

enum { MIB = 1 << 20, HUGE_VALUE = 140 * MIB };

static nt_db *new_writer(void) {
  create_file("db");
  nt_db *writer = open_as("db", WRITER);
  overwrite(writer);
  return writer;
}

static off_t file_size(void) {
  struct stat file;
  CHECK(stat("db", &file) == 0);
  return file.st_size;
}

static void hold_until_resumed(void) {
  nt_db *db = open_as("db", READER);
  snapshot held = pin(db);
  pause_for_parent();
  release(held);
  CHECK(verify_latest(db) > held.generation);
}

static void replace_a_mebibyte(nt_db *writer) { commit_ballast(writer, 256, 4000); }

static void sixty_killed_readers(void) {
  nt_db *writer = new_writer();
  for (int i = 0; i < 10; i++) replace_a_mebibyte(writer);
  off_t size = file_size();
  for (int i = 0; i < 60; i++) {
    kill_child(await_pause(spawn(hold_until_resumed)));
    replace_a_mebibyte(writer);
  }
  CHECK(file_size() <= size);
}

/* The same readers do grow the file while they live. Sixty more then fit into the space of the dead. */
static void sixty_readers_killed_together(void) {
  nt_db *writer = new_writer();
  off_t sizes[2];
  for (int round = 0; round < 2; round++) {
    child readers[60];
    for (int i = 0; i < 60; i++) {
      replace_a_mebibyte(writer);
      readers[i] = await_pause(spawn(hold_until_resumed));
    }
    for (int i = 0; i < 60; i++) kill_child(readers[i]);
    sizes[round] = file_size();
  }
  CHECK(sizes[0] > 55 * MIB && sizes[1] <= sizes[0]);
}

static void stopped_reader(void) {
  nt_db *writer = new_writer();
  child reader = await_pause(spawn(hold_until_resumed));
  CHECK(kill(reader.pid, SIGSTOP) == 0 && WIFSTOPPED(next_status(reader.pid)));
  /* The writer looks for dead readers once a second, before it grows the file, and when it opens. */
  usleep(1100000);
  overwrite(writer);
  commit_ballast(writer, 8, MIB);
  OK(nt_close(writer));
  overwrite(open_as("db", WRITER));
  CHECK(kill(reader.pid, SIGCONT) == 0);
  finish(reader);
}

/* A writer that fails to sync erases its unsynced commits, although readers may have pinned them. */
typedef enum { KEPT, LOST } unsynced;

static void restart_twice_under_one_pin(unsynced commits) {
  create_file("db");
  crash_a_writer();
  if (commits == LOST) lose_unsynced_commits("db");
  nt_db *reader = open_as("db", READER);
  crash_a_writer();
  snapshot first = pin(reader);
  if (commits == LOST) lose_unsynced_commits("db");
  crash_a_writer();
  snapshot second = pin(reader);
  if (commits == LOST) lose_unsynced_commits("db");
  nt_db *writer = open_as("db", WRITER);
  snapshot recovered = pin(reader);
  CHECK(first.generation < recovered.generation);
  CHECK(commits == LOST ? recovered.generation < second.generation : recovered.generation == second.generation);
  CHECK(nt_txn_id(recovered.txn) >> 40 > nt_txn_id(second.txn) >> 40);
  overwrite(writer);
  release(second);
  release(recovered);
  overwrite(writer);
  commit_ballast(writer, 1000, 4000);
  release(first);
}

static void two_restarts_under_one_pin(void) { restart_twice_under_one_pin(KEPT); }
static void two_rollbacks_under_one_pin(void) { restart_twice_under_one_pin(LOST); }

/* A restart under a pin cannot reuse pages that were ever written, but can use the rest of the last growth. */
static void restarts_cost_only_what_they_write(void) {
  create_file("db");
  nt_db *reader = open_as("db", READER);
  for (int i = 0; i < 40; i++) {
    snapshot held = pin(reader);
    crash_a_writer();
    release(held);
  }
  CHECK(file_size() < 40 * MIB);
}

static void write_huge_value(void) {
  commit_ballast(open_as("db", WRITER), 1, HUGE_VALUE);
  pause_for_parent();
}

/* The value covers the place where a checkpoint that does not know of it would write bitmap pages. */
static void kill_the_writer_of_a_huge_value(unsynced commit) {
  create_file("db");
  child crashing = await_pause(spawn(write_huge_value));
  nt_db *reader = open_as("db", READER);
  snapshot held = pin(reader);
  kill_child(crashing);
  if (commit == LOST) lose_unsynced_commits("db");
  crash_a_writer();
  verify_ballast(held.txn, 1, HUGE_VALUE);
  nt_db *writer = open_as("db", WRITER);
  nt_txn *txn = begin(reader, 0);
  if (commit == LOST) GIVES(NT_NOT_FOUND, nt_get(txn, NULL, text("ballast"), &(nt_bytes){0}));
  else verify_ballast(txn, 1, HUGE_VALUE);
  nt_abort(txn);
  commit_ballast(writer, 8, MIB);
  overwrite(writer);
  verify_ballast(held.txn, 1, HUGE_VALUE);
  release(held);
  uint64_t last = overwrite(writer);
  OK(nt_close(reader));
  OK(nt_close(writer));
  CHECK(verify_latest(open_db("db")) == last);
}

static void huge_value_outlives_its_writer(void) { kill_the_writer_of_a_huge_value(KEPT); }
static void pinned_huge_value_outlives_a_rollback(void) { kill_the_writer_of_a_huge_value(LOST); }

static void growth_beyond_the_readers_limit(void) {
  nt_db *writer = new_writer(), *reader;
  OK(nt_open("db", &(nt_options){sizeof(nt_options), READER, 2 * MIB}, &reader));
  snapshot held[4];
  for (int i = 0; i < 4; i++) {
    commit_ballast(writer, 1 << 2 * i, MIB);
    overwrite(writer);
    held[i] = pin(reader);
  }
  for (int i = 0; i < 4; i++) {
    verify_ballast(held[i].txn, 1 << 2 * i, MIB);
    release(held[i]);
  }
}

static int enter_pid_namespace(void) { return unshare(CLONE_NEWPID) == 0 || unshare(CLONE_NEWUSER | CLONE_NEWPID) == 0; }

static void probe_pid_namespace(void) { _exit(!enter_pid_namespace()); }

static void hold_as_pid_1(void) {
  CHECK(enter_pid_namespace());
  pid_t reader = fork();
  if (reader == 0) {
    CHECK(getpid() == 1 && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0);
    hold_until_resumed();
  } else {
    CHECK(reader > 0 && next_status(reader) == 0);
  }
}

/* A reader's exit without nt_close must free its pages, and only its pages. */
static void die_as_pid_1(void) {
  CHECK(enter_pid_namespace());
  pid_t reader = fork();
  if (reader == 0) {
    CHECK(getpid() == 1);
    pin(open_as("db", READER));
  } else {
    CHECK(reader > 0 && next_status(reader) == 0);
  }
}

static void equal_pids(void) {
  if (next_status(spawn(probe_pid_namespace).pid) != 0) skip("PID namespaces are not permitted");
  nt_db *writer = new_writer();
  child first = await_pause(spawn(hold_as_pid_1));
  overwrite(writer);
  child second = await_pause(spawn(hold_as_pid_1));
  for (int i = 0; i < 10; i++) replace_a_mebibyte(writer);
  off_t size = file_size();
  for (int i = 0; i < 20; i++) {
    finish(spawn(die_as_pid_1));
    replace_a_mebibyte(writer);
  }
  CHECK(file_size() <= size);
  overwrite(writer);
  finish(first);
  overwrite(writer);
  finish(second);
}

static nt_db *inherited_writer, *inherited_reader;
static snapshot inherited;

static void exit_normally(void) { exit(0); }

static void free_inherited_handles(void) {
  nt_txn *txn;
  GIVES(NT_FORKED, nt_begin(inherited_reader, 0, &txn));
  nt_abort(inherited.txn);
  GIVES(NT_FORKED, nt_close(inherited_reader));
  GIVES(NT_FORKED, nt_close(inherited_writer));
  nt_db *own = open_as("db", READER);
  CHECK(verify_latest(own) == inherited.generation);
  OK(nt_close(own));
}

static void child_keeps_the_parents_pin(void) {
  inherited_writer = new_writer();
  inherited_reader = open_as("db", READER);
  inherited = pin(inherited_reader);
  finish(spawn(exit_normally));
  finish(spawn(free_inherited_handles));
  nt_db *other;
  GIVES(NT_BUSY, try_open("db", WRITER, &other));
  overwrite(inherited_writer);
  commit_ballast(inherited_writer, 2000, 4000);
  release(inherited);
}

static void leave_an_orphan(void) {
  open_as("db", WRITER);
  pin(open_as("db", READER));
  if (fork() == 0) pause_for_parent();
  else pause();
}

static void orphan_keeps_no_lock(void) {
  create_file("db");
  child parent = await_pause(spawn(leave_an_orphan));
  CHECK(kill(parent.pid, SIGKILL) == 0 && next_status(parent.pid) == SIGKILL);
  OK(nt_close(open_as("db", WRITER)));
  OK(nt_close(open_db("db")));
}

static void transaction_outlives_its_reader(void) {
  nt_db *writer = new_writer(), *reader = open_as("db", READER), *unshared;
  snapshot held = pin(reader);
  OK(nt_close(reader));
  overwrite(writer);
  commit_ballast(writer, 2000, 4000);
  OK(nt_close(writer));
  GIVES(NT_BUSY, try_open("db", 0, &unshared));
  crash_a_writer();
  release(held);
  OK(nt_close(open_db("db")));
}

static void transaction_outlives_its_writer(void) {
  nt_db *writer = new_writer(), *reader = open_as("db", READER), *next;
  snapshot held = pin(writer);
  uint64_t last = overwrite(writer);
  OK(nt_close(writer));
  CHECK(verify_latest(reader) == last);
  GIVES(NT_BUSY, try_open("db", WRITER, &next));
  release(held);
  last = overwrite(open_as("db", WRITER));
  CHECK(verify_latest(reader) == last);
}

const test pin_tests[] = {TEST(sixty_killed_readers),
                          TEST(sixty_readers_killed_together),
                          TEST(stopped_reader),
                          TEST(two_restarts_under_one_pin),
                          TEST(two_rollbacks_under_one_pin),
                          TEST(restarts_cost_only_what_they_write),
                          TEST(huge_value_outlives_its_writer),
                          TEST(pinned_huge_value_outlives_a_rollback),
                          TEST(growth_beyond_the_readers_limit),
                          TEST(equal_pids),
                          TEST(child_keeps_the_parents_pin),
                          TEST(orphan_keeps_no_lock),
                          TEST(transaction_outlives_its_reader),
                          TEST(transaction_outlives_its_writer),
                          {0}};
