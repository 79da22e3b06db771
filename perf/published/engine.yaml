name: engine
question: How fast does the engine read, compared with LMDB and RocksDB?
records: {n: 1M, shape: kubernetes}
configurations:
  lmdb:    {engine: lmdb}
  backend: {engine: backend}
  small-pages: {engine: backend, options: [huge-pages=no]}
  rocksdb: {engine: rocksdb}
tests: [get, getfresh, multiget, miss, scan100]
loads: [{threads: 1, thin: 4}]
repetitions: 5
