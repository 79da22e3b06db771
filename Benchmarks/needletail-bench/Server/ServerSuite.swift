// Measures each load on each server in turn and writes results and a table.
import Foundation
import Histogram

extension Rng: RandomNumberGenerator {}

struct ServerSuite {
  let records: UInt64
  let pinned: String
  let output: Output
  let pace: Pace
  /// Measures again what other programs disturbed.
  var repeatsDisturbed = false
  /// What an interrupted run has measured.
  var done: Set<Place> = []

  private let driver: ServerDriver
  /// By the loads' names and the servers' labels.
  private var rates: [String: [String: [Double]]] = [:]
  private var medians: [String: [String: [Double]]] = [:]
  private var costs: [String: [String: [Double]]] = [:]
  /// Measurements that a target's write limit shortened or prevented.
  private var limitedMeasurements = 0

  init(records: UInt64, pinned: String, output: Output, pace: Pace) {
    self.records = records
    self.pinned = pinned
    self.output = output
    self.pace = pace
    driver = ServerDriver(records: records)
  }

  /// Puts every record once.
  func load(_ server: any MeasuredServer) throws {
    output.progress("\(server.label): \(readable(Double(records))) records to load   (\(pace.text))")
    let before = pace.elapsed
    let result = try driver.all(.put, server)
    pace.finish(Self.loading(records, server.name), took: pace.elapsed - before)
    output.progress("\(server.label): loaded, \(readable(result.rate)) puts/s")
  }

  /// Loads a target's records, runs `body` and deletes them again.
  mutating func visit(_ target: TargetRecords, _ body: (inout ServerSuite) throws -> Void) throws {
    let (label, limit) = (target.server.label, target.gate.limit)
    output.progress("\(label) was not started here: its processor time is unknown")
    output.progress("\(label): the write limit is \(limit.source)")
    try target.removing {
      try load(target.server)
      try body(&self)
    }
    guard limitedMeasurements > 0 else { return }
    let warning =
      "\(label): the write limit of \(limit.puts) puts shortened or skipped \(limitedMeasurements) of the measurements; "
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
        output.progress("the budget is used up: \(repetition - 1) of \(last) repetitions")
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
    while repeatsDisturbed, best.usage.isDisturbed, best.tries < 3, pace.hasRoom(besides: load.expected) {
      var again = try driver.measure(server, load, seed: seed)
      again.tries = best.tries + 1
      if again.usage.foreign < best.usage.foreign { best = again } else { best.tries += 1 }
    }
    return best
  }

  private mutating func measure(_ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int) throws {
    if load.test == .put || load.besideWriter, server.gate?.remainingPuts == 0 {
      limitedMeasurements += 1
      return pace.expect(-load.expected)
    }
    let before = pace.elapsed
    let driven = try measured(load, server, seed: UInt64(repetition))
    pace.finish(load.expected, took: (pace.elapsed - before) / Double(driven.tries))
    let (result, usage) = (driven.result, driven.usage)
    if result.reachedWriteLimit {
      limitedMeasurements += 1
      // Gets that continued after their writer stopped would look too fast.
      if load.besideWriter || result.requests == 0 { return }
    }
    let cost = usage.server.map { Double($0) / 1e3 / Double(max(1, result.requests)) } ?? .nan
    try output.result(line(load, server, repetition, driven, cost: cost))
    let latency = result.open?.fellBehind == true ? "fell behind" : result.latencies.summary
    output.progress(
      padded(pace.text, 10) + padded("  \(repetition)/\(load.repetitions) \(load.name)", -30)
        + padded(server.label, -16) + padded(readable(result.rate), 10)
        + " requests/s   \(latency)" + (cost.isNaN ? "" : "   server CPU \(JSONLine.figure(cost)) µs a request")
        + (driven.tries > 1 ? "   (the quietest of \(driven.tries))" : "")
        + (result.reachedWriteLimit ? "   (stopped at the write limit)" : ""))
    rates[load.name, default: [:]][server.label, default: []].append(result.rate)
    medians[load.name, default: [:]][server.label, default: []].append(Double(result.latencies.valueAtPercentile(50)))
    costs[load.name, default: [:]][server.label, default: []].append(cost)
  }

  private func line(
    _ load: ServerLoad, _ server: any MeasuredServer, _ repetition: Int, _ driven: ServerDriver.Driven, cost: Double
  ) -> JSONLine {
    let (result, usage) = (driven.result, driven.usage)
    var line = JSONLine()
    line.add("suite", "server")
    line.add("server", server.name.rawValue)
    line.add("label", server.label)
    line.add("flags", server.flags.joined(separator: " "))
    line.add("face", server.name.face)
    line.add("test", load.testName)
    line.add("shape", Record.shape.rawValue)
    line.add("connections", load.shape.connections)
    line.add("depth", load.shape.depth)
    line.add("value_bytes", Record.valueLength)
    line.add("n", Int(records))
    line.add("loop", load.rate == nil ? "closed" : "open")
    if let target = load.rate { line.add("target_per_s", figure: target) }
    line.add("rep", repetition)
    line.add("tries", driven.tries)
    line.add("seconds", figure: Double(result.nanoseconds) / 1e9)
    if let open = result.open {
      line.add("offered", open.offered)
      line.add("unanswered", open.unanswered)
      line.add("late_hdr", open.late.encoded)
    }
    line.add("requests", result.requests)
    line.add("requests_per_s", figure: result.rate)
    line.add(result.latencies, microseconds: true)
    line.add("server_cpu_us_per_request", figure: cost)
    line.add("server_cpu", figure: usage.serverShare)
    line.add("client_cpu", figure: usage.clientShare)
    line.add("foreign_cpu", figure: usage.foreign)
    if let written = driven.written { line.add("written_beside", written) }
    if result.reachedWriteLimit { line.add("stopped_by", "write limit") }
    line.add("config", "\(server.configuration); \(server.reads) reads; \(pinned)")
    return line
  }

  func printTable(_ loads: [ServerLoad], _ servers: [String]) {
    guard let base = servers.first, !rates.isEmpty else { return }
    let repetitions = rates.values.flatMap(\.values).map(\.count).max() ?? 0
    output.progress("")
    output.progress(
      "n = \(records), median of \(repetitions): requests/s and ratio to \(base), median latency, server CPU a request")
    let ratios = Ratios(to: base, rates)
    let rows = loads.map { load in [load.name] + servers.map { cell(load.name, $0, ratios) } }
    for row in aligned([[""] + servers] + rows) { output.progress(row) }
    if !ratios.legend.isEmpty { output.progress(ratios.legend) }
  }

  private func cell(_ load: String, _ server: String, _ ratios: Ratios) -> String {
    guard let rate = rates[load]?[server] else { return "–" }
    let latency = duration(UInt64(median(medians[load]?[server] ?? [])))
    let cost = JSONLine.figure((median(costs[load]?[server] ?? []) * 100).rounded() / 100)
    return "\(readable(median(rate)))  \(ratios.cell(load, server))  \(latency)"
      + (cost == "null" ? "" : "  \(cost) µs CPU")
  }
}
