// The steps that measure servers on the current records.
import BenchDrivers
import BenchReports
import Foundation
import Histogram

final class ServerSuite {
  let session: Session
  let driver: ServerDriver
  /// They may start after the steps are made.
  var servers: [any MeasuredServer] = []
  private let setups: [Setup<ServerName>]
  /// The percentiles for which pauses justify a repeat.
  private let percentiles: [Metric]
  /// Measurements that a target's write limit shortened or prevented, by the target's label.
  private var limited: [String: Int] = [:]
  /// The number of attempts so far, by the server's label.
  private var attempts: [String: Int] = [:]
  /// The labels of the servers that have exceeded their memory limits.
  private var outOfMemory: Set<String> = []
  var output: Output { session.output }
  var pace: RunEstimate { session.pace }

  init(_ setups: [Setup<ServerName>], _ session: Session, asked: Metric?) {
    (self.setups, self.session, percentiles) = (setups, session, [.p50, .p99, asked].compactMap { $0 })
    driver = ServerDriver(records: Record.count, monitor: session.monitor)
  }

  /// Returns nil if the server exceeds its memory limit, or has done so earlier. That answers whether the limit suffices,
  /// so it ends the run only if no server is left.
  func withinMemory<Outcome>(_ label: String, _ body: () throws -> Outcome) throws -> Outcome? {
    guard !outOfMemory.contains(label) else { return nil }
    let outcome = Result { try body() }
    var wasKilled = servers.contains { $0.label == label && $0.isOutOfMemory }
    if case .failure(is OutOfMemory) = outcome { wasKilled = true }
    guard wasKilled else { return try outcome.get() }
    outOfMemory.insert(label)
    guard outOfMemory.count < setups.count else { throw BenchError("\(OutOfMemory(label: label)): raise 'memory'") }
    output.progress("warning: \(OutOfMemory(label: label))")
    return nil
  }

  /// Puts every record once.
  func load(_ server: any MeasuredServer) throws {
    guard server.name != .floor else { return }
    output.progress("\(server.label): \(readable(Double(driver.records))) records to load   (\(pace.text))")
    // etcd's default, which Needletail shares.
    if Record.valueLengthMax > 3 << 19 {
      output.progress(
        "warning: the largest value has \(readable(bytes: Record.valueLengthMax)). If \(server.label) rejects it, "
          + "raise --max-request-bytes in its flags, or remove the record")
    }
    let before = pace.elapsed
    let result = try driver.load(server)
    pace.finish(Self.loading(driver.records, server.name), took: pace.elapsed - before)
    output.progress("\(server.label): loaded, \(readable(result.rate)) puts/s")
  }

  /// Starts the server's replicas, if it has any. They copy the loaded records.
  func replicate(_ server: ServerCluster) throws {
    guard server.setup.server.replicas > 0 else { return }
    let start = nanoseconds()
    try server.startReplicas()
    output.progress("\(server.label): the replicas are ready after \(duration(nanoseconds() - start))")
  }

  /// Loads the targets' records, runs `body` and deletes them again.
  func visit(_ targets: ArraySlice<TargetRecords>, _ body: () throws -> Void) throws {
    guard let target = targets.first else { return try body() }
    let (label, limit) = (target.server.label, target.gate.limit)
    output.progress("\(label): the write limit is \(limit.source)")
    try target.removing {
      try load(target.server)
      try visit(targets.dropFirst(), body)
    }
    guard let count = limited[label] else { return }
    let warning =
      "\(label): the write limit of \(target.gate.admittedPuts + target.gate.remainingPuts) puts shortened or skipped \(count) of the measurements; "
      + "lower --seconds, --reps or --rates, or \(limit.remedy)"
    guard output.hasResults else { throw BenchError(warning) }
    output.progress(warning)
  }

  func step(_ load: ServerLoad) throws -> Step {
    let trials = try setups.filter { !load.without.contains($0.label) }.map { setup in
      Trial(
        label: setup.label, fields: try fields(load, setup), seconds: load.expected,
        // Events and inserts change the work of later measurements.
        isRepeatable: load.events.isEmpty && load.workload.mix?.inserts != true,
        isPossible: { self.outOfMemory.contains(setup.label) || self.admits(load, self.server(setup)) },
        attempt: { [self] repetition in
          try withinMemory(setup.label) { try measure(load, server(setup), repetition) } ?? Self.outOfMemoryAttempt
        })
    }
    return Step(title: load.name, repetitions: load.repetitions, trials: trials)
  }

