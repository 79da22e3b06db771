// Parses a matrix from YAML.
import BenchDrivers
import BenchReports
import Foundation
import NeedletailYAML

extension Matrix {
  /// `name` is used if the file has none. `directory` contains the file. `flags` override each configuration.
  init(yaml text: [UInt8], name: String, directory: String? = nil, flags: Settings = Settings(flags: [:])) throws {
    let node: YAMLNode?
    var warnings: [String] = []
    do {
      node = try YAMLNode.parse(text) { warnings.append("line \($0): a second YAML document has no effect") }
    } catch { throw BenchError(error.description) }
    guard let node else { throw BenchError("the file is empty; `matrix read-path --print` prints one to start from") }
    let top = try Settings(
      node, line: 1, "a matrix",
      [
        "name", "question", "ask", "records", "configurations", "test", "tests", "limit", "distribution", "requests",
        "workload-file", "operations", "loads", "repetitions", "seconds", "budget",
      ], directory: directory)
    self.init(name: try top.value("name", "a word") { $0 } ?? name, subject: try Self.subject(top, flags))
    self.warnings = warnings
    question = try top.value("question", "a sentence") { $0 } ?? ""
    if let ask = top["ask"] {
      try readAsk(top.nested(ask.node, line: ask.line, "'ask'", ["rate", "latency", "within"]))
    }
    repetitions = try top.value("repetitions", "a number from 1 to 1000") { parseCount($0, 1...1_000) } ?? repetitions
    budget = try top.value("budget", "a duration such as 90s, 20m or 2h", parseSeconds)
    records = try nestedRecords(top) ?? records
    try readWorkloads(top)
    try readLoads(top)
    try top.finish(servers.isEmpty ? "for engines" : "together with the other settings")
  }

  private func nestedRecords(_ parent: Settings) throws -> Records? {
    guard let entry = parent["records"] else { return nil }
    let names = ["n", "shape", "key-size", "value-size", "prefix", "data-file", "existing"]
    let settings = try parent.nested(entry.node, line: entry.line, "'records'", names)
    var blank = Matrix(name: name, subject: subject)
    try blank.readRecords(settings)
    try settings.finish(blank.recordsContext)
    return blank.records
  }

  private mutating func readAsk(_ settings: Settings) throws {
    ask.rate = try settings.value("rate", "a rate in requests/s", Self.rate)
    ask.latency =
      try settings.value("latency", "p50, p90, p99, p99.9 or p99.99") { text in
        ["p50", "p90", "p99", "p999", "p9999"].first { $0 == text.lowercased().filter { $0 != "." } }
      } ?? ask.latency
    guard
      let seconds = try settings.value("within", "a latency with its unit, such as 500us or 20ms", LatencyLimit.seconds)
    else { return }
    if !settings.has("latency") { ask.latency = Metric.p99.key }
    ask.limit = LatencyLimit(Metric(name: ask.latency) ?? .p99, seconds: seconds)
  }

  // MARK: Configurations

  private static func subject(_ top: Settings, _ flags: Settings) throws -> Subject {
    guard case .mapping(let configurations) = try top.required("configurations").node, !configurations.isEmpty else {
      throw top.error(
        "configurations",
        "must map names to settings, such as 'epoll: {server: needletail, flags: [--reactor, epoll]}'")
    }
    var servers: [Setup<ServerName>] = []
    var engines: [Setup<EngineName>] = []
    for (index, one) in configurations.enumerated() {
      let names =
        ["server", "engine", "flags", "options", "program", "under", "dir", "target", "protocol"]
        + Setup<ServerName>.accessNames + Setup<ServerName>.axisNames
      let settings = try top.nested(one.node, line: one.line, "a configuration", names)
      // The credentials for a --target are not sent to the file's targets.
      let overridden = Setup<ServerName>.axisNames + (flags.has("target") ? [] : Setup<ServerName>.accessNames)
      settings.override(overridden, with: flags)
      if configurations[..<index].contains(where: { $0.name == one.name }) {
        throw BenchError("line \(one.line): two configurations have the name '\(one.name)'")
      }
      if settings.has("engine") {
        var setup: Setup<EngineName> = try setup(one, settings, "engine")
        if setup.base.usesCAPI { setup.program = try settings.path("program") }
        engines += try setup.variants(settings)
      } else if settings.has("target") {
        servers += try Setup(target: settings, named: one.name).variants(settings)
      } else {
        var setup: Setup<ServerName> = try setup(one, settings, "server")
        setup.program = try settings.value("program", "a path") { $0 }
        setup.wrapper = try settings.values("under", "a command and its arguments") { $0 } ?? []
        servers += try setup.variants(settings)
      }
      try settings.finish("in the configuration '\(one.name)'")
    }
    guard servers.isEmpty || engines.isEmpty else {
      throw top.error("configurations", "mixes servers and engines: put them in separate matrices")
    }
    return engines.isEmpty ? .servers(servers) : .engines(engines)
  }

