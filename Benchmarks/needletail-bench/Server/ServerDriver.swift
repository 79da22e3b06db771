// The client threads of one measurement, in the protocol of the server that they measure.
import Foundation

final class ServerDriver {
  struct Driven {
    var result: LoadResult
    var usage = Usage()
    /// A client thread, or the processors that all of them share, had no time to spare.
    var isClientBound = false
    /// How often it was measured: again where other programs took the processors.
    var tries = 1
    /// What a writer wrote meanwhile, where there was one.
    var written: Int?
    /// Of the restart before a cold measurement.
    var restart_ns: UInt64?
  }

  let records: UInt64
  private lazy var popularity = YCSBPopularity(records: records)
  /// Records that workloads have inserted, by the server's label. The next insert must be a new key.
  private var inserted: [String: UInt64] = [:]

  init(records: UInt64) { self.records = records }

  /// Puts every record once.
  func load(_ server: any MeasuredServer) throws -> LoadResult {
    try guarded(server, "put") { try everyRecord(.put, server) }
  }

  /// Also returns errors during an interrupt, so a signal handler may call it.
  func everyRecord(_ test: ServerTest, _ server: any MeasuredServer) throws -> LoadResult {
    // Large records wait in the server's memory, so fewer are in flight.
    let shape = LoadShape(connections: 16, depth: max(1, min(64, (256 << 10) / Record.length)))
    return try closedLoop(server, shape, OperationSource(test, records: records, seed: 0), .everyRecord)
  }

  /// With the load's writer, which puts random records over a connection of its own.
  func measure(_ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64) throws -> Driven {
    // On the main thread: a server is killed when the thread that started it ends.
    let restart_ns = load.isCold ? try server.restartCold() : nil
    Record.checksOnlyLength = server.name == .floor
    let isOver = Signal()
    let parts = try onThreads(load.besideWriter ? 2 : 1) { [self] thread -> Driven in
      if thread == 1 {
        let source = OperationSource(.put, records: records, seed: ~seed)
        let shape = LoadShape(connections: 1, depth: 16)
        return Driven(result: try guarded(server, "put") { try closedLoop(server, shape, source, .until(isOver)) })
      }
      defer { isOver.set() }
      return try guarded(server, load.testName) {
        switch server.name.face {
        case "native": try measure(NativeWire.self, server, load, seed: seed)
        case "grpc": try measure(GRPCWire.self, server, load, seed: seed)
        default: try measure(RedisWire.self, server, load, seed: seed)
        }
      }
    }
    if !load.events.isEmpty { try server.recover() }
    var driven = parts[0]
    driven.restart_ns = restart_ns
    guard load.besideWriter else { return driven }
    driven.written = parts[1].result.requests
    driven.result.reachedWriteLimit = parts[1].result.reachedWriteLimit
    return driven
  }

  /// Adds the server's name to errors. Does not return from an error that an interrupt caused.
  private func guarded<Outcome>(
    _ server: any MeasuredServer, _ test: String, _ body: () throws -> Outcome
  ) throws -> Outcome {
    do { return try server.gate?.withClient(body) ?? body() } catch {
      Interrupt.mayExplain()
      throw BenchError(["\(server.label), \(test): \(error)", server.lastWords].joined(separator: "\n"))
    }
  }

  private func closedLoop(
    _ server: any MeasuredServer, _ shape: LoadShape, _ source: OperationSource, _ limit: LoadLimit
  ) throws -> LoadResult {
    func over<Wire: ServerWire>(_: Wire.Type) throws -> LoadResult {
      try LoadClient<Wire>(
        server.access(), connections: 0..<shape.connections, depth: shape.depth, source: source, gate: server.gate
      ).run(limit)
    }
    return switch server.name.face {
    case "native": try over(NativeWire.self)
    case "grpc": try over(GRPCWire.self)
    default: try over(RedisWire.self)
    }
  }

  // MARK: One measurement

  private func measure<Wire: ServerWire>(
    _: Wire.Type, _ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64
  ) throws -> Driven {
    let clients: [LoadClient<Wire>] = try connect(server, load, seed: seed)
    if !load.isCold { try warmUp(clients, load, seed: ~seed) }
    for client in clients { client.survivesErrors = !load.events.isEmpty }
    let before = Usage(server: try server.processorTime())
    let start = nanoseconds()
    let parts = try onThreads(clients.count + load.events.count) { thread -> (result: LoadResult, busy: Double)? in
      guard thread < clients.count else {
        try load.events[thread - clients.count].run(on: server, start: start)
        return nil
      }
      let cpu = ProcessorTime.ofThread()
      let result = try Self.part(clients[thread], load, seconds: load.seconds, seed: seed &+ UInt64(thread) << 32)
      let busy = Double(ProcessorTime.ofThread() - cpu) - Double(result.polling_ns)
      return (result, busy / Double(max(1, nanoseconds() - start)))
    }.compactMap { $0 }
    var driven = Driven(result: parts[0].result, usage: Usage(server: try server.processorTime()).since(before))
    for part in parts.dropFirst() { driven.result.add(part.result) }
    let busy = parts.map(\.busy)
    driven.isClientBound = max(busy.max() ?? 0, busy.reduce(0, +) / Double(Pinning.clientProcessors)) > 0.9
    inserted[server.label, default: 0] += (clients.map(\.source.inserted).max() ?? 0) * UInt64(clients.count)
    return driven
  }

  private func connect<Wire: ServerWire>(
    _ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64
  ) throws -> [LoadClient<Wire>] {
    let (access, threads, connections) = (try server.access(), load.clientThreads, load.shape.connections)
    let loaded = YCSBRecords(count: records, inserted: inserted[server.label] ?? 0)
    let popularity = load.workload.distribution == .latest ? popularity : YCSBPopularity(records: 1)
    return try (0..<threads).map { thread in
      try LoadClient(
        access, connections: connections * thread / threads..<connections * (thread + 1) / threads,
        depth: load.shape.depth,
        source: OperationSource(load.workload, loaded, popularity, thread: thread, of: threads, seed: seed),
        gate: server.gate)
    }
  }

  /// A tenth of the time, over the same connections.
  private func warmUp<Wire: ServerWire>(_ clients: [LoadClient<Wire>], _ load: ServerLoad, seed: UInt64) throws {
    // Likewise a tenth of a target's remaining puts, or the warm-up could leave none to measure.
    let remaining = clients[0].gate?.remainingPuts ?? 0
    _ = try onThreads(clients.count) { thread in
      clients[thread].reservedPuts = remaining - remaining / 10
      defer { clients[thread].reservedPuts = 0 }
      return try Self.part(
        clients[thread], load, seconds: load.warmUpSeconds, seed: seed &+ UInt64(thread), drains: true)
    }
  }

  private static func part<Wire: ServerWire>(
    _ client: LoadClient<Wire>, _ load: ServerLoad, seconds: Double, seed: UInt64, drains: Bool = false
  ) throws -> LoadResult {
    let (length, interval) = (UInt64(seconds * 1e9), load.interval.map { UInt64($0 * 1e9) })
    guard let rate = load.rate else { return try client.run(.duration(nanoseconds: length), interval: interval) }
    let share = rate * Double(client.connectionCount) / Double(load.shape.connections)
    var loop = OpenLoop(client, rate: share, nanoseconds: length, seed: seed, interval: interval)
    let result = try loop.run()
    // On a target a late put would recreate a deleted record.
    if drains || (client.gate != nil && load.workload.writes) { try loop.drain() }
    return result
  }
}