  private func measure(_ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int) throws -> Trial.Attempt {
    if let limit = load.latencyLimit { return try search(load, limit, server, repetition) }
    let seed = seed(server.setup, repetition)
    return attempt(try driver.measure(server, load, seed: seed, repetition: repetition), load, server)
  }

  private static var outOfMemoryAttempt: Trial.Attempt {
    var line = JSONLine()
    line.add("requests", 0)
    line.add("errors", 1)
    line.add("out_of_memory", true)
    return Trial.Attempt(fields: line, text: "out of memory")
  }

  /// Under a memory limit, each attempt requests other keys. It would otherwise find those of an earlier one cached.
  private func seed(_ setup: Setup<ServerName>, _ repetition: Int) -> UInt64 {
    guard setup.server.memory != nil else { return UInt64(repetition) }
    attempts[setup.label, default: 0] += 1
    return UInt64(attempts[setup.label, default: 0]) << 16
  }

  private func server(_ setup: Setup<ServerName>) -> any MeasuredServer {
    servers.filter { $0.label == setup.label }[0]
  }

  private func admits(_ load: ServerLoad, _ server: any MeasuredServer) -> Bool {
    guard load.workload.writes || load.writesInBackground, server.gate?.remainingPuts == 0 else { return true }
    limited[server.label, default: 0] += 1
    return false
  }

  func attempt(_ measurement: ServerDriver.ServerMeasurement, _ load: ServerLoad, _ server: any MeasuredServer)
    -> Trial.Attempt
  {
    let result = measurement.result
    if measurement.reachedWriteLimit {
      limited[server.label, default: 0] += 1
      // Drop an empty result, or one with a background writer: gets that continued after the writer stopped would look
      // too fast.
      if load.writesInBackground || result.requests == 0 { return Trial.Attempt() }
    }
    let longestPause = measurement.isPaused(load, at: percentiles) ? measurement.pauses?.map(\.length).max() : nil
    let notes = [
      measurement.cost.isNaN ? nil : "server CPU \(JSONLine.figure(measurement.cost)) µs per request",
      measurement.upstreamCost.isNaN ? nil : "of which upstream \(JSONLine.figure(measurement.upstreamCost)) µs",
      result.errors > 0 ? "\(result.errors) errors" : nil,
      result.misses > 0 ? "\(result.misses) misses" : nil,
      measurement.isClientBound ? "(client-bound: raise client-threads)" : nil,
      result.open?.isDepthBound == true ? "(depth-bound: raise connections or depth)" : nil,
      longestPause.map { "(the machine paused for up to \(duration($0)))" },
      measurement.network?.relay?.isLate == true ? "(the relay was late)" : nil,
      result.reachedWriteLimit ? "(stopped at the write limit)" : nil,
    ]
    let operations = measurement.operations(load).separate.map { "\($0.title): \($0.latencies.summary)" }
    let latency = result.open?.isSaturated == true ? "saturated" : result.latencies.summary
    let parts = [padded(readable(result.rate), 10) + " requests/s", latency] + operations + notes.compactMap { $0 }
    let isDisturbed = longestPause != nil || measurement.usage.disturbance != nil
    return Trial.Attempt(
      fields: fields(measurement, load, server), text: parts.joined(separator: "   "),
      disturbance: isDisturbed ? measurement.disturbance : nil)
  }
}

extension ServerSuite {
  /// The estimated duration of all measurements, in seconds.
  static func seconds(_ loads: [ServerLoad], _ setups: [Setup<ServerName>], records: UInt64) -> Double {
    let starts = setups.reduce(0) { $0 + loading(records, $1.base) }
    return loads.reduce(starts) { sum, load in
      sum + load.expected * Double(load.repetitions * setups.count { !load.without.contains($0.label) })
    }
  }

  /// The estimated seconds to start a server and load all records.
  static func loading(_ records: UInt64, _ server: ServerName) -> Double {
    0.5 + Double(records) / (server == .etcd || server == .etcd2 ? 12_000 : 80_000)
  }
}
