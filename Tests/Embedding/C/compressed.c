/* Compressed trees. model.c runs its random operations on them too. */
#include <sys/wait.h>
#include <unistd.h>

#include "sentences.h"

/* A row is a key and a sentence of ROW bytes with the same number. A tree trains itself before it has GROWN rows. */
enum { MIB = 1 << 20, ROW = 1000, GROWN = 1500 };

static const char *const packed_name = "a name that is too long for a root of its own";

static nt_bytes key_of(uint32_t row) {
  static char key[12];
  return bytes(key, sprintf(key, "%08u", row));
}

static nt_bytes sentence(size_t size, uint32_t language, uint32_t number) {
  static char buffer[2 * MIB];
  return write_sentence(buffer, size, language, number);
}

static int try_put_rows(nt_txn *txn, nt_tree *tree, uint32_t language, uint32_t first, uint32_t end) {
  int code = NT_OK;
  for (uint32_t i = first; i < end && code == NT_OK; i++) code = nt_put(txn, tree, key_of(i), sentence(ROW, language, i), 0);
  return code;
}

static void put_rows(nt_txn *txn, nt_tree *tree, uint32_t language, uint32_t first, uint32_t end) {
  OK(try_put_rows(txn, tree, language, first, end));
}

static void check_rows(nt_txn *txn, nt_tree *tree, uint32_t language, uint32_t first, uint32_t end) {
  nt_bytes value;
  for (uint32_t i = first; i < end; i++) {
    OK(nt_get(txn, tree, key_of(i), &value));
    CHECK(same(value, sentence(ROW, language, i)));
  }
}

static void commit_rows(nt_db *db, uint32_t language, uint32_t first, uint32_t end) {
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  put_rows(txn, create_compressed(txn, "t"), language, first, end);
  OK(nt_commit(txn));
}

static void read_rows(nt_db *db, uint32_t language, uint32_t first, uint32_t end) {
  nt_txn *txn = begin(db, 0);
  nt_tree *tree;
  OK(nt_tree_open(txn, "t", NT_COMPRESSED, &tree));
  check_rows(txn, tree, language, first, end);
  nt_abort(txn);
}

static int is_compressed(nt_txn *txn, nt_tree *tree) {
  int result = -1;
  OK(nt_tree_is_compressed(txn, tree, &result));
  CHECK(result == 0 || result == 1);
  return result;
}

static uint64_t stored_bytes(nt_txn *txn, nt_tree *tree) {
  nt_tree_stats stats = {.size = sizeof stats};
  OK(nt_tree_stat(txn, tree, &stats));
  return (stats.leaf_pages + stats.overflow_pages) * 4096;
}

/* Whether 100 more rows take less than half their size. */
static int shrinks_rows(nt_txn *txn, nt_tree *tree, uint32_t language, uint32_t first) {
  uint64_t before = stored_bytes(txn, tree);
  put_rows(txn, tree, language, first, first + 100);
  return stored_bytes(txn, tree) < before + 50 * ROW;
}

static size_t count_trees(nt_txn *txn) {
  const nt_bytes *names;
  size_t count;
  OK(nt_tree_names_bytes(txn, &names, &count));
  return count;
}

static void succeeds(pid_t child) {
  int status;
  CHECK(child > 0 && waitpid(child, &status, 0) == child && status == 0);
}

/* Opening. */

static void only_a_new_tree_becomes_compressed(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *plain = create_tree(txn, "plain"), *tree;
  GIVES(NT_NOT_FOUND, nt_tree_open(txn, "new", NT_COMPRESSED, &tree));
  nt_tree *new = create_compressed(txn, "new"), *accepting = create_compressed(txn, "plain");
  OK(nt_put(txn, accepting, text("k"), text("\xC1 plain"), 0));
  for (int i = 0; i < 2; i++) {
    const char *const *names;
    size_t count;
    CHECK(is_compressed(txn, new) && !is_compressed(txn, accepting) && !is_compressed(txn, plain) && !is_compressed(txn, NULL));
    CHECK(holds(txn, plain, "k", "\xC1 plain"));
    OK(nt_tree_open_bytes(txn, text("new"), NT_COMPRESSED, &tree));
    CHECK(tree == new);
    OK(nt_tree_names(txn, &names, &count));
    CHECK(count == 2 && !strcmp(names[0], "new") && !strcmp(names[1], "plain"));
    OK(nt_commit(txn));
    txn = begin(db, 0);
  }
  GIVES(NT_NOT_WRITABLE, nt_tree_open(txn, "other", NT_CREATE | NT_COMPRESSED, &tree));
  nt_abort(txn);
  OK(nt_close(db));
}

