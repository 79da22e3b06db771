/* Default commits of several threads, in one process or in two that take turns, which are killed at random moments. */
#include <pthread.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "children.h"
#include "generations.h"

enum { THREADS = 8, KILLS = 12 };

/* Each commit adds 1 to a counter. In memory that all processes share. */
static struct {
  uint64_t promised; /* the highest value that a commit has returned with, or that a read transaction has seen */
  uint64_t commits, syncs;
} *board;

static uint32_t open_flags;
static const nt_bytes key = {"n", 1};

/* The library calls this. The pause stands for a disk, and makes most kills fall between a commit and its meta page. */
int fdatasync(int file) {
  if (board) {
    __atomic_add_fetch(&board->syncs, 1, __ATOMIC_SEQ_CST);
    usleep(3000);
  }
  return syscall(SYS_fdatasync, file);
}

static uint64_t counter(nt_txn *txn) {
  uint64_t number = 0;
  nt_bytes value;
  int code = nt_get(txn, NULL, key, &value);
  CHECK(code == NT_OK || code == NT_NOT_FOUND);
  if (code == NT_OK) memcpy(&number, value.data, sizeof number);
  return number;
}

static uint64_t read_counter(nt_db *db) {
  nt_txn *txn;
  OK(nt_begin(db, 0, &txn));
  uint64_t number = counter(txn);
  nt_abort(txn);
  return number;
}

static void promise(uint64_t number) {
  for (uint64_t old; (old = __atomic_load_n(&board->promised, __ATOMIC_SEQ_CST)) < number;)
    __sync_bool_compare_and_swap(&board->promised, old, number);
}

static void *commit_forever(void *db) {
  for (;;) {
    nt_txn *txn;
    OK(nt_begin(db, NT_WRITE, &txn));
    uint64_t number = counter(txn) + 1;
    OK(nt_put(txn, NULL, key, (nt_bytes){&number, sizeof number}, 0));
    OK(nt_commit(txn));
    CHECK(read_counter(db) >= number);
    promise(number);
    __atomic_add_fetch(&board->commits, 1, __ATOMIC_SEQ_CST);
  }
  return NULL;
}

static void commit_and_read(void) {
  nt_db *db = open_as("db", NT_CREATE | open_flags);
  for (int i = 0; i < THREADS; i++) CHECK(pthread_create(&(pthread_t){0}, NULL, commit_forever, db) == 0);
  for (;; usleep(100)) promise(read_counter(db));
}

static void map_board(void) {
  board = mmap(NULL, sizeof *board, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  CHECK(board != MAP_FAILED);
}

static void run_rounds(uint32_t flags, int processes) {
  map_board();
  open_flags = flags;
  uint64_t state = seed;
  for (int round = 0; round < KILLS; round++) {
    child writers[2];
    uint64_t goal = board->commits + 60 + random_below(&state, 20);
    for (int i = 0; i < processes; i++) writers[i] = spawn(commit_and_read);
    while (__atomic_load_n(&board->commits, __ATOMIC_SEQ_CST) < goal) usleep(500);
    for (int i = 0; i < processes; i++) {
      usleep(random_below(&state, 8000));
      kill_child(writers[i]);
    }
    lose_unsynced_commits("db");
    nt_db *db = open_as("db", NT_IMMUTABLE);
    CHECK(read_counter(db) >= board->promised);
    OK(nt_close(db));
  }
  printf("  %llu commits, %llu syncs\n", (unsigned long long)board->commits, (unsigned long long)board->syncs);
  /* A commit that shares nothing takes two. */
  CHECK(board->syncs > 0 && board->syncs < 3 * board->commits / 2);
}

static void killed_threads_of_a_sole_writer(void) { run_rounds(0, 1); }
static void killed_threads_that_take_turns(void) { run_rounds(NT_TAKE_TURNS, 2); }

static void commit_without_sync(void) {
  nt_db *db;
  OK(nt_open("db", NULL, &db));
  board->syncs = 0;
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  OK(nt_put(txn, NULL, key, (nt_bytes){&(uint64_t){7}, 8}, 0));
  OK(nt_commit(txn));
  /* The second sync follows the write of the meta page. */
  while (__atomic_load_n(&board->syncs, __ATOMIC_SEQ_CST) < 2) usleep(1000);
  pause_for_parent();
}

static void unsynced_commit_is_synced_in_the_background(void) {
  map_board();
  kill_child(await_pause(spawn(commit_without_sync)));
  lose_unsynced_commits("db");
  CHECK(read_counter(open_as("db", NT_IMMUTABLE)) == 7);
}

const test commit_tests[] = {TEST(killed_threads_of_a_sole_writer), TEST(killed_threads_that_take_turns),
                             TEST(unsynced_commit_is_synced_in_the_background), {0}};
