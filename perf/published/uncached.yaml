name: uncached
question: How fast are reads from a file that fits in memory, but is not cached yet?
records: {n: 500k}
configurations:
  lmdb:           {engine: lmdb}
  lmdb-nordahead: {engine: lmdb, options: [MDB_NORDAHEAD]}
  backend:        {engine: backend}
  rocksdb:        {engine: rocksdb}
tests: [get, multiget, multiget256, scan100, full]
# Few reads, because each leaves its pages in the cache.
loads: [{cache: cold, thin: 250}]
repetitions: 5
