/* Threads, fork and other processes. */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

static int wait_for(pid_t child) {
  int status;
  CHECK(child > 0 && waitpid(child, &status, 0) == child);
  return status;
}

static pthread_t start(void *(*run)(void *), void *argument) {
  pthread_t thread;
  CHECK(pthread_create(&thread, NULL, run, argument) == 0);
  return thread;
}

static void *join(pthread_t thread) {
  void *result;
  CHECK(pthread_join(thread, &result) == 0);
  return result;
}

static void inherited_handles(void) {
  nt_db *db = open_db("db"), *own;
  store(db, "k", "v");
  nt_txn *reader = begin(db, 0), *writer = begin(db, NT_WRITE), *txn;
  nt_cursor *cursor;
  nt_bytes value;
  OK(nt_cursor_open(reader, NULL, &cursor));
  OK(nt_put(writer, NULL, text("k"), text("aborted"), 0));
  pid_t child = fork();
  if (child == 0) {
    own = open_db("own");
    GIVES(NT_FORKED, nt_get(reader, NULL, text("k"), &value));
    GIVES(NT_FORKED, nt_put(writer, NULL, text("k"), text("child"), 0));
    GIVES(NT_FORKED, nt_cursor_get(cursor, NT_FIRST, NULL, NULL));
    GIVES(NT_FORKED, nt_begin(db, 0, &txn));
    GIVES(NT_FORKED, nt_sync(db));
    GIVES(NT_FORKED, nt_sync_timed(db, &(uint64_t){0}));
    GIVES(NT_FORKED, nt_commit(writer));
    nt_cursor_close(cursor);
    nt_abort(reader);
    GIVES(NT_FORKED, nt_close(db));
    GIVES(NT_BUSY, try_open("db", NT_READ_ONLY, &db));
    CHECK(strstr(nt_last_error(), "open for writing"));
    store(own, "k", "v");
    OK(nt_close(own));
    _exit(0);
  }
  CHECK(wait_for(child) == 0 && holds(reader, NULL, "k", "v") && holds(writer, NULL, "k", "aborted"));
  nt_cursor_close(cursor);
  nt_abort(reader);
  nt_abort(writer);
  OK(nt_close(db));
}

static void child_reopens_the_parents_file(void) {
  nt_db *db, *other = open_db("other"), *own;
  OK(try_open("db", NT_CREATE | NT_TAKE_TURNS, &db));
  store(db, "k", "parent");
  OK(nt_close(other));
  CHECK(rename("other", "db") == 0);
  GIVES(NT_INVALID, nt_reopen(db, &own));
  GIVES(NT_INVALID, nt_reopen(NULL, &own));
  pid_t child = fork();
  if (child == 0) {
    OK(nt_reopen(db, &own));
    GIVES(NT_IO, nt_reopen(db, &other));
    GIVES(NT_FORKED, nt_close(db));
    CHECK(holds(begin(own, 0), NULL, "k", "parent"));
    _exit(0);
  }
  CHECK(wait_for(child) == 0);
  OK(nt_close(db));
}

static void read_only_processes(void) {
  nt_db *db = open_db("db"), *other;
  store(db, "k", "v");
  OK(nt_close(db));
  OK(try_open("db", NT_READ_ONLY, &db));
  GIVES(NT_BUSY, try_open("db", NT_SHARED, &other));
  CHECK(strstr(nt_last_error(), "open read-only"));
  pid_t child = fork();
  if (child == 0) {
    OK(try_open("db", NT_IMMUTABLE, &other));
    CHECK(holds(begin(other, 0), NULL, "k", "v"));
    _exit(0);
  }
  CHECK(wait_for(child) == 0);
  nt_txn *txn;
  GIVES(NT_NOT_WRITABLE, nt_begin(db, NT_WRITE, &txn));
  GIVES(NT_NOT_WRITABLE, nt_sync(db));
  GIVES(NT_NOT_WRITABLE, nt_sync_timed(db, &(uint64_t){0}));
  GIVES(NT_BUSY, nt_open("db", NULL, &other));
  OK(nt_close(db));
}

static void commits_survive_kill(void) {
  enum { DURABLE, SYNCED, UNSYNCED };
  for (int kind = DURABLE; kind <= UNSYNCED; kind++) {
    const char *value = (const char *[]){"durable", "synced", "unsynced"}[kind];
    pid_t child = fork();
    nt_db *db = child == 0 ? open_db("db") : NULL;
    if (child == 0) {
      nt_txn *txn = begin(db, NT_WRITE | (kind == DURABLE ? 0 : NT_NO_SYNC));
      OK(nt_put(txn, NULL, text("k"), text(value), 0));
      OK(nt_commit(txn));
      if (kind == SYNCED) OK(nt_sync(db));
      raise(SIGKILL);
    }
    CHECK(wait_for(child) == SIGKILL);
    if (kind != UNSYNCED) lose_unsynced_commits("db");
    db = open_db("db");
    nt_txn *txn = begin(db, 0);
    CHECK(holds(txn, NULL, "k", value));
    nt_abort(txn);
    OK(nt_close(db));
  }
}

