/* What the C tests share. Each test runs in a process and a directory of its own. */
#ifndef CHECK_H
#define CHECK_H

#include <needletail.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef struct {
  const char *name;
  void (*run)(void);
} test;

/* For alarm. Even on a busy machine, only a deadlock takes this long. */
enum { DEADLOCK_SECONDS = 600 };

#define TEST(name) {#name, name}

/* The tests of one program. Each list ends with a NULL name, and the last list is NULL. */
extern const test *const test_lists[];
extern unsigned long long seed;

void fail(const char *file, int line, const char *what, const char *detail);

/* Ends a test that the kernel or the container does not allow. */
void skip(const char *reason);

#define CHECK(condition) ((condition) ? (void)0 : fail(__FILE__, __LINE__, #condition, ""))
#define GIVES(code, call)                                                   \
  do {                                                                      \
    int found_ = (call);                                                    \
    if (found_ != (code)) fail(__FILE__, __LINE__, #call, nt_strerror(found_)); \
  } while (0)
#define OK(call) GIVES(NT_OK, call)

static inline nt_bytes bytes(const void *data, size_t size) { return (nt_bytes){data, size}; }

static inline nt_bytes text(const char *string) { return bytes(string, strlen(string)); }

static inline int same(nt_bytes a, nt_bytes b) {
  return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

/* No timer decides which commits are durable, and no thread changes the memory that a test measures. */
static inline int try_open(const char *path, uint32_t flags, nt_db **db) {
  nt_options options = {sizeof options, flags | NT_MANUAL_SYNC, 0};
  return nt_open(path, &options, db);
}

static inline nt_db *open_db(const char *path) {
  nt_db *db;
  OK(try_open(path, NT_CREATE, &db));
  return db;
}

/* Erases the two unsynced meta pages, which a power failure may lose. The next open then finds only the checkpoint. */
static inline void lose_unsynced_commits(const char *path) {
  static const char zeros[2 * 4096];
  FILE *file = fopen(path, "r+");
  CHECK(file && fseek(file, 4 * 4096, SEEK_SET) == 0 && fwrite(zeros, sizeof zeros, 1, file) == 1 && fclose(file) == 0);
}

static inline nt_txn *begin(nt_db *db, uint32_t flags) {
  nt_txn *txn;
  OK(nt_begin(db, flags, &txn));
  return txn;
}

static inline nt_tree *create_tree(nt_txn *txn, const char *name) {
  nt_tree *tree;
  OK(nt_tree_open(txn, name, NT_CREATE, &tree));
  return tree;
}

static inline int holds(nt_txn *txn, nt_tree *tree, const char *key, const char *expected) {
  nt_bytes value;
  return nt_get(txn, tree, text(key), &value) == NT_OK && same(value, text(expected));
}

/* Commits one entry to the default tree. */
static inline void store(nt_db *db, const char *key, const char *value) {
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  OK(nt_put(txn, NULL, text(key), text(value), 0));
  OK(nt_commit(txn));
}

/* A size in /proc/self/status. */
static inline long status_kib(const char *name) {
  FILE *status = fopen("/proc/self/status", "r");
  char line[256];
  long kib = -1;
  while (fgets(line, sizeof line, status)) {
    if (strncmp(line, name, strlen(name)) == 0) kib = atol(strchr(line, ':') + 1);
  }
  fclose(status);
  CHECK(kib > 0);
  return kib;
}

#endif
