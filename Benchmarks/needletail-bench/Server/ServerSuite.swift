// Measures each load on each server, interleaved, and writes the results and a table.
import Foundation
import Histogram

extension Rng: RandomNumberGenerator {}

struct ServerSuite {
  let dataset: Dataset
  let pinned: String
  let output: Output
  let pace: RunEstimate
  /// Repeats a measurement that other processes or pauses of the machine have disturbed.
  var repeatsDisturbed = false
  /// The percentiles for which pauses justify a repeat.
  var percentiles: [Metric] = [.p50, .p99]
  /// The measurements that an interrupted run has completed.
  var done: Set<MeasurementID> = []

  let driver: ServerDriver
  var table = ServerTable()
  /// Measurements that a target's write limit shortened or prevented, by the target's label.
  private var limited: [String: Int] = [:]

  /// `Record` must be set to the dataset.
  init(_ dataset: Dataset, pinned: String, output: Output, pace: RunEstimate, monitor: PauseMonitor?) {
    (self.dataset, self.pinned, self.output, self.pace) = (dataset, pinned, output, pace)
    driver = ServerDriver(records: Record.count, monitor: monitor)
  }

  /// Puts every record once.
  func load(_ server: any MeasuredServer) throws {
    guard server.name != .floor else { return }
    output.progress("\(server.label): \(readable(Double(driver.records))) records to load   (\(pace.text))")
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
  mutating func visit(_ targets: ArraySlice<TargetRecords>, _ body: (inout ServerSuite) throws -> Void) throws {
    guard let target = targets.first else { return try body(&self) }
    let (label, limit) = (target.server.label, target.gate.limit)
    output.progress("\(label): the write limit is \(limit.source)")
    try target.removing {
      try load(target.server)
      try visit(targets.dropFirst(), body)
    }
    guard let count = limited[label] else { return }
    let warning =
      "\(label): the write limit of \(limit.puts) puts shortened or skipped \(count) of the measurements; "
      + "lower --seconds, --reps or --rates, or \(limit.remedy)"
    guard !table.isEmpty else { throw BenchError(warning) }
    output.progress(warning)
  }

  /// Stops after a complete repetition if the next one would exceed the time budget.
  mutating func run(_ servers: [any MeasuredServer], _ loads: [ServerLoad]) throws {
    let last = loads.map(\.repetitions).max() ?? 0
    pace.expect(-(1...max(1, last)).reduce(0) { $0 + seconds(loads, servers, $1) { $0 } })
    for repetition in 1...max(1, last) {
      let due = loads.filter { repetition <= $0.repetitions }
      guard repetition == 1 || pace.fitsBudget(for: seconds(loads, servers, repetition) { !$0 }) else {
        output.progress("time budget exhausted after \(repetition - 1) of \(last) repetitions")
        break
      }
      // Shuffle the servers, so that none always runs after the same other server.
      var rng = Rng(seed: UInt64(repetition))
      for load in due {
        for server in servers.shuffled(using: &rng) where !load.without.contains(server.label) {
          if done.contains(load.place(server.label, repetition)) { continue }
          try measure(load, server, repetition)
        }
      }
    }
  }

  /// The estimated seconds of a repetition. `counts` selects either the completed or the remaining measurements.
  private func seconds(
    _ loads: [ServerLoad], _ servers: [any MeasuredServer], _ repetition: Int, _ counts: (_ isDone: Bool) -> Bool
  ) -> Double {
    loads.filter { repetition <= $0.repetitions }.reduce(0) { sum, load in
      let due = servers.count { server in
        !load.without.contains(server.label) && counts(done.contains(load.place(server.label, repetition)))
      }
      return sum + load.expected * Double(due)
    }
  }

  /// Returns the least disturbed of up to three attempts, regardless of their results.
  private func measured(_ load: ServerLoad, _ server: any MeasuredServer, seed: UInt64) throws
    -> ServerDriver.ServerMeasurement
  {
    var best = try driver.measure(server, load, seed: seed)
    while repeatsDisturbed, load.events.isEmpty, best.usage.isDisturbed || best.isPaused(load, at: percentiles),
      best.tries < 3, pace.fitsBudget(besides: load.expected)
    {
      var again = try driver.measure(server, load, seed: seed)
      again.tries = best.tries + 1
      if again.disturbance < best.disturbance { best = again } else { best.tries += 1 }
    }
    return best
  }

  private mutating func measure(_ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int) throws {
    if load.workload.writes || load.writesInBackground, server.gate?.remainingPuts == 0 {
      limited[server.label, default: 0] += 1
      return pace.expect(-load.expected)
    }
    if let limit = load.latencyLimit { return try search(load, limit, server, repetition) }
    let before = pace.elapsed
    let measurement = try measured(load, server, seed: UInt64(repetition))
    pace.finish(load.expected, took: (pace.elapsed - before) / Double(measurement.tries))
    try record(measurement, load, server, repetition)
  }

  mutating func record(
    _ measurement: ServerDriver.ServerMeasurement, _ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int
  ) throws {
    let result = measurement.result
    if measurement.reachedWriteLimit {
      limited[server.label, default: 0] += 1
      // Drop an empty result, or one with a background writer: gets that continued after the writer stopped would look
      // too fast.
      if load.writesInBackground || result.requests == 0 { return }
    }
    try output.result(line(load, server, repetition, measurement))
    let longestPause = measurement.isPaused(load, at: percentiles) ? measurement.pauses?.map(\.length).max() : nil
    let notes = [
      measurement.cost.isNaN ? nil : "server CPU \(JSONLine.figure(measurement.cost)) µs per request",
      measurement.upstreamCost.isNaN ? nil : "of which upstream \(JSONLine.figure(measurement.upstreamCost)) µs",
      result.errors > 0 ? "\(result.errors) errors" : nil,
      measurement.isClientBound ? "(client-bound: raise client-threads)" : nil,
      longestPause.map { "(the machine paused for up to \(duration($0)))" },
      measurement.tries > 1 ? "(least disturbed of \(measurement.tries))" : nil,
      result.reachedWriteLimit ? "(stopped at the write limit)" : nil,
    ]
    let operations = measurement.operations(load).separate.map { "\($0.title): \($0.latencies.summary)" }
    output.progress(
      heading(load, server, repetition) + padded(readable(result.rate), 10) + " requests/s   "
        + ([result.open?.isSaturated == true ? "saturated" : result.latencies.summary] + operations
        + notes.compactMap { $0 })
        .joined(separator: "   "))
    if load.latencyLimit == nil { table.add(measurement, load, server.label) }
  }

  /// The start of a progress line.
  func heading(_ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int) -> String {
    padded(pace.text, 10) + padded("  \(repetition)/\(load.repetitions) \(load.name) ", -30)
      + padded(server.label + " ", -16)
  }

  func printTable(_ loads: [ServerLoad], _ servers: [String]) {
    for line in table.lines(loads, servers, records: driver.records) { output.progress(line) }
  }
}
