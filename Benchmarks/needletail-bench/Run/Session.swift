// What the suite of a running matrix uses: directories, CPUs, the output and the runner.
import BenchDrivers
import BenchReports
import Foundation

/// One kind of matrix. It prepares its systems for a dataset, and passes their steps to `Session.run`.
protocol Suite {
  var matrix: Matrix { get set }
  /// The field `suite` of the header.
  var name: String { get }
  var engines: [Setup<EngineName>] { get }
  var serversUnderTest: [ServerUnderTest] { get }
  var plan: MatrixPlan { get }
  var canResume: Bool { get }
  /// Called before the run handles signals, so that Ctrl-C at a prompt restores the terminal.
  mutating func askForPasswords() throws
  /// Called once, before the first dataset.
  mutating func prepare(_ session: Session) throws
  mutating func measure(_ dataset: Dataset, _ session: Session) throws
}

extension Suite {
  var engines: [Setup<EngineName>] { [] }
  var serversUnderTest: [ServerUnderTest] { [] }
  var canResume: Bool { true }
  func askForPasswords() {}
}

final class Session {
  let settings: MatrixRun
  let former: InterruptedRun?
  let output: Output
  let runner: Runner
  var pace: RunEstimate { runner.pace }
  private(set) var pinning: Pinning?
  private(set) var monitor: PauseMonitor?
  var isLastDataset = false
  /// Nil once it is written.
  private(set) var header: JSONLine?
  /// By the `dir` of a configuration.
  private var directories: [String?: TemporaryDirectory] = [:]
  private var storages: [String: Storage] = [:]

  init(_ suite: some Suite, _ settings: MatrixRun) throws {
    (self.settings, former) = (settings, suite.canResume ? try settings.former() : nil)
    let output = try settings.output(after: former)
    var hasWarned = false
    self.output = output
    runner = Runner(pace: RunEstimate(expected: suite.plan.seconds, budget: suite.matrix.budget), note: output.progress)
    {
      try output.result($0)
      output.progress($1)
      guard !hasWarned, let warning = Analysis.memoryWarning([ResultLine($0.parsed)]) else { return }
      output.progress("warning: " + warning)
      hasWarned = true
    }
    (runner.repeatsDisturbed, runner.done) = (settings.isMatrix, former?.done ?? [:])
    if former == nil { header = settings.header(suite, directory: try directory(in: nil)) }
  }

  func writeHeader(adding more: JSONLine = JSONLine()) throws {
    guard var line = header.take() else { return }
    line.append(more)
    try output.result(line)
  }

  func use(_ dataset: Dataset, existing: RecordTable? = nil) throws {
    try Record.use(dataset, existing: existing)
    if dataset.source == .generated, let warning = dataset.valueSize?.distortion(count: Record.count) {
      output.progress("warning: " + warning)
    }
    if let path = dataset.file, let table = Record.table { try announce(table, from: path) }
    if let path = dataset.requests, let requests = Record.requests { try announce(requests, from: path) }
  }

  private func announce(_ table: RecordTable, from path: String) throws {
    try former?.checkUnchanged(
      path, field: "data_hash", hash: table.hash, n: Record.dataset.resizesFile ? Record.count : nil)
    output.progress(
      "the data file has \(counted("\(table.originalCount ?? Int(Record.count))", "record")), with keys of \(Record.keyLength) bytes and values of "
        + "\(readable(bytes: Record.valueLength)) on average")
    if let original = table.originalCount {
      let how = original > Record.count ? "sampled" : "repeated with a suffix on each key"
      output.progress("they are \(how) to make \(counted("\(Record.count)", "record"))")
    }
    if table.skipped > 0 {
      output.progress("warning: " + Analysis.skipWarning("\(table.skipped)", "\(Record.dataset.keyLengthMax)"))
    }
  }

  private func announce(_ requests: Requests, from path: String) throws {
    try former?.checkUnchanged(path, field: "requests_hash", hash: requests.hash)
    let absent = Record.isKnown ? ", \(grouped("\(requests.absent)")) of them without a record" : ""
    output.progress("the requests file has \(counted("\(requests.count)", "key"))\(absent)")
    if requests.absent == requests.count, Record.isKnown {
      output.progress(
        "warning: every get will miss; each line of \(path) must be exactly one key, without quotes, other fields or extra spaces"
      )
    }
    if requests.skipped > 0 {
      output.progress(
        "warning: \(path) has \(counted("\(requests.skipped)", "line")) too long for a key, which the run skips")
    }
  }

  func run(_ steps: [Step]) throws { try runner.run(steps, endsRun: isLastDataset) }

