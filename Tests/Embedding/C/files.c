/* Renaming trees, and shrinking and copying the file. */
#include <dirent.h>
#include <errno.h>
#include <sys/stat.h>

#include "sentences.h"

/* Commits count values of 1,000 bytes to the default tree. */
static void fill(nt_db *db, int count) {
  static const char value[1000] = "value";
  nt_txn *txn = begin(db, NT_WRITE);
  for (int i = 0; i < count; i++) {
    char key[16];
    OK(nt_put(txn, NULL, bytes(key, sprintf(key, "%06d", i)), bytes(value, sizeof value), 0));
  }
  OK(nt_commit(txn));
}

static long file_size(const char *path) {
  struct stat status;
  CHECK(stat(path, &status) == 0);
  return status.st_size;
}

static int files_starting_with(const char *prefix) {
  int count = 0;
  DIR *directory = opendir(".");
  for (struct dirent *entry; (entry = readdir(directory));) count += strncmp(entry->d_name, prefix, strlen(prefix)) == 0;
  closedir(directory);
  return count;
}

static int stop_after(void *calls) { return --*(int *)calls < 0; }

static void a_range_deletion_checks_its_arguments(void) {
  nt_db *db = open_db("db");
  uint64_t count = 7;
  nt_txn *txn = begin(db, NT_WRITE);
  OK(nt_delete_range(txn, NULL, text(""), NULL, &count));
  CHECK(count == 0);
  OK(nt_put(txn, NULL, text("a"), text("b"), 0));
  OK(nt_put(txn, NULL, text("b"), text("c"), 0));
  nt_bytes empty = bytes(NULL, 0), invalid = bytes(NULL, 1), lent;
  OK(nt_delete_range(txn, NULL, empty, &empty, &count));
  CHECK(count == 0);
  GIVES(NT_INVALID, nt_delete_range(txn, NULL, empty, &invalid, NULL));
  OK(nt_get(txn, NULL, text("a"), &lent));
  OK(nt_delete_range(txn, NULL, empty, &lent, &count));
  CHECK(count == 1 && holds(txn, NULL, "b", "c"));
  OK(nt_commit(txn));
  txn = begin(db, 0);
  GIVES(NT_NOT_WRITABLE, nt_delete_range(txn, NULL, empty, NULL, NULL));
  nt_abort(txn);
  OK(nt_close(db));
}

static void a_renamed_tree_keeps_its_entries(void) {
  nt_db *db;
  OK(try_open("db", NT_CREATE | NT_COMPRESSED, &db));
  nt_txn *txn = begin(db, NT_WRITE);
  nt_tree *old = create_compressed(txn, "old"), *new;
  OK(nt_put(txn, old, text("key"), text("value"), 0));
  create_tree(txn, "taken");
  OK(nt_commit(txn));

  nt_txn *before = begin(db, 0);
  GIVES(NT_NOT_WRITABLE, nt_tree_rename(before, old, "new"));
  txn = begin(db, NT_WRITE);
  nt_cursor *cursor;
  OK(nt_cursor_open(txn, old, &cursor));
  OK(nt_cursor_get(cursor, NT_FIRST, NULL, NULL));
  GIVES(NT_EXISTS, nt_tree_rename(txn, old, "taken"));
  GIVES(NT_INVALID, nt_tree_rename(txn, old, ""));
  GIVES(NT_INVALID, nt_tree_rename(txn, old, "\xff"));
  GIVES(NT_INVALID, nt_tree_rename(txn, old, NULL));
  OK(nt_tree_rename(txn, old, "new"));
  GIVES(NT_NOT_FOUND, nt_get(txn, old, text("key"), NULL));
  GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_CURRENT, NULL, NULL));
  GIVES(NT_NOT_FOUND, nt_tree_rename(txn, old, "other"));
  nt_cursor_close(cursor);
  OK(nt_tree_open(txn, "new", 0, &new));
  CHECK(holds(txn, new, "key", "value"));

  /* The default tree is empty until it is written, and can be renamed and replaced like any other. */
  OK(nt_tree_rename_bytes(txn, NULL, bytes("a\0b", 3)));
  OK(nt_tree_rename(txn, new, "default"));
  OK(nt_commit(txn));
  txn = begin(db, 0);
  OK(nt_tree_open_bytes(txn, bytes("a\0b", 3), 0, &new));
  CHECK(holds(txn, NULL, "key", "value") && holds(before, old, "key", "value"));
  nt_abort(txn);
  nt_abort(before);
  OK(nt_close(db));
}

static void a_shrink_fails_while_a_reader_needs_the_space(void) {
  nt_db *db = open_db("db");
  fill(db, 20000);
  long full = file_size("db");
  nt_txn *reader = begin(db, 0), *txn = begin(db, NT_WRITE);
  nt_bytes stop = text("019000");
  OK(nt_delete_range(txn, NULL, text(""), &stop, NULL));
  GIVES(NT_BUSY, nt_shrink(db, NULL, NULL));
  OK(nt_commit(txn));
  GIVES(NT_BUSY, nt_shrink(db, NULL, NULL));
  nt_abort(reader);
  int calls = 0;
  GIVES(NT_IO, nt_shrink(db, stop_after, &calls));
  CHECK(errno == ECANCELED && file_size("db") >= full);
  OK(nt_shrink(db, NULL, NULL));
  CHECK(file_size("db") < full / 4);
  OK(nt_shrink(db, NULL, NULL));
  uint64_t count;
  txn = begin(db, 0);
  OK(nt_count(txn, NULL, &count));
  CHECK(count == 1000);
  nt_abort(txn);
  OK(nt_close(db));
  OK(try_open("db", NT_READ_ONLY, &db));
  GIVES(NT_NOT_WRITABLE, nt_shrink(db, NULL, NULL));
  OK(nt_close(db));
}

static void a_backup_has_the_snapshot_or_leaves_no_file(void) {
  nt_db *db = open_db("db"), *copy;
  fill(db, 10000);
  store(db, "key", "old");
  nt_txn *txn = begin(db, 0), *writer = begin(db, NT_WRITE);
  OK(nt_put(writer, NULL, text("key"), text("new"), 0));
  OK(nt_commit(writer));
  int calls = 1;
  GIVES(NT_IO, nt_backup(txn, "copy", stop_after, &calls));
  CHECK(errno == ECANCELED && files_starting_with("copy") == 0);
  GIVES(NT_INVALID, nt_backup(txn, NULL, NULL, NULL));
  GIVES(NT_NOT_FOUND, nt_backup(txn, "absent/copy", NULL, NULL));
  GIVES(NT_EXISTS, nt_backup(txn, "db", NULL, NULL));
  OK(nt_backup(txn, "copy", NULL, NULL));
  CHECK(files_starting_with("copy") == 1);
  nt_abort(txn);
  OK(nt_close(db));

  lose_unsynced_commits("copy");
  OK(try_open("copy", 0, &copy));
  uint64_t count;
  txn = begin(copy, 0);
  OK(nt_count(txn, NULL, &count));
  CHECK(count == 10001 && holds(txn, NULL, "key", "old"));
  nt_abort(txn);
  OK(nt_close(copy));
}

const test file_tests[] = {TEST(a_range_deletion_checks_its_arguments), TEST(a_renamed_tree_keeps_its_entries),
                           TEST(a_shrink_fails_while_a_reader_needs_the_space),
                           TEST(a_backup_has_the_snapshot_or_leaves_no_file), {0}};
