name: puts
question: What does a durable put cost?
records: {n: 100k}
configurations:
  needletail:      {server: needletail}
  needletail-grpc: {server: needletail-grpc}
  etcd:            {server: etcd}
  valkey:          {server: valkey}
test: put
loads:
  - {loop: closed, connections: 1, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 5
