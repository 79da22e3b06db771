// One client for one measurement, in the protocol of the server that it measures.
import Foundation

struct ServerDriver {
  let records: UInt64

  struct Driven {
    var result: LoadResult
    var usage = Usage()
    /// How often it was measured: again where other programs took the processors.
    var tries = 1
    /// What a writer wrote meanwhile, where there was one.
    var written: Int?
  }

  /// Puts every record once, or removes it.
  func all(_ test: ServerTest, _ server: any MeasuredServer) throws -> LoadResult {
    try with(server, test, Self.bulkShape(server), seed: 0, All())
  }

  /// Unlike `all`, also returns errors during an interrupt, so a signal handler may call it.
  func removeAll(_ server: any MeasuredServer) throws {
    _ = try run(server, .remove, Self.bulkShape(server), seed: 0, All())
  }

  private static func bulkShape(_ server: any MeasuredServer) -> LoadShape {
    // gRPC's servers open a window of 64 KiB.
    let depth = server.name.face == "grpc" ? min(64, 48_000 / Record.length) : 64
    return LoadShape(connections: 16, depth: max(1, depth))
  }

  /// Puts some records over and over, meanwhile, over a connection of its own.
  func measure(_ server: any MeasuredServer, _ load: ServerLoad, seed: UInt64) throws -> Driven {
    func once() throws -> Driven {
      try with(server, load.test, load.shape, seed: seed, Measuring(server: server, load: load, seed: seed))
    }
    guard load.besideWriter else { return try once() }
    let isOver = Signal()
    let parts = try onThreads(2) { thread -> Driven in
      if thread == 1 {
        let shape = LoadShape(connections: 1, depth: 16)
        return Driven(result: try with(server, .put, shape, seed: ~seed, Writing(isOver: isOver)))
      }
      defer { isOver.set() }
      return try once()
    }
    var driven = parts[0]
    driven.written = parts[1].result.requests
    driven.result.reachedWriteLimit = parts[1].result.reachedWriteLimit
    return driven
  }

  /// As `run`, with the server's name in errors. Does not return from an error that an interrupt caused.
  private func with<Job: ClientJob>(
    _ server: any MeasuredServer, _ test: ServerTest, _ shape: LoadShape, seed: UInt64, _ job: Job
  ) throws -> Job.Outcome {
    do {
      guard let gate = server.gate else { return try run(server, test, shape, seed: seed, job) }
      return try gate.withClient { try run(server, test, shape, seed: seed, job) }
    } catch {
      Interrupt.mayExplain()
      throw BenchError(["\(server.label), \(test.rawValue): \(error)", server.lastWords].joined(separator: "\n"))
    }
  }

  /// A client of the protocol that the server speaks.
  private func run<Job: ClientJob>(
    _ server: any MeasuredServer, _ test: ServerTest, _ shape: LoadShape, seed: UInt64, _ job: Job
  ) throws -> Job.Outcome {
    func over<Wire: ServerWire>(_: Wire.Type) throws -> Job.Outcome {
      let client = try LoadClient<Wire>(
        server.address, connections: shape.connections, depth: shape.depth, records: records, seed: seed,
        isStrict: server.isStrict, gate: server.gate)
      return try job.run(client, test)
    }
    return switch server.name {
    case .needletail: try over(NativeWire.self)
    case .needletailGRPC, .etcd, .etcd2: try over(GRPCWire.self)
    case .redis: try over(RedisWire.self)
    }
  }
}

/// What is done with a client, whatever protocol it speaks.
private protocol ClientJob {
  associatedtype Outcome
  func run<Wire: ServerWire>(_ client: LoadClient<Wire>, _ test: ServerTest) throws -> Outcome
}

private struct All: ClientJob {
  func run<Wire: ServerWire>(_ client: LoadClient<Wire>, _ test: ServerTest) throws -> LoadResult {
    try client.run(test, .everyRecord)
  }
}

private struct Writing: ClientJob {
  let isOver: Signal

  func run<Wire: ServerWire>(_ client: LoadClient<Wire>, _ test: ServerTest) throws -> LoadResult {
    try client.run(test, .until(isOver))
  }
}

private struct Measuring: ClientJob {
  let server: any MeasuredServer
  let load: ServerLoad
  let seed: UInt64

  func run<Wire: ServerWire>(_ client: LoadClient<Wire>, _ test: ServerTest) throws -> ServerDriver.Driven {
    let length = UInt64(load.seconds * 1e9)
    // A tenth of the time first, over the same connections, so that nothing is measured cold.
    let warming = max(length / 10, load.rate == nil ? 0 : 200_000_000)
    // Likewise a tenth of a target's remaining puts, or the warm-up could leave none to measure.
    if let remaining = client.gate?.remainingPuts { client.reservedPuts = remaining - remaining / 10 }
    _ = try part(client, test, nanoseconds: warming, seed: ~seed, isFollowed: true)
    client.reservedPuts = 0
    let before = Usage(server: try server.processorTime())
    let result = try part(client, test, nanoseconds: length, seed: seed, isFollowed: false)
    return ServerDriver.Driven(
      result: result, usage: Usage(server: try server.processorTime()).since(before))
  }

  private func part<Wire: ServerWire>(
    _ client: LoadClient<Wire>, _ test: ServerTest, nanoseconds: UInt64, seed: UInt64, isFollowed: Bool
  ) throws -> LoadResult {
    guard let rate = load.rate else { return try client.run(test, .duration(nanoseconds: nanoseconds)) }
    var loop = OpenLoop(client, test, rate: rate, nanoseconds: nanoseconds, seed: seed)
    let result = try loop.run()
    // On a target a late put would recreate a deleted record.
    if isFollowed || (client.gate != nil && test == .put) { try loop.drain() }
    return result
  }
}

extension LoadResult {
  var rate: Double { Double(requests) * 1e9 / Double(self.nanoseconds) }
}
