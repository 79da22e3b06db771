name: ycsb
question: How fast does the engine run YCSB's workloads?
records: {n: 100k}
configurations:
  lmdb:    {engine: lmdb}
  backend: {engine: backend}
  rocksdb: {engine: rocksdb}
tests: [ycsb-a, ycsb-b, ycsb-c, ycsb-d, ycsb-e, ycsb-f]
operations: 100k
loads: [{threads: 1}]
repetitions: 3
