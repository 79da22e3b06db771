/* Scans of a stated length, in a file that is not cached. The tests count the pages that they read from the disk. */
#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "check.h"

/* Each value takes two pages. The slack is for branches and leaves. */
enum { ENTRIES = 1000, LENGTH = 60, VALUE_SIZE = 6000, PAGES = 2 * LENGTH, SLACK = 10 };

static const char *const names[] = {"own", "a name that is too long for the meta page"};
static nt_db *db;
static nt_txn *txn;
static nt_tree *tree;
static nt_cursor *cursor;

static nt_bytes key_of(int number) {
  static char key[16];
  return bytes(key, (size_t)snprintf(key, sizeof key, "%06d", number));
}

static long pages_read(void) {
  struct rusage usage;
  CHECK(getrusage(RUSAGE_THREAD, &usage) == 0);
  return usage.ru_inblock / 8;
}

static void load(void) {
  static char value[VALUE_SIZE];
  db = open_db("db");
  txn = begin(db, NT_WRITE);
  for (int name = 0; name < 2; name++) {
    tree = create_tree(txn, names[name]);
    for (int i = 0; i < ENTRIES; i++) {
      memcpy(value, &i, sizeof i);
      OK(nt_put(txn, tree, key_of(i), bytes(value, sizeof value), 0));
    }
  }
  OK(nt_commit(txn));
  OK(nt_close(db));
}

static void open_cold(int name, uint32_t flags) {
  int file = open("db", O_RDONLY);
  CHECK(file >= 0 && posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED) == 0 && close(file) == 0);
  long before = pages_read();
  OK(try_open("db", NT_NO_WARMING, &db));
  if (pages_read() == before) skip("tmpfs has no disk");
  txn = begin(db, flags);
  OK(nt_tree_open(txn, names[name], 0, &tree));
  OK(nt_cursor_open(txn, tree, &cursor));
}

static void close_all(void) {
  nt_cursor_close(cursor);
  nt_abort(txn);
  OK(nt_close(db));
}

/* Reads LENGTH entries, of which op must lead to the first. Returns the pages that this has read. */
static long scan(int op, int first) {
  long before = pages_read();
  int descends = op == NT_LAST || op == NT_PREV;
  for (int i = 0; i < LENGTH; i++, op = descends ? NT_PREV : NT_NEXT) {
    int number = descends ? first - i : first + i;
    nt_bytes key = key_of(number), value;
    OK(nt_cursor_get(cursor, op, &key, &value));
    CHECK(same(key, key_of(number)) && value.size == VALUE_SIZE && memcmp(value.data, &number, sizeof number) == 0);
  }
  return pages_read() - before;
}

static void a_stated_scan_reads_only_its_pages(void) {
  const int starts[][2] = {{NT_SEEK, 300}, {NT_FIRST, 0}, {NT_LAST, ENTRIES - 1}, {NT_NEXT, 501}, {NT_PREV, 499}};
  load();
  for (int variant = 0; variant < 4; variant++) {
    for (int i = 0; i < 5; i++) {
      nt_bytes middle = key_of(500);
      open_cold(variant & 1, variant & 2 ? NT_WRITE : 0);
      OK(nt_cursor_get(cursor, NT_SEEK, &middle, NULL));
      OK(nt_cursor_expect(cursor, LENGTH));
      if (variant & 2) OK(nt_put(txn, tree, text("000700+"), text("makes the cursor seek again"), 0));
      OK(nt_cursor_get(cursor, NT_CURRENT, NULL, NULL));
      CHECK(scan(starts[i][0], starts[i][1]) <= PAGES + SLACK);
      close_all();
    }
  }
}

static void other_moves_get_the_usual_read_ahead(void) {
  enum { WITHDRAWN, FURTHER, BACKWARDS, SEEK, REOPENED, CASES };
  load();
  for (int kind = 0; kind < CASES; kind++) {
    open_cold(0, 0);
    OK(nt_cursor_expect(cursor, kind == FURTHER ? LENGTH : 3 * LENGTH));
    if (kind == WITHDRAWN) OK(nt_cursor_expect(cursor, 0));
    else scan(NT_SEEK, 500);
    if (kind == REOPENED) {
      nt_cursor_close(cursor);
      OK(nt_cursor_open(txn, tree, &cursor));
    }
    if (kind == BACKWARDS) scan(NT_PREV, 500 + LENGTH - 2);
    long pages = kind == FURTHER ? scan(NT_NEXT, 500 + LENGTH) : kind == BACKWARDS ? scan(NT_PREV, 498) : scan(NT_SEEK, 100);
    /* A scan that is already under way has requested some of these pages earlier. */
    CHECK(kind == BACKWARDS ? pages > 0 : pages > PAGES + SLACK && pages < 3 * PAGES);
    close_all();
  }
}

static void a_huge_count_reads_at_most_four_mebibytes(void) {
  load();
  for (int op = NT_FIRST; op <= NT_CURRENT; op++) {
    nt_bytes key = key_of(500), value;
    open_cold(0, 0);
    OK(nt_cursor_get(cursor, NT_SEEK, &key, NULL));
    long before = pages_read();
    OK(nt_cursor_expect(cursor, SIZE_MAX));
    OK(nt_cursor_get(cursor, op, &key, &value));
    CHECK(pages_read() - before <= 1024 + SLACK);
    close_all();
  }
}

static void a_scan_of_keys_requests_no_values(void) {
  load();
  open_cold(0, 0);
  long before = pages_read();
  OK(nt_cursor_expect(cursor, LENGTH));
  for (int i = 0; i < LENGTH; i++) OK(nt_cursor_get(cursor, NT_NEXT, NULL, NULL));
  CHECK(pages_read() - before <= SLACK);
  close_all();
}

const test scan_tests[] = {
    TEST(a_stated_scan_reads_only_its_pages), TEST(other_moves_get_the_usual_read_ahead),
    TEST(a_huge_count_reads_at_most_four_mebibytes), TEST(a_scan_of_keys_requests_no_values), {0}};
