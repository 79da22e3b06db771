/* Every function, used correctly by one thread. */
#include <unistd.h>

#include "check.h"

static void entries(void) {
  nt_db *db = open_db("db");
  nt_bytes value;
  nt_txn *before = begin(db, 0), *txn = begin(db, NT_WRITE);
  GIVES(NT_NOT_FOUND, nt_get(txn, NULL, text("a"), &value));
  GIVES(NT_NOT_FOUND, nt_delete(txn, NULL, text("a")));
  OK(nt_put(txn, NULL, text("a"), text("1"), NT_NO_OVERWRITE));
  GIVES(NT_EXISTS, nt_put(txn, NULL, text("a"), text("2"), NT_NO_OVERWRITE));
  OK(nt_put(txn, NULL, text("b"), bytes(NULL, 0), NT_APPEND));
  GIVES(NT_EXISTS, nt_put(txn, NULL, text("b"), text("2"), NT_APPEND));
  uint64_t id = nt_txn_id(txn);
  OK(nt_commit(txn));
  GIVES(NT_NOT_FOUND, nt_get(before, NULL, text("a"), &value));
  CHECK(nt_txn_id(before) < id);
  OK(nt_commit(before));
  txn = begin(db, 0);
  CHECK(nt_txn_id(txn) == id);
  nt_abort(txn);
  txn = begin(db, NT_WRITE);
  OK(nt_delete(txn, NULL, text("a")));
  nt_abort(txn);
  store(db, "unsynced", "3");
  OK(nt_close(db));

  OK(try_open("db", NT_READ_ONLY, &db));
  txn = begin(db, 0);
  nt_bytes keys[] = {text("a"), text("missing"), text("b"), text("unsynced")}, values[4];
  OK(nt_get_many(txn, NULL, 4, keys, values));
  CHECK(same(values[0], text("1")) && !values[1].data && values[2].data && !values[2].size && same(values[3], text("3")));
  nt_abort(txn);
  OK(nt_close(db));
}

static void trees(void) {
  nt_db *db = open_db("db");
  nt_tree *tree;
  uint64_t count;
  nt_txn *txn = begin(db, NT_WRITE);
  GIVES(NT_NOT_FOUND, nt_tree_open(txn, "undone", 0, &tree));
  nt_tree *undone = create_tree(txn, "undone");
  OK(nt_put(txn, undone, text("k"), text("undone"), 0));
  nt_abort(txn);
  txn = begin(db, NT_WRITE);
  nt_tree *dropped = create_tree(txn, "dropped");
  GIVES(NT_NOT_FOUND, nt_put(txn, undone, text("k"), text("v"), 0));
  OK(nt_put(txn, dropped, text("k"), text("old"), 0));
  OK(nt_commit(txn));

  nt_txn *before = begin(db, 0);
  txn = begin(db, NT_WRITE);
  nt_cursor *cursor;
  OK(nt_cursor_open(txn, dropped, &cursor));
  OK(nt_cursor_get(cursor, NT_FIRST, NULL, NULL));
  OK(nt_tree_drop(txn, dropped));
  OK(nt_put(txn, create_tree(txn, "successor"), text("k"), text("new"), 0));
  GIVES(NT_NOT_FOUND, nt_count(txn, dropped, &count));
  GIVES(NT_NOT_FOUND, nt_tree_drop(txn, dropped));
  GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_CURRENT, NULL, NULL));
  GIVES(NT_NOT_FOUND, nt_cursor_delete(cursor));
  nt_cursor_close(cursor);
  CHECK(holds(before, dropped, "k", "old") && create_tree(txn, "dropped") == dropped);
  OK(nt_put(txn, NULL, text("k"), text("default"), 0));
  CHECK(holds(txn, create_tree(txn, "default"), "k", "default"));
  create_tree(txn, "a name that is too long for the meta page");
  const char *const *names;
  size_t size;
  OK(nt_tree_names(txn, &names, &size));
  CHECK(size == 4 && names[0][0] == 'a' && !strcmp(names[1], "default") && !strcmp(names[3], "successor"));
  OK(nt_tree_names(before, &names, &size));
  CHECK(size == 1 && !strcmp(names[0], "dropped"));
  nt_tree *marked;
  const nt_bytes *whole;
  GIVES(NT_NOT_FOUND, nt_tree_open_bytes(txn, bytes("successor", 10), 0, &marked));
  OK(nt_tree_open_bytes(txn, bytes("successor", 10), NT_CREATE, &marked));
  CHECK(marked != create_tree(txn, "successor"));
  OK(nt_tree_names_bytes(txn, &whole, &size));
  CHECK(size == 5 && same(whole[3], text("successor")) && same(whole[4], bytes("successor", 10)));
  nt_abort(before);
  OK(nt_commit(txn));
  OK(nt_close(db));
}

static void statistics(void) {
  static char large[20000];
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  for (uint32_t i = 0; i < 1000; i++) OK(nt_put(txn, NULL, bytes(&i, 4), bytes(large, i ? 100 : sizeof large), 0));
  nt_tree_stats written = {.size = sizeof written}, read = written;
  OK(nt_tree_stat(txn, NULL, &written));
  CHECK(written.entries == 1000 && written.depth == 2 && written.branch_pages == 1 && written.overflow_pages == 5);
  OK(nt_commit(txn));
  txn = begin(db, 0);
  OK(nt_tree_stat(txn, NULL, &read));
  CHECK(read.leaf_pages > 25 && !memcmp(&read, &written, sizeof read));
  nt_db_info info = {.size = sizeof info};
  OK(nt_info(db, &info));
  CHECK(info.page_size == 4096 && info.max_key_size == NT_KEY_MAX && info.readers == 1 && !info.exceeds_memory);
  CHECK(info.last_txn_id == nt_txn_id(txn) && info.live_bytes > 120000 && info.file_bytes > info.live_bytes);
  CHECK(nt_abi_version() == NT_ABI_VERSION && !nt_txn_is_cold(txn));
  nt_abort(txn);
  OK(nt_close(db));
}

