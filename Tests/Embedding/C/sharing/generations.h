/* Data that a reader can verify completely, without knowing what the writer did.
 *
 * A generation is one commit, named by its transaction number. That number is not repeated after a rollback, so a reused
 * page never has the contents that a reader expects. A manifest records which generation last wrote each tree, and the
 * tree's keys and values are a function of that number. */
#ifndef GENERATIONS_H
#define GENERATIONS_H

#include "../check.h"

enum { WRITER = NT_SHARED, READER = NT_SHARED | NT_READ_ONLY };

/* SOME_TREES leaves old pages in use. ALL_TREES frees every page of the previous generation. */
typedef enum { SOME_TREES, ALL_TREES } extent;

/* A read transaction and the generation that it saw first. */
typedef struct {
  nt_txn *txn;
  uint64_t generation;
} snapshot;

/* Advances state and returns a number below limit. */
uint64_t random_below(uint64_t *state, uint64_t limit);

nt_db *open_as(const char *path, uint32_t flags);

/* Creates an unshared file with one generation, and returns that. Removes an earlier file and its -shm. */
uint64_t create_file(const char *path);

uint64_t write_generation(nt_txn *txn, extent extent);
uint64_t commit_generation(nt_db *db, uint32_t flags, extent extent);

/* Commits enough generations to reuse every page that is not pinned, and returns the last. */
uint64_t overwrite(nt_db *db);

/* Fails unless txn sees exactly one whole generation, and returns that. */
uint64_t verify(nt_txn *txn);
uint64_t verify_latest(nt_db *db);

snapshot pin(nt_db *db);

/* Verifies that the snapshot is unchanged, and ends it. */
void release(snapshot snapshot);

/* Ballast is a number of values of one size, beside the generations. It has a predictable effect on the file's size. */
void commit_ballast(nt_db *db, uint32_t count, size_t size);
void verify_ballast(nt_txn *txn, uint32_t count, size_t size);

#endif