/* Lets a child that stops itself run until its next stop. */
static void resume(pid_t child) {
  int status;
  CHECK(kill(child, SIGCONT) == 0 && waitpid(child, &status, WUNTRACED) == child && WIFSTOPPED(status));
}

static int timed_sync_times_out(nt_db *db, uint64_t *goal) {
  int code = nt_sync_timed(db, goal);
  CHECK(code == NT_OK || (code == NT_IO && errno == ETIMEDOUT));
  return code != NT_OK;
}

static void timed_sync_keeps_its_goal(void) {
  nt_db *db;
  int status;
  pid_t child = fork();
  OK(try_open("db", NT_CREATE | NT_TAKE_TURNS, &db));
  while (child == 0) {
    raise(SIGSTOP);
    OK(nt_sync(db));
    store(db, "k", "v");
  }
  CHECK(waitpid(child, &status, WUNTRACED) == child && WIFSTOPPED(status));
  /* The child's background thread may sync before the child stops, so each state can take several attempts. */
  uint64_t goal, later;
  do {
    resume(child);
    goal = 0;
  } while (!timed_sync_times_out(db, &goal));
  CHECK(timed_sync_times_out(db, &goal));
  do {
    resume(child);
    later = 0;
  } while (!timed_sync_times_out(db, &later));
  OK(nt_sync_timed(db, &goal));
  CHECK(kill(child, SIGKILL) == 0 && wait_for(child) == SIGKILL);
  OK(nt_sync_timed(db, &later));
  OK(nt_close(db));
}

static void *begin_write(void *db) { return begin(db, NT_WRITE); }

static void *end(void *txn) {
  OK(nt_commit(txn));
  CHECK(!*nt_last_error());
  return NULL;
}

/* The second thread usually gets the pthread_t of the first, and must wait all the same. */
static void transactions_change_threads(void) {
  nt_db *db = open_db("db");
  GIVES(NT_INVALID, nt_sync(NULL));
  nt_txn *txn = join(start(begin_write, db)), *nested;
  pthread_t waiter = start(begin_write, db);
  usleep(20000);
  OK(nt_put(txn, NULL, text("k"), text("v"), 0));
  GIVES(NT_BUSY, nt_begin(db, NT_WRITE, &nested));
  join(start(end, txn));
  txn = join(waiter);
  CHECK(holds(txn, NULL, "k", "v"));
  nt_abort(txn);
  join(start(end, begin(db, 0)));
  OK(nt_close(db));
}

static uint64_t counter(nt_txn *txn, nt_tree *tree) {
  nt_bytes value;
  uint64_t number = 0;
  if (nt_get(txn, tree, text("n"), &value) == NT_OK) memcpy(&number, value.data, sizeof number);
  return number;
}

static void *increment(void *db) {
  for (int i = 0; i < 300; i++) {
    nt_txn *txn = begin(db, NT_WRITE | (i % 100 ? NT_NO_SYNC : 0));
    nt_tree *copy = create_tree(txn, "copy");
    uint64_t number = counter(txn, NULL) + 1;
    OK(nt_put(txn, NULL, text("n"), bytes(&number, 8), 0));
    OK(nt_put(txn, copy, text("n"), bytes(&number, 8), 0));
    OK(nt_commit(txn));
    for (int j = 0; j < 50; j++) {
      nt_txn *first = begin(db, 0), *second = begin(db, 0);
      CHECK(counter(first, NULL) >= number && counter(first, NULL) == counter(first, copy));
      CHECK(counter(second, copy) >= counter(first, NULL));
      nt_abort(first);
      nt_abort(second);
    }
  }
  return NULL;
}

static void readers_beside_writers(void) {
  nt_db *db = open_db("db");
  pthread_t threads[6];
  for (int i = 0; i < 6; i++) threads[i] = start(increment, db);
  for (int i = 0; i < 6; i++) join(threads[i]);
  nt_txn *txn = begin(db, 0);
  CHECK(counter(txn, NULL) == 6 * 300);
  nt_abort(txn);
  OK(nt_close(db));
}

/* Whoever is last must free the database and unlock the file, exactly once. */
static void close_races_with_readers(void) {
  OK(nt_close(open_db("db")));
  for (int i = 0; i < 300; i++) {
    nt_db *db;
    OK(try_open("db", NT_READ_ONLY, &db));
    nt_txn *first = begin(db, 0), *second = begin(db, 0);
    pthread_t threads[] = {start(end, first), start(end, second)};
    OK(nt_close(db));
    join(threads[0]);
    join(threads[1]);
  }
  OK(nt_close(open_db("db")));
}

const test process_tests[] = {
    TEST(inherited_handles),      TEST(read_only_processes),      TEST(commits_survive_kill), TEST(transactions_change_threads),
    TEST(readers_beside_writers), TEST(close_races_with_readers), TEST(child_reopens_the_parents_file),
    TEST(timed_sync_keeps_its_goal), {0}};
