/* The workloads of perf/count-writes. Creates "db" in the current directory, and prints how many operations it measured.
 *
 * usage: count-writes queue|sweep|deletes|commits SNAPSHOTS */
#include <endian.h>
#include <valgrind/callgrind.h>

#include "../Tests/Embedding/C/check.h"

/* The tree has two levels of branches, so branches merge too. */
enum { RECORDS = 50000, BATCH = 1000, COMMITS = 500, SNAPSHOTS_MAX = 1000 };

static nt_db *db;
static nt_txn *snapshots[SNAPSHOTS_MAX];
static int snapshot_count;

void fail(const char *file, int line, const char *what, const char *detail) {
  fprintf(stderr, "%s:%d: %s: %s (last error: %s)\n", file, line, what, detail, nt_last_error());
  exit(1);
}

static nt_bytes key_of(uint64_t number) {
  static uint64_t key;
  key = htobe64(number);
  return bytes(&key, sizeof key);
}

static void put(nt_txn *txn, int number, uint32_t flags) {
  static const char value[100];
  OK(nt_put(txn, NULL, key_of(number), bytes(value, sizeof value), flags));
}

static nt_txn *begin_write(void) { return begin(db, NT_WRITE | NT_NO_SYNC); }

static int queue(void) {
  for (int first = 0; first < RECORDS; first += BATCH) {
    nt_txn *txn = begin_write();
    nt_cursor *cursor;
    OK(nt_cursor_open(txn, NULL, &cursor));
    for (int i = first; i < first + BATCH; i++) put(txn, RECORDS + i, NT_APPEND);
    for (int i = first; i < first + BATCH; i++) {
      nt_bytes key, value;
      OK(nt_cursor_get(cursor, NT_FIRST, &key, &value));
      CHECK(same(key, key_of(i)));
      OK(nt_cursor_delete(cursor));
    }
    nt_cursor_close(cursor);
    OK(nt_commit(txn));
  }
  return RECORDS;
}

/* One entry in four stays, so leaves merge instead of becoming empty. */
static int sweep(void) {
  nt_txn *txn = begin_write();
  nt_cursor *cursor;
  OK(nt_cursor_open(txn, NULL, &cursor));
  for (int i = 0; i < RECORDS; i++) {
    nt_bytes key;
    OK(nt_cursor_get(cursor, NT_NEXT, &key, NULL));
    CHECK(same(key, key_of(i)));
    if (i % 4) OK(nt_cursor_delete(cursor));
  }
  nt_cursor_close(cursor);
  OK(nt_commit(txn));
  return RECORDS;
}

static int deletes(void) {
  for (int first = 0; first < RECORDS; first += BATCH) {
    nt_txn *txn = begin_write();
    for (int i = first; i < first + BATCH; i++) OK(nt_delete(txn, NULL, key_of(i)));
    OK(nt_commit(txn));
  }
  return RECORDS;
}

/* Each snapshot sees another commit, and the oldest ends, so that every commit has pages to reclaim. */
static void commit_and_renew_snapshot(void) {
  static int number;
  nt_txn *txn = begin_write(), **oldest = &snapshots[number % snapshot_count];
  put(txn, number++ * 7919 % RECORDS, 0);
  OK(nt_commit(txn));
  nt_abort(*oldest);
  *oldest = begin(db, 0);
}

static int commits(void) {
  CHECK(snapshot_count > 0);
  for (int i = 0; i < COMMITS; i++) commit_and_renew_snapshot();
  return COMMITS;
}

static int run(const char *workload) {
  if (strcmp(workload, "queue") == 0) return queue();
  if (strcmp(workload, "sweep") == 0) return sweep();
  if (strcmp(workload, "deletes") == 0) return deletes();
  CHECK(strcmp(workload, "commits") == 0);
  return commits();
}

int main(int argc, char **argv) {
  CHECK(argc == 3);
  snapshot_count = atoi(argv[2]);
  CHECK(snapshot_count <= SNAPSHOTS_MAX);
  /* Valgrind cannot map the default of 1 TiB. */
  nt_options options = {sizeof options, NT_CREATE | NT_MANUAL_SYNC, 1 << 30};
  OK(nt_open("db", &options, &db));
  nt_txn *txn = begin(db, NT_WRITE);
  for (int i = 0; i < RECORDS; i++) put(txn, i, NT_APPEND);
  OK(nt_commit(txn));
  for (int i = 0; i < snapshot_count; i++) commit_and_renew_snapshot();

  CALLGRIND_START_INSTRUMENTATION;
  int operations = run(argv[1]);
  CALLGRIND_DUMP_STATS;

  printf("%d\n", operations);
  for (int i = 0; i < snapshot_count; i++) nt_abort(snapshots[i]);
  OK(nt_close(db));
  return 0;
}
