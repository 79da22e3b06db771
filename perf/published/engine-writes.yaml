name: engine-writes
question: How fast does the engine write?
records: {n: 1M}
configurations:
  lmdb:          {engine: lmdb}
  backend:       {engine: backend}
  lmdb-writemap: {engine: lmdb-writemap}
  rocksdb:       {engine: rocksdb}
tests: [load, ow1000, ow1000sync]
loads: [{threads: 1}]
repetitions: 5
