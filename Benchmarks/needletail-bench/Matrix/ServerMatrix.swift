// Plans and runs a matrix of servers. Datasets are measured one after another, each on newly started servers.
import BenchDrivers
import BenchReports
import Foundation

struct ServerMatrix: Suite {
  let name = "server"
  var matrix: Matrix
  var serversUnderTest: [ServerUnderTest]
  /// The closed-loop throughput of each server, by workload and label. Nil before the probes have run.
  var probes: [String: [String: Double]]?

  // MARK: Planning

  /// The loads of all measurements. Before the probes, automatic rates are `AutoRates.usual` placeholders of -1.
  private func loads(_ dataset: Dataset) -> [ServerLoad] {
    var seen: Set<String> = []
    var loads = matrix.workloads.flatMap { workload in matrix.loads.flatMap { self.loads(workload, $0) } }.filter {
      $0.rate == -1 || seen.insert("\($0.name) \($0.rate ?? 0)").inserted
    }
    for i in loads.indices { loads[i].dataset = dataset.details(among: matrix.datasets) }
    // To fit the budget, drop the lowest automatic rates, which are the least informative.
    while let budget = matrix.budget, probes != nil, seconds(loads, dataset) > budget,
      let i = loads.indices.filter({ loads[$0].isAutoRate }).min(by: { (loads[$0].rate ?? 0) < (loads[$1].rate ?? 0) })
    {
      loads.remove(at: i)
    }
    return loads
  }

  private func loads(_ workload: ServerWorkload, _ load: Matrix.Load) -> [ServerLoad] {
    let seconds = load.seconds ?? matrix.seconds
    let shapes = load.connections.flatMap { connections in
      (load.depth ?? [load.isOpen ? 16 : 1]).map { LoadShape(connections: connections, depth: $0) }
    }
    var loads: [ServerLoad] = []
    for shape in shapes {
      for (threads, isCold) in load.clientThreads.flatMap({ threads in load.isCold.map { (threads, $0) } }) {
        loads += load.backgrounds.flatMap { background in rates(of: load, workload).map { (background, $0.0, $0.1) } }
          .map { background, rate, without in
            ServerLoad(
              workload: workload, shape: shape, rate: rate, repetitions: load.repetitions ?? matrix.repetitions,
              // A concurrent writer would add nothing to a test of puts.
              seconds: seconds, withWriter: load.withWriter && workload.test != .put, background: background,
              latencyLimit: load.hasAutoRates ? matrix.ask.limit : nil,
              goal: load.isOpen && !load.hasAutoRates ? matrix.ask.limit : nil,
              clientThreads: min(threads, shape.connections), restarts: load.restarts, isCold: isCold,
              interval: load.interval ?? (load.events.isEmpty ? nil : seconds / 100), events: load.events,
              without: without, isAutoRate: load.hasAutoRates && rate != nil)
          }
      }
    }
    return loads
  }

  private func rates(of load: Matrix.Load, _ workload: ServerWorkload) -> [(Double?, Set<String>)] {
    guard load.isOpen else { return [(nil, [])] }
    if let rates = load.rates { return rates.map { ($0, []) } }
    if matrix.ask.limit != nil { return [(nil, [])] }
    guard let probes = probes?[workload.title] else { return Array(repeating: (-1, []), count: AutoRates.usual) }
    let auto = AutoRates(probes: probes, seconds: load.seconds ?? matrix.seconds)
    return auto.rates.map { ($0, auto.without(at: $0)) }
  }

  private var needsProbes: Bool { matrix.ask.limit == nil && matrix.loads.contains(where: \.hasAutoRates) }

  private func seconds(_ loads: [ServerLoad], _ dataset: Dataset) -> Double {
    let probing = needsProbes ? matrix.workloads.reduce(0) { $0 + AutoRates.probe($1).expected } : 0
    let records = dataset.source == .existing ? 0 : dataset.count
    return probing * Double(serversUnderTest.count)
      + ServerSuite.seconds(loads, serversUnderTest.map(\.setup), records: records)
  }

  private var seconds: Double { matrix.datasets.reduce(0) { $0 + seconds(loads($1), $1) } }

  var plan: MatrixPlan {
    let configurations = serversUnderTest.map { "\($0.setup.label): \($0.setup.summary)" }
    var plan = MatrixPlan(seconds: seconds, configurations: configurations, datasets: matrix.datasets)
    for load in matrix.datasets.flatMap(loads) {
      let series = load.interval.map { " in intervals of \(duration(UInt64($0 * 1e9)))" } ?? ""
      let count = load.repetitions * (serversUnderTest.count - load.without.count)
      plan.add(
        "\(load.name), \(load.isSearch ? "a search in steps of " : "")\(JSONLine.figure(load.seconds)) s\(series)"
          + (load.goal.map { ", goal: \($0.title)" } ?? ""),
        measurements: count)
    }
    return plan
  }

