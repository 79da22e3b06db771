name: kubernetes-writes
question: What do puts cost when the values have the sizes of Kubernetes' objects?
# Events, the median object, and pods.
records: {n: 20k, shape: kubernetes, value-size: "500:35/1900:30/5400:35"}
configurations:
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
test: put
loads:
  - {loop: closed, connections: 1, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
  # One long measurement, because short ones would miss the checkpoints and their disk writes.
  - {loop: open, rates: 500, restart: yes, repetitions: 1, seconds: 65}
repetitions: 5
seconds: 0.5
