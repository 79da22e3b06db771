name: restart
question: How long does a restart with a cold page cache take?
records: {n: 1M}
configurations:
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
test: get
loads: [{loop: closed, connections: 1, depth: 1, cache: cold}]
repetitions: 3
seconds: 0.5
