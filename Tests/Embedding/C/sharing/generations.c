#include "generations.h"

#include <unistd.h>

enum { TREES = 5, KEYS = 40, KEY_MAX = 3000, VALUE_MAX = 40000 };

/* The engine stores a tree with a long name differently. The keys of the last tree are long too. */
static const char *const names[TREES] = {"a", "b", "c", "a name of more than thirty-one bytes", "long keys"};

typedef struct {
  uint64_t generation;
  uint64_t written[TREES]; /* 0 if the tree is dropped */
} manifest;

/* An entry with size 0 is absent. */
typedef struct {
  nt_bytes key;
  size_t size;
  uint64_t pattern;
} entry;

uint64_t random_below(uint64_t *state, uint64_t limit) {
  *state = *state * 6364136223846793005u + 1442695040888963407u;
  uint64_t mixed = (*state ^ *state >> 32) * 0x9e3779b97f4a7c15u;
  return (mixed ^ mixed >> 29) % limit;
}

/* The key is valid until the next call. */
static entry entry_of(uint64_t generation, int tree, int index) {
  static unsigned char key[KEY_MAX];
  key[0] = (unsigned char)index;
  uint64_t state = (generation * TREES + tree) * KEYS + index + (seed << 20);
  uint64_t kind = random_below(&state, 40), limit = kind == 0 ? VALUE_MAX : kind < 5 ? 5000 : 300;
  size_t size = kind >= 32 ? 0 : 8 + random_below(&state, limit - 8);
  return (entry){bytes(key, tree == TREES - 1 && index % 10 == 0 ? KEY_MAX : 1 + index % 20), size, state};
}

/* A value is its generation, then words that depend on the pattern and on their offset. */
static uint64_t word_at(size_t offset, uint64_t generation, uint64_t pattern) {
  return offset == 0 ? generation : pattern + offset * 0x9e3779b97f4a7c15u;
}

static nt_bytes fill(unsigned char *buffer, size_t size, uint64_t generation, uint64_t pattern) {
  size_t offset = 0;
  for (; offset + 8 <= size; offset += 8) memcpy(buffer + offset, &(uint64_t){word_at(offset, generation, pattern)}, 8);
  memcpy(buffer + offset, &pattern, size - offset);
  return bytes(buffer, size);
}

static int matches(nt_bytes value, size_t size, uint64_t generation, uint64_t pattern) {
  const unsigned char *data = value.data;
  size_t offset = 0;
  if (value.size != size) return 0;
  for (; offset + 8 <= size; offset += 8) {
    if (memcmp(data + offset, &(uint64_t){word_at(offset, generation, pattern)}, 8) != 0) return 0;
  }
  return memcmp(data + offset, &pattern, size - offset) == 0;
}

nt_db *open_as(const char *path, uint32_t flags) {
  nt_db *db;
  OK(try_open(path, flags, &db));
  return db;
}

uint64_t create_file(const char *path) {
  char shm[100];
  snprintf(shm, sizeof shm, "%s-shm", path);
  unlink(path);
  unlink(shm);
  nt_db *db = open_db(path);
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  OK(nt_put(txn, NULL, text("manifest"), bytes(&(manifest){0}, sizeof(manifest)), 0));
  uint64_t generation = write_generation(txn, ALL_TREES);
  OK(nt_commit(txn));
  OK(nt_close(db));
  return generation;
}

static manifest read_manifest(nt_txn *txn) {
  manifest found;
  nt_bytes value;
  OK(nt_get(txn, NULL, text("manifest"), &value));
  CHECK(value.size == sizeof found);
  memcpy(&found, value.data, sizeof found);
  return found;
}

static void write_tree(nt_txn *txn, int number, uint64_t generation) {
  static unsigned char buffer[VALUE_MAX];
  nt_tree *tree = create_tree(txn, names[number]);
  for (int index = 0; index < KEYS; index++) {
    entry new = entry_of(generation, number, index);
    if (new.size) {
      OK(nt_put(txn, tree, new.key, fill(buffer, new.size, generation, new.pattern), 0));
    } else {
      int code = nt_delete(txn, tree, new.key);
      CHECK(code == NT_OK || code == NT_NOT_FOUND);
    }
  }
}

