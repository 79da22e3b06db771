name: cluster
question: How does a cluster compare with etcd's?
records: {n: 20k, shape: kubernetes}
configurations:
  needletail-grpc: {server: needletail-grpc, members: 3}
  etcd:            {server: etcd, members: 3}
tests: [get, put]
loads:
  - {loop: closed, connections: 1, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 5
seconds: 0.5
