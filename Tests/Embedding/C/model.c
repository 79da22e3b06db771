/* Random operations, compared with arrays. A key is a number, and so is a value: 0 stands for none. */
#include "sentences.h"

enum { TREES = 3, KEYS = 600, NEW = -2, BEFORE_FIRST = -1, AFTER_LAST = KEYS };

typedef struct {
  uint32_t values[TREES][KEYS];
} model;

/* A transaction with a cursor in each tree. */
typedef struct {
  nt_txn *txn;
  model model;
  nt_cursor *cursors[TREES];
  int positions[TREES];
} view;

/* The long names make two trees share a root. */
static const char *names[TREES] = {NULL, "the first tree with a name of more than 31 bytes", "the second tree with such a long name"};
static nt_tree *trees[TREES];
/* NT_COMPRESSED or 0. */
static uint32_t compression;

static uint32_t below(uint32_t limit) {
  seed = seed * 6364136223846793005ull + 1442695040888963407ull;
  return (seed >> 33) % limit;
}

/* The shared prefix changes its length every 100 keys. Even keys end in zeros. Some keys are longer than a page holds. */
static nt_bytes key_of(int key) {
  static char keys[KEYS][3000];
  static const int widths[KEYS / 100] = {3, 70, 9, 300, 3, 30};
  int start = sprintf(keys[key], "%d%*d", key / 100, widths[key / 100], key);
  int size = key % 50 ? start + key % (key % 7 ? 30 : 200) : 3000;
  memset(keys[key] + start, key % 2 ? key : 0, size - start);
  return bytes(keys[key], size);
}

static nt_bytes value_of(uint32_t value) {
  static unsigned char pool[20000];
  static char words[4][20000];
  if (compression && value % 5) {
    char *own = words[value / 5 % 4];
    if (!*own) write_sentence(own, sizeof *words, value / 5 % 4, 0);
    return bytes(own + value % 1000, value % 3 ? value % 600 : value % 19000);
  }
  if (!pool[1]) for (size_t i = 0; i < sizeof pool; i++) pool[i] = i * 7 + i / 256;
  return bytes(pool + value % 1000, value % 20 ? value % 150 : value % 19000);
}

static int agrees(nt_bytes found, uint32_t value) { return value ? found.data && same(found, value_of(value)) : !found.data; }

/* The first entry from `key` on, in the given direction. */
static int nearest(const uint32_t *values, int key, int step) {
  while (key >= 0 && key < KEYS && !values[key]) key += step;
  return key < 0 ? BEFORE_FIRST : key >= KEYS ? AFTER_LAST : key;
}

static void move_cursor(view *view, int tree, int op) {
  const uint32_t *values = view->model.values[tree];
  int target = below(KEYS), at = view->positions[tree];
  if (op == NT_FIRST || (op == NT_NEXT && at == NEW)) at = nearest(values, 0, 1);
  else if (op == NT_LAST || (op == NT_PREV && at == NEW)) at = nearest(values, KEYS - 1, -1);
  else if (op == NT_NEXT) at = nearest(values, at + 1, 1);
  else if (op == NT_PREV) at = nearest(values, at - 1, -1);
  else if (op == NT_SEEK) at = nearest(values, target, 1);
  view->positions[tree] = at;
  int exists = at >= 0 && at < KEYS && values[at], wants_key = op == NT_SEEK || below(4), wants_value = below(4);
  nt_bytes key = key_of(target), value;
  GIVES(exists ? NT_OK : NT_NOT_FOUND, nt_cursor_get(view->cursors[tree], op, wants_key ? &key : NULL, wants_value ? &value : NULL));
  if (exists) CHECK((!wants_key || same(key, key_of(at))) && (!wants_value || agrees(value, values[at])));
}

