// The final table of `needletail-bench server`: a row for each load and operation, and a column for each server.

struct ServerTable {
  /// Keyed by row name, then by server label.
  private var rates: [String: [String: [Double]]] = [:]
  private var merged: [String: [String: Latencies]] = [:]
  private var costs: [String: [String: [Double]]] = [:]
  /// Only for servers with replicas.
  private var upstreamCosts: [String: [String: [Double]]] = [:]
  /// The operations of each load that has several.
  private var operations: [String: [String]] = [:]

  var isEmpty: Bool { rates.isEmpty }

  mutating func add(_ measurement: ServerDriver.ServerMeasurement, _ load: ServerLoad, _ server: String) {
    rates[load.name, default: [:]][server, default: []].append(measurement.result.rate)
    merged[load.name, default: [:]][server, default: makeLatencies()].add(measurement.result.latencies)
    costs[load.name, default: [:]][server, default: []].append(measurement.cost)
    if !measurement.upstreamCost.isNaN {
      upstreamCosts[load.name, default: [:]][server, default: []].append(measurement.upstreamCost)
    }
    for part in measurement.operations(load).separate {
      if operations[load.name]?.contains(part.title) != true { operations[load.name, default: []].append(part.title) }
      merged[load.name + part.title, default: [:]][server, default: makeLatencies()].add(part.latencies)
    }
  }

  mutating func add(capacity: Double, _ load: ServerLoad, _ server: String) {
    rates[load.name, default: [:]][server, default: []].append(capacity)
  }

  func lines(_ loads: [ServerLoad], _ servers: [String], records: UInt64) -> [String] {
    guard let base = servers.first, !isEmpty else { return [] }
    let repetitions = loads.flatMap { rates[$0.name]?.values.map(\.count) ?? [] }.max() ?? 0
    let heading =
      loads.allSatisfy(\.isSearch)
      ? "n = \(records), \(counted("\(repetitions)", "repetition")): median capacity in requests/s, and ratio to \(base)"
      : "n = \(records), \(counted("\(repetitions)", "repetition")): median requests/s and ratio to \(base), "
        + "latency of all requests, server CPU per request"
    let ratios = Ratios(to: base, rates.mapValues { $0.filter { !$0.value.contains(0) } })
    var rows: [[String]] = []
    for load in loads {
      rows.append([load.name] + servers.map { cell(load.name, $0, ratios) })
      for name in operations[load.name] ?? [] {
        let latencies = merged[load.name + name] ?? [:]
        rows.append(["  " + name] + servers.map { latencies[$0]?.summary ?? "–" })
      }
    }
    return ["", heading] + aligned([[""] + servers] + rows) + (ratios.legend.isEmpty ? [] : [ratios.legend])
  }

  private func cell(_ load: String, _ server: String, _ ratios: Ratios) -> String {
    guard let rate = rates[load]?[server] else { return "–" }
    guard rate.contains(where: { $0 > 0 }) else { return merged[load] == nil ? "no rate meets the limit" : "–" }
    let latency = merged[load]?[server]?.summary ?? ""
    let cost = JSONLine.figure((median(costs[load]?[server] ?? []) * 100).rounded() / 100)
    return "\(readable(median(rate)))  \(ratios.cell(load, server))  \(latency)"
      + (cost == "null" ? "" : "  \(cost) µs CPU")
      + (upstreamCosts[load]?[server].map { " (upstream \(JSONLine.figure(median($0))) µs)" } ?? "")
  }
}
