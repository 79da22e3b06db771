name: engine-writes
question: How fast does the engine write, and how much reaches the disk?
records: {n: 300k}
configurations:
  lmdb:    {engine: lmdb}
  backend: {engine: backend}
  rocksdb: {engine: rocksdb}
tests: [load, churn, commit1]
loads: [{threads: 1}]
repetitions: 5
