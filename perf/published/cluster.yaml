name: cluster
question: How do a cluster's gets compare with etcd's?
records: {n: 20k, shape: kubernetes}
configurations:
  needletail-grpc: {server: needletail-grpc, members: 3}
  etcd:            {server: etcd, members: 3}
  floor:           {server: floor}
test: get
loads:
  - {loop: closed, connections: 1, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 5
seconds: 0.5