static void check_rejections(nt_txn *txn, nt_tree *old, const char *name, int writes) {
  nt_bytes key = key_of(0), value = {0};
  nt_tree *tree;
  nt_cursor *cursor;
  uint64_t count;
  int flag;
  char stored[80];
  GIVES(NT_INVALID, nt_get(txn, old, key, &value));
  CHECK(strstr(nt_last_error(), "NT_COMPRESSED") && strstr(nt_last_error(), name));
  GIVES(NT_INVALID, nt_get(txn, old, key, NULL));
  GIVES(NT_INVALID, nt_get_many(txn, old, 1, &key, &value));
  CHECK(!value.data);
  GIVES(NT_INVALID, nt_cursor_open(txn, old, &cursor));
  GIVES(NT_INVALID, nt_count(txn, old, &count));
  GIVES(NT_INVALID, nt_rank(txn, old, key, &count));
  GIVES(NT_INVALID, nt_tree_stat(txn, old, &(nt_tree_stats){.size = sizeof(nt_tree_stats)}));
  GIVES(NT_INVALID, nt_tree_is_compressed(txn, old, &flag));
  size_t size = sprintf(stored, "%s%c\1z", name, 0);
  for (uint32_t creates = 0; creates <= NT_CREATE; creates++) {
    GIVES(NT_INVALID, nt_tree_open(txn, name, creates, &tree));
    CHECK(!tree);
    for (uint32_t accepts = 0; accepts <= NT_COMPRESSED; accepts += NT_COMPRESSED) {
      GIVES(NT_INVALID, nt_tree_open_bytes(txn, bytes(stored, size), creates | accepts, &tree));
      GIVES(NT_INVALID, nt_tree_open_bytes(txn, bytes("\0\1z", 3), creates | accepts, &tree));
    }
  }
  if (!writes) return;
  GIVES(NT_INVALID, nt_put(txn, old, key, text("plain"), 0));
  GIVES(NT_INVALID, nt_delete(txn, old, key));
  GIVES(NT_INVALID, try_train(txn, old, 0, 0));
  GIVES(NT_INVALID, nt_tree_clear(txn, old));
  GIVES(NT_INVALID, nt_tree_drop(txn, old));
}

static void every_use_without_the_flag_is_rejected(void) {
  const char *names[] = {"t", packed_name, "default"};
  for (int i = 0; i < 3; i++) {
    nt_db *db = open_db(names[i]);
    nt_txn *txn = begin(db, NT_WRITE);
    nt_tree *old = i < 2 ? create_tree(txn, names[i]) : NULL;
    put_rows(txn, old, 0, 0, 10);
    OK(nt_commit(txn));
    txn = begin(db, 0);
    check_rows(txn, old, 0, 0, 10);
    nt_abort(txn);
    txn = begin(db, NT_WRITE);
    OK(nt_tree_drop(txn, old));
    nt_tree *tree = create_trained(txn, names[i], 1);
    put_rows(txn, tree, 1, 0, 10);
    /* The second round follows reads with the flag, and the third a commit. */
    for (int round = 0; round < 4; round++) {
      check_rejections(txn, old, names[i], round < 2);
      check_rows(txn, tree, 1, 0, 10);
      CHECK(count_trees(txn) == 1);
      if (round == 0) continue;
      OK(nt_commit(txn));
      txn = begin(db, 0);
    }
    nt_abort(txn);
    OK(nt_close(db));
  }
}

static void the_flag_of_an_open_accepts_all_trees(void) {
  nt_db *db, *own;
  nt_tree *tree;
  OK(try_open("db", NT_CREATE | NT_TAKE_TURNS | NT_COMPRESSED, &db));
  nt_txn *txn = begin(db, NT_WRITE);
  create_trained(txn, NULL, 0);
  put_rows(txn, NULL, 0, 0, 10);
  put_rows(txn, create_trained(txn, "t", 1), 1, 0, 10);
  CHECK(is_compressed(txn, NULL) && !is_compressed(txn, create_tree(txn, "plain")));
  OK(nt_commit(txn));
  pid_t child = fork();
  own = db;
  if (child == 0) OK(nt_reopen(db, &own));
  txn = begin(own, 0);
  OK(nt_tree_open(txn, "t", 0, &tree));
  check_rows(txn, tree, 1, 0, 10);
  check_rows(txn, NULL, 0, 0, 10);
  nt_abort(txn);
  if (child == 0) _exit(0);
  succeeds(child);
  OK(nt_close(db));
}