  // MARK: The machine

  /// Reserves CPUs for that many client threads. Nil reserves none.
  func prepareClient(threads: Int?) throws {
    // The monitor must see all CPUs, so it comes first.
    monitor = settings.options.noPauseDetection ? nil : PauseMonitor()
    pinning = settings.options.noPin ? nil : threads.flatMap { Pinning(clientThreads: $0) }
    try pinning?.pinClient()
  }

  var pinned: String { pinning?.description ?? "not pinned" }

  /// The directory of the run in a configuration's `dir`, or else in `--dir`.
  func directory(in parent: String?) throws -> String {
    if let stores = settings.stores { return stores }
    let directory = try directories[parent] ?? TemporaryDirectory(in: parent ?? settings.options.dir)
    directories[parent] = directory
    return directory.path
  }

  /// Removes the stores of the last dataset.
  func removeDirectories() { for directory in exchange(&directories, with: [:]).values { directory.remove() } }

  // MARK: Results

  /// The fields that name a configuration. `conditions` are the settings that have no field of their own.
  func fields<Base>(suite: String, _ setup: Setup<Base>, conditions: [String: String?] = [:]) throws -> JSONLine {
    var (line, conditions) = (JSONLine(), conditions)
    line.add("suite", suite)
    line.add(Base.self == EngineName.self ? "engine" : "server", setup.base.rawValue)
    line.add("label", setup.label)
    line.add("flags", setup.words.joined(separator: " "))
    if let name = setup.base as? ServerName { line.add("face", name == .needletailLocal ? "local" : name.protocolName) }
    if let memory = setup.server.memory { line.add("memory", memory) }
    if !setup.server.isTarget {
      let path = try setup.ownDataDirectory ?? directory(in: setup.directory)
      let storage = storages[path] ?? Storage(of: path)
      (storages[path], conditions["device"]) = (storage, storage.device)
      line.add("filesystem", storage.filesystem)
    }
    conditions["under"] = setup.wrapper.isEmpty ? nil : setup.wrapper.joined(separator: " ")
    conditions["user"] = setup.server.user?.name
    conditions["prefix"] = Record.dataset.source == .generated ? Record.dataset.prefix : nil
    conditions["config-file"] = setup.value(ofFlag: "config-file").flatMap(Machine.sha256).map { String($0.prefix(12)) }
    var part = JSONLine()
    for (name, value) in conditions.compactMapValues({ $0 }).sorted(by: <) { part.add(name, value) }
    line.add("conditions", part)
    return line
  }
}

extension JSONLine {
  /// Adds the fields that describe the current records.
  mutating func addRecords(count: UInt64 = Record.count) {
    let dataset = Record.dataset
    add("data", dataset.sourceName)
    add("shape", dataset.shape.rawValue)
    add("n", Int(count))
    add("key_bytes", Record.keyLength)
    add("value_bytes", figure: Record.isKnown ? Double(Record.valueLength) : .nan)
    guard dataset.source != .generated, let table = Record.table else {
      if !dataset.valueSizes.isConstant { add("value_sizes", dataset.valueSizes.name) }
      return
    }
    if dataset.source == .existing {
      add("existing_prefix", dataset.keyPrefix)
      add("existing_limit", Int(dataset.count))
    }
    if let path = dataset.file, path != "-" { add("data_file", (path as NSString).lastPathComponent) }
    if let original = table.originalCount { add("source_records", original) }
    add("data_hash", String(table.hash, radix: 16))
    guard table.skipped > 0 else { return }
    add("skipped_records", table.skipped)
    add("key_bytes_max", dataset.keyLengthMax)
  }

  /// Adds the fields that describe the current requests file.
  mutating func addRequests() {
    guard let path = Record.dataset.requests, let requests = Record.requests else { return }
    add("distribution", "file")
    if path != "-" { add("requests_file", (path as NSString).lastPathComponent) }
    add("requests_hash", String(requests.hash, radix: 16))
    add("request_keys", requests.count)
  }

  /// A checksum adds up bytes of the records. For the user's records it is hashed and shortened, to reveal none.
  mutating func add(checksum: UInt64) {
    add("checksum", hex: Record.dataset.source == .generated ? checksum : mix64(checksum) >> 40)
  }
}

extension ServerCluster {
  convenience init(_ one: ServerUnderTest, _ number: Int, _ session: Session) throws {
    let folder = try session.directory(in: one.setup.directory) + "/servers/\(number)"
    try self.init(one, folder: folder, processors: session.pinning?.servers)
  }
}
