name: gets
question: What does a get cost, and how much memory does a server need?
records: {n: 300k, shape: kubernetes}
configurations:
  needletail:      {server: needletail}
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
  valkey:          {server: valkey}
test: get
loads:
  - {loop: closed, connections: 8, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 5
seconds: 0.5