static void a_cursor_follows_a_tree_that_changes_its_form(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *old = create_tree(txn, "t"), *tree = create_compressed(txn, "t");
  nt_cursor *rejecting, *cursor;
  nt_bytes value;
  put_rows(txn, old, 0, 0, 20);
  OK(nt_cursor_open(txn, old, &rejecting));
  OK(nt_cursor_open(txn, tree, &cursor));
  OK(nt_cursor_get(rejecting, NT_FIRST, NULL, &value));
  OK(nt_cursor_get(cursor, NT_FIRST, NULL, &value));
  for (uint32_t i = 1; i < 9; i++) {
    OK(nt_tree_drop(txn, tree));
    GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_CURRENT, NULL, &value));
    put_rows(txn, i % 3 ? create_trained(txn, "t", i) : create_tree(txn, "t"), i, 0, 20);
    if (i % 2) OK(nt_cursor_delete(cursor));
    OK(nt_cursor_get(cursor, NT_NEXT, NULL, &value));
    CHECK(same(value, sentence(ROW, i, i)));
    GIVES(i % 3 ? NT_INVALID : NT_OK, nt_cursor_get(rejecting, NT_LAST, NULL, &value));
    if (i % 3) GIVES(NT_INVALID, nt_cursor_delete(rejecting));
  }
  nt_cursor_close(rejecting);
  nt_cursor_close(cursor);
  nt_abort(txn);
  OK(nt_close(db));
}

/* A transaction reuses a closed cursor. The plain values begin with the byte that marks codes. */
static void a_new_cursor_decodes_only_its_own_tree(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *trees[] = {create_tree(txn, "plain"), create_trained(txn, "a", 1), create_trained(txn, "b", 2)};
  for (uint32_t row = 0; row < 10; row++) OK(nt_put(txn, trees[0], key_of(row), bytes("\xC1\0v", 3), 0));
  for (int i = 1; i < 3; i++) put_rows(txn, trees[i], i, 0, 10);
  for (int round = 0; round < 4; round++) {
    if (round == 2) OK(nt_txn_check_entries(txn));
    for (int i = 0; i < 6; i++) {
      nt_cursor *cursor;
      nt_bytes value;
      OK(nt_cursor_open(txn, trees[i % 3], &cursor));
      for (uint32_t row = 0; row < 10; row++) {
        OK(nt_cursor_get(cursor, NT_NEXT, NULL, &value));
        CHECK(same(value, i % 3 ? sentence(ROW, i % 3, row) : bytes("\xC1\0v", 3)));
      }
      nt_cursor_close(cursor);
      check_rows(txn, trees[1], 1, 0, 10);
    }
    OK(nt_commit(txn));
    txn = begin(db, 0);
  }
  nt_abort(txn);
  OK(nt_close(db));
}

