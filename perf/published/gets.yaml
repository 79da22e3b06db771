name: gets
question: What does a get cost, and how much memory does a server need?
records: {n: 300k, shape: kubernetes}
configurations:
  needletail:      {server: needletail}
  needletail-grpc: {server: needletail-grpc}
  valkey:          {server: valkey}
  floor:           {server: floor}
  # Last, because the other servers finish their background work during its long load.
  etcd:            {server: etcd}
test: get
loads:
  - {loop: closed, connections: 8, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 5
seconds: 0.5
