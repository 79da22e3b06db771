name: engine-churn
question: How much reaches the disk under overwrites?
records: {n: 1M}
configurations:
  lmdb:          {engine: lmdb}
  backend:       {engine: backend}
  lmdb-writemap: {engine: lmdb-writemap}
  rocksdb:       {engine: rocksdb}
  tight:         {engine: backend, options: [slack-percent=0]}
test: churn
loads: [{threads: 1}]
repetitions: 5
