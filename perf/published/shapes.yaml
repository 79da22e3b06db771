# The built-in matrix `shapes`, with more repetitions and a configuration without huge pages.
name: shapes
question: How does the engine compare with LMDB and RocksDB on different kinds of keys?
records: {n: 200k, shape: [kubernetes, files, series, uuids, integers]}
configurations:
  lmdb:    {engine: lmdb}
  backend: {engine: backend}
  small-pages: {engine: backend, options: [huge-pages=no]}
  rocksdb: {engine: rocksdb}
tests: [load, queue, get, seek, scan100]
repetitions: 5
