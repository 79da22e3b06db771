/* A writer is stopped or killed at each system call of open, commit and close, and at each instruction around its publication.
 * Every trial starts with a new file. The test's process is the reader, and afterwards the next writer. */
#include <sys/mman.h>

#include "generations.h"
#include "trace.h"

/* Instructions before and after the one that publishes a commit. */
enum { BEFORE = 1500, AFTER = 500 };

typedef enum { CONTINUE, KILL } fate;

typedef struct {
  void (*write)(void); /* marks the call to interrupt */
  int has_reader;
  int follows_crash;
} situation;

typedef struct {
  child writer;
  nt_db *reader; /* NULL if the writer is alone */
  snapshot held;
} trial;

/* The generation that must survive the writer. In memory that both processes share. */
static uint64_t *promised;

static void write_with_marked_open(void) {
  mark();
  nt_db *db = open_as("db", WRITER);
  mark();
  overwrite(db);
  OK(nt_close(db));
}

static void write_with_marked_commit(uint32_t flags) {
  nt_db *db = open_as("db", WRITER);
  for (int i = 0; i < 2; i++) *promised = commit_generation(db, NT_NO_SYNC, ALL_TREES);
  nt_txn *txn = begin(db, NT_WRITE | flags);
  write_generation(txn, SOME_TREES); /* a small commit has fewer instructions to step through */
  mark();
  OK(nt_commit(txn));
  mark();
  overwrite(db);
  OK(nt_close(db));
}

static void write_with_marked_durable_commit(void) { write_with_marked_commit(0); }
static void write_with_marked_unsynced_commit(void) { write_with_marked_commit(NT_NO_SYNC); }

static void write_with_marked_close(void) {
  nt_db *db = open_as("db", WRITER);
  for (int i = 0; i < 2; i++) *promised = commit_generation(db, NT_NO_SYNC, ALL_TREES);
  mark();
  OK(nt_close(db));
  mark();
}