static void cursors_outlive_transactions(void) {
  nt_db *db = open_db("db");
  store(db, "k", "v");
  nt_cursor *cursors[4][3];
  for (int i = 0; i < 4; i++) {
    nt_txn *txn = begin(db, i & 1 ? NT_WRITE : 0);
    for (int j = 0; j < 3; j++) OK(nt_cursor_open(txn, NULL, &cursors[i][j]));
    nt_cursor_close(cursors[i][1]);
    OK(nt_cursor_get(cursors[i][0], NT_FIRST, NULL, NULL));
    if (i & 2) nt_abort(txn);
    else OK(nt_commit(txn));
    txn = begin(db, i & 1 ? NT_WRITE : 0);
    GIVES(NT_CLOSED, nt_cursor_get(cursors[i][0], NT_CURRENT, NULL, NULL));
    GIVES(NT_CLOSED, nt_cursor_delete(cursors[i][0]));
    GIVES(NT_CLOSED, nt_cursor_expect(cursors[i][0], 1));
    nt_cursor_close(cursors[i][0]);
    nt_abort(txn);
  }
  OK(nt_close(db));
  for (int i = 0; i < 4; i++) {
    GIVES(NT_CLOSED, nt_cursor_get(cursors[i][2], NT_FIRST, NULL, NULL));
    nt_cursor_close(cursors[i][2]);
  }
}

static void readers_survive_close(void) {
  nt_db *db = open_db("db"), *again;
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_tree(txn, "t");
  OK(nt_put(txn, tree, text("k"), text("v"), 0));
  GIVES(NT_BUSY, nt_close(db));
  OK(nt_commit(txn));
  nt_txn *readers[] = {begin(db, 0), begin(db, 0), begin(db, 0)};
  OK(nt_close(db));
  GIVES(NT_CLOSED, nt_begin(db, 0, &txn));
  for (int i = 0; i < 3; i++) {
    GIVES(NT_BUSY, nt_open("db", NULL, &again));
    CHECK(holds(readers[i], tree, "k", "v"));
    nt_abort(readers[i]);
  }
  OK(nt_close(open_db("db")));
}

/* Each value is copied from the previous entry, so puts receive pointers into pages that are about to be spilled. */
static void large_transaction_spills(void) {
  static char first[50000] = "first";
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_bytes value = bytes(first, sizeof first);
  long before = status_kib("RssAnon");
  for (uint32_t i = 0; i < 6000; i++) {
    OK(nt_put(txn, NULL, bytes(&i, 4), value, 0));
    OK(nt_get(txn, NULL, bytes(&i, 4), &value));
  }
  CHECK(same(value, bytes(first, sizeof first)));
  CHECK(status_kib("RssAnon") - before < 200 << 10);
  nt_abort(txn);
  txn = begin(db, 0);
  uint64_t count;
  OK(nt_count(txn, NULL, &count));
  CHECK(count == 0);
  nt_abort(txn);
  OK(nt_close(db));
}

static void only_a_write_transaction_takes_a_memory_limit(void) {
  nt_db *db = open_db("db");
  nt_txn *reader = begin(db, 0);
  GIVES(NT_INVALID, nt_txn_set_memory(NULL, 1 << 20));
  GIVES(NT_NOT_WRITABLE, nt_txn_set_memory(reader, 1 << 20));
  nt_abort(reader);
  OK(nt_close(db));
}

/* Each round writes more than the minimum, so the limit also falls below what the transaction already has. */
static void any_memory_limit_keeps_the_edits_and_values(void) {
  static const uint64_t limits[] = {UINT64_MAX, 1, 0, 1 << 20, INT64_MAX};
  static char first[500] = "first";
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  nt_bytes value = bytes(first, sizeof first);
  uint32_t key = 0;
  for (size_t round = 0; round < sizeof limits / sizeof *limits; round++) {
    OK(nt_txn_set_memory(txn, limits[round]));
    for (int i = 0; i < 5000; i++, key++) {
      OK(nt_put(txn, NULL, bytes(&key, 4), value, 0));
      OK(nt_get(txn, NULL, bytes(&key, 4), &value));
    }
  }
  OK(nt_commit(txn));
  txn = begin(db, 0);
  while (key--) {
    OK(nt_get(txn, NULL, bytes(&key, 4), &value));
    CHECK(same(value, bytes(first, sizeof first)));
  }
  nt_abort(txn);
  OK(nt_close(db));
}

static void add_reader(void *sum, int32_t pid, uint64_t txn_id) {
  CHECK(pid == getpid());
  *(uint64_t *)sum += txn_id;
}

static void readers_are_listed(void) {
  nt_db *db = open_db("db");
  nt_txn *older = begin(db, 0);
  store(db, "k", "v");
  nt_txn *newer = begin(db, 0), *writer = begin(db, NT_WRITE);
  nt_abort(begin(db, 0));
  uint64_t sum = 0;
  OK(nt_readers(db, add_reader, &sum));
  CHECK(sum == nt_txn_id(older) + nt_txn_id(newer));
  nt_abort(writer);
  nt_abort(newer);
  nt_abort(older);
  OK(nt_close(db));
}

const test basic_tests[] = {
    TEST(entries), TEST(trees), TEST(statistics), TEST(cursors_outlive_transactions), TEST(readers_survive_close),
    TEST(large_transaction_spills), TEST(only_a_write_transaction_takes_a_memory_limit),
    TEST(any_memory_limit_keeps_the_edits_and_values), TEST(readers_are_listed), {0}};
