name: large-values
question: What does a get of a large value cost?
records: {n: 500, shape: kubernetes, value-size: 64KiB}
configurations:
  needletail:      {server: needletail}
  needletail-grpc: {server: needletail-grpc}
  valkey:          {server: valkey}
  floor:           {server: floor}
test: get
loads: [{loop: closed, connections: 64, depth: 16}]
repetitions: 5
seconds: 0.5
