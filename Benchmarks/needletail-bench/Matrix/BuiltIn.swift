// The built-in matrices, as YAML that users can print and adapt.

enum BuiltIn {
  static let all: [(name: String, text: String)] = [
    ("read-path", readPath), ("reactors", reactors), ("write-path", writePath), ("engine", engine), ("smoke", smoke),
    ("tls-cost", tlsCost), ("grpc", grpc), ("larger-than-memory", largerThanMemory), ("failover", failover),
    ("read-sweep", readSweep), ("range-sweep", rangeSweep), ("busy-poll", busyPoll), ("steady", steady),
    ("replica", replica), ("local", local), ("idle-readers", idleReaders), ("shapes", shapes), ("cold", cold),
    ("regions", regions), ("real-data", realData),
  ]

  private static let readPath = """
    name: read-path
    question: Which server reads fastest at my load?
    ask: {rate: 20000, latency: p50}  # the rate and percentile that the report shows first
    records: {n: 100000, shape: pods}
    configurations:                   # the first is the baseline of the ratios
      needletail:      {server: needletail}
      needletail-grpc: {server: needletail-grpc}
      redis:           {server: redis}
      valkey:          {server: valkey}
      etcd:            {server: etcd}
      floor:           {server: floor}  # responds with a constant: the cost of kernel and client
    test: get
    loads:                            # each runs on every configuration, interleaved
      - {loop: open, connections: 16, rates: auto}
      - {loop: closed, connections: [1, 8, 32], depth: [1, 16], repetitions: 3}
    repetitions: 10
    seconds: 1                        # duration of each measurement
    budget: 15m                       # a run that would take longer is rejected

    """

  private static let reactors = """
    name: reactors
    question: Which reactor type and count read fastest?
    ask: {rate: 20000, latency: p50}
    records: {n: 100000, shape: pods}
    configurations:
      epoll:       {server: needletail, flags: [--reactor, epoll]}
      io_uring:    {server: needletail, flags: [--reactor, io_uring]}
      one thread:  {server: needletail, flags: [--reactors, 1]}
      two threads: {server: needletail, flags: [--reactors, 2]}
    test: get
    loads:
      - {loop: open, connections: 16, rates: [1000, 5000, 20000, 50000, 100k, 200k]}
      - {loop: closed, connections: [1, 8, 32], depth: [1, 16], repetitions: 3}
    repetitions: 10
    seconds: 1
    budget: 10m

    """

  private static let writePath = """
    name: write-path
    question: Which server has the fastest durable writes?
    ask: {rate: 1000, latency: p50}
    records: {n: 100000, shape: pods}
    configurations:
      needletail:      {server: needletail}
      pwritev2:        {server: needletail, flags: [--wal-io, pwritev2]}
      needletail-grpc: {server: needletail-grpc}
      redis:           {server: redis}
      valkey:          {server: valkey}
      etcd:            {server: etcd}
    test: put
    loads:
      - {loop: open, connections: 16, rates: [100, 500, 1000, 2000, 5000]}
      - {loop: closed, connections: [1, 8, 64], depth: [1, 16], repetitions: 3}
    repetitions: 10
    seconds: 1
    budget: 12m

    """

  private static let engine = """
    name: engine
    question: How fast is the engine without a server?
    records: {n: 200000, shape: pods}
    configurations:
      lmdb:          {engine: lmdb}
      backend:       {engine: backend}
      lmdb-writemap: {engine: lmdb-writemap}
      rocksdb:       {engine: rocksdb}
    tests: [load, bulk, get, getfresh, multiget, zipf, miss, scan100, full, count, ow1000, churn, commit1, commit100]
    loads:
      - {threads: [1, 2]}
    repetitions: 5
    budget: 15m

    """

  private static let shapes = """
    name: shapes
    question: How does the engine compare with LMDB on different kinds of keys?
    records: {n: 200k, shape: [kubernetes, files, series, uuids, integers]}  # or --data-file
    configurations:
      lmdb:    {engine: lmdb}
      backend: {engine: backend}
      rocksdb: {engine: rocksdb}
    tests: [load, queue, get, seek, scan100]
    repetitions: 3
    budget: 5m

    """

  private static let tlsCost = """
    name: tls-cost
    question: What do TLS and authentication cost?
    configurations:
      needletail:      {server: needletail, tls: [no, yes], auth: [no, yes]}
      needletail-grpc: {server: needletail-grpc, tls: [no, yes], auth: [no, yes]}
      redis:           {server: redis, tls: [no, yes]}
      etcd:            {server: etcd, tls: [no, yes], auth: [no, yes]}
    test: get
    loads:
      - {loop: closed, connections: 8, depth: [1, 16]}
    repetitions: 5

    """

