/* Write transactions under `ulimit -d` and `ulimit -v`. */
#include <errno.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../sentences.h"

/* glibc maps 32 MiB or more separately, so such a value cannot fragment the heap. */
enum { MIB = 1 << 20, LARGE = 32 * MIB };

static char *zeros;

/* Leaves the process that many more bytes. */
static void limit(int resource, long bytes) {
  rlim_t used = (rlim_t)status_kib(resource == RLIMIT_DATA ? "VmData" : "VmSize") << 10;
  CHECK(setrlimit(resource, &(struct rlimit){used + bytes, RLIM_INFINITY}) == 0);
}

/* Scattered keys, so that the transaction keeps its pages in memory. */
static int put_many(nt_txn *txn, uint32_t count, size_t size) {
  int code = NT_OK;
  for (uint32_t i = 0; i < count && code == NT_OK; i++) {
    uint32_t key = i * 2654435761u;
    code = nt_put(txn, NULL, bytes(&key, sizeof key), bytes(zeros, size), 0);
  }
  return code;
}

static int leaves(nt_txn *txn) { return put_many(txn, 12000, 1000); }
static int small_runs(nt_txn *txn) { return put_many(txn, 4000, 3000); }
static int medium_runs(nt_txn *txn) { return put_many(txn, 100, 200000); }
static int large_value(nt_txn *txn) { return put_many(txn, 1, LARGE); }

/* The key is copied, copied again with its packed tree's number, stored, and assembled by the cursor. */
static int long_key(nt_txn *txn) {
  nt_tree *tree = create_tree(txn, "a name that is too long for a root of its own");
  nt_cursor *cursor;
  nt_bytes key;
  OK(nt_cursor_open(txn, tree, &cursor));
  int code = nt_put(txn, tree, bytes(zeros, 4 * MIB), text("value"), 0);
  if (code == NT_OK) code = nt_cursor_get(cursor, NT_FIRST, &key, NULL);
  nt_cursor_close(cursor);
  return code;
}

/* The tree trains itself, and then encodes and decodes. */
static int compressed_values(nt_txn *txn) {
  nt_tree *tree = create_compressed(txn, "compressed");
  nt_bytes value;
  int code = NT_OK;
  for (uint32_t i = 0; i < 20 && code == NT_OK; i++) {
    code = nt_put(txn, tree, bytes(&i, sizeof i), write_sentence(zeros, i < 19 ? MIB / 10 : 16 * MIB, 0, i), 0);
    if (code == NT_OK) code = nt_get(txn, tree, bytes(&i, sizeof i), &value);
  }
  return code;
}

/* Exits with 0 if the transaction committed, and with 2 if it lacked memory. */
static void run_limited(int (*edit)(nt_txn *), int resource, long room) {
  nt_db *db = open_db("db");
  store(db, "before", "1");
  limit(resource, room);
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  int code = edit(txn), is_open = code != NT_OK;
  if (!is_open) code = nt_commit(txn);
  if (code != NT_OK) {
    CHECK(code == NT_IO && errno == ENOMEM);
    CHECK(strstr(nt_last_error(), resource == RLIMIT_DATA ? "ulimit -d" : "ulimit -v"));
  }
  if (is_open) nt_abort(txn);
  store(db, "after", "2");
  txn = begin(db, 0);
  CHECK(holds(txn, NULL, "before", "1") && holds(txn, NULL, "after", "2"));
  uint64_t count;
  OK(nt_count(txn, NULL, &count));
  CHECK(code == NT_OK || count == 2);
  _exit(code == NT_OK ? 0 : 2);
}

/* Raises the limit in uneven steps until the transaction fits, so that each kind of allocation is the first to fail. */
static void sweep(int (*edit)(nt_txn *)) {
  CHECK((zeros = calloc(1, LARGE)));
  srand((unsigned)seed);
  for (int i = 0; i < 2; i++) {
    int status, failures = -1;
    long room = MIB / 2;
    do {
      unlink("db");
      pid_t child = fork();
      if (child == 0) run_limited(edit, i ? RLIMIT_AS : RLIMIT_DATA, room);
      CHECK(waitpid(child, &status, 0) == child);
      if (!WIFEXITED(status)) fprintf(stderr, "killed with %ld bytes of room\n", room);
      CHECK(WIFEXITED(status) && WEXITSTATUS(status) != 1);
      room += room / 8 + rand() % (MIB / 2);
      failures++;
    } while (status != 0);
    CHECK(failures > 0);
  }
}

