// The settings that a matrix file and the flags have in common. Each function overrides only what is given.
import BenchDrivers
import Foundation

extension Matrix {
  static func rate(_ text: String) -> Double? { parseCount(text, 1...10_000_000).map(Double.init) }

  static func seconds(_ settings: Settings) throws -> Double? {
    try settings.value("seconds", "a duration of up to 600s") { parseSeconds($0).flatMap { $0 <= 600 ? $0 : nil } }
  }

  /// The context for the error about an unsupported setting of `records`.
  var recordsContext: String {
    servers.isEmpty && records.source == .generated ? "for engines" : "for records that are not generated"
  }

  mutating func readRecords(_ settings: Settings) throws {
    if !servers.isEmpty {
      records.prefix = try settings.value("prefix", "a key prefix") { $0 } ?? records.prefix
    }
    if !servers.isEmpty, try settings.boolean("existing") == true {
      records.source = .existing
    } else if let path = try settings.path("data-file") {
      // The number of generated records does not apply to a file.
      (records.source, records.counts) = (.file(path), nil)
    }
    records.counts = try settings.counts("n", 1...400_000_000)?.map(UInt64.init) ?? records.counts
    guard records.source == .generated else { return }
    records.shapes = try settings.choices("shape") ?? records.shapes
    records.keySizes =
      try settings.values("key-size", "a size from 8 to 64 KiB") {
        parseBytes($0).flatMap { (RecordShape.numberLength...Dataset.keySizeMax).contains($0) ? $0 : nil }
      } ?? records.keySizes
    let sizes = "a size from 1 to 1 MiB, or sizes with weights such as 100:90/10k:10"
    records.valueSizes = try settings.values("value-size", sizes, ValueSizes.init(parsing:)) ?? records.valueSizes
  }

  mutating func readWorkloads(_ settings: Settings) throws {
    let known =
      servers.isEmpty ? EngineTests.names + YCSBMatrix.testNames : ServerWorkload.names + ScenarioMatrix.testNames
    let field = settings.has("tests") ? "tests" : "test"
    if let named = try settings.values(field, "a list of tests", { $0 }) {
      if let test = named.first(where: { !known.contains($0) }) {
        let place = settings.place(field).prefix { $0 != ":" }
        throw BenchError("\(place): unknown test '\(test)'; expected one of " + known.joined(separator: ", "))
      }
      (tests, workloadFile) = (named, nil)
    }
    if let path = try settings.path("workload-file") {
      workloadFile = try YCSBFile(path: path)
      warnings += workloadFile?.warnings ?? []
      if let line = workloadFile?.operationsLine, !servers.isEmpty {
        warnings.append("\(path), line \(line): operationcount has no effect: a server is measured for 'seconds'")
      }
      if !settings.has(field) { tests = [] }
    }
    requests = try settings.path("requests") ?? requests
    if tests.isEmpty, workloadFile == nil, requests != nil { tests = ["get"] }
    guard !servers.isEmpty else {
      if tests.isEmpty, workloadFile == nil { tests = EngineTests.usual(inMatrix: true) }
      if hasYCSBWorkloads {
        operations =
          try settings.value("operations", "a number from 1k to 100M") { parseCount($0, YCSBMatrix.counts) }
          ?? operations
      }
      return
    }
    let isReadOnly = records.source == .existing || servers.contains { $0.base == .floor }
    if tests.isEmpty, workloadFile == nil { tests = isReadOnly ? ["get"] : ["get", "put"] }
    if workloads.contains(where: { $0.limit != nil }) { limits = try settings.counts("limit", 1...1_000_000) ?? limits }
    if !tests.contains("multiget") { distributions = try settings.choices("distribution") ?? distributions }
    guard let seconds = try Self.seconds(settings) else { return }
    self.seconds = seconds
    for i in loads.indices { loads[i].seconds = nil }
  }
}

extension Matrix.Load {
  mutating func readCache(_ settings: Settings) throws {
    isCold = try settings.values("cache", "warm or cold") { ["warm": false, "cold": true][$0] } ?? isCold
  }

  mutating func readRates(_ settings: Settings) throws {
    guard let entry = settings["rates"] else { return }
    let expected = entry.line == nil ? "a rate in requests/s" : "auto, or a list of rates in requests/s"
    rates = entry.node == .scalar("auto") ? nil : try settings.values("rates", expected, Matrix.rate)
  }

  mutating func read(_ settings: Settings) throws {
    clientThreads = try settings.counts("client-threads", 1...256) ?? clientThreads
    try readCache(settings)
    if let given = try BackgroundLoad.combinations(settings) {
      (backgrounds, backgroundPlace) = (given, settings.place("beside"))
    }
    interval = try settings.value("interval", "a duration such as 100ms or 1s", parseSeconds) ?? interval
    let kinds = ServerEvent.Kind.allCases.map { $0.rawValue + "@10s" }.joined(separator: ", ")
    events = try settings.values("events", "a list such as \(kinds)", ServerEvent.init) ?? events
  }
}