  private static func setup<Base: RawRepresentable<String> & CaseIterable>(
    _ pair: YAMLNode.Pair, _ settings: Settings, _ field: String
  ) throws -> Setup<Base> {
    let names = Base.allCases.map(\.rawValue).joined(separator: ", ")
    guard let base = try settings.value(field, "one of \(names)", { Base(rawValue: $0) }) else {
      throw BenchError("line \(pair.line): '\(pair.name)' needs 'server', 'engine' or 'target'")
    }
    let words = try settings.values("flags", "a list of flags") { $0 } ?? settings.values("options", "a list") { $0 }
    var setup: Setup<Base>
    do { setup = try Setup(pair.name, base, (words ?? []).flatMap { $0.split(separator: " ").map(String.init) }) } catch
    {
      throw BenchError("line \(pair.line): \(error)")
    }
    setup.directory = try settings.path("dir")
    return setup
  }

  // MARK: Loads

  private mutating func readLoads(_ top: Settings) throws {
    guard let entry = top["loads"] else {
      if servers.isEmpty || hasScenarios { return loads = [Load(connections: [16])] }
      throw BenchError("line 1: a matrix needs 'loads', such as '- {loop: closed, connections: [1, 8], depth: 16}'")
    }
    guard case .sequence(let nodes) = entry.node, !nodes.isEmpty else {
      throw top.error("loads", "must be a list of mappings")
    }
    let names = [
      "loop", "connections", "depth", "rates", "writer", "repetitions", "seconds", "client-threads", "cache",
      "interval", "events", "beside", "restart",
    ]
    loads = try nodes.map { node in
      guard case .mapping(let parts) = node else { throw top.error("loads", "must be a list of mappings") }
      let line = parts.first?.line ?? entry.line ?? 1
      if hasScenarios { return try watchLoad(top, node, line: line) }
      guard servers.isEmpty else {
        return try Self.serverLoad(top.nested(node, line: line, "a load", names), line: line)
      }
      let engineNames =
        ["threads", "processes", "writer", "commit-rate", "cache", "thin"]
        + (hasYCSBWorkloads ? [] : ["tests", "records", "memory-share"])
      return try engineLoad(top.nested(node, line: line, "a load of engines", engineNames))
    }
  }

  private func engineLoad(_ settings: Settings) throws -> Load {
    var load = Load(withWriter: try settings.boolean("writer") ?? false, inProcesses: settings.has("processes"))
    if load.inProcesses, settings.has("threads") {
      throw settings.error("processes", "cannot be combined with 'threads'")
    }
    load.threads = try settings.counts(load.inProcesses ? "processes" : "threads", 1...64) ?? [1]
    let rate = try settings.value("commit-rate", "a number from 1 to 1M") { parseCount($0, BackgroundWriter.rates) }
    if rate != nil, !load.withWriter { throw settings.error("commit-rate", "needs 'writer: yes'") }
    load.commitRate = rate ?? (load.inProcesses && load.withWriter ? BackgroundWriter.defaultRate : nil)
    load.thin = try settings.value("thin", "a number from 1 to 1000") { parseCount($0, 1...1_000) } ?? 1
    try load.readCache(settings)
    load.memoryShares =
      try settings.values("memory-share", "a share of the data such as 1/4", MemoryShare.init) ?? [nil]
    let reads = tests.filter(EngineTests.isRead)
    let expected = "some of the matrix's read tests (\(reads.joined(separator: ", ")))"
    load.tests = try settings.values("tests", expected) { reads.contains($0) ? $0 : nil }
    load.records = try nestedRecords(settings)
    return load
  }

  private func watchLoad(_ top: Settings, _ node: YAMLNode, line: Int) throws -> Load {
    guard tests.contains("watch") else {
      throw top.error("loads", "is not supported for the mvcc tests, which have their own")
    }
    let settings = try top.nested(
      node, line: line, "a load of watch", ["watchers", "layouts", "connections", "window"])
    var load = Load(connections: try settings.counts("connections", 1...1024) ?? [16])
    load.depth = try settings.counts("window", 1...1024)
    load.watchers = try settings.counts("watchers", 0...1 << 20) ?? load.watchers
    load.layouts = try settings.choices("layouts") ?? load.layouts
    return load
  }

  private static func serverLoad(_ settings: Settings, line: Int) throws -> Load {
    var load = Load()
    load.isOpen = try settings.value("loop", "open or closed") { ["open": true, "closed": false][$0] } ?? false
    load.connections = try settings.counts("connections", 1...4096) ?? [16]
    load.depth = try settings.counts("depth", 1...1024)
    if settings.has("rates"), !load.isOpen { throw settings.error("rates", "needs an open loop: add 'loop: open'") }
    try load.readRates(settings)
    load.withWriter = try settings.boolean("writer") ?? false
    load.restarts = try settings.boolean("restart") ?? false
    load.repetitions = try settings.value("repetitions", "a number from 1 to 1000") { parseCount($0, 1...1_000) }
    load.seconds = try seconds(settings)
    try load.read(settings)
    load.line = line
    return load
  }
}