  private static let grpc = """
    name: grpc
    question: How does Needletail compare with etcd over etcd's protocol?
    configurations:
      needletail: {server: needletail-grpc}
      etcd:       {server: etcd}
    tests: [get, put, range, count, multiget]
    limit: [10, 1000]
    loads:
      - {loop: closed, connections: [1, 8]}
      - {loop: closed, connections: 64, depth: 16}
    repetitions: 5

    """

  private static let cold = """
    name: cold
    question: How fast are reads in a new process, and from a file that is not cached?
    ask: {latency: p99}               # with read-ahead, the median get finds its page cached
    records: {n: 500k}                # or --data-file
    configurations:                   # read-ahead helps LMDB in some tests, and hurts it in others
      lmdb:           {engine: lmdb}
      lmdb-nordahead: {engine: lmdb, options: [MDB_NORDAHEAD]}
      backend:        {engine: backend}
      rocksdb:        {engine: rocksdb}
    tests: [get, multiget, multiget256, scan100, full, getfirst, getseq]
    loads:
      # Few reads, because each leaves its pages in the cache.
      - {tests: [get, multiget, multiget256, scan100, full], cache: cold, thin: 250}
      - {tests: [getfirst, getseq], thin: 5}
      - {tests: getfirst, cache: cold, records: {n: 200, value-size: 1MiB}}
    repetitions: 5
    budget: 270s

    """

  private static let realData = """
    name: real-data
    question: How large is each engine's store, and how fast are its reads as memory shrinks? Needs root.
    records: {n: 200k}                # give --data-file: generated values do not compress
    configurations:
      lmdb:                           # its file never fits, so read-ahead would read hundreds of KiB for each get
        {engine: lmdb, options: [MDB_NORDAHEAD]}
      backend:    {engine: backend}
      compressed: {engine: compressed}
      rocksdb:    {engine: rocksdb}
      rocksdb-zstd:                   # with a dictionary, which is RocksDB's smallest store
        engine: rocksdb
        options: [compression=kZSTD, "compression_opts={level=3;max_dict_bytes=112640;zstd_max_train_bytes=8388608}"]
    tests: [load, get, miss, scan100]
    loads:
      - {memory-share: [1, 1/2, 1/4, 1/8], thin: 5}
    repetitions: 5

    """

  private static let largerThanMemory = """
    name: larger-than-memory
    question: How fast are reads when the store does not fit in memory? Needs root.
    records: {n: 150k, value-size: 4KiB}
    configurations:                   # memory for a third of the values
      lmdb:           {engine: lmdb, options: [MDB_NORDAHEAD], memory: 200MiB}
      lmdb-readahead: {engine: lmdb, memory: 200MiB}
      backend:        {engine: backend, memory: 200MiB}
      rocksdb:        {engine: rocksdb, memory: 200MiB}
    tests: [get, multiget, multiget256, zipf, scan100, scan10k]
    loads:
      - {threads: 1, cache: cold, thin: 10}
    repetitions: 3

    """

  private static let readSweep = """
    name: read-sweep
    question: What does a get cost at each value size?
    records: {n: 500, value-size: [16, 256, 4KiB, 64KiB, 1MiB]}
    configurations:                   # add --tls, --auth, or --tests range --only needletail,needletail-grpc
      needletail:      {server: needletail}
      needletail-grpc: {server: needletail-grpc}
      valkey:          {server: valkey}
      redis:           {server: redis}
    test: get
    loads:
      - {loop: closed, connections: 8, depth: [1, 8]}
      - {loop: closed, connections: 64, depth: 16}
    repetitions: 3
    seconds: 0.5

    """

  private static let rangeSweep = """
    name: range-sweep
    question: What do gets and ranges cost with TLS, a user, a follower or a concurrent writer?
    records: {n: 100k}
    configurations:
      native:   {server: needletail}
      grpc:     {server: needletail-grpc}
      tls:      {server: needletail-grpc, tls: yes}
      user:     {server: needletail-grpc, auth: yes}
      follower: {server: needletail-grpc, members: 3, endpoint: follower}
    tests: [get, range]
    limit: [1, 100, 10k]
    loads:
      - {loop: closed, connections: 8, depth: 4}
      - {loop: closed, connections: 8, depth: 4, writer: yes}
    repetitions: 3
    seconds: 0.5

    """

  private static let busyPoll = """
    name: busy-poll
    question: What does busy polling gain and cost?
    records: {n: 20k}
    configurations:
      sleeping: {server: needletail}
      polling:  {server: needletail, flags: [--busy-poll, 50us]}
      valkey:   {server: valkey}
    test: get
    loads:
      - {loop: closed, connections: 1}
      - {loop: open, connections: 16, rates: [5k, 50k]}
    repetitions: 3

    """

