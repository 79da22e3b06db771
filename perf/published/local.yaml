# The built-in matrix `local`, with realistic keys and the floor.
name: local
question: How long does one get take, over a socket and without one?
ask: {latency: p50}
records: {n: 100k, shape: kubernetes}
configurations:
  etcd:                   {server: etcd, reads: serializable}
  valkey:                 {server: valkey}
  needletail gRPC:        {server: needletail-grpc, replicas: 1, reads: serializable}
  needletail TCP:         {server: needletail, replicas: 1, reads: serializable}
  needletail Unix socket: {server: needletail, replicas: 1, reads: serializable, socket: unix}
  needletail local:       {server: needletail-local}
  floor:                  {server: floor}
test: get
loads: [{loop: closed, connections: 1}]
repetitions: 5
