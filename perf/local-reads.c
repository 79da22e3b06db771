// The reader process of perf/local-reads. Each get has a transaction of its own.
//
// usage: local-reads local|engine PATH KEYS_FILE
//
// Each line of the input is a number of gets, and the reply is their rate. The keys come from the file, in a cycle.
#include <needletail.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>

#define CHECK(condition) ((condition) ? (void)0 : (fprintf(stderr, "failed: %s: %s\n", #condition, nt_last_error()), exit(1)))

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static void get(nt_db *db, bool is_local, nt_bytes key) {
  nt_txn *txn;
  nt_local_kv kv;
  if (is_local) CHECK(nt_local_begin(db, 0, &txn) == NT_OK && nt_local_get(txn, key, &kv) == NT_OK);
  else CHECK(nt_begin(db, 0, &txn) == NT_OK && nt_get(txn, NULL, key, &kv.value) == NT_OK);
  // Every value begins with its key.
  CHECK(kv.value.size == VALUE_BYTES && memcmp(kv.value.data, key.data, KEY_BYTES) == 0);
  nt_abort(txn);
}

int main(int count, char **arguments) {
  CHECK(count == 4);
  bool is_local = strcmp(arguments[1], "local") == 0;
  nt_options options = {.size = sizeof options, .flags = NT_SHARED | NT_READ_ONLY};
  nt_db *db;
  CHECK((is_local ? nt_local_open(arguments[2], 10000, &db) : nt_open(arguments[2], &options, &db)) == NT_OK);
  FILE *file = fopen(arguments[3], "r");
  struct stat status;
  CHECK(file && fstat(fileno(file), &status) == 0);
  const char *keys = mmap(NULL, status.st_size, PROT_READ, MAP_SHARED, fileno(file), 0);
  CHECK(keys != MAP_FAILED);
  for (long gets, at = 0; scanf("%ld", &gets) == 1; fflush(stdout)) {
    double started = now();
    for (long done = 0; done < gets; done++) {
      get(db, is_local, (nt_bytes){keys + at, KEY_BYTES});
      if ((at += KEY_BYTES) == status.st_size) at = 0;
    }
    printf("%f\n", gets / (now() - started));
  }
}
