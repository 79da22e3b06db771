name: cold-ranges
question: Does a get of a cached key wait for another client's reads from disk?
ask: {latency: p99}
records: {n: 100k, value-size: 4KiB}
configurations:
  needletail-grpc: {server: needletail-grpc, memory: 200MiB}
  etcd:            {server: etcd, memory: 200MiB}
test: get
distribution: hot
loads: [{loop: open, rates: 500, beside: [{test: range, limit: 500, rate: [0, 5]}]}]
repetitions: 3
seconds: 4
