# The built-in matrix `replica`, with realistic keys. The floor replaces Needletail's member.
name: replica
question: How much load does a read replica take off etcd?
records: {n: 100k, shape: kubernetes}
configurations:
  etcd:  {server: etcd, replicas: [0, 1], reads: [linearizable, serializable]}
  floor: {server: floor}
test: get
loads:
  - {loop: closed, connections: 64, depth: 16}
  - {loop: closed, connections: 1}
repetitions: 5
