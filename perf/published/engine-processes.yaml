name: engine-processes
question: How fast does a reader process read beside a writer, compared with LMDB?
records: {n: 1M, shape: pods}
configurations:
  lmdb:    {engine: lmdb}
  backend: {engine: backend}
tests: [get, getfresh, getsame]
loads:
  - {threads: 1, thin: 4}
  - {processes: 1, thin: 4}
  - {processes: 1, thin: 4, writer: yes, commit-rate: 1k}
repetitions: 5
