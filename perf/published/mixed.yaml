name: mixed
question: What happens to reads, writes and the disk under a steady load?
ask: {latency: p99}
records: {n: 100k, shape: kubernetes}
configurations:
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
test: get
loads:
  - loop: open
    rates: 1k
    beside: [{test: put, rate: 500}]
    events: [compact@45s]
    restart: yes  # Needletail's scrub begins 10 s after a start
# One long measurement, because short ones would miss the checkpoints and their disk writes.
repetitions: 1
seconds: 65
