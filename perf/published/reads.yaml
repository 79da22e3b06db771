name: reads
question: What does a linearizable read cost on a single member?
records: {n: 20k}
configurations:
  serializable:       {server: needletail-grpc, reads: serializable}
  linearizable:       {server: needletail-grpc, reads: linearizable}
  etcd, serializable: {server: etcd, reads: serializable}
  etcd, linearizable: {server: etcd, reads: linearizable}
test: get
loads:
  - {loop: closed, connections: 8, depth: [1, 16]}
repetitions: 7
