name: reactors
question: Which reactor is faster?
records: {n: 20k}
configurations:
  epoll, one thread:     {server: needletail, flags: [--reactor, epoll, --reactors, 1]}
  io_uring, one thread:  {server: needletail, flags: [--reactor, io_uring, --reactors, 1]}
  epoll, two threads:    {server: needletail, flags: [--reactor, epoll, --reactors, 2]}
  io_uring, two threads: {server: needletail, flags: [--reactor, io_uring, --reactors, 2]}
test: get
loads:
  - {loop: closed, connections: [1, 64], depth: [1, 16]}
repetitions: 3
seconds: 0.5
