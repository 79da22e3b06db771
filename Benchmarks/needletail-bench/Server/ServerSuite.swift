// Measures each load on each server in turn and writes results and a table.
import Foundation
import Histogram

extension Rng: RandomNumberGenerator {}

struct ServerSuite {
  let dataset: Dataset
  let pinned: String
  let output: Output
  let pace: Pace
  /// Measures again what other programs disturbed.
  var repeatsDisturbed = false
  /// What an interrupted run has measured.
  var done: Set<Place> = []

  let driver = ServerDriver(records: Record.count)
  /// By the loads' names and the servers' labels.
  private var rates: [String: [String: [Double]]] = [:]
  private var merged: [String: [String: Latencies]] = [:]
  private var costs: [String: [String: [Double]]] = [:]
  /// Measurements that a target's write limit shortened or prevented, by the target's label.
  private var limited: [String: Int] = [:]

  /// `Record` must be set to the dataset.
  init(_ dataset: Dataset, pinned: String, output: Output, pace: Pace) {
    (self.dataset, self.pinned, self.output, self.pace) = (dataset, pinned, output, pace)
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
    guard !rates.isEmpty else { throw BenchError(warning) }
    output.progress(warning)
  }

  /// Ends early, after a whole repetition, where the next one would not fit into the budget.
  mutating func run(_ servers: [any MeasuredServer], _ loads: [ServerLoad]) throws {
    let last = loads.map(\.repetitions).max() ?? 0
    pace.expect(-(1...max(1, last)).reduce(0) { $0 + seconds(loads, servers, $1) { $0 } })
    for repetition in 1...max(1, last) {
      let due = loads.filter { repetition <= $0.repetitions }
      guard repetition == 1 || pace.hasRoom(for: seconds(loads, servers, repetition) { !$0 }) else {
        output.progress("time budget exhausted after \(repetition - 1) of \(last) repetitions")
        break
      }
      // In another order each time: none always follows the same one.
      var rng = Rng(seed: UInt64(repetition))
      for load in due {
        for server in servers.shuffled(using: &rng) where !load.without.contains(server.label) {
          if done.contains(load.place(server.label, repetition)) { continue }
          try measure(load, server, repetition)
        }
      }
    }
  }

  /// What a repetition should take, of the measurements that an interrupted run has, or has not.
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

  /// The quietest of three at most, whatever their results.
  private func measured(_ load: ServerLoad, _ server: any MeasuredServer, seed: UInt64) throws -> ServerDriver.Driven {
    var best = try driver.measure(server, load, seed: seed)
    while repeatsDisturbed, load.events.isEmpty, best.usage.isDisturbed, best.tries < 3,
      pace.hasRoom(besides: load.expected)
    {
      var again = try driver.measure(server, load, seed: seed)
      again.tries = best.tries + 1
      if again.usage.foreign < best.usage.foreign { best = again } else { best.tries += 1 }
    }
    return best
  }

  private mutating func measure(_ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int) throws {
    if load.workload.writes || load.besideWriter, server.gate?.remainingPuts == 0 {
      limited[server.label, default: 0] += 1
      return pace.expect(-load.expected)
    }
    let before = pace.elapsed
    let driven = try measured(load, server, seed: UInt64(repetition))
    pace.finish(load.expected, took: (pace.elapsed - before) / Double(driven.tries))
    let (result, usage) = (driven.result, driven.usage)
    if result.reachedWriteLimit {
      limited[server.label, default: 0] += 1
      // Gets that continued after their writer stopped would look too fast.
      if load.besideWriter || result.requests == 0 { return }
    }
    let cost = usage.server.flatMap { result.requests > 0 ? Double($0) / 1e3 / Double(result.requests) : nil } ?? .nan
    try output.result(line(load, server, repetition, driven, cost: cost))
    let notes = [
      cost.isNaN ? nil : "server CPU \(JSONLine.figure(cost)) µs per request",
      result.errors > 0 ? "\(result.errors) errors" : nil,
      driven.isClientBound ? "(client-bound: raise client-threads)" : nil,
      driven.tries > 1 ? "(least disturbed of \(driven.tries))" : nil,
      result.reachedWriteLimit ? "(stopped at the write limit)" : nil,
    ]
    output.progress(
      padded(pace.text, 10) + padded("  \(repetition)/\(load.repetitions) \(load.name) ", -30)
        + padded(server.label, -16) + padded(readable(result.rate), 10) + " requests/s   "
        + ([result.open?.isSaturated == true ? "saturated" : result.latencies.summary] + notes.compactMap { $0 })
        .joined(separator: "   "))
    rates[load.name, default: [:]][server.label, default: []].append(result.rate)
    merged[load.name, default: [:]][server.label, default: makeLatencies()].add(result.latencies)
    costs[load.name, default: [:]][server.label, default: []].append(cost)
  }

  func printTable(_ loads: [ServerLoad], _ servers: [String]) {
    guard let base = servers.first, !rates.isEmpty else { return }
    let repetitions = rates.values.flatMap(\.values).map(\.count).max() ?? 0
    output.progress("")
    output.progress(
      "n = \(driver.records), \(counted("\(repetitions)", "repetition")): median requests/s and ratio to \(base), latency of all requests, "
        + "server CPU per request")
    let ratios = Ratios(to: base, rates)
    let rows = loads.map { load in [load.name] + servers.map { cell(load.name, $0, ratios) } }
    for row in aligned([[""] + servers] + rows) { output.progress(row) }
    if !ratios.legend.isEmpty { output.progress(ratios.legend) }
  }

  private func cell(_ load: String, _ server: String, _ ratios: Ratios) -> String {
    guard let rate = rates[load]?[server], rate.contains(where: { $0 > 0 }) else { return "–" }
    let latency = merged[load]?[server]?.summary ?? ""
    let cost = JSONLine.figure((median(costs[load]?[server] ?? []) * 100).rounded() / 100)
    return "\(readable(median(rate)))  \(ratios.cell(load, server))  \(latency)"
      + (cost == "null" ? "" : "  \(cost) µs CPU")
  }
}
