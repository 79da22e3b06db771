name: server-1m
question: What does a get cost with a million keys?
records: {n: 1M, shape: pods}
configurations:
  needletail:      {server: needletail}
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
  redis:           {server: redis}
  valkey:          {server: valkey}
  floor:           {server: floor}
test: get
loads:
  - {loop: closed, connections: 8, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 5
seconds: 1