static void bad_arguments_change_no_compressed_tree(void) {
  static char name[32769];
  nt_db *db = open_db("db"), *other = open_db("other");
  nt_txn *txn = begin(other, NT_WRITE), *none;
  nt_tree *foreign = create_compressed(txn, "t"), *longest;
  nt_abort(txn);
  GIVES(NT_INVALID, nt_begin(db, NT_COMPRESSED, &none));
  txn = begin(db, NT_WRITE);
  nt_tree *tree = create_trained(txn, "t", 0), *dropped = create_compressed(txn, "dropped");
  OK(nt_tree_drop(txn, dropped));
  int flag;
  GIVES(NT_INVALID, nt_tree_is_compressed(NULL, tree, &flag));
  GIVES(NT_INVALID, nt_tree_is_compressed(txn, tree, NULL));
  GIVES(NT_INVALID, nt_tree_is_compressed(txn, foreign, &flag));
  GIVES(NT_NOT_FOUND, nt_tree_is_compressed(txn, dropped, &flag));
  GIVES(NT_INVALID, try_train(NULL, tree, 1, 0));
  GIVES(NT_INVALID, try_train(txn, foreign, 1, 0));
  GIVES(NT_INVALID, try_train(txn, NULL, 1, 0));
  GIVES(NT_INVALID, try_train(txn, create_tree(txn, "plain"), 1, 0));
  GIVES(NT_NOT_FOUND, try_train(txn, dropped, 1, 0));
  GIVES(NT_INVALID, nt_tree_train(txn, tree, 1, NULL, 0));
  GIVES(NT_INVALID, nt_tree_train(txn, tree, SIZE_MAX, &(nt_bytes){"v", 1}, 0));
  GIVES(NT_INVALID, nt_tree_train(txn, tree, 1, &(nt_bytes){NULL, 1}, 0));
  GIVES(NT_INVALID, nt_tree_train(txn, tree, 1, &(nt_bytes){"v", NT_VALUE_MAX + 1ul}, 0));
  GIVES(NT_INVALID, nt_put(txn, tree, text("k"), text("v"), NT_COMPRESSED));
  GIVES(NT_INVALID, nt_put(txn, tree, text(""), text("v"), 0));
  CHECK(shrinks_rows(txn, tree, 0, 0));
  GIVES(NT_INVALID, try_train(txn, tree, 1, 0));
  /* The stored name is three bytes longer. */
  memset(name, 'n', sizeof name - 1);
  GIVES(NT_INVALID, nt_tree_open_bytes(txn, bytes(name, 32766), NT_CREATE | NT_COMPRESSED, &longest));
  put_rows(txn, longest = create_trained(txn, name + 3, 2), 2, 0, 10);
  OK(nt_commit(txn));
  txn = begin(db, 0);
  GIVES(NT_NOT_WRITABLE, try_train(txn, tree, 1, 0));
  check_rows(txn, tree, 0, 0, 100);
  check_rows(txn, longest, 2, 0, 10);
  CHECK(count_trees(txn) == 3);
  nt_abort(txn);
  OK(nt_close(db));
  OK(nt_close(other));
}

/* Values. */

/* Each value has an allocation of its own, so that an access beyond its end is found. */
static void every_length_and_first_byte_returns_unchanged(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *trees[] = {create_compressed(txn, "untrained"), create_trained(txn, "trained", 0)};
  srand((unsigned)seed);
  for (uint32_t i = 0; i < 4000; i++) {
    size_t size = i < 2400 ? i / 8 : (size_t)rand() % 9000;
    char *data = malloc(size);
    nt_bytes value = write_sentence(data, size, 0, i), found;
    for (size_t at = 0; at < size && i & 1; at += 1 + rand() % (1 + i % 50)) data[at] = rand();
    if (i & 2 && size > 0) data[0] = '\xC1';
    if (i & 4 && size > 1) data[1] = rand() % 3;
    for (int t = 0; t < 2; t++) {
      OK(nt_put(txn, trees[t], text("k"), value, 0));
      OK(nt_get(txn, trees[t], text("k"), &found));
      CHECK(found.data && same(found, value));
    }
    free(data);
  }
  nt_abort(txn);
  OK(nt_close(db));
}

static void an_incompressible_page_takes_one_page(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_compressed(txn, "t"), *plain = create_tree(txn, "plain");
  char page[4096] = {0};
  srand((unsigned)seed);
  for (uint32_t i = 0; i < 400; i++) {
    for (size_t at = 1; at < sizeof page; at++) page[at] = rand();
    OK(nt_put(txn, tree, key_of(i), bytes(page, sizeof page), 0));
    OK(nt_put(txn, plain, key_of(i), bytes(page, sizeof page), 0));
  }
  CHECK(stored_bytes(txn, tree) == stored_bytes(txn, plain));
  nt_abort(txn);
  OK(nt_close(db));
}

/* Each link is the key of the next, which is longer. So a buffer is replaced while the call still needs its argument. */
static nt_bytes link_of(uint32_t i) { return sentence(100 << i, 0, i); }

