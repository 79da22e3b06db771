name: tls
question: What do TLS and authentication cost?
records: {n: 10k}
configurations:
  needletail:      {server: needletail, tls: [no, yes], auth: [no, yes]}
  needletail-grpc: {server: needletail-grpc, tls: [no, yes], auth: [no, yes]}
  etcd:            {server: etcd, tls: [no, yes], auth: [no, yes]}
  redis:           {server: redis, tls: [no, yes]}
  valkey:          {server: valkey, tls: [no, yes]}
test: get
loads:
  - {loop: closed, connections: 8, depth: 1}
  - {loop: closed, connections: 64, depth: 16}
repetitions: 3
seconds: 0.5
