/* Bad arguments, bad files and exhausted limits. */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "check.h"

#define INVALID(call) GIVES(NT_INVALID, call)

static void null_pointers(void) {
  nt_db *db = open_db("db"), *other;
  nt_txn *txn = begin(db, NT_WRITE), *out = txn;
  nt_tree *tree;
  nt_cursor *cursor;
  nt_bytes key = text("k"), value;
  uint64_t count;
  INVALID(nt_open(NULL, NULL, &other));
  INVALID(nt_open("other", NULL, NULL));
  INVALID(nt_sync(NULL));
  INVALID(nt_sync_timed(NULL, &count));
  INVALID(nt_sync_timed(db, NULL));
  INVALID(nt_txn_check_entries(NULL));
  CHECK(!nt_txn_is_cold(NULL));
  INVALID(nt_info(db, NULL));
  INVALID(nt_readers(db, NULL, NULL));
  INVALID(nt_begin(NULL, 0, &out));
  CHECK(!out);
  INVALID(nt_begin(db, 0, NULL));
  INVALID(nt_commit(NULL));
  INVALID(nt_tree_open(NULL, "t", 0, &tree));
  INVALID(nt_tree_open(txn, "t", 0, NULL));
  INVALID(nt_tree_clear(NULL, NULL));
  INVALID(nt_tree_drop(NULL, NULL));
  INVALID(nt_tree_names(txn, NULL, NULL));
  INVALID(nt_tree_stat(txn, NULL, NULL));
  INVALID(nt_count(NULL, NULL, &count));
  INVALID(nt_count(txn, NULL, NULL));
  INVALID(nt_rank(NULL, NULL, key, &count));
  INVALID(nt_rank(txn, NULL, key, NULL));
  INVALID(nt_rank(txn, NULL, bytes(NULL, 1), &count));
  INVALID(nt_tree_open_bytes(txn, bytes(NULL, 1), 0, &tree));
  INVALID(nt_tree_open_bytes(txn, bytes(NULL, 0), 0, &tree));
  INVALID(nt_tree_open_bytes(txn, bytes("\xff", 1), 0, &tree));
  INVALID(nt_tree_names_bytes(txn, NULL, NULL));
  INVALID(nt_get(NULL, NULL, key, &value));
  INVALID(nt_get(NULL, NULL, key, NULL));
  GIVES(NT_NOT_FOUND, nt_get(txn, NULL, key, NULL));
  INVALID(nt_get_many(txn, NULL, 1, NULL, &value));
  INVALID(nt_get_many(txn, NULL, 1, &key, NULL));
  OK(nt_get_many(txn, NULL, 0, NULL, NULL));
  INVALID(nt_put(NULL, NULL, key, key, 0));
  INVALID(nt_delete(NULL, NULL, key));
  INVALID(nt_cursor_open(NULL, NULL, &cursor));
  INVALID(nt_cursor_open(txn, NULL, NULL));
  INVALID(nt_cursor_get(NULL, NT_FIRST, NULL, NULL));
  INVALID(nt_cursor_expect(NULL, 1));
  INVALID(nt_cursor_count(NULL, 0, &count));
  INVALID(nt_cursor_skip(NULL, NT_NEXT, 0, NULL, NULL));
  INVALID(nt_cursor_delete(NULL));
  CHECK(nt_txn_id(NULL) == 0);
  nt_cursor_close(NULL);
  nt_abort(NULL);
  OK(nt_close(NULL));
  OK(nt_commit(txn));
  OK(nt_close(db));
}

