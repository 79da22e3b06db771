// Runs the client threads of one measurement, in the measured server's protocol.
import Foundation
import NeedletailSystem

package final class ServerDriver {
  private static let attemptsMax = 3

  package let records: UInt64
  /// Nil with `--no-pause-detection`.
  private let monitor: PauseMonitor?
  private lazy var popularity = YCSBPopularity(records: records)
  /// The records that workloads have inserted, by server label. The next insert must use a new key.
  private var inserted: [String: UInt64] = [:]

  package init(records: UInt64, monitor: PauseMonitor? = nil) { (self.records, self.monitor) = (records, monitor) }

  /// Puts every record once.
  package func load(_ server: any MeasuredServer) throws -> LoadResult {
    try Self.requireBuffers(for: Self.loadingShape)
    return try guarded(server, "put") { try everyRecord(.put, server) }
  }

  /// Fewer large records are in flight, because the server buffers them in memory.
  private static var loadingShape: LoadShape {
    LoadShape(connections: 16, depth: max(1, min(64, (256 << 10) / Record.length)))
  }

  /// A connection's buffers double until they hold its largest record, and the others that are in flight with it.
  private static func requireBuffers(for shape: LoadShape, keysPerRequest: Int = 1) throws {
    let others = max(shape.depth, min(keysPerRequest, Int(clamping: Record.count))) - 1
    let bytes = 2 * shape.connections * (Record.valueLengthMax + others * Record.length)
    try FreeMemory.require(bytes, for: "the buffers of \(counted("\(shape.connections)", "connection"))")
  }

  /// Runs `test` once on every record. After an interrupt, `load` blocks forever on an error, but this function throws.
  /// A signal handler may therefore call it.
  func everyRecord(_ test: ServerTest, _ server: any MeasuredServer) throws -> LoadResult {
    try closedLoop(server, Self.loadingShape, OperationSource(test, records: records, seed: 0), .everyRecord)
  }

  /// A closed loop of the operations that `script` returns for each connection.
  package func run(_ server: any MeasuredServer, _ shape: LoadShape, script: @escaping (Int) -> ServerOperation?) throws
    -> ServerMeasurement
  {
    try Self.requireBuffers(for: shape)
    let source = OperationSource(.get, records: records, seed: 0)
    return try observed(server) { [self] _ in
      ServerMeasurement(result: try guarded(server, "ycsb") { try closedLoop(server, shape, source, .script(script)) })
    }
  }

  /// Measures one load. In a topology, a measurement during which the leader changed is rejected and taken again.
  package func measure(_ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64, repetition: Int = 1) throws
    -> ServerMeasurement
  {
    try Self.requireBuffers(for: load.shape, keysPerRequest: load.workload.keysPerRequest)
    let keepsLeader = server.setup.server.topology.isPlaced && !load.events.contains { $0.kind == .killLeader }
    for _ in 0..<Self.attemptsMax {
      // Restart on the main thread: a server is killed when the thread that started it exits.
      let restart_ns = load.isCold || load.restarts ? try server.restart(evicts: load.isCold) : nil
      try guarded(server, load.testName) { try server.prepare(repetition: repetition) }
      let tenure = server.tenure
      // An election can also make requests fail.
      let outcome = Result { try measureOnce(server, load, seed: seed) }
      if !keepsLeader || tenure != nil && tenure == server.tenure {
        var measurement = try outcome.get()
        measurement.restart_ns = restart_ns
        return measurement
      }
      printError("\(server.label): the leader changed during a measurement, which is rejected")
    }
    throw BenchError(
      "\(server.label), \(load.name): the leader changed in each of \(Self.attemptsMax) attempts. Lower the load, or raise "
        + "--election-timeout in the configuration's flags. The log ends with:\n\(server.logTail)")
  }

  /// The load's writer, if it has one, puts random records over a separate connection.
  private func measureOnce(_ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64) throws -> ServerMeasurement {
    Record.checksOnlyLength = server.name == .floor
    let isOver = Signal()
    let parts = try onThreads(load.withWriter ? 2 : 1) { [self] thread -> ServerMeasurement in
      if thread == 1 {
        let source = OperationSource(.put, records: records, seed: ~seed)
        let shape = LoadShape(connections: 1, depth: 16)
        return ServerMeasurement(
          result: try guarded(server, "put") { try closedLoop(server, shape, source, .until(isOver)) })
      }
      defer { isOver.set() }
      return try guarded(server, load.testName) {
        switch server.name.protocolName {
        case "native": try measure(NativeWire.self, server, load, seed: seed)
        case "grpc": try measure(GRPCWire.self, server, load, seed: seed)
        default: try measure(RedisWire.self, server, load, seed: seed)
        }
      }
    }
    if !load.events.isEmpty { try server.recover() }
    var measurement = parts[0]
    guard load.withWriter else { return measurement }
    measurement.written = parts[1].result.requests
    measurement.result.reachedWriteLimit = measurement.result.reachedWriteLimit || parts[1].result.reachedWriteLimit
    return measurement
  }

  /// Adds the server's name and log to errors. Never returns if an interrupt caused the error.
  private func guarded<Outcome>(
    _ server: any MeasuredServer, _ test: String, _ body: () throws -> Outcome
  ) throws -> Outcome {
    do { return try server.gate?.withClient(body) ?? body() } catch {
      Interrupt.blockIfInterrupted()
      throw BenchError(["\(server.label), \(test): \(error)", server.logTail].joined(separator: "\n"))
    }
  }

  private func closedLoop(
    _ server: any MeasuredServer, _ shape: LoadShape, _ source: OperationSource, _ limit: LoadLimit
  ) throws -> LoadResult {
    func over<Wire: ServerWire>(_: Wire.Type) throws -> LoadResult {
      let client = try LoadClient<Wire>(
        server.access(), connections: 0..<shape.connections, depth: shape.depth, source: source, gate: server.gate)
      return try ClosedLoop.run(client, limit)
    }
    return switch server.name.protocolName {
    case "native": try over(NativeWire.self)
    case "grpc": try over(GRPCWire.self)
    default: try over(RedisWire.self)
    }
  }

  /// Adds the CPU times, the resources and the pauses of the machine to what `body` measures.
  private func observed(_ server: any MeasuredServer, _ body: @escaping (ResourceMonitor?) throws -> ServerMeasurement)
    throws
    -> ServerMeasurement
  {
    let resources = server.monitorResources()
    let before = Usage.start(server: try server.cpuTime())
    let upstream = try server.upstreamCPUTime()
    _ = server.takeNetwork()
    var (measurement, pauses) = try monitor?.watch { try body(resources) } ?? (body(resources), nil)
    measurement.network = server.takeNetwork()
    if let upstream { measurement.upstream_ns = try server.upstreamCPUTime().map { $0 - min($0, upstream) } }
    measurement.usage = Usage(server: try server.cpuTime()).since(before)
    (measurement.pauses, measurement.resources) = (pauses, resources.map { ($0.total, $0.samples) })
    return measurement
  }

  // MARK: One measurement

  private func measure<Wire: ServerWire>(
    _: Wire.Type, _ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64
  ) throws -> ServerMeasurement {
    let (clients, readers): ([ClientThread<Wire>], [LocalReader]) = try connect(server, load, seed: seed)
    let threads: [any LoadThread] = readers + clients
    if !load.isCold {
      // Use at most a tenth of a target's remaining puts, so that the warm-up leaves some for the measurement.
      let remaining = server.gate?.remainingPuts ?? 0
      for thread in clients { thread.client.reservedPuts = remaining - remaining / 10 }
      _ = try onThreads(threads.count) {
        try threads[$0].warmUp(seconds: load.warmUpSeconds, seed: ~seed &+ UInt64($0))
      }
    }
    for thread in clients { (thread.client.reservedPuts, thread.client.toleratesErrors) = (0, !load.events.isEmpty) }
    let readBefore = load.isCold ? 0 : server.setup.server.memory == nil ? nil : server.footprint?.diskBytesRead
    var measurement = try observed(server) { try Self.drive(threads, server, load, seed: seed, $0) }
    if let readBefore { measurement.diskBytesRead = server.footprint.map { max(0, $0.diskBytesRead - readBefore) } }
    // A local reader is the measured system itself, so it cannot limit that system.
    if !readers.isEmpty { measurement.isClientBound = false }
    inserted[server.label, default: 0] +=
      (clients.map(\.client.source.inserted).max() ?? 0) * UInt64(load.clientThreads)
    return measurement
  }

  /// Runs the client threads, one thread for each event, and one that samples resources for the time series.
  private static func drive(
    _ threads: [any LoadThread], _ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64,
    _ resources: ResourceMonitor?
  ) throws -> ServerMeasurement {
    let start = nanoseconds()
    var sideTasks: [() throws -> Void] = load.events.map { event in { try event.run(on: server, start: start) } }
    if let resources, let interval = load.interval {
      sideTasks.append { resources.sample(load.intervalCount, start: start, interval: UInt64(interval * 1e9)) }
    }
    let parts = try onThreads(threads.count + sideTasks.count) { number -> (result: LoadResult, busy: Double)? in
      guard number < threads.count else {
        try sideTasks[number - threads.count]()
        return nil
      }
      let cpu = CPUTime.ofThread()
      let result = try threads[number].run(
        seconds: load.seconds, interval: load.interval, seed: seed &+ UInt64(number) << 32)
      let busy = Double(CPUTime.ofThread() - cpu) - Double(result.polling_ns)
      return (result, busy / Double(max(1, nanoseconds() - start)))
    }.compactMap { $0 }
    var measurement = ServerMeasurement(result: parts[0].result, background: parts[load.clientThreads...].map(\.result))
    for part in parts[1..<load.clientThreads] { measurement.result.add(part.result) }
    let busy = parts.map(\.busy)
    measurement.isClientBound = max(busy.max() ?? 0, busy.reduce(0, +) / Double(Pinning.clientCPUCount)) > 0.9
    return measurement
  }

  /// The measured load's threads, then one for each background load. Local readers replace the measured ones.
  private func connect<Wire: ServerWire>(
    _ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64
  ) throws -> (clients: [ClientThread<Wire>], readers: [LocalReader]) {
    let (access, threads, connections) = (try server.access(), load.clientThreads, load.shape.connections)
    let loaded = YCSBRecords(count: records, inserted: inserted[server.label] ?? 0)
    let popularity = load.workload.distribution == .latest ? popularity : YCSBPopularity(records: 1)
    let waiting: Waiting = load.activeBackground.isEmpty ? .polling : .yielding
    var (clients, readers) = ([ClientThread<Wire>](), [LocalReader]())
    for thread in 0..<threads {
      let own = connections * thread / threads..<connections * (thread + 1) / threads
      let source = OperationSource(load.workload, loaded, popularity, thread: thread, of: threads, seed: seed)
      let rate = load.rate.map { $0 * Double(own.count) / Double(connections) }
      if let directory = access.localDirectory {
        readers.append(try LocalReader(dataDirectory: directory, source: source, rate: rate, waiting: waiting))
        continue
      }
      let client = try LoadClient<Wire>(
        access, connections: own, depth: load.shape.depth, source: source, gate: server.gate)
      // On a target, wait for all responses: a late put would recreate a record that the cleanup has deleted.
      let drains = server.gate != nil && load.workload.writes
      clients.append(ClientThread(client: client, rate: rate, waiting: waiting, drains: drains))
    }
    for (number, background) in load.activeBackground.enumerated() {
      let shape = BackgroundLoad.shape
      let source = OperationSource(background.workload, loaded, popularity, thread: threads + number, of: 1, seed: seed)
      let own = try background.endpoint.map(server.access(through:)) ?? access
      let client = try LoadClient<Wire>(
        own, connections: 0..<shape.connections, depth: shape.depth, source: source, gate: server.gate)
      clients.append(ClientThread(client: client, rate: background.rate, waiting: .sleeping, drains: true))
    }
    return (clients, readers)
  }
}
