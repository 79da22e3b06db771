// Random gets on RocksDB in a plain loop: rocksdb FOLDER RECORDS
#include <rocksdb/cache.h>
#include <rocksdb/db.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/table.h>

#include "workload.h"

static rocksdb::DB *database;

static void check(const rocksdb::Status &status) {
  if (status.ok()) return;
  fprintf(stderr, "rocksdb: %s\n", status.ToString().c_str());
  exit(1);
}

static uint64_t gets(const char *keys, int count) {
  rocksdb::ReadOptions options;
  options.verify_checksums = false;
  rocksdb::PinnableSlice value;
  uint64_t sum = 0;
  for (int i = 0; i < count; i++) {
    check(database->Get(options, database->DefaultColumnFamily(), rocksdb::Slice(keys + (size_t)i * KEY, KEY), &value));
    sum += ends(value.data(), value.size());
    value.Reset();
  }
  return sum;
}

// Like the benchmark's store, this one starts with all blocks in the cache, so that no get decompresses one.
static void fill_cache() {
  std::unique_ptr<rocksdb::Iterator> iterator(database->NewIterator(rocksdb::ReadOptions()));
  for (iterator->SeekToFirst(); iterator->Valid();) iterator->Next();
  check(iterator->status());
}

int main(int count, char **arguments) {
  if (count != 3) return 2;
  // What RocksDB's tuning guide says for gets: a cache for all blocks, bloom filters and LZ4.
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = rocksdb::NewLRUCache(size_t(4) << 30);
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10, false));
  rocksdb::Options options;
  options.compression = rocksdb::kLZ4Compression;
  options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  // Writable, like every engine of the benchmark. A read-only open of a compacted store takes a shorter path.
  check(rocksdb::DB::Open(options, arguments[1], &database));
  fill_cache();
  measure(strtoull(arguments[2], nullptr, 10), gets);
  delete database;
}