static void a_value_may_be_an_argument_of_the_call_that_ends_it(void) {
  enum { LINKS = 10 };
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_trained(txn, "t", 0), *copies = create_trained(txn, "copies", 0);
  nt_bytes value, keys[40], values[40];
  for (uint32_t i = 0; i < LINKS; i++) {
    OK(nt_put(txn, copies, text("k"), link_of(i), 0));
    OK(nt_get(txn, copies, text("k"), &value));
    OK(nt_put(txn, copies, value, value, 0));
    OK(nt_put(txn, copies, text("k"), link_of(i), 0));
    OK(nt_get(txn, copies, text("k"), &value));
    OK(nt_put(txn, tree, value, link_of(i + 1), 0));
    OK(nt_get(txn, copies, link_of(i), &value));
    CHECK(same(value, link_of(i)));
    OK(nt_delete(txn, copies, value));
  }
  for (int round = 0; round < 2; round++) {
    nt_cursor *cursor;
    value = link_of(0);
    for (uint32_t i = 1; i <= LINKS; i++) OK(nt_get(txn, tree, value, &value));
    CHECK(same(value, link_of(LINKS)));
    for (int k = 0; k < 40; k++) values[k] = link_of(0);
    for (uint32_t i = 1; i <= LINKS; i++) {
      memcpy(keys, values, sizeof keys);
      OK(nt_get_many(txn, tree, 40, keys, values));
    }
    for (int k = 0; k < 40; k++) CHECK(same(values[k], link_of(LINKS)));
    OK(nt_cursor_open(txn, tree, &cursor));
    value = link_of(0);
    for (uint32_t i = 1; i <= LINKS; i++) OK(nt_cursor_get(cursor, NT_SEEK, &(nt_bytes){value.data, value.size}, &value));
    CHECK(same(value, link_of(LINKS)));
    nt_cursor_close(cursor);
    OK(nt_commit(txn));
    txn = begin(db, 0);
  }
  nt_abort(txn);
  OK(nt_close(db));
}

static void cursors_and_a_get_hold_values_at_once(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_trained(txn, "t", 0), *other = create_trained(txn, "other", 1);
  put_rows(txn, tree, 0, 0, 10);
  put_rows(txn, other, 1, 0, 10);
  for (int round = 0; round < 2; round++) {
    nt_cursor *first, *last, *closed;
    nt_bytes values[4];
    uint64_t count;
    OK(nt_cursor_open(txn, tree, &first));
    OK(nt_cursor_open(txn, tree, &last));
    OK(nt_cursor_get(first, NT_FIRST, NULL, &values[0]));
    check_rows(txn, other, 1, 0, 10);
    OK(nt_get(txn, tree, key_of(5), &values[1]));
    OK(nt_cursor_get(last, NT_LAST, NULL, &values[2]));
    /* None of these ends a value. */
    OK(nt_cursor_open(txn, other, &closed));
    OK(nt_cursor_get(closed, NT_FIRST, NULL, &values[3]));
    nt_cursor_close(closed);
    OK(nt_cursor_count(first, 1, &count));
    OK(nt_cursor_expect(last, 5));
    OK(nt_rank(txn, tree, key_of(5), &count));
    CHECK(stored_bytes(txn, tree) > 0 && count_trees(txn) == 2);
    CHECK(same(values[0], sentence(ROW, 0, 0)) && same(values[1], sentence(ROW, 0, 5)) && same(values[2], sentence(ROW, 0, 9)));
    OK(nt_commit(txn));
    GIVES(NT_CLOSED, nt_cursor_get(first, NT_NEXT, NULL, &values[0]));
    nt_cursor_close(first);
    nt_cursor_close(last);
    txn = begin(db, 0);
  }
  nt_abort(txn);
  OK(nt_close(db));
}

/* Training. */

static void a_growing_tree_trains_itself_again(void) {
  nt_db *db = open_db("db");
  commit_rows(db, 0, 0, GROWN);
  nt_txn *reader = begin(db, 0), *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_compressed(txn, "t");
  CHECK(shrinks_rows(txn, tree, 0, GROWN) && !shrinks_rows(txn, tree, 1, GROWN + 100));
  put_rows(txn, tree, 1, GROWN, 5 * GROWN);
  CHECK(shrinks_rows(txn, tree, 1, 5 * GROWN));
  OK(nt_commit(txn));
  check_rows(reader, tree, 0, 0, GROWN);
  nt_abort(reader);
  OK(nt_close(db));
  read_rows(db = open_db("db"), 0, 0, GROWN);
  read_rows(db, 1, GROWN, 5 * GROWN);
  OK(nt_close(db));
}

