/* Transactions cache trees and reuse cursors. Neither may show an earlier tree, snapshot or position. */
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

/* The trees after the first 48 are packed. All trees have the same keys. */
enum { TREES = 1000, KEYS = 5, ROUNDS = 4 };

static nt_tree *trees[TREES];

static nt_bytes key_of(int key) { return bytes("abcde", key + 1); }

static nt_bytes value_of(int tree, int round, int key) {
  static char value[40];
  return bytes(value, sprintf(value, "%d %d %d", tree, round, key));
}

static void fill(nt_txn *txn, int tree, int round) {
  char name[12];
  sprintf(name, "%d", tree);
  trees[tree] = create_tree(txn, name);
  for (int key = 0; key < KEYS; key++) OK(nt_put(txn, trees[tree], key_of(key), value_of(tree, round, key), 0));
}

static int exists(int tree, int round) { return round == 0 || (tree + round) % 3; }

/* Closes its cursor in the middle of a leaf, where the next one must not start. */
static void check_cursor(nt_txn *txn, int tree, int round) {
  int forwards = rand() % 2, step = forwards ? NT_NEXT : NT_PREV;
  nt_cursor *cursor;
  nt_bytes key, value;
  OK(nt_cursor_open(txn, trees[tree], &cursor));
  if (rand() % 2) GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_CURRENT, &key, &value));
  for (int i = 0; i < KEYS; i++) {
    int at = forwards ? i : KEYS - 1 - i;
    OK(nt_cursor_get(cursor, step, &key, &value));
    CHECK(same(key, key_of(at)) && same(value, value_of(tree, round, at)));
  }
  /* The leaf of a packed tree continues with another tree. */
  for (int i = 0; i < 2; i++) GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, step, NULL, NULL));
  for (int i = 0; i <= KEYS / 2; i++) OK(nt_cursor_get(cursor, forwards ? NT_PREV : NT_NEXT, &key, NULL));
  CHECK(same(key, key_of(KEYS / 2)));
  nt_cursor_close(cursor);
}

/* Visits each tree twice, in a scattered order. */
static void check_trees(nt_txn *txn, int round) {
  for (int i = 0, start = rand() % TREES; i < 2 * TREES; i++) {
    int tree = (start + i * 37) % TREES, key = rand() % KEYS, code = exists(tree, round) ? NT_OK : NT_NOT_FOUND;
    nt_bytes value;
    GIVES(code, nt_get(txn, trees[tree], key_of(key), NULL));
    GIVES(code, nt_get(txn, trees[tree], key_of(key), &value));
    if (code != NT_OK) continue;
    CHECK(same(value, value_of(tree, round, key)));
    check_cursor(txn, tree, round);
  }
}

/* Drops a third of the trees first, so that the re-created ones take their places. */
static nt_txn *write_round(nt_db *db, int round) {
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  if (round > 0) check_trees(txn, round - 1);
  for (int tree = 0; tree < TREES; tree++) {
    if (!exists(tree, round)) OK(nt_tree_drop(txn, trees[tree]));
  }
  for (int tree = TREES - 1; tree >= 0; tree--) {
    if (exists(tree, round)) fill(txn, tree, round);
  }
  check_trees(txn, round);
  return txn;
}

static void many_trees_stay_apart_in_every_snapshot(void) {
  nt_db *db = open_db("db");
  nt_txn *snapshots[ROUNDS];
  srand(seed);
  for (int round = 0; round < ROUNDS; round++) {
    nt_abort(write_round(db, round));
    OK(nt_commit(write_round(db, round)));
    snapshots[round] = begin(db, 0);
    for (int old = 0; old <= round; old++) check_trees(snapshots[old], old);
    /* The next round's snapshot reuses this transaction. */
    nt_txn *txn = begin(db, 0);
    check_trees(txn, round);
    nt_abort(txn);
  }
  for (int round = 0; round < ROUNDS; round++) nt_abort(snapshots[round]);
  OK(nt_close(db));
}

static void steps_give(int code, nt_cursor *cursor) {
  nt_bytes key, value;
  GIVES(code, nt_cursor_get(cursor, NT_NEXT, &key, &value));
  GIVES(code, nt_cursor_get(cursor, NT_PREV, &key, &value));
}

static void steps_inside_a_leaf_need_a_live_transaction(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  fill(txn, 0, 0);
  OK(nt_commit(txn));
  nt_cursor *cursor;
  txn = begin(db, 0);
  OK(nt_cursor_open(txn, trees[0], &cursor));
  for (int i = 0; i <= KEYS / 2; i++) OK(nt_cursor_get(cursor, NT_NEXT, NULL, NULL));
  steps_give(NT_OK, cursor);
  check_cursor(txn, 0, 0);
  pid_t child = fork();
  if (child == 0) {
    steps_give(NT_FORKED, cursor);
    GIVES(NT_FORKED, nt_get(txn, trees[0], key_of(0), NULL));
    GIVES(NT_FORKED, nt_cursor_open(txn, trees[0], &cursor));
    _exit(0);
  }
  int status;
  CHECK(child > 0 && waitpid(child, &status, 0) == child && status == 0);
  steps_give(NT_OK, cursor);
  nt_abort(txn);
  steps_give(NT_CLOSED, cursor);
  txn = begin(db, 0);
  check_cursor(txn, 0, 0);
  steps_give(NT_CLOSED, cursor);
  nt_abort(txn);
  OK(nt_close(db));
  steps_give(NT_CLOSED, cursor);
  nt_cursor_close(cursor);
}

/* A put makes no extra copy of a long value. It must store the value before it frees, moves or spills the original. */
static void a_returned_value_may_be_put_under_any_key(void) {
  static char original[2 << 20], key[3000];
  for (size_t i = 0; i < sizeof original; i++) original[i] = (char)(i % 251);
  nt_db *db = open_db("db");
  for (size_t size = 100; size < sizeof original; size = size * 3 / 2) {
    nt_txn *txn = begin(db, NT_WRITE);
    nt_tree *tree = create_tree(txn, "t");
    nt_bytes value;
    OK(nt_put(txn, tree, text("key"), bytes(original, size), 0));
    /* The next edit spills, and the first put creates the default tree. */
    OK(nt_txn_set_memory(txn, 1));
    OK(nt_get(txn, tree, text("key"), &value));
    OK(nt_put(txn, NULL, text("key"), value, 0));
    nt_bytes last = text("key");
    /* Each long key falls between the last two, which uses up their labels. Every other put replaces its own value. */
    for (int i = 0; i < (size < 10000 ? 100 : 4); i++) {
      OK(nt_get(txn, NULL, last, &value));
      CHECK(same(value, bytes(original, size)));
      if (i % 2) key[sizeof key - 1] = (char)(i == 1 ? 0 : 101 - i), last = bytes(key, sizeof key);
      OK(nt_put(txn, NULL, last, value, 0));
    }
    nt_abort(txn);
  }
  OK(nt_close(db));
}

const test handle_tests[] = {
    TEST(many_trees_stay_apart_in_every_snapshot), TEST(steps_inside_a_leaf_need_a_live_transaction),
    TEST(a_returned_value_may_be_put_under_any_key), {0}};
