// A matrix of servers: which measurements it has, and their run. Datasets come one after the other, each on new servers.
import Foundation

struct ServerMatrix {
  let matrix: Matrix
  private(set) var contestants: [Contestant]
  /// What each took of a closed loop, by workload and label; nil before anybody knows.
  var probes: [String: [String: Double]]?

  /// A comparison system that is not installed is left out, with a message.
  init(_ matrix: Matrix, _ setups: [Setup<ServerName>], _ programs: ServerPrograms) throws {
    self.matrix = matrix
    contestants = try setups.flatMap { setup in
      do { return try programs.contestants([setup]) } catch {
        if setup.base.isOurs || setup.program != nil { throw error }
        say("\(setup.label) is skipped: \(error)")
        return []
      }
    }
    if contestants.isEmpty { throw BenchError("none of the servers is installed") }
  }

  init(_ matrix: Matrix, _ contestants: [Contestant]) { (self.matrix, self.contestants) = (matrix, contestants) }

  // MARK: What is measured

  /// Every measurement's load; before the probes with as many unknown rates as there usually are.
  private func loads(_ dataset: Dataset) -> [ServerLoad] {
    var seen: Set<Place> = []
    var loads = matrix.workloads.flatMap { workload in matrix.loads.flatMap { self.loads(workload, $0) } }.filter {
      $0.rate == -1 || seen.insert($0.place("", 0)).inserted
    }
    for i in loads.indices { loads[i].dataset = dataset.details(among: matrix.datasets) }
    // The lowest of the chosen rates say the least.
    while let budget = matrix.budget, probes != nil, seconds(loads, dataset) > budget,
      let i = loads.indices.filter({ loads[$0].isChosen }).min(by: { (loads[$0].rate ?? 0) < (loads[$1].rate ?? 0) })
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
        loads += rates(of: load, workload).map { rate, without in
          ServerLoad(
            workload: workload, shape: shape, rate: rate, repetitions: load.repetitions ?? matrix.repetitions,
            // A writer beside puts would be more of the same.
            seconds: seconds, besideWriter: load.besideWriter && workload.test != .put,
            clientThreads: min(threads, shape.connections), isCold: isCold,
            interval: load.interval ?? (load.events.isEmpty ? nil : seconds / 100), events: load.events,
            without: without,
            isChosen: load.isOpen && load.rates == nil)
        }
      }
    }
    return loads
  }

  private func rates(of load: Matrix.Load, _ workload: ServerWorkload) -> [(Double?, Set<String>)] {
    guard load.isOpen else { return [(nil, [])] }
    if let rates = load.rates { return rates.map { ($0, []) } }
    guard let probes = probes?[workload.title] else { return Array(repeating: (-1, []), count: AutoRates.usual) }
    let auto = AutoRates(probes: probes, seconds: load.seconds ?? matrix.seconds)
    return auto.rates.map { ($0, auto.without(at: $0)) }
  }

  private var needsProbes: Bool { matrix.loads.contains { $0.isOpen && $0.rates == nil } }

  private func seconds(_ loads: [ServerLoad], _ dataset: Dataset) -> Double {
    let probing = needsProbes ? matrix.workloads.reduce(0) { $0 + AutoRates.probe($1).expected } : 0
    let records = dataset.source == .existing ? 0 : dataset.count
    return probing * Double(contestants.count) + ServerSuite.seconds(loads, contestants.map(\.setup), records: records)
  }

  private var seconds: Double { matrix.datasets.reduce(0) { $0 + seconds(loads($1), $1) } }

  var plan: MatrixPlan {
    let configurations = contestants.map { "\($0.setup.label): \($0.setup.summary)" }
    var plan = MatrixPlan(seconds: seconds, configurations: configurations, datasets: matrix.datasets)
    for load in matrix.datasets.flatMap(loads) {
      let series = load.interval.map { " in intervals of \(duration(UInt64($0 * 1e9)))" } ?? ""
      let count = load.repetitions * (contestants.count - load.without.count)
      plan.add("\(load.name), \(JSONLine.figure(load.seconds)) s\(series)", measurements: count)
    }
    return plan
  }

  // MARK: The run

  private struct Session {
    let run: MatrixRun
    let former: FormerRun?
    let output: Output
    let pace: Pace
    let pinning: Pinning?
    let folder: String
    var hasHead: Bool
  }

  mutating func run(_ run: MatrixRun) throws {
    for i in contestants.indices {
      contestants[i].setup.server.user = try contestants[i].setup.server.user?.completed()
    }
    let former = try run.former()
    let folder = try TemporaryFolder(in: run.options.dir)
    defer { folder.remove() }
    let output = try run.output(after: former)
    if let former { probes = former.probes }
    let missing = matrix.datasets.filter { dataset in
      !contestants.allSatisfy { former?.hasAll(loads(dataset), $0.setup.label) == true }
    }
    if missing.isEmpty { output.progress("all measurements are already complete") }
    // A target on this machine is not pinned, so pinning the client would only take processors from it.
    let isPinned = !run.options.noPin && !contestants.contains(where: \.setup.server.isTarget)
    let pinning = isPinned ? Pinning(clientThreads: matrix.loads.flatMap(\.clientThreads).max() ?? 1) : nil
    try pinning?.pinClient()
    var session = Session(
      run: run, former: former, output: output, pace: Pace(expected: seconds, budget: matrix.budget), pinning: pinning,
      folder: folder.path, hasHead: former != nil)
    for dataset in missing { try measure(dataset, &session) }
    try output.finish(table: run.options.csv)
    try run.answer(output, folder: folder.path)
  }

  private mutating func measure(_ dataset: Dataset, _ session: inout Session) throws {
    let running = try contestants.filter(\.setup.server.isTarget).map { try RunningServer($0.setup) }
    Record.use(dataset, table: try table(dataset, running.first))
    let targets =
      dataset.source == .existing ? [] : try running.map { try TargetRecords(on: $0, prefix: dataset.keyPrefix) }
    for server in running { session.output.progress("\(server.label) is an external target: its CPU time is unknown") }
    let folder = session.folder + "/servers"
    defer { try? FileManager.default.removeItem(atPath: folder) }
    let started = try contestants.filter { !$0.setup.server.isTarget }.enumerated().map {
      try ServerCluster($1, folder: "\(folder)/\($0)", processors: session.pinning?.servers)
    }
    defer { for server in started { server.stop() } }
    for server in started { for line in server.flagWarnings { session.output.progress("\(server.label): \(line)") } }
    let servers: [any MeasuredServer] = started + (targets.isEmpty ? running : targets.map(\.server))
    var suite = ServerSuite(
      dataset, pinned: session.pinning?.description ?? "not pinned", output: session.output, pace: session.pace)
    (suite.repeatsDisturbed, suite.done) = (session.run.isMatrix, session.former?.done ?? [])
    try suite.visit(targets[...]) { suite in
      for server in started { try suite.load(server) }
      if !session.hasHead { try writeHead(servers, suite.driver, &session) }
      try suite.run(servers, loads(dataset))
    }
    if !session.run.isMatrix { suite.printTable(loads(dataset), servers.map(\.label)) }
  }

  private func table(_ dataset: Dataset, _ target: RunningServer?) throws -> RecordTable? {
    if case .file(let path) = dataset.source { return try RecordTable(file: path, prefix: dataset.keyPrefix) }
    guard dataset.source == .existing, let target else { return nil }
    let keys = try target.keys(under: dataset.keyPrefix, limit: Int(dataset.count))
    guard !keys.isEmpty else { throw BenchError("\(target.label) has no keys under the prefix \(dataset.keyPrefix)") }
    return RecordTable(keys: keys)
  }

  /// The first line has the probes, so that a resumed run chooses the same rates.
  private mutating func writeHead(_ servers: [any MeasuredServer], _ driver: ServerDriver, _ session: inout Session)
    throws
  {
    let before = seconds
    var found: [String: [String: Double]] = [:]
    for workload in needsProbes ? matrix.workloads : [] {
      for server in servers {
        let load = AutoRates.probe(workload)
        let rate = try driver.measure(server, load, seed: 0).result.rate.rounded()
        session.pace.finish(load.expected, took: load.expected)
        session.output.progress(
          padded(session.pace.text, 10)
            + "  probe: \(server.label) reaches \(readable(rate)) requests/s in \(workload.title)")
        found[workload.title, default: [:]][server.label] = rate
      }
    }
    probes = found
    session.pace.expect(seconds - before)
    let head = session.run.head(
      matrix, suite: "server", directory: session.folder, programs: contestants.programs, probes)
    try session.output.result(head)
    session.hasHead = true
  }
}