  private static let failover = """
    name: failover
    question: What do clients see when the leader dies?
    records: {n: 10k}
    configurations:
      needletail: {server: needletail-grpc, members: 3, endpoint: all}
      etcd:       {server: etcd, members: 3, endpoint: all}
    workload-file: workloadb
    loads:
      - {loop: open, rates: 1k, interval: 100ms, events: [kill-leader@5s]}
    repetitions: 3
    seconds: 15

    """

  private static let regions = """
    name: regions
    question: How many round trips does a read take in a cluster that spans regions?
    ask: {rate: 200, latency: p50}
    records: {n: 10k}
    configurations:
      needletail:
        {server: needletail-grpc, members: [3, 5], rtt: 20ms, endpoint: [leader, follower], reads: [linearizable, serializable]}
      etcd:
        {server: etcd, members: [3, 5], rtt: 20ms, endpoint: [leader, follower], reads: [linearizable, serializable]}
      leader lease: {server: needletail-grpc, members: [3, 5], rtt: 20ms, endpoint: leader, flags: [--read-leases=leader]}
      all leases:   {server: needletail-grpc, members: [3, 5], rtt: 20ms, endpoint: follower, flags: [--read-leases=all]}
      # The leader has a quorum in its own site, so it need not wait for the distant member.
      needletail two sites: {server: needletail-grpc, members: 2+1, rtt: 1ms/60ms, leader: a}
      etcd two sites:       {server: etcd, members: 2+1, rtt: 1ms/60ms, leader: a}
    test: get
    loads:
      - {loop: open, rates: 2, seconds: 3}  # rare reads share no round trip
      - {loop: open, rates: 200, beside: [{test: put, rate: [0, 100]}], seconds: 0.7}
      - {loop: open, rates: 5k, depth: 64, seconds: 0.7}
    repetitions: 4                    # an even number: distant members get high and low IDs in turn
    budget: 9.5m

    """

  private static let steady = """
    name: steady
    question: What happens to reads, writes and the disk under a steady load?
    ask: {latency: p99}
    records: {n: 300k}
    configurations:
      needletail: {server: needletail-grpc}
      etcd:       {server: etcd}
    test: get
    loads:
      - loop: open
        rates: 1k
        beside: [{test: put, rate: 2k}]
        interval: 250ms
        events: [compact@45s]
        restart: yes                  # Needletail's scrub begins 10 s after a start
    repetitions: 3
    seconds: 60

    """

  private static let replica = """
    name: replica
    question: How much load does a read replica take off etcd?
    configurations:
      etcd:       {server: etcd, replicas: [0, 1], reads: [linearizable, serializable]}
      needletail: {server: needletail-grpc, reads: serializable}  # a member, to compare with the replica
    test: get
    loads:
      - {loop: closed, connections: 64, depth: 16}
      - {loop: closed, connections: 1}  # a single reader shares no round trip to etcd
    repetitions: 5

    """

  private static let local = """
    name: local
    question: How long does one get take, over a socket and without one?
    ask: {latency: p50}
    records: {n: 100000, shape: pods}
    configurations:
      etcd:                   {server: etcd, reads: serializable}
      valkey:                 {server: valkey}
      needletail gRPC:        {server: needletail-grpc, replicas: 1, reads: serializable}
      # The next two use the native protocol, which etcd's clients do not speak.
      needletail TCP:         {server: needletail, replicas: 1, reads: serializable}
      needletail Unix socket: {server: needletail, replicas: 1, reads: serializable, socket: unix}
      needletail local:       {server: needletail-local}  # reads a replica's store through the mapping
    test: get
    loads:
      - {loop: closed, connections: 1}
    repetitions: 5

    """

  private static let idleReaders = """
    name: idle-readers
    question: What do 64 nearly idle local readers cost a replica that applies writes?
    records: {n: 100000, shape: pods}
    configurations:                   # compare the replica's CPU time, and the latency of the puts
      unshared: {server: needletail, replicas: 1, reads: serializable}
      shared:   {server: needletail-local}
    test: get
    loads:
      - {loop: open, rates: 64, connections: 64, client-threads: 64, beside: [{test: put, rate: 5000}]}
    repetitions: 5
    seconds: 2

    """

  private static let smoke = """
    name: smoke
    question: Does everything work, and is nothing ten times slower?
    ask: {rate: 5000, latency: p50}
    records: {n: 10000, shape: pods}
    configurations:
      needletail:      {server: needletail}
      needletail-grpc: {server: needletail-grpc}
      redis:           {server: redis}
    tests: [get, put]
    loads:
      - {loop: open, connections: 4, rates: 5000}
      - {loop: closed, connections: 8, depth: [1, 16]}
    repetitions: 3
    seconds: 0.5
    budget: 1m

    """
}
