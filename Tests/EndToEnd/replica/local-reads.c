// Reads a replica's store through the C API. The key "k" must have the value "v".
//
// usage: local-reads calls DATA_DIR   checks results, bad arguments and lifetimes
//        local-reads costs DATA_DIR   prints the number of allocations in 1,000 gets, and dies on a system call
#define _GNU_SOURCE
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <needletail.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define CHECK(condition) ((condition) ? (void)0 : (dprintf(2, "line %d: %s\n", __LINE__, nt_last_error()), _exit(1)))

static const nt_bytes key = {"k", 1}, none = {NULL, 0}, all = {"", 1};
static volatile long allocations;

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_memalign(size_t, size_t);

void *malloc(size_t size) { return allocations++, __libc_malloc(size); }
void *calloc(size_t count, size_t size) { return allocations++, __libc_calloc(count, size); }
int posix_memalign(void **result, size_t alignment, size_t size) {
  return allocations++, (*result = __libc_memalign(alignment, size)) ? 0 : ENOMEM;
}

static void get(nt_db *db) {
  nt_txn *txn;
  nt_local_kv kv;
  CHECK(nt_local_begin(db, 0, &txn) == NT_OK && nt_local_get(txn, key, &kv) == NT_OK);
  CHECK(kv.value.size == 1 && memcmp(kv.value.data, "v", 1) == 0 && kv.mod_revision <= nt_local_revision(txn));
  CHECK(nt_local_get(txn, (nt_bytes){"absent", 6}, &kv) == NT_NOT_FOUND);
  nt_abort(txn);
}

#define ALLOW(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)

static void check_costs(nt_db *db) {
  get(db);
  // Reading the clock is a system call only on machines whose clock source the vDSO cannot read.
  struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)), ALLOW(SYS_clock_gettime),
                                ALLOW(SYS_write), ALLOW(SYS_exit_group), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS)};
  struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
  CHECK(prctl(PR_SET_DUMPABLE, 0) == 0 && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
  CHECK(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0);
  allocations = 0;
  for (int i = 0; i < 1000; i++) get(db);
  char line[32];
  _exit(write(1, line, snprintf(line, sizeof line, "%ld\n", allocations)) < 0);
}

static int count_one(void *count, const nt_local_kv *kv) { return ++*(int *)count + (int)kv->key.size; }

// The other functions must not show the store's trees, or change them.
static void check_other_functions(nt_db *db, nt_txn *txn) {
  nt_tree *tree;
  nt_cursor *cursor;
  nt_bytes value;
  const char *const *names;
  size_t count;
  uint64_t entries;
  nt_tree_stats stats = {.size = sizeof stats};
  nt_db_info info = {.size = sizeof info};
  CHECK(nt_get(txn, NULL, key, &value) == NT_INVALID && nt_get_many(txn, NULL, 1, &key, &value) == NT_INVALID);
  CHECK(nt_tree_open(txn, "current", 0, &tree) == NT_INVALID && nt_tree_names(txn, &names, &count) == NT_INVALID);
  CHECK(nt_count(txn, NULL, &entries) == NT_INVALID && nt_tree_stat(txn, NULL, &stats) == NT_INVALID);
  CHECK(nt_cursor_open(txn, NULL, &cursor) == NT_INVALID && !cursor);
  CHECK(nt_put(txn, NULL, key, key, 0) == NT_NOT_WRITABLE && nt_delete(txn, NULL, key) == NT_NOT_WRITABLE);
  CHECK(nt_tree_clear(txn, NULL) == NT_NOT_WRITABLE && nt_tree_drop(txn, NULL) == NT_NOT_WRITABLE);
  CHECK(nt_sync(db) == NT_NOT_WRITABLE && nt_txn_id(txn) != 0);
  // A failed nt_local_begin has left no pin.
  CHECK(nt_info(db, &info) == NT_OK && info.readers == 1);
  CHECK(nt_local_begin(db, 0, &txn) == NT_OK && nt_commit(txn) == NT_OK);
}

static void check_calls(nt_db *db) {
  nt_txn *txn;
  nt_local_kv kv;
  int count = 0, status;
  CHECK(nt_begin(db, 0, &txn) == NT_INVALID && nt_begin(db, NT_WRITE, &txn) == NT_INVALID);
  CHECK(nt_local_begin(db, INT64_MAX, &txn) == NT_STALE && !txn && nt_local_begin(db, -1, &txn) == NT_OK);
  check_other_functions(db, txn);
  CHECK(nt_local_get(txn, (nt_bytes){"k", SIZE_MAX}, &kv) == NT_INVALID);
  CHECK(nt_local_range(txn, key, (nt_bytes){"k", SIZE_MAX}, count_one, &count) == NT_INVALID);
  CHECK(nt_local_get(txn, none, &kv) == NT_INVALID && nt_local_get(txn, key, NULL) == NT_INVALID);
  CHECK(nt_local_range(txn, key, all, NULL, NULL) == NT_INVALID);
  CHECK(nt_local_range(txn, key, (nt_bytes){NULL, 1}, count_one, &count) == NT_INVALID);
  CHECK(nt_local_range(txn, none, all, count_one, &count) == NT_OK && count == 1);
  if (fork() == 0) _exit(nt_local_get(txn, key, &kv) != NT_FORKED || nt_local_revision(txn) != 0);
  CHECK(wait(&status) > 0 && status == 0);
  CHECK(nt_close(db) == NT_OK && nt_local_get(txn, key, &kv) == NT_OK && kv.key.data == key.data);
  nt_abort(txn);
}

int main(int count, char **arguments) {
  nt_db *db;
  CHECK(count == 3 && nt_local_open(arguments[2], 3600000, &db) == NT_OK);
  if (strcmp(arguments[1], "costs") == 0) check_costs(db);
  check_calls(db);
}
