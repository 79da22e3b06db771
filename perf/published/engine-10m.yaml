name: engine-10m
question: How fast does the engine read ten million records?
records: {n: 10M}
configurations:
  lmdb:                  {engine: lmdb}
  backend:               {engine: backend}
  backend-no-huge-pages: {engine: backend, options: [huge-pages=no]}
tests: [get, getfresh, multiget, zipf, scan100, full]
loads: [{threads: 1}]
repetitions: 3
