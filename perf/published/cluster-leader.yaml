name: cluster-leader
question: What does a linearizable read cost on a leader?
records: {n: 20k}
configurations:
  needletail serializable:      {server: needletail, members: 3, endpoint: leader, reads: serializable}
  needletail linearizable:      {server: needletail, members: 3, endpoint: leader, reads: linearizable}
  needletail-grpc serializable: {server: needletail-grpc, members: 3, endpoint: leader, reads: serializable}
  needletail-grpc linearizable: {server: needletail-grpc, members: 3, endpoint: leader, reads: linearizable}
test: get
loads:
  - {loop: closed, connections: 64, depth: 16, client-threads: 2}
  - {loop: closed, connections: 1000, depth: 1, client-threads: 2}
repetitions: 15
seconds: 0.5