static void no_limit_kills_a_transaction_of_small_values(void) { sweep(leaves); }
static void no_limit_kills_a_transaction_of_one_page_values(void) { sweep(small_runs); }
static void no_limit_kills_a_transaction_of_medium_values(void) { sweep(medium_runs); }
static void no_limit_kills_a_transaction_of_a_large_value(void) { sweep(large_value); }
static void no_limit_kills_a_transaction_with_a_long_key(void) { sweep(long_key); }
static void no_limit_kills_a_transaction_that_trains(void) { sweep(compressed_values); }

static void a_large_value_is_copied_once(void) {
  CHECK((zeros = calloc(1, LARGE)));
  nt_db *db = open_db("db");
  limit(RLIMIT_DATA, LARGE + 16 * MIB);
  /* The first put creates the tree, and the last has a long key. */
  for (size_t length = 1; length <= 2500; length *= 50) {
    nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
    nt_bytes value;
    GIVES(NT_NOT_FOUND, nt_get(txn, NULL, text("missing"), &value));
    OK(nt_put(txn, NULL, bytes(zeros, length), bytes(zeros, LARGE), 0));
    if (length == 1) OK(nt_delete(txn, NULL, bytes(zeros, length)));
    if (length == 1) OK(nt_commit(txn));
    else nt_abort(txn);
  }
}

static void many_databases_open_under_a_data_limit(void) {
  limit(RLIMIT_DATA, 100 * MIB);
  for (int i = 0; i < 50; i++) {
    char path[12];
    nt_db *db;
    sprintf(path, "%d", i);
    OK(try_open(path, NT_CREATE | (i % 2 ? NT_TAKE_TURNS : 0), &db));
  }
}

/* Every commit starts a thread for its sync, if there is room for the stack. */
static void open_until_an_error(long room) {
  limit(RLIMIT_DATA, room);
  for (int i = 0, code = NT_OK; code == NT_OK; i++) {
    char path[40];
    nt_db *db;
    nt_txn *txn;
    sprintf(path, "%ld-%d", room, i);
    if ((code = try_open(path, NT_CREATE | NT_TAKE_TURNS, &db)) != NT_OK) break;
    OK(nt_begin(db, NT_WRITE | NT_NO_SYNC, &txn));
    if ((code = nt_put(txn, NULL, text("key"), text("value"), 0)) == NT_OK) OK(nt_commit(txn));
  }
  CHECK(errno == ENOMEM && strstr(nt_last_error(), "ulimit -d"));
  _exit(0);
}

static void no_limit_kills_a_program_that_opens_databases(void) {
  srand((unsigned)seed);
  for (long room = MIB; room < 16 * MIB; room += MIB / 4 + rand() % (MIB / 2)) {
    int status;
    pid_t child = fork();
    if (child == 0) open_until_an_error(room);
    CHECK(waitpid(child, &status, 0) == child && status == 0);
  }
}

/* Without its sync, the first writer would keep the turn for ever. */
static void a_commit_syncs_itself_without_room_for_a_thread(void) {
  nt_db *first, *second;
  OK(try_open("db", NT_CREATE | NT_TAKE_TURNS, &first));
  OK(try_open("db", NT_TAKE_TURNS, &second));
  limit(RLIMIT_DATA, 4 * MIB);
  store(first, "key", "1");
  nt_txn *txn = begin(second, NT_WRITE | NT_TIMED);
  CHECK(holds(txn, NULL, "key", "1"));
}

static const test limit_tests[] = {
    TEST(no_limit_kills_a_transaction_of_small_values),  TEST(no_limit_kills_a_transaction_of_one_page_values),
    TEST(no_limit_kills_a_transaction_of_medium_values), TEST(no_limit_kills_a_transaction_of_a_large_value),
    TEST(no_limit_kills_a_transaction_with_a_long_key),  TEST(a_large_value_is_copied_once),
    TEST(many_databases_open_under_a_data_limit),        TEST(no_limit_kills_a_program_that_opens_databases),
    TEST(a_commit_syncs_itself_without_room_for_a_thread), TEST(no_limit_kills_a_transaction_that_trains), {0}};

extern const test reader_tests[], compression_tests[];

const test *const test_lists[] = {limit_tests, reader_tests, compression_tests, NULL};