/* Counts the keys that begin as the cursor's does, and moves past them. */
static void skip_group(view *view, int tree, int step) {
  const uint32_t *values = view->model.values[tree];
  nt_cursor *cursor = view->cursors[tree];
  int at = view->positions[tree], op = step > 0 ? NT_NEXT : NT_PREV;
  uint64_t count;
  nt_bytes key, value;
  if (at < 0 || at >= KEYS || !values[at]) {
    GIVES(NT_NOT_FOUND, nt_cursor_count(cursor, 0, &count));
    GIVES(NT_NOT_FOUND, nt_cursor_skip(cursor, op, 0, &key, &value));
    return;
  }
  nt_bytes own = key_of(at);
  /* The number's digits end a few bytes before the key does. */
  size_t size = below(4) ? own.size - below(own.size < 33 ? own.size + 1 : 33) : below(own.size + 1);
  OK(nt_cursor_count(cursor, size, &count));
  int beyond[2];
  for (int side = 0; side < 2; side++) {
    int other = at, direction = side ? 1 : -1;
    while ((other = nearest(values, other + direction, direction)) >= 0 && other < KEYS && key_of(other).size >= size &&
           !memcmp(key_of(other).data, own.data, size))
      count--;
    beyond[side] = other;
  }
  CHECK(count == 1);
  at = view->positions[tree] = beyond[step > 0];
  GIVES(at >= 0 && at < KEYS ? NT_OK : NT_NOT_FOUND, nt_cursor_skip(cursor, op, size, &key, &value));
  if (at >= 0 && at < KEYS) CHECK(same(key, key_of(at)) && agrees(value, values[at]));
}

static void read_something(view *view) {
  int tree = below(TREES), chosen[70], size = below(8) ? 1 : 1 + below(70);
  const uint32_t *values = view->model.values[tree];
  nt_bytes keys[70], found[70];
  for (int i = 0; i < size; i++) keys[i] = key_of(chosen[i] = below(KEYS));
  if (size == 1) GIVES(values[chosen[0]] ? NT_OK : NT_NOT_FOUND, nt_get(view->txn, trees[tree], keys[0], found));
  else OK(nt_get_many(view->txn, trees[tree], size, keys, found));
  for (int i = 0; i < size; i++) CHECK(agrees(found[i], values[chosen[i]]));
  int tested = below(KEYS);
  GIVES(values[tested] ? NT_OK : NT_NOT_FOUND, nt_get(view->txn, trees[tree], key_of(tested), NULL));
  uint64_t count;
  OK(nt_count(view->txn, trees[tree], &count));
  for (int key = 0; key < KEYS; key++) count -= values[key] != 0;
  CHECK(count == 0);
  OK(nt_rank(view->txn, trees[tree], key_of(tested), &count));
  for (int key = 0; key < tested; key++) count -= values[key] != 0;
  CHECK(count == 0);
  if (!below(4)) skip_group(view, tree, below(2) ? 1 : -1);
  int op = below(3) ? NT_NEXT + (int)below(2) : (int)below(6);
  if (compression && !below(4)) OK(nt_cursor_expect(view->cursors[tree], below(60)));
  /* A run of steps crosses leaves. */
  for (int moves = below(20) ? 1 : below(60); moves > 0; moves--) move_cursor(view, tree, op);
}

static void delete_at_cursor(view *view, int tree) {
  uint32_t *values = view->model.values[tree];
  int at = view->positions[tree], exists = at >= 0 && at < KEYS && values[at];
  GIVES(exists ? NT_OK : NT_NOT_FOUND, nt_cursor_delete(view->cursors[tree]));
  if (exists) values[at] = 0;
}

/* Leaves an empty tree that is plain, or has a dictionary that suits some of the values, or has none yet. */
static void choose_form(nt_txn *txn, int tree) {
  nt_tree *handle;
  uint32_t form = below(8);
  OK(nt_tree_open(txn, names[tree], NT_CREATE | (form ? NT_COMPRESSED : 0), &handle));
  int is_compressed;
  OK(nt_tree_is_compressed(txn, trees[tree], &is_compressed));
  if (form > 3) GIVES(is_compressed ? NT_OK : NT_INVALID, try_train(txn, trees[tree], form % 4, 0));
}

