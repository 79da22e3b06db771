name: cluster-rates
question: What latency does a lightly loaded cluster have?
records: {n: 20k}
configurations:
  needletail:      {server: needletail, members: 3}
  needletail-grpc: {server: needletail-grpc, members: 3}
  etcd:            {server: etcd, members: 3}
tests: [get, put]
loads: [{loop: open, connections: 64, depth: 1, rates: 1k}]
repetitions: 5
