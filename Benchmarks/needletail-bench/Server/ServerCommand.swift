// `needletail-bench server`: a matrix of servers, constructed from flags.
import ArgumentParser
import BenchDrivers
import Foundation
import NeedletailSystem

struct ServerCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "server", abstract: "Benchmarks Needletail, etcd, Redis and Valkey over the network.",
    discussion: """
      Starts the servers on free ports and in temporary directories, loads the same records into each, and measures \
      them interleaved. Every response is verified. With two or more CPUs, the last one is reserved for the client. \
      The default tests are get and put, for 3 s each. If an option such as --value-size or --members has a \
      comma-separated list, each value is measured.

      needletail uses the native protocol; needletail-grpc, etcd and etcd2 use gRPC. floor responds to every get \
      with a constant, which shows the cost of the kernel and the client. --with adds a named configuration of a \
      server:
        --with 'polling=needletail --reactor epoll'
        --with 'io=redis --io-threads 4'

      Without --rates, the load is a closed loop: each response is followed by the next request. With --rates, it is \
      an open loop: requests are scheduled at random times, and latency is measured from the scheduled time. A \
      server whose backlog keeps growing is saturated: its latencies grow with --seconds.

      --beside adds background loads, whose latencies are reported separately. --within searches for each server's \
      capacity, in steps of 1 s. With --rates, it is a goal that each server meets or misses:
        --tests get --rates 20k --beside put@0/1k/5k
        --tests get --within p99=1ms
        --tests get --within p99=1ms --rates 20k

      --rtt delays the traffic between the members of a cluster. Here two members are 1 ms apart, and the third is 60 ms \
      away. Clients read from each site in turn:
        --members 2+1 --rtt 1ms/60ms --leader a --endpoint a,b --tests get --loads 16x16 --rates 100

      --target measures a server that is already running; its CPU time is unknown. With --existing nothing is \
      written. Otherwise all keys are written under --prefix, which must have no keys. They are deleted at the end, \
      also after SIGINT, SIGTERM or SIGHUP. Writes stop at half of the target's free quota, or earlier at \
      --max-write-bytes. The target is never compacted, so it keeps the history of the records until its next \
      compaction.
      """)

  @Option(
    help: """
      Servers, comma-separated: \(ServerName.allCases.map(\.rawValue).joined(separator: ", ")). \
      Without --with and --target, the default is needletail, plus redis and valkey if they are installed.
      """)
  var servers: String?
  @Option(
    help: ArgumentHelp(
      "Add a named configuration of a server. Repeatable.", valueName: "name=server flag …"))
  var with: [String] = []
  @Option(
    help: """
      Loads as CONNECTIONSxDEPTH, comma-separated. DEPTH is the requests in flight per connection. The default is \
      1x1,8x1,64x16, and 16x16 with --within.
      """)
  var loads: String?
  @Flag(help: "Measure reads while another client puts at full speed.") var writer = false
  @Option(help: "Number of repetitions.") var reps = 5
  @OptionGroup var flags: MatrixFlags
  @OptionGroup var options: RunOptions

  func validate() throws {
    guard reps >= 1 else { throw ValidationError("--reps must be at least 1") }
    let matrix: Matrix
    do { matrix = try self.matrix() } catch let error as BenchError { throw ValidationError("\(error)") }
    if matrix.servers.contains(where: { $0.base == .etcd2 }), options.etcd2 == nil {
      throw ValidationError("etcd2 requires --etcd2 PATH")
    }
  }

  private var hasDefaultServers: Bool { servers == nil && with.isEmpty && flags.target.isEmpty }
  /// Whether Redis can run these flags. The benchmark supports no clusters, replicas, key order or events for it.
  private var suitsRedis: Bool {
    let workloads = list(flags.tests ?? "").compactMap(ServerWorkload.init(name:))
    return flags.members ?? "1" == "1" && flags.rtt == nil && flags.replicas ?? "0" == "0" && flags.events == nil
      && !workloads.contains(where: \.needsOrderedKeys)
      && !BackgroundLoad.all(in: flags.beside ?? "").contains(where: \.workload.needsOrderedKeys)
  }

  private func matrix() throws -> Matrix {
    let others = suitsRedis ? [ServerName.redis, .valkey].filter { (try? $0.program(nil)) != nil } : []
    let setups = try setups(servers, with, usual: hasDefaultServers ? [.needletail] + others : [], "server")
    let settings = flags.settings
    let variants = try setups.flatMap { try $0.variants(settings) }
    var matrix = Matrix(
      name: "server", subject: .servers(variants), repetitions: reps, seconds: flags.defaultSeconds)
    let shapes = loads ?? (flags.within == nil ? "1x1,8x1,64x16" : "16x16")
    matrix.loads = try parsed(shapes, "load (such as 64x16)") { LoadShape($0) }.map { shape in
      Matrix.Load(
        isOpen: flags.isOpen, connections: [shape.connections], depth: [shape.depth], withWriter: writer)
    }
    try matrix.apply(flags: settings)
    if matrix.hasScenarios { throw BenchError("watch and the mvcc tests run in `watch`, `mvcc` and `matrix`") }
    return matrix
  }

  func run() throws {
    let matrix = try matrix()
    for warning in matrix.warnings { printError("warning: " + warning) }
    if hasDefaultServers, suitsRedis, !matrix.servers.contains(where: { $0.base == .redis }) {
      printError("redis-server is not installed: skipped")
    }
    if !flags.target.isEmpty, loads == nil {
      let most = matrix.loads.map { $0.connections[0] * ($0.depth?[0] ?? 1) }.max() ?? 0
      printError(
        "warning: the default loads keep up to \(grouped("\(most)")) requests in flight, which can overload the target; "
          + "for a production cluster, start with --loads 1x1,8x1")
    }
    try matrix.runServers(options)
  }
}