/* Some ranges are inverted, and those at the tree's ends have no bound there. */
static void delete_range(view *view, int tree, int start) {
  uint32_t *values = view->model.values[tree];
  int stop = start + (below(8) ? (int)below(30) - 3 : (int)below(KEYS));
  nt_bytes bound = key_of(stop < 0 ? 0 : stop % KEYS);
  uint64_t count;
  OK(nt_delete_range(view->txn, trees[tree], start < 9 ? text("") : key_of(start), stop < KEYS ? &bound : NULL, &count));
  for (int key = start < 9 ? 0 : start; key < stop && key < KEYS; key++) {
    count -= values[key] != 0;
    values[key] = 0;
  }
  CHECK(count == 0);
}

/* The entries move between a root of their own and a shared one, under the open cursors. */
static void rename_and_back(view *view, int tree) {
  const char *name = below(2) ? "short" : "another name that has more than 31 bytes";
  nt_tree *renamed;
  OK(nt_tree_rename(view->txn, trees[tree], name));
  OK(nt_tree_open(view->txn, name, 0, &renamed));
  OK(nt_tree_rename(view->txn, renamed, names[tree] ? names[tree] : "default"));
}

static void edit_something(view *view) {
  int tree = below(TREES), key = below(KEYS), other = key ^ 1, choice = below(1000);
  uint32_t *values = view->model.values[tree];
  nt_bytes value;
  if (choice < 600) {
    uint32_t flags = below(4) ? 0 : below(2) ? NT_APPEND : NT_NO_OVERWRITE, new = 1 + below(1000000);
    int rejected = flags == NT_APPEND ? nearest(values, key, 1) != AFTER_LAST : flags && values[key];
    GIVES(rejected ? NT_EXISTS : NT_OK, nt_put(view->txn, trees[tree], key_of(key), value_of(new), flags));
    if (!rejected) values[key] = new;
  } else if (choice < 750) {
    /* The value lies in the page that the put changes. */
    if (nt_get(view->txn, trees[tree], key_of(other), &value)) return;
    OK(nt_put(view->txn, trees[tree], key_of(key), value, 0));
    values[key] = values[other];
  } else if (choice < 900) {
    GIVES(values[key] ? NT_OK : NT_NOT_FOUND, nt_delete(view->txn, trees[tree], key_of(key)));
    values[key] = 0;
  } else if (choice < 993) {
    delete_at_cursor(view, tree);
  } else if (choice < 998) {
    delete_range(view, tree, key);
  } else if (choice < 999) {
    rename_and_back(view, tree);
  } else {
    OK((below(2) ? nt_tree_clear : nt_tree_drop)(view->txn, trees[tree]));
    if (compression) choose_form(view->txn, tree);
    else if (names[tree]) create_tree(view->txn, names[tree]);
    memset(values, 0, KEYS * sizeof *values);
  }
}

static void random_edits(view *view) {
  for (int i = below(600); i > 0; i--) (below(2) ? edit_something : read_something)(view);
}

/* Runs of deletes would otherwise leave too few leaves to merge. Either order of puts fills the leaves differently. */
static void refill(view *view, int tree) {
  uint32_t *values = view->model.values[tree];
  for (int i = 0, stride = below(2) ? 1 : 277; i < KEYS; i++) {
    int key = i * stride % KEYS;
    if (!values[key]) OK(nt_put(view->txn, trees[tree], key_of(key), value_of(values[key] = 1 + below(1000000)), 0));
  }
}

