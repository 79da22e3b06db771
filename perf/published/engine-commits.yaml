name: engine-commits
question: How fast are durable commits?
records: {n: 300k}
configurations:
  lmdb:          {engine: lmdb}
  backend:       {engine: backend}
  lmdb-writemap: {engine: lmdb-writemap}
  rocksdb:       {engine: rocksdb}
tests: [commit1, commit100]
loads: [{threads: 1}]
repetitions: 5