static void sizes_and_flags(void) {
  nt_db *db = open_db("db");
  nt_txn *txn = begin(db, NT_WRITE), *out;
  nt_tree *tree;
  nt_cursor *cursor;
  nt_bytes key = text("k"), value;
  OK(nt_cursor_open(txn, NULL, &cursor));
  nt_bytes bad[] = {{"k", 0}, {"k", NT_KEY_MAX + 1}, {NULL, 1}, {"k", SIZE_MAX}, {"k", SIZE_MAX / 2}, {"k", 1ul << 31}};
  for (int i = 0; i < 6; i++) {
    INVALID(nt_get(txn, NULL, bad[i], &value));
    INVALID(nt_get(txn, NULL, bad[i], NULL));
    INVALID(nt_get_many(txn, NULL, 1, &bad[i], &value));
    INVALID(nt_put(txn, NULL, bad[i], key, 0));
    INVALID(nt_delete(txn, NULL, bad[i]));
    if (i >= 1) INVALID(nt_cursor_get(cursor, NT_SEEK, &bad[i], NULL));
    if (i >= 2) INVALID(nt_put(txn, NULL, key, bad[i], 0));
  }
  CHECK(strstr(nt_last_error(), "value length 2147483648"));
  INVALID(nt_get_many(txn, NULL, SIZE_MAX, &key, &value));
  INVALID(nt_cursor_get(cursor, NT_SEEK, NULL, NULL));
  INVALID(nt_cursor_get(cursor, -1, NULL, NULL));
  INVALID(nt_cursor_get(cursor, NT_CURRENT + 1, NULL, NULL));
  INVALID(nt_begin(db, NT_CREATE, &out));
  INVALID(nt_put(txn, NULL, key, key, NT_WRITE));
  INVALID(nt_tree_open(txn, "t", UINT32_MAX, &tree));
  INVALID(nt_tree_open(txn, "", NT_CREATE, &tree));
  INVALID(nt_tree_open(txn, "\xff", NT_CREATE, &tree));
  INVALID(nt_info(db, &(nt_db_info){0}));
  INVALID(nt_tree_stat(txn, NULL, &(nt_tree_stats){0}));
  char *longest = calloc(1, NT_KEY_MAX);
  OK(nt_put(txn, NULL, bytes(longest, NT_KEY_MAX), key, 0));
  OK(nt_cursor_get(cursor, NT_LAST, &key, NULL));
  CHECK(same(key, bytes(longest, NT_KEY_MAX)));
  uint64_t count;
  INVALID(nt_cursor_count(cursor, 1, NULL));
  INVALID(nt_cursor_count(cursor, NT_KEY_MAX + 1, &count));
  INVALID(nt_cursor_skip(cursor, NT_NEXT, SIZE_MAX, NULL, NULL));
  INVALID(nt_cursor_skip(cursor, NT_SEEK, 1, &key, NULL));
  OK(nt_cursor_count(cursor, NT_KEY_MAX, &count));
  CHECK(count == 1);
  free(longest);
  nt_cursor_close(cursor);
  OK(nt_commit(txn));
  OK(nt_close(db));
  for (int code = NT_OK; code <= NT_STALE; code++) CHECK(strcmp(nt_strerror(code), nt_strerror(-1)));
}

static void options(void) {
  nt_db *db;
  INVALID(nt_open("db", &(nt_options){0, NT_CREATE, 0}, &db));
  INVALID(nt_open("db", &(nt_options){UINT32_MAX, NT_CREATE, 0}, &db));
  INVALID(try_open("db", NT_CREATE | NT_WRITE, &db));
  GIVES(NT_NOT_FOUND, try_open("db", NT_SHARED, &db));
  GIVES(NT_NOT_FOUND, try_open("db", NT_CREATE | NT_SHARED | NT_READ_ONLY, &db));
  CHECK(access("db-shm", F_OK) != 0);
  GIVES(NT_NOT_FOUND, try_open("db", 0, &db));
  GIVES(NT_NOT_FOUND, try_open("db", NT_CREATE | NT_READ_ONLY, &db));
  GIVES(NT_IO, nt_open(".", NULL, &db));
  CHECK(errno == EISDIR && !db);
  struct {
    nt_options known;
    uint64_t later;
  } newer = {{sizeof newer, NT_CREATE, UINT64_MAX}, 1};
  INVALID(nt_open("db", &newer.known, &db));
  newer.later = 0;
  OK(nt_open("db", &newer.known, &db));
  store(db, "k", "v");
  OK(nt_close(db));
}