/* A cursor keeps its path across its own deletes. Any other call may repair a wrong path, so some runs make none. */
static void delete_run(view *view, int tree) {
  static const int ops[] = {NT_NEXT, NT_PREV, NT_FIRST, NT_LAST};
  int op = ops[below(4)], deletes_all = below(2), asks_current = below(2), is_disturbed = !below(3);
  move_cursor(view, tree, below(2) ? NT_SEEK : op == NT_PREV ? NT_LAST : NT_FIRST);
  for (int steps = below(4) ? below(KEYS / 2) : KEYS + 1; steps > 0; steps--) {
    if (deletes_all || below(4)) delete_at_cursor(view, tree);
    if (asks_current && below(2)) move_cursor(view, tree, NT_CURRENT);
    if (is_disturbed && !below(10)) (below(2) ? edit_something : read_something)(view);
    if (is_disturbed && !below(10)) delete_at_cursor(view, tree);
    move_cursor(view, tree, op);
    if (asks_current && below(2)) move_cursor(view, tree, NT_CURRENT);
  }
}

/* Some refills come last, so the runs meet committed pages as well as dirty ones. */
static void delete_runs(view *view) {
  for (int i = 0; i < 6; i++) (below(3) ? delete_run : refill)(view, below(TREES));
  for (int tree = 0; tree < TREES; tree++) {
    move_cursor(view, tree, NT_FIRST);
    while (view->positions[tree] != AFTER_LAST) move_cursor(view, tree, NT_NEXT);
  }
}

static void open_view(view *view, nt_db *db, uint32_t flags, const model *model) {
  view->txn = begin(db, flags);
  view->model = *model;
  for (int tree = 0; tree < TREES; tree++) {
    OK(nt_cursor_open(view->txn, trees[tree], &view->cursors[tree]));
    view->positions[tree] = NEW;
  }
}

static void close_view(view *view, int commits) {
  if (commits) OK(nt_commit(view->txn));
  else nt_abort(view->txn);
  for (int tree = 0; tree < TREES; tree++) nt_cursor_close(view->cursors[tree]);
}

static void compare_with_model(void (*edit)(view *), int rounds) {
  static model committed;
  static view reader, writer;
  for (int opens = 0; opens < 5; opens++) {
    nt_db *db;
    OK(try_open("db", NT_CREATE | compression, &db));
    nt_txn *txn = begin(db, NT_WRITE);
    if (compression) create_compressed(txn, NULL);
    for (int tree = 1; tree < TREES; tree++) OK(nt_tree_open(txn, names[tree], NT_CREATE | compression, &trees[tree]));
    OK(nt_commit(txn));
    for (int round = 0; round < rounds; round++) {
      open_view(&reader, db, 0, &committed);
      open_view(&writer, db, NT_WRITE | NT_NO_SYNC, &committed);
      edit(&writer);
      int commits = below(4);
      close_view(&writer, commits);
      if (commits) committed = writer.model;
      for (int i = 0; i < 100; i++) read_something(&reader);
      close_view(&reader, below(2));
    }
    /* The next rounds compare the shrunk file or its copy with the model. */
    open_view(&writer, db, opens == 1 ? 0 : NT_WRITE, &committed);
    if (opens == 3) edit(&writer);
    if (opens % 2) OK(nt_backup(writer.txn, "copy", NULL, NULL));
    committed = writer.model;
    close_view(&writer, 0);
    OK(nt_shrink(db, NULL, NULL));
    OK(nt_close(db));
    if (opens % 2) CHECK(rename("copy", "db") == 0);
  }
}

static void random_operations(void) { compare_with_model(random_edits, 100); }

static void deleting_cursors_keep_their_position_across_merges(void) { compare_with_model(delete_runs, 30); }

/* A refill makes a tree large enough to train itself, under the open cursors. */
static void edits_across_trainings(view *view) {
  if (!below(3)) refill(view, below(TREES));
  (below(4) ? random_edits : delete_runs)(view);
}

static void random_operations_on_compressed_trees(void) {
  compression = NT_COMPRESSED;
  compare_with_model(edits_across_trainings, 30);
}

const test model_tests[] = {TEST(random_operations), TEST(deleting_cursors_keep_their_position_across_merges),
                            TEST(random_operations_on_compressed_trees), {0}};
