name: cluster-reads
question: What does a linearizable read cost on a leader and on a follower?
records: {n: 20k}
configurations:
  needletail:      {server: needletail, members: 3, endpoint: [leader, follower], reads: [serializable, linearizable]}
  needletail-grpc: {server: needletail-grpc, members: 3, endpoint: [leader, follower], reads: [serializable, linearizable]}
test: get
loads:
  - {loop: closed, connections: 64, depth: 16, client-threads: 2}
  - {loop: closed, connections: 1000, depth: 1, client-threads: 2}
repetitions: 3
seconds: 0.5
