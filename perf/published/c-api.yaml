name: c-api
question: How fast is the C API, compared with the Swift API?
records: {n: 1M, shape: pods}
configurations:
  backend: {engine: backend}
  c:       {engine: c}
tests: [get, getfresh, multiget, zipf, scan100]
loads: [{threads: 1}]
repetitions: 5