static void wrong_handles(void) {
  nt_db *db = open_db("db"), *other = open_db("other");
  nt_txn *txn = begin(other, NT_WRITE), *nested;
  nt_tree *foreign = create_tree(txn, "t"), *tree;
  GIVES(NT_BUSY, nt_begin(other, NT_WRITE, &nested));
  OK(nt_sync(other));
  OK(nt_commit(txn));
  nt_bytes key = text("k"), value;
  nt_cursor *cursor;
  txn = begin(db, NT_WRITE);
  OK(nt_put(txn, create_tree(txn, "t"), key, key, 0));
  INVALID(nt_put(txn, foreign, key, key, 0));
  INVALID(nt_tree_drop(txn, foreign));
  OK(nt_commit(txn));
  txn = begin(db, 0);
  INVALID(nt_get(txn, foreign, key, &value));
  INVALID(nt_cursor_open(txn, foreign, &cursor));
  GIVES(NT_NOT_WRITABLE, nt_put(txn, NULL, key, key, 0));
  GIVES(NT_NOT_WRITABLE, nt_delete(txn, NULL, key));
  GIVES(NT_NOT_WRITABLE, nt_tree_clear(txn, NULL));
  GIVES(NT_NOT_WRITABLE, nt_tree_drop(txn, NULL));
  GIVES(NT_NOT_WRITABLE, nt_tree_open(txn, "new", NT_CREATE, &tree));
  OK(nt_cursor_open(txn, NULL, &cursor));
  GIVES(NT_NOT_WRITABLE, nt_cursor_delete(cursor));
  nt_cursor_close(cursor);
  nt_abort(txn);
  OK(nt_close(db));
  OK(nt_close(other));
}

static void full_file(void) {
  static char value[1000];
  nt_db *db;
  OK(nt_open("db", &(nt_options){sizeof(nt_options), NT_CREATE, 4 << 20}, &db));
  /* The first size fails in the commit, and the second when it spills. */
  for (uint32_t count = 6000; count <= 60000; count *= 10) {
    nt_txn *txn = begin(db, NT_WRITE);
    int code = NT_OK;
    for (uint32_t i = 0; i < count && !code; i++) code = nt_put(txn, NULL, bytes(&i, 4), bytes(value, sizeof value), 0);
    CHECK(code == (count == 6000 ? NT_OK : NT_NO_SPACE));
    GIVES(NT_NO_SPACE, nt_commit(txn));
  }
  store(db, "k", "v");
  OK(nt_close(db));
}

static void corrupt_files(void) {
  nt_db *db = open_db("db");
  store(db, "k", "a recognizable value");
  OK(nt_close(db));
  int file = open("db", O_RDWR);
  static char contents[8 << 20];
  ssize_t size = read(file, contents, sizeof contents);
  char *found = memmem(contents, size, "recognizable", 12);
  CHECK(found && pwrite(file, "R", 1, found - contents) == 1);
  OK(try_open("db", NT_READ_ONLY, &db));
  nt_txn *txn = begin(db, 0);
  nt_bytes value;
  nt_cursor *cursor;
  GIVES(NT_CORRUPT, nt_get(txn, NULL, text("k"), NULL));
  GIVES(NT_CORRUPT, nt_get(txn, NULL, text("k"), &value));
  OK(nt_cursor_open(txn, NULL, &cursor));
  GIVES(NT_CORRUPT, nt_cursor_get(cursor, NT_NEXT, NULL, &value));
  GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_CURRENT, NULL, &value));
  nt_cursor_close(cursor);
  nt_abort(txn);
  OK(nt_close(db));
  memset(contents, 'x', size);
  CHECK(pwrite(file, contents, size, 0) == size);
  GIVES(NT_CORRUPT, nt_open("db", NULL, &db));
}

