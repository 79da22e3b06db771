name: cold-ranges
question: Does a get of a cached key wait for another client's reads from disk?
ask: {latency: p99}
records: {n: 150k, value-size: 4KiB}
configurations:
  # Without the scrub, all bytes read from disk are those of the ranges.
  needletail-grpc: {server: needletail-grpc, flags: [--experimental-scrub-rate=0], memory: 300MiB}
  # By default, the log entries that etcd keeps in memory would exceed the limit.
  etcd:            {server: etcd, flags: [--snapshot-count=1000], memory: 300MiB}
test: get
distribution: hot
loads: [{loop: open, rates: 500, beside: [{test: range, limit: 500, rate: [0, 5]}]}]
repetitions: 5
seconds: 4
