name: first
question: How fast are the first gets of a new process, when the file is cached?
records: {n: 200k, shape: [kubernetes, files, series, uuids, integers]}
configurations:
  lmdb:    {engine: lmdb}
  backend: {engine: backend}
  small-pages: {engine: backend, options: [huge-pages=no]}
  rocksdb: {engine: rocksdb}
tests: [getfirst, getseq]
repetitions: 5