/* Each of these dictionaries has the same number. */
static void no_dictionary_outlives_an_abort_a_clear_or_a_drop(void) {
  nt_db *db = open_db("db");
  nt_txn *readers[12] = {0};
  nt_tree *tree = NULL;
  uint32_t committed = 0, seen[12];
  for (uint32_t i = 0; i < 12; i++) {
    nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
    if (tree) check_rows(txn, tree, committed, 0, 100);
    if (tree) OK((i % 2 ? nt_tree_clear : nt_tree_drop)(txn, tree));
    tree = create_trained(txn, "t", i);
    CHECK(shrinks_rows(txn, tree, i, 0));
    check_rows(txn, tree, i, 0, 100);
    if (i % 3 == 1) nt_abort(txn);
    else OK((committed = i, nt_commit(txn)));
    read_rows(db, seen[i] = committed, 0, 100);
    readers[i] = begin(db, 0);
  }
  for (int i = 0; i < 12; i++) {
    check_rows(readers[i], tree, seen[i], 0, 100);
    nt_abort(readers[i]);
  }
  OK(nt_close(db));
}

static void a_useless_sample_does_not_stop_a_tree_from_training(void) {
  nt_bytes samples[] = {{NULL, 0}, text("too little to learn from")};
  nt_db *db = open_db("db");
  for (size_t count = 0; count <= 2; count++) {
    nt_txn *txn = begin(db, NT_WRITE);
    nt_tree *tree = create_compressed(txn, "t");
    OK(nt_tree_train(txn, tree, count, count ? samples : NULL, 100 * MIB));
    put_rows(txn, tree, 0, 0, GROWN);
    CHECK(shrinks_rows(txn, tree, 0, GROWN));
    nt_abort(txn);
  }
  OK(nt_close(db));
}

static void a_cleared_tree_trains_as_a_new_one(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_compressed(txn, "t");
  OK(try_train(txn, tree, 0, UINT64_MAX));
  CHECK(shrinks_rows(txn, tree, 0, 0));
  OK(nt_tree_clear(txn, tree));
  put_rows(txn, tree, 1, 0, GROWN);
  CHECK(shrinks_rows(txn, tree, 1, GROWN));
  nt_abort(txn);
  OK(nt_close(db));
}

/* The few large values make some estimates of the tree's size far too high. It has about 200 kB. */
static void overwrites_do_not_use_up_the_dictionaries(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *tree = create_compressed(txn, "t");
  for (uint32_t i = 0; i < 1000; i++) OK(nt_put(txn, tree, key_of(i), sentence(20, 0, i), 0));
  for (uint32_t i = 0; i < 1500; i++) OK(nt_put(txn, tree, key_of(i % 5 * 203), sentence(36000, 0, i), 0));
  put_rows(txn, tree, 1, 1000, 1000 + 5 * GROWN);
  CHECK(shrinks_rows(txn, tree, 1, 1000 + 5 * GROWN));
  nt_abort(txn);
  OK(nt_close(db));
}

/* Other processes, and a full file. */

static void another_process_follows_new_dictionaries(void) {
  int asks[2], answers[2];
  char language = 0;
  nt_db *db;
  CHECK(pipe(asks) == 0 && pipe(answers) == 0);
  pid_t child = fork();
  if (child == 0) {
    close(asks[1]);
    for (db = NULL; read(asks[0], &language, 1) == 1;) {
      if (!db) OK(try_open("db", NT_READ_ONLY | NT_SHARED, &db));
      read_rows(db, language, 0, language ? GROWN : 10);
      CHECK(write(answers[1], "", 1) == 1);
    }
    _exit(0);
  }
  close(answers[1]);
  OK(try_open("db", NT_CREATE | NT_SHARED, &db));
  for (char answer; language < 4; language++) {
    nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
    if (language > 1) OK((language % 2 ? nt_tree_clear : nt_tree_drop)(txn, create_compressed(txn, "t")));
    OK(nt_commit(txn));
    commit_rows(db, language, 0, language ? GROWN : 10);
    CHECK(write(asks[1], &language, 1) == 1 && read(answers[0], &answer, 1) == 1);
  }
  close(asks[1]);
  succeeds(child);
  OK(nt_close(db));
}

