/* Reads write nothing that threads share. The main thread opens the database, so its heap holds all shared state. That heap is
 * then write-protected while another thread, with an arena of its own, reads. */
#include <pthread.h>
#include <sys/mman.h>
#include <unistd.h>

#include "../check.h"

enum { OVERLAPPING = 8 };

static const char *const names[] = {"default", "short", "more than fifteen bytes", "a name that is too long for a root of its own"};
static char *heap_start, *heap_end;

static void find_heap(void) {
  char line[512];
  FILE *maps = fopen("/proc/self/maps", "r");
  while (fgets(line, sizeof line, maps)) {
    void *start, *end;
    if (!strstr(line, "[heap]") || sscanf(line, "%p-%p", &start, &end) != 2) continue;
    if (!heap_start) heap_start = start;
    heap_end = end;
  }
  fclose(maps);
}

static void read_tree(nt_txn *txn, const char *name) {
  nt_bytes keys[] = {text("key"), text("missing")}, values[2];
  nt_tree *tree;
  nt_cursor *cursor;
  uint64_t count;
  OK(nt_tree_open(txn, name, 0, &tree));
  CHECK(holds(txn, tree, "key", name));
  GIVES(NT_NOT_FOUND, nt_get(txn, tree, keys[1], NULL));
  OK(nt_get_many(txn, tree, 2, keys, values));
  OK(nt_count(txn, tree, &count));
  OK(nt_cursor_open(txn, tree, &cursor));
  OK(nt_cursor_get(cursor, NT_SEEK, keys, values));
  GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_NEXT, keys, values));
  nt_cursor_close(cursor);
}

static void read_all(nt_db *db) {
  nt_txn *txns[OVERLAPPING];
  for (int round = 0; round < 100; round++) {
    for (int i = 0; i < OVERLAPPING; i++) read_tree(txns[i] = begin(db, 0), names[(round + i) % 4]);
    for (int i = 0; i < OVERLAPPING; i++) nt_abort(txns[i]);
  }
}

static pthread_barrier_t barrier;

static void *read_twice(void *db) {
  read_all(db);
  pthread_barrier_wait(&barrier);
  pthread_barrier_wait(&barrier);
  find_heap();
  CHECK(heap_start && mprotect(heap_start, heap_end - heap_start, PROT_READ) == 0);
  read_all(db);
  CHECK(mprotect(heap_start, heap_end - heap_start, PROT_READ | PROT_WRITE) == 0);
  return NULL;
}

static void overlapping_reads_by_name_write_no_shared_memory(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  for (int i = 0; i < 4; i++) OK(nt_put(txn, create_tree(txn, names[i]), text("key"), text(names[i]), 0));
  OK(nt_commit(txn));
  pthread_t thread;
  pthread_barrier_init(&barrier, NULL, 2);
  CHECK(pthread_create(&thread, NULL, read_twice, db) == 0);
  pthread_barrier_wait(&barrier);
  /* In a new snapshot, the readers must find their trees again. */
  store(db, "key", "default");
  pthread_barrier_wait(&barrier);
  CHECK(pthread_join(thread, NULL) == 0);
}

const test reader_tests[] = {TEST(overlapping_reads_by_name_write_no_shared_memory), {0}};
