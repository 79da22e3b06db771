/* Runs one transaction for each step, over all keys, and prints a line of JSON with what it used.
 *
 * usage: large-writes FILE COUNT VALUE_BYTES STREAMS STEP...
 *
 * The keys come in STREAMS interleaved ascending runs, or scattered if that is 0. A step is put, abort (after the same
 * puts), delete, sweep (deletes with a cursor), clear or verify. Each suffix :BYTES is passed to nt_txn_set_memory. */
#include <endian.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <unistd.h>

#include "../../Embedding/C/check.h"

static uint64_t count, value_size, streams, *words;
static atomic_bool is_sampling;

void fail(const char *file, int line, const char *what, const char *detail) {
  fprintf(stderr, "%s:%d: %s: %s (last error: %s)\n", file, line, what, detail, nt_last_error());
  _exit(1);
}

static long bytes_read(void) {
  struct rusage usage;
  CHECK(getrusage(RUSAGE_SELF, &usage) == 0);
  return usage.ru_inblock * 512;
}

/* The kernel records no peak of RssAnon, and the peak may lie inside a commit. */
static void *sample_peak(void *result) {
  for (long *peak_kib = result; is_sampling; usleep(1000)) {
    long kib = status_kib("RssAnon");
    if (kib > *peak_kib) *peak_kib = kib;
  }
  return NULL;
}

/* The finaliser of SplitMix64, which maps no two numbers to the same one. */
static uint64_t scatter(uint64_t number) {
  number = (number ^ number >> 30) * 0xbf58476d1ce4e5b9;
  number = (number ^ number >> 27) * 0x94d049bb133111eb;
  return number ^ number >> 31;
}

static nt_bytes key_of(uint64_t number) {
  static uint64_t key;
  key = htobe64(streams ? (number % streams) << 32 | number : scatter(number));
  return bytes(&key, sizeof key);
}

static nt_bytes value_of(uint64_t number) {
  for (uint64_t i = 0, last = value_size / 8; i <= last; i++) words[i] = i << 32 | number;
  return bytes(words, value_size);
}

/* In key order, because scattered gets would wait for the disk. A value begins with the number of its key. */
static void verify(nt_cursor *cursor) {
  uint64_t previous;
  for (uint64_t i = 0; i < count; i++) {
    nt_bytes key, value;
    uint64_t number;
    OK(nt_cursor_get(cursor, NT_NEXT, &key, &value));
    CHECK(value.size == value_size);
    memcpy(&number, value.data, sizeof number);
    CHECK(number < count && same(key, key_of(number)) && same(value, value_of(number)));
    CHECK(i == 0 || memcmp(&previous, key.data, sizeof previous) < 0);
    memcpy(&previous, key.data, sizeof previous);
  }
  GIVES(NT_NOT_FOUND, nt_cursor_get(cursor, NT_NEXT, NULL, NULL));
}

static void run_step(nt_db *db, char *step) {
  const char *name = strsep(&step, ":");
  int verifies = strcmp(name, "verify") == 0, aborts = strcmp(name, "abort") == 0;
  nt_txn *txn = begin(db, verifies ? 0 : NT_WRITE);
  while (step) OK(nt_txn_set_memory(txn, strtoull(strsep(&step, ":"), NULL, 10)));
  nt_cursor *cursor;
  OK(nt_cursor_open(txn, NULL, &cursor));
  if (verifies) {
    verify(cursor);
  } else if (aborts || strcmp(name, "put") == 0) {
    for (uint64_t i = 0; i < count; i++) OK(nt_put(txn, NULL, key_of(i), value_of(i), 0));
  } else if (strcmp(name, "delete") == 0) {
    for (uint64_t i = 0; i < count; i++) OK(nt_delete(txn, NULL, key_of(i)));
  } else if (strcmp(name, "sweep") == 0) {
    for (uint64_t i = 0; i < count; i++) {
      OK(nt_cursor_get(cursor, NT_NEXT, NULL, NULL));
      OK(nt_cursor_delete(cursor));
    }
  } else {
    CHECK(strcmp(name, "clear") == 0);
    OK(nt_tree_clear(txn, NULL));
  }
  nt_cursor_close(cursor);
  if (aborts) nt_abort(txn);
  else OK(nt_commit(txn));
}

int main(int argc, char **argv) {
  CHECK(argc > 5);
  count = atoll(argv[2]), value_size = atoll(argv[3]), streams = atoll(argv[4]);
  CHECK(value_size >= 8 && (words = malloc(value_size + 8)));
  /* The buffer must be resident before the baseline is taken. */
  value_of(0);
  nt_db *db = open_db(argv[1]);
  long baseline_kib = status_kib("RssAnon");
  for (char **step = argv + 5; *step; step++) {
    long peak_kib = baseline_kib, read_before = bytes_read();
    pthread_t sampler;
    is_sampling = 1;
    CHECK(pthread_create(&sampler, NULL, sample_peak, &peak_kib) == 0);
    run_step(db, *step);
    is_sampling = 0;
    CHECK(pthread_join(sampler, NULL) == 0);
    printf("{\"peak\": %ld, \"kept\": %ld, \"read\": %ld}\n", (peak_kib - baseline_kib) * 1024,
           (status_kib("RssAnon") - baseline_kib) * 1024, bytes_read() - read_before);
  }
  OK(nt_close(db));
  return 0;
}
