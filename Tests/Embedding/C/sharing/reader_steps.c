/* A reader is stopped or killed before each instruction of nt_begin, while the test's process writes. */
#include <sys/stat.h>
#include <time.h>

#include "generations.h"
#include "trace.h"

/* The path through nt_begin depends on which trees exist, so a reader can miss an instruction. */
enum { ATTEMPTS = 10 };

typedef enum { CACHED_DESCRIPTOR, NEW_DESCRIPTOR } descriptor;

static nt_db *writer;
static time_t stopped_clock;

/* The library calls this. A traced reader stops its clock, because the first nt_begin of each second takes a longer path. */
time_t time(time_t *result) {
  struct timespec now = {stopped_clock, 0};
  if (!stopped_clock) clock_gettime(CLOCK_REALTIME, &now);
  if (result) *result = now.tv_sec;
  return now.tv_sec;
}

static void read_between_marks(void) {
  stopped_clock = time(NULL);
  nt_db *db = open_as("db", READER);
  for (;;) {
    mark();
    verify_latest(db); /* caches the descriptor */
    mark();
    nt_txn *txn = begin(db, 0);
    mark();
    uint64_t generation = verify(txn);
    CHECK(generation == nt_txn_id(txn));
    mark();
    release((snapshot){txn, generation});
  }
}

/* No commit is durable, because a checkpoint would protect its pages even from a broken protocol. */
static void commit(int generations) {
  for (int i = 0; i < generations; i++) commit_generation(writer, NT_NO_SYNC, ALL_TREES);
}

static void run_to_begin(child reader, descriptor descriptor) {
  commit(1);
  run_to_mark(reader);
  if (descriptor == NEW_DESCRIPTOR) commit(1);
}

/* A snapshot can be whole without being pinned, so the reader verifies it again after more commits. */
static void verify_twice(child reader) {
  run_to_mark(reader);
  commit(3);
  run_to_mark(reader);
}

/* The first transaction of a process takes a longer path than the others. */
static child start_reader(void) {
  child reader = spawn_traced(read_between_marks);
  for (int marks = 0; marks < 4; marks++) run_to_mark(reader);
  return reader;
}

static path record_begin(descriptor descriptor) {
  create_file("db");
  writer = open_as("db", WRITER);
  commit(1);
  child reader = start_reader();
  path path = {0};
  run_to_begin(reader, descriptor);
  while (step_instruction(reader, &path)) {
  }
  kill_child(reader);
  return path;
}

static void report(const char *verb, size_t reached, size_t tried, const path *path) {
  printf("  %s a reader at %zu of the %zu instructions of nt_begin\n", verb, reached, path->count);
  CHECK(reached > tried * 3 / 4);
}

static int stop_at(child reader, descriptor descriptor, const path *path, size_t index) {
  static uint64_t state;
  run_to_begin(reader, descriptor);
  int inside = run_to_instruction(reader, path, index);
  commit(3 + random_below(&state, 2)); /* either descriptor may end as the current one */
  if (inside) run_to_mark(reader);
  verify_twice(reader);
  return inside;
}

static int kill_at(nt_db *survivor, descriptor descriptor, const path *path, size_t index) {
  child reader = start_reader();
  run_to_begin(reader, descriptor);
  snapshot held = pin(survivor);
  int inside = run_to_instruction(reader, path, index);
  kill_child(reader);
  commit(3);
  release(held);
  return inside;
}

static void stop_at_each_instruction(descriptor descriptor) {
  path path = record_begin(descriptor);
  child reader = start_reader();
  size_t stride = stride_for(path.count, 400), reached = 0;
  for (size_t index = seed % stride; index < path.count; index += stride) {
    alarm(DEADLOCK_SECONDS);
    int inside = 0;
    for (int i = 0; !inside && i < ATTEMPTS; i++) inside = stop_at(reader, descriptor, &path, index);
    reached += inside;
  }
  kill_child(reader);
  report("stopped", reached, path.count / stride, &path);
}

static void kill_at_each_instruction(descriptor descriptor) {
  path path = record_begin(descriptor);
  nt_db *survivor = open_as("db", READER);
  size_t stride = stride_for(path.count, 300), reached = 0;
  for (size_t index = seed % stride; index < path.count; index += stride) {
    alarm(DEADLOCK_SECONDS);
    int inside = 0;
    for (int i = 0; !inside && i < ATTEMPTS; i++) inside = kill_at(survivor, descriptor, &path, index);
    reached += inside;
  }
  report("killed", reached, path.count / stride, &path);
}

static void reader_stops_with_cached_descriptor(void) { stop_at_each_instruction(CACHED_DESCRIPTOR); }
static void reader_stops_with_new_descriptor(void) { stop_at_each_instruction(NEW_DESCRIPTOR); }
static void reader_dies_with_cached_descriptor(void) { kill_at_each_instruction(CACHED_DESCRIPTOR); }
static void reader_dies_with_new_descriptor(void) { kill_at_each_instruction(NEW_DESCRIPTOR); }

enum { BATCHES_PER_SECOND = 10 };

static void read_in_batches(void) {
  stopped_clock = time(NULL);
  nt_db *db = open_as("db", READER);
  for (int batch = 0;; batch++) {
    mark();
    if (batch % BATCHES_PER_SECOND == 0) stopped_clock++;
    for (int i = 0; i < 10; i++) verify_latest(db);
  }
}

static void transactions_make_one_system_call_a_second(void) {
  create_file("db");
  writer = open_as("db", WRITER);
  child reader = spawn_traced(read_in_batches);
  for (int batch = 0; batch < 120; batch++) {
    int stops = 0;
    struct stat before, after;
    CHECK(stat("db", &before) == 0);
    commit(1);
    CHECK(stat("db", &after) == 0);
    while (step_system_call(reader)) stops++;
    if (batch % BATCHES_PER_SECOND == 0) stops -= 2;
    /* The first batches grow the heap. After the file has grown, one call asks for its size. */
    CHECK(batch < 20 || stops == MARK_STOPS || (after.st_size > before.st_size && stops == MARK_STOPS + 2));
  }
  kill_child(reader);
}

const test reader_step_tests[] = {TEST(reader_stops_with_cached_descriptor), TEST(reader_stops_with_new_descriptor),
                                  TEST(reader_dies_with_cached_descriptor),  TEST(reader_dies_with_new_descriptor),
                                  TEST(transactions_make_one_system_call_a_second), {0}};