uint64_t write_generation(nt_txn *txn, extent extent) {
  manifest next = read_manifest(txn);
  uint64_t state = seed ^ (next.generation = nt_txn_id(txn));
  for (int number = 0; number < TREES; number++) {
    if (extent == SOME_TREES && random_below(&state, 1 + number) != 0) continue;
    if (number > 0 && next.written[number] && random_below(&state, 4) == 0) {
      OK(nt_tree_drop(txn, create_tree(txn, names[number])));
      next.written[number] = 0;
    } else {
      write_tree(txn, number, next.written[number] = next.generation);
    }
  }
  OK(nt_put(txn, NULL, text("manifest"), bytes(&next, sizeof next), 0));
  return next.generation;
}

uint64_t commit_generation(nt_db *db, uint32_t flags, extent extent) {
  nt_txn *txn = begin(db, NT_WRITE | flags);
  uint64_t generation = write_generation(txn, extent);
  OK(nt_commit(txn));
  return generation;
}

uint64_t overwrite(nt_db *db) {
  /* The durable commit releases the pages of the previous checkpoint. */
  uint64_t generation = commit_generation(db, 0, ALL_TREES);
  for (int i = 0; i < 4; i++) generation = commit_generation(db, NT_NO_SYNC, ALL_TREES);
  return generation;
}

static void verify_tree(nt_txn *txn, nt_tree *tree, int number, uint64_t generation) {
  nt_cursor *cursor;
  nt_bytes key, value;
  uint64_t present = 0, count;
  OK(nt_cursor_open(txn, tree, &cursor));
  for (int index = 0; index < KEYS; index++) {
    entry expected = entry_of(generation, number, index);
    GIVES(expected.size ? NT_OK : NT_NOT_FOUND, nt_get(txn, tree, expected.key, &value));
    if (!expected.size) continue;
    CHECK(matches(value, expected.size, generation, expected.pattern));
    OK(nt_cursor_get(cursor, NT_NEXT, &key, &value));
    CHECK(same(key, expected.key) && value.size == expected.size);
    present++;
  }
  GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_NEXT, &key, &value));
  nt_cursor_close(cursor);
  OK(nt_count(txn, tree, &count));
  CHECK(count == present);
}

uint64_t verify(nt_txn *txn) {
  manifest found = read_manifest(txn);
  CHECK(found.generation <= nt_txn_id(txn) && found.written[0] == found.generation);
  for (int number = 0; number < TREES; number++) {
    nt_tree *tree;
    GIVES(found.written[number] ? NT_OK : NT_NOT_FOUND, nt_tree_open(txn, names[number], 0, &tree));
    if (found.written[number]) verify_tree(txn, tree, number, found.written[number]);
  }
  return found.generation;
}

uint64_t verify_latest(nt_db *db) {
  snapshot latest = pin(db);
  nt_abort(latest.txn);
  return latest.generation;
}

snapshot pin(nt_db *db) {
  nt_txn *txn = begin(db, 0);
  return (snapshot){txn, verify(txn)};
}

void release(snapshot snapshot) {
  CHECK(verify(snapshot.txn) == snapshot.generation);
  nt_abort(snapshot.txn);
}

void commit_ballast(nt_db *db, uint32_t count, size_t size) {
  unsigned char *buffer = malloc(size);
  CHECK(buffer);
  nt_txn *txn = begin(db, NT_WRITE | NT_NO_SYNC);
  uint64_t id = nt_txn_id(txn);
  for (uint32_t i = 0; i < count; i++) OK(nt_put(txn, NULL, bytes(&i, sizeof i), fill(buffer, size, id, id + i), 0));
  OK(nt_put(txn, NULL, text("ballast"), bytes(&id, sizeof id), 0));
  OK(nt_commit(txn));
  free(buffer);
}

void verify_ballast(nt_txn *txn, uint32_t count, size_t size) {
  nt_bytes value;
  uint64_t id;
  OK(nt_get(txn, NULL, text("ballast"), &value));
  memcpy(&id, value.data, sizeof id);
  CHECK(id <= nt_txn_id(txn));
  for (uint32_t i = 0; i < count; i++) {
    OK(nt_get(txn, NULL, bytes(&i, sizeof i), &value));
    CHECK(matches(value, size, id, id + i));
  }
}