/* Two opens of one process share as little as two processes do. */
static void writers_that_take_turns_use_each_others_dictionaries(void) {
  nt_db *dbs[2];
  for (int i = 0; i < 2; i++) OK(try_open("db", NT_CREATE | NT_TAKE_TURNS, &dbs[i]));
  for (uint32_t i = 0; i < 6; i++) {
    nt_db *trainer = dbs[i % 2], *other = dbs[1 - i % 2];
    /* The aborted transaction has the number of the commit that follows it. */
    for (int commits = 0; commits < 2; commits++) {
      nt_txn *txn = begin(commits ? trainer : other, NT_WRITE | NT_NO_SYNC);
      OK(nt_tree_clear(txn, create_compressed(txn, "t")));
      put_rows(txn, create_trained(txn, "t", commits ? i : 100), i, 0, 10);
      if (commits) OK(nt_commit(txn));
      else nt_abort(txn);
    }
    nt_txn *txn = begin(other, NT_WRITE | NT_NO_SYNC);
    CHECK(shrinks_rows(txn, create_compressed(txn, "t"), i, 10));
    OK(nt_commit(txn));
    for (int k = 0; k < 2; k++) read_rows(dbs[k], i, 0, 110);
  }
  for (int i = 0; i < 2; i++) OK(nt_close(dbs[i]));
}

/* The plain tree leaves the other more room each time, from too little for a dictionary to enough for two. */
static void a_full_file_loses_nothing_around_a_training(void) {
  static const char filler[8 * MIB];
  srand((unsigned)seed);
  for (size_t room = 0; room < 7 * MIB; room += MIB / 2 + rand() % MIB) {
    nt_db *db;
    unlink("db");
    OK(nt_open("db", &(nt_options){sizeof(nt_options), NT_CREATE | NT_MANUAL_SYNC, 10 * MIB}, &db));
    nt_txn *txn = begin(db, NT_WRITE);
    nt_tree *tree = create_compressed(txn, "t");
    OK(nt_put(txn, NULL, text("filler"), bytes(filler, sizeof filler - room), 0));
    OK(nt_commit(txn));
    uint32_t rows = 0;
    int code = NT_OK;
    while (code == NT_OK && rows < 5 * GROWN) {
      txn = begin(db, NT_WRITE | NT_NO_SYNC);
      uint32_t end = rows + 1 + rand() % 400;
      if ((code = try_put_rows(txn, tree, 0, rows, end)) != NT_OK) nt_abort(txn);
      else if ((code = nt_commit(txn)) == NT_OK) rows = end;
    }
    CHECK(code == NT_OK || code == NT_NO_SPACE);
    txn = begin(db, NT_WRITE);
    uint64_t count;
    OK(nt_count(txn, tree, &count));
    CHECK(count == rows);
    check_rows(txn, tree, 0, 0, rows);
    OK((rand() % 2 ? nt_tree_clear : nt_tree_drop)(txn, tree));
    OK(nt_commit(txn));
    commit_rows(db, 1, 0, 10);
    OK(nt_close(db));
    read_rows(db = open_db("db"), 1, 0, 10);
    OK(nt_close(db));
  }
}

const test compression_tests[] = {
    TEST(only_a_new_tree_becomes_compressed), TEST(every_use_without_the_flag_is_rejected),
    TEST(the_flag_of_an_open_accepts_all_trees), TEST(a_cursor_follows_a_tree_that_changes_its_form),
    TEST(a_new_cursor_decodes_only_its_own_tree), TEST(bad_arguments_change_no_compressed_tree),
    TEST(every_length_and_first_byte_returns_unchanged), TEST(an_incompressible_page_takes_one_page),
    TEST(a_value_may_be_an_argument_of_the_call_that_ends_it), TEST(cursors_and_a_get_hold_values_at_once),
    TEST(a_growing_tree_trains_itself_again), TEST(no_dictionary_outlives_an_abort_a_clear_or_a_drop),
    TEST(a_useless_sample_does_not_stop_a_tree_from_training), TEST(a_cleared_tree_trains_as_a_new_one),
    TEST(overwrites_do_not_use_up_the_dictionaries), TEST(another_process_follows_new_dictionaries),
    TEST(writers_that_take_turns_use_each_others_dictionaries), TEST(a_full_file_loses_nothing_around_a_training), {0}};
