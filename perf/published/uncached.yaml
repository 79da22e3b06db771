name: uncached
question: How fast are reads from a file that fits in memory, but is not cached yet?
records: {n: 500k}
configurations:
  lmdb:           {engine: lmdb}
  lmdb-nordahead: {engine: lmdb, options: [MDB_NORDAHEAD]}
  backend:        {engine: backend}
  rocksdb:        {engine: rocksdb}
tests: [get, multiget, multiget256, scan100, full]
loads:
  # The first 2,000 gets or 40 scans show what warming costs, and 250 times as many show what it gains.
  - {tests: [get, multiget, multiget256, scan100], cache: cold, thin: 250}
  - {cache: cold}
repetitions: 5