static trial start_trial(situation situation) {
  alarm(DEADLOCK_SECONDS);
  if (!promised) promised = mmap(NULL, sizeof *promised, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  CHECK(promised != MAP_FAILED);
  *promised = create_file("db");
  trial trial = {0};
  if (situation.has_reader) trial.reader = open_as("db", READER);
  if (situation.follows_crash) {
    crash_a_writer();
    nt_db *left = open_as("db", NT_IMMUTABLE);
    *promised = verify_latest(left);
    OK(nt_close(left));
  }
  if (trial.reader) trial.held = pin(trial.reader);
  trial.writer = spawn_traced(situation.write);
  return trial;
}

/* Each kind of open must cope with what the writer left, so `variant` chooses which comes first. */
static void start_next_writer(const trial *trial, size_t variant) {
  const uint32_t first_opens[] = {WRITER, READER, NT_READ_ONLY, NT_IMMUTABLE, 0};
  if (!trial->reader) {
    nt_db *first = open_as("db", first_opens[variant % 5]);
    CHECK(verify_latest(first) >= *promised);
    OK(nt_close(first));
  }
  nt_db *writer = open_as("db", WRITER), *reader = open_as("db", READER);
  CHECK(verify_latest(reader) >= *promised);
  uint64_t last = overwrite(writer);
  CHECK(verify_latest(reader) == last && (!trial->reader || verify_latest(trial->reader) == last));
  OK(nt_close(reader));
  OK(nt_close(writer));
}

/* The writer is stopped: between its marks if `inside`, or else at the second. */
static void end_trial(trial trial, int inside, fate fate, size_t variant) {
  snapshot during = {0}, after = {0};
  if (trial.reader) during = pin(trial.reader);
  if (fate == KILL) {
    kill_child(trial.writer);
  } else {
    if (inside) run_to_mark(trial.writer);
    finish_traced(trial.writer);
  }
  if (trial.reader) after = pin(trial.reader);
  if (after.generation > *promised) *promised = after.generation;
  start_next_writer(&trial, variant);
  if (!trial.reader) return;
  release(trial.held);
  release(during);
  release(after);
  OK(nt_close(trial.reader));
}

static void interrupt_system_calls(situation situation) {
  trial counted = start_trial(situation);
  size_t count = 0, trials = 0;
  while (step_system_call(counted.writer)) count++;
  end_trial(counted, 0, KILL, 0);
  CHECK(count > MARK_STOPS);
  size_t stride = stride_for(count, 20);
  for (size_t index = seed % stride; index < count; index += stride, trials++) {
    /* Without a reader, nothing can observe a stop. */
    for (fate fate = situation.has_reader ? CONTINUE : KILL; fate <= KILL; fate++) {
      trial trial = start_trial(situation);
      int inside = 1;
      for (size_t i = 0; inside && i < index; i++) inside = step_system_call(trial.writer);
      end_trial(trial, inside, fate, seed + trials);
    }
  }
  printf("  interrupted a writer at %zu of %zu entries to and exits from system calls\n", trials, count);
}

static void first_conversion(void) { interrupt_system_calls((situation){write_with_marked_open, 0, 0}); }
static void first_conversion_under_a_pin(void) { interrupt_system_calls((situation){write_with_marked_open, 1, 0}); }
static void restart(void) { interrupt_system_calls((situation){write_with_marked_open, 0, 1}); }
static void restart_under_a_pin(void) { interrupt_system_calls((situation){write_with_marked_open, 1, 1}); }
static void durable_commit(void) { interrupt_system_calls((situation){write_with_marked_durable_commit, 1, 0}); }
static void last_close(void) { interrupt_system_calls((situation){write_with_marked_close, 0, 0}); }
static void close_under_a_pin(void) { interrupt_system_calls((situation){write_with_marked_close, 1, 0}); }

static uint64_t visible_id(nt_db *db) {
  nt_txn *txn = begin(db, 0);
  uint64_t id = nt_txn_id(txn);
  nt_abort(txn);
  return id;
}

/* Records a commit until AFTER instructions past the one that made it visible, and returns the index of that one. */
static size_t record_publication(situation situation, path *path) {
  trial trial = start_trial(situation);
  uint64_t old = visible_id(trial.reader);
  while (visible_id(trial.reader) == old) CHECK(step_instruction(trial.writer, path));
  size_t publication = path->count - 1;
  int inside = 1;
  for (int i = 0; inside && i < AFTER; i++) {
    verify_latest(trial.reader);
    inside = step_instruction(trial.writer, path);
  }
  end_trial(trial, inside, KILL, 0);
  return publication;
}

static void publication(void) {
  situation situation = {write_with_marked_unsynced_commit, 1, 0};
  path path = {0};
  size_t publication = record_publication(situation, &path), first = publication > BEFORE ? publication - BEFORE : 0;
  size_t stride = stride_for(path.count - first, 20), before = 0, after = 0;
  for (size_t index = first; index < path.count; index++) {
    int is_near = index + 4 > publication && index < publication + 4;
    if (!is_near && (index + seed) % stride != 0) continue;
    for (fate fate = CONTINUE; fate <= KILL; fate++) {
      trial trial = start_trial(situation);
      uint64_t old = visible_id(trial.reader);
      int inside = run_to_instruction(trial.writer, &path, index);
      if (fate == KILL) *(visible_id(trial.reader) == old ? &before : &after) += inside;
      end_trial(trial, inside, fate, 0);
    }
  }
  printf("  interrupted a writer at %zu instructions before its publication and %zu after it\n", before, after);
  CHECK(before > 0 && after > 0);
}

const test writer_step_tests[] = {TEST(first_conversion), TEST(first_conversion_under_a_pin),
                                  TEST(restart),          TEST(restart_under_a_pin),
                                  TEST(durable_commit),   TEST(publication),
                                  TEST(last_close),       TEST(close_under_a_pin),
                                  {0}};
