name: network
question: How many round trips does a get take in each read mode, and what does that cost the puts?
ask: {rate: 200, latency: p50}
records: {n: 10k}
configurations:
  default:           {server: needletail-grpc, members: [3, 5], rtt: 20ms, endpoint: [leader, follower]}
  leader lease:      {server: needletail-grpc, members: [3, 5], rtt: 20ms, endpoint: [leader, follower], flags: [--read-leases=leader]}
  all leases:        {server: needletail-grpc, members: [3, 5], rtt: 20ms, endpoint: follower, flags: [--read-leases=all]}
  serializable:      {server: needletail-grpc, members: [3, 5], rtt: 20ms, endpoint: follower, reads: serializable}
  etcd:              {server: etcd, members: [3, 5], rtt: 20ms, endpoint: [leader, follower]}
  etcd serializable: {server: etcd, members: [3, 5], rtt: 20ms, endpoint: follower, reads: serializable}
  # Only here does a holder delay the puts, because the nearest quorum does not include it.
  distant default:   {server: needletail-grpc, members: 2+1, rtt: 1ms/60ms, leader: a, endpoint: b}
  distant lease:     {server: needletail-grpc, members: 2+1, rtt: 1ms/60ms, leader: a, endpoint: b, flags: [--read-leases=all]}
  distant etcd:      {server: etcd, members: 2+1, rtt: 1ms/60ms, leader: a, endpoint: b}
test: get
loads:
  - {loop: open, rates: 200, beside: [{test: put, rate: 5, endpoint: leader}], seconds: 2}
  - {loop: open, rates: 200, beside: [{test: put, rate: 100, endpoint: leader}], seconds: 0.7}
repetitions: 4  # an even number: distant members get high and low IDs in turn