static void existence_tests_skip_a_corrupt_value(void) {
  static char large[100000], contents[8 << 20];
  const char *names[] = {"ordinary", "packed, because its name has more than 31 bytes"};
  nt_bytes key = text("k"), value;
  strcpy(large + sizeof large / 2, "recognizable");
  for (int i = 0; i < 2; i++) {
    nt_db *db = open_db(names[i]);
    nt_txn *txn = begin(db, NT_WRITE);
    OK(nt_put(txn, create_tree(txn, names[i]), key, bytes(large, sizeof large), 0));
    OK(nt_commit(txn));
    OK(nt_close(db));
    int file = open(names[i], O_RDWR);
    char *found = memmem(contents, read(file, contents, sizeof contents), "recognizable", 12);
    CHECK(found && pwrite(file, "R", 1, found - contents) == 1);
    db = open_db(names[i]);
    for (int writes = 0; writes < 2; writes++) {
      nt_tree *tree;
      txn = begin(db, writes ? NT_WRITE : 0);
      OK(nt_tree_open(txn, names[i], 0, &tree));
      /* Only the first lookup meets an unverified leaf. */
      for (int j = 0; j < 3; j++) OK(nt_get(txn, tree, key, NULL));
      if (writes) GIVES(NT_EXISTS, nt_put(txn, tree, key, key, NT_NO_OVERWRITE));
      GIVES(NT_CORRUPT, nt_get(txn, tree, key, &value));
      nt_abort(txn);
    }
    OK(nt_close(db));
  }
}

static void open_errors_name_the_path(void) {
  nt_db *db;
  GIVES(NT_NOT_FOUND, nt_open("caf\xe9/db", NULL, &db));
  CHECK(!strcmp(nt_last_error(), "open caf\xe9/db failed: No such file or directory (errno 2)"));
}

static void paths_are_bytes(void) {
  nt_db *writer, *reader;
  CHECK(mkdir("caf\xe9", 0700) == 0 && chdir("caf\xe9") == 0);
  OK(try_open("\xff", NT_CREATE | NT_SHARED, &writer));
  CHECK(access("\xff", F_OK) == 0 && access("\xff-shm", F_OK) == 0);
  store(writer, "k", "v");
  OK(try_open("../caf\xe9/\xff", NT_READ_ONLY, &reader));
  nt_txn *txn = begin(reader, 0);
  CHECK(holds(txn, NULL, "k", "v"));
  nt_abort(txn);
  OK(nt_close(reader));
  OK(nt_close(writer));
  CHECK(chdir("..") == 0);
}

/* Tests/EndToEnd/replica/local-reads.c has the tests with a replica. */
static void local_reads_without_a_replica(void) {
  nt_db *db = open_db("db"), *local = db;
  nt_txn *txn;
  nt_local_kv kv;
  GIVES(NT_UNAVAILABLE, nt_local_open(".", 0, &local));
  CHECK(!local);
  GIVES(NT_INVALID, nt_local_open(".", 1999, &local));
  GIVES(NT_INVALID, nt_local_open(NULL, 0, &local));
  GIVES(NT_INVALID, nt_local_open(".", 0, NULL));
  GIVES(NT_INVALID, nt_local_begin(NULL, 0, &txn));
  GIVES(NT_INVALID, nt_local_begin(db, 0, &txn));
  GIVES(NT_INVALID, nt_local_get(NULL, text("k"), &kv));
  txn = begin(db, 0);
  GIVES(NT_INVALID, nt_local_get(txn, text("k"), &kv));
  CHECK(nt_local_revision(txn) == 0 && nt_local_revision(NULL) == 0);
  nt_abort(txn);
  OK(nt_close(db));
}

const test argument_tests[] = {
    TEST(null_pointers), TEST(sizes_and_flags),           TEST(options),         TEST(wrong_handles), TEST(full_file),
    TEST(corrupt_files), TEST(open_errors_name_the_path), TEST(paths_are_bytes), TEST(local_reads_without_a_replica),
    TEST(existence_tests_skip_a_corrupt_value), {0}};
