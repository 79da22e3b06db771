name: ranges
question: How do ranges and counts compare with etcd's?
records: {n: 100k}
configurations:
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
tests: [range, count]
limit: [100, 10k]
loads: [{loop: closed, connections: 1, depth: 1}]
repetitions: 5
seconds: 0.5