  // MARK: Running

  mutating func askForPasswords() throws {
    for i in serversUnderTest.indices {
      serversUnderTest[i].setup.server.user = try serversUnderTest[i].setup.server.user?.completed()
    }
  }

  mutating func prepare(_ session: Session) throws {
    let before = seconds
    probes = session.former?.probes
    session.pace.expect(seconds - before)
    let threads = matrix.loads.map { ($0.clientThreads.max() ?? 1) + $0.backgrounds[0].count }.max() ?? 1
    let relays = serversUnderTest.contains(where: \.setup.server.topology.hasDelay) ? 1 : 0
    // A target on this machine is not pinned, so pinning would only take CPUs away from the client.
    try session.prepareClient(
      threads: serversUnderTest.contains(where: \.setup.server.isTarget) ? nil : threads + relays)
  }

  mutating func measure(_ dataset: Dataset, _ session: Session) throws {
    let setups = serversUnderTest.map(\.setup)
    let running = try setups.filter(\.server.isTarget).map { try RunningServer($0) }
    try session.use(dataset, existing: existingKeys(dataset, running.first))
    let suite = ServerSuite(setups, session, asked: Metric(name: matrix.ask.latency))
    if session.former != nil, session.runner.hasAll(try loads(dataset).map(suite.step)) {
      return session.output.progress("all measurements are already complete for \(dataset.summary)")
    }
    let targets =
      dataset.source == .existing ? [] : try running.map { try TargetRecords(on: $0, prefix: dataset.keyPrefix) }
    for server in running { session.output.progress("\(server.label) is an external target: its CPU time is unknown") }
    let started = try start(suite)
    defer { for server in started { server.stop() } }
    for server in started { for line in server.flagWarnings { session.output.progress("\(server.label): \(line)") } }
    suite.servers = started + (targets.isEmpty ? running : targets.map(\.server))
    try suite.visit(targets[...]) {
      for server in started where !server.sharesMembers {
        try suite.withinMemory(server.label) {
          try suite.load(server)
          try suite.replicate(server)
        }
      }
      if session.header != nil { try probe(suite) }
      try session.run(loads(dataset).map(suite.step))
    }
  }

  private func start(_ suite: ServerSuite) throws -> [ServerCluster] {
    // On shared members, the inserts of the second configuration would only overwrite those of the first.
    let mayShare = !matrix.workloads.contains { $0.mix?.inserts == true }
    var started: [ServerCluster] = []
    for (number, one) in serversUnderTest.filter({ !$0.setup.server.isTarget }).enumerated() {
      let shared = mayShare ? started.lazy.compactMap { ServerCluster(one, sharing: $0) }.first : nil
      let server = try suite.withinMemory(one.setup.label) { try shared ?? ServerCluster(one, number, suite.session) }
      if let server { started.append(server) }
    }
    return started
  }

  private func existingKeys(_ dataset: Dataset, _ target: RunningServer?) throws -> RecordTable? {
    guard dataset.source == .existing, let target else { return nil }
    let keys = try target.keys(under: dataset.keyPrefix, limit: Int(dataset.count))
    guard !keys.isEmpty else { throw BenchError("\(target.label) has no keys under the prefix \(dataset.keyPrefix)") }
    return try RecordTable(keys: keys)
  }

  /// The header line records the probes, so that a resumed run chooses the same rates.
  private mutating func probe(_ suite: ServerSuite) throws {
    let (session, before) = (suite.session, seconds)
    var found: [String: [String: Double]] = [:]
    for workload in needsProbes ? matrix.workloads : [] {
      for server in suite.servers {
        let load = AutoRates.probe(workload)
        let measurement = try suite.withinMemory(server.label) { try suite.driver.measure(server, load, seed: 0) }
        guard let rate = measurement?.result.rate.rounded() else { continue }
        session.pace.finish(load.expected, took: load.expected)
        session.output.progress(
          padded(session.pace.text, 10)
            + "  probe: \(server.label) reaches \(readable(rate)) requests/s in \(workload.title)")
        found[workload.title, default: [:]][server.label] = rate
      }
    }
    probes = found
    session.pace.expect(seconds - before)
    var (tests, line) = (JSONLine(), JSONLine())
    for (test, rates) in found.sorted(by: { $0.key < $1.key }) {
      tests.add(test, rates.sorted(by: <).reduce(into: JSONLine()) { $0.add($1.key, Int($1.value)) })
    }
    if session.settings.isMatrix { line.add("probes", tests) }
    try session.writeHeader(adding: line)
  }
}

extension Matrix {
  /// Runs the matrix that `server` or `ycsb` has constructed.
  func runServers(_ options: RunOptions) throws {
    try MatrixRun(options: options).run(
      ServerMatrix(matrix: self, serversUnderTest: options.programs.serversUnderTest(servers)))
  }
}
