name: engine-sizes
question: How does the value size affect reads?
records: {n: 50k, value-size: [16, 1KiB, 16KiB]}
configurations:
  lmdb:    {engine: lmdb}
  backend: {engine: backend}
tests: [get, multiget, scan100]
loads: [{threads: 1}]
repetitions: 3
