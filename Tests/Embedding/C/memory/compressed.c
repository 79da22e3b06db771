/* The buffers and dictionaries of compressed trees are freed. */
#include <malloc.h>

#include "../sentences.h"

enum { MIB = 1 << 20, LARGE = 8 * MIB };

static long allocated(void) {
  struct mallinfo2 info = mallinfo2();
  return info.uordblks + info.hblkhd;
}

static void a_large_values_buffers_end_with_the_transaction(void) {
  static char buffer[LARGE];
  nt_bytes key = text("key"), large = write_sentence(buffer, LARGE, 0, 0), value;
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_trained(txn, "t", 0);
  OK(nt_commit(txn));
  long before = allocated();
  /* The second read of a snapshot finds the tree in a cache. */
  const uint32_t flags[] = {NT_WRITE, 0, 0, NT_WRITE};
  for (int i = 0; i < 12; i++) {
    nt_cursor *cursor;
    txn = begin(db, flags[i / 3]);
    if (i == 0) OK(nt_put(txn, tree, key, large, 0));
    OK(nt_cursor_open(txn, tree, &cursor));
    if (i % 3 == 0) OK(nt_get(txn, tree, key, &value));
    if (i % 3 == 1) OK(nt_get_many(txn, tree, 1, &key, &value));
    if (i % 3 == 2) OK(nt_cursor_get(cursor, NT_FIRST, NULL, &value));
    CHECK(same(value, large) && allocated() > before + LARGE);
    /* The last cursor has moved on to a plain tree when it closes. */
    if (i == 11) {
      OK(nt_tree_drop(txn, tree));
      create_tree(txn, "t");
      GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_FIRST, NULL, &value));
    }
    nt_cursor_close(cursor);
    OK(nt_commit(txn));
    CHECK(allocated() < before + LARGE / 2);
  }
}

/* A dictionary in memory takes more than 4 kB, and a handle much less. */
static void replace_trees(int has_new_names) {
  nt_db *db = open_db("db");
  long before = 0;
  for (int i = 0; i < 250; i++) {
    char name[12], buffer[100];
    nt_bytes row = write_sentence(buffer, sizeof buffer, i, 0), value;
    sprintf(name, "%d", has_new_names ? i : 0);
    if (i == 70) before = allocated();
    nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
    nt_tree *tree = create_trained(txn, name, i);
    OK(nt_put(txn, tree, text("key"), row, 0));
    OK(nt_commit(txn));
    txn = begin(db, 0);
    CHECK(nt_get(txn, tree, text("key"), &value) == NT_OK && same(value, row));
    nt_abort(txn);
    txn = begin(db, NT_WRITE | NT_NO_SYNC);
    OK(nt_tree_drop(txn, tree));
    OK(nt_commit(txn));
  }
  CHECK(allocated() < before + 180 * 3000);
}

static void a_replaced_trees_dictionary_is_freed(void) { replace_trees(0); }
static void a_dropped_trees_dictionary_is_freed(void) { replace_trees(1); }

const test compression_tests[] = {TEST(a_large_values_buffers_end_with_the_transaction), TEST(a_replaced_trees_dictionary_is_freed),
                                  TEST(a_dropped_trees_dictionary_is_freed), {0}};
