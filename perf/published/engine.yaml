name: engine
question: How fast does the engine read, compared with LMDB and RocksDB?
records: {n: 1M, shape: pods}
configurations:
  lmdb:                  {engine: lmdb}
  backend:               {engine: backend}
  backend-no-huge-pages: {engine: backend, options: [huge-pages=no]}
  lmdb-writemap:         {engine: lmdb-writemap}
  rocksdb:               {engine: rocksdb}
  hash:                  {engine: hash}
tests: [get, getfresh, multiget, zipf, miss, scan100, full, count]
loads: [{threads: 1}]
repetitions: 5
