name: read-path
question: Which server reads fastest at my load?
ask: {rate: 20000, latency: p50}
records: {n: 100k, shape: pods}
configurations:
  needletail:      {server: needletail}
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
  redis:           {server: redis}
  valkey:          {server: valkey}
  floor:           {server: floor}
test: get
loads:
  - {loop: open, connections: 16, rates: [2k, 20k, 100k, 500k]}
repetitions: 5
seconds: 1
