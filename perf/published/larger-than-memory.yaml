name: larger-than-memory
question: How fast are reads when only a third of the values fit in memory?
records: {n: 150k, value-size: 4KiB}
configurations:
  lmdb:           {engine: lmdb, memory: 200MiB}
  lmdb-nordahead: {engine: lmdb, options: [MDB_NORDAHEAD], memory: 200MiB}
  backend:        {engine: backend, memory: 200MiB}
  rocksdb:        {engine: rocksdb, memory: 200MiB}
tests: [get, multiget, multiget256, scan100, scan10k]
loads: [{cache: cold, thin: 10}]
repetitions: 3
