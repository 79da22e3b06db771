# Apart from `cluster`, because the floor runs only in a matrix of gets.
name: cluster-puts
question: How do a cluster's puts compare with etcd's?
records: {n: 20k, shape: kubernetes}
configurations:
  needletail-grpc: {server: needletail-grpc, members: 3}
  etcd:            {server: etcd, members: 3}
test: put
loads:
  - {loop: closed, connections: 1, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 5
seconds: 0.5
