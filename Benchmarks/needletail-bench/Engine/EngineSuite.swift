// The steps that measure engines on the current records. A checksum that differs between engines or repetitions is an
// error, because they did different work.
import BenchDrivers
import Foundation

final class EngineSuite {
  private struct Store {
    let setup: Setup<EngineName>
    let directory: String
    let slot: any EngineSlot
  }

  private let stores: [Store]
  private let session: Session
  private let repetitions: Int
  /// Distinguishes the dataset from the others of its matrix.
  private let details: [String]
  private let n = Record.count
  private var checksums = Checksums()

  init(_ engines: [Setup<EngineName>], _ session: Session, _ repetitions: Int, details: [String]) throws {
    (self.session, self.repetitions, self.details) = (session, repetitions, details)
    let keepsStores = session.settings.stores != nil
    stores = try engines.map { setup in
      let directory = try session.directory(in: setup.directory)
      try engines.filter { $0.directory == setup.directory }.checkCapacity(
        n: Record.count, directory: keepsStores ? nil : directory)
      return Store(
        setup: setup, directory: directory, slot: setup.makeSlot(directory: directory, keepsStores: keepsStores))
    }
    try engines.checkMemory()
  }

  func close() { for store in stores { store.slot.close() } }

  private func announceLoad(_ store: Store) {
    session.output.progress(
      "\(store.setup.label.sanitized): \(readable(Double(n))) records to load   (\(session.pace.text))")
  }

  /// Loads the stores that the test `load` has not.
  private func loadAll() throws {
    for store in stores where !store.slot.isOpen {
      announceLoad(store)
      try session.pace.excluding { _ = try store.slot.write(.load) }
    }
  }

  // MARK: Writes

  func step(_ test: WriteTest) throws -> Step {
    let trials = try stores.filter { !$0.slot.isReadOnly }.map { store in
      var fields = try fields(store, test: test.name, unit: test.unit)
      fields.add("batch_records", test.batch)
      return Trial(label: store.setup.label, fields: fields, seconds: test.duration(n)) { _ in
        try self.measure(test, store)
      }
    }
    return Step(title: ([test.name] + details).joined(separator: ", "), repetitions: repetitions, trials: trials)
  }

  private func measure(_ test: WriteTest, _ store: Store) throws -> Trial.Attempt {
    if test.store == .loaded { try loadAll() }
    if test.store == .new, !store.slot.isOpen { announceLoad(store) }
    try store.slot.restore()
    // Sync all stores first, so that the device's counter does not include the other engines' dirty pages.
    for directory in Set(stores.map(\.directory)) where test.countsDeviceBytes { syncFiles(below: directory) }
    var deviceBytes: Int?
    var attempt = try observe(store, work: test.name, unit: test.unit) {
      let measured = try store.slot.write(test)
      deviceBytes = measured.deviceBytes
      return [measured]
    }
    if test.store == .new {
      attempt.fields?.add("file_bytes", store.slot.fileBytes)
      attempt.fields?.add("used_bytes", try store.slot.usedBytes)
    }
    guard let deviceBytes else { return attempt }
    attempt.fields?.add("device_bytes", deviceBytes)
    attempt.text += "   \(readable(Double(deviceBytes)))B written to disk"
    return attempt
  }

  // MARK: Reads

  private struct ReadOutcome {
    /// One for each reader.
    var parts: [BenchDrivers.Measurement] = []
    var written: BackgroundWriter.Work?
  }

  func step(_ read: EngineRead) throws -> Step {
    let zipf = read.test.keys.popularity(n: n)
    let trials = try stores.filter { !(read.withWriter && $0.slot.isReadOnly) }.map { store in
      let fields = try fields(store, test: read.testName, unit: read.test.unit, read)
      return Trial(label: store.setup.label, fields: fields, seconds: read.seconds(n)) { _ in
        try self.measure(read, store, zipf)
      }
    }
    return Step(title: ([read.title] + details).joined(separator: ", "), repetitions: repetitions, trials: trials)
  }

  /// Includes the reads of child processes that have exited.
  private var diskBytesRead: Int { Footprint(of: getpid()).diskBytesRead }

  private func measure(_ read: EngineRead, _ store: Store, _ zipf: Zipf?) throws -> Trial.Attempt {
    try loadAll()
    let (slot, readBefore) = (store.slot, diskBytesRead)
    var outcome = ReadOutcome()
    // Readers must find the same values in threads and in processes, with and without a writer.
    let work = "\(read.test.name) × \(read.threads), \(read.rounds(n: n)) rounds"
    var attempt = try observe(store, work: work, unit: read.test.unit, poolsThreads: read.timesEveryRead(n: n)) {
      outcome = try prepareAndRun(read, store, zipf)
      return outcome.parts
    }
    if read.test.requests != nil {
      let (gets, misses) = (outcome.parts.reduce(0) { $0 + $1.gets }, outcome.parts.reduce(0) { $0 + $1.misses })
      attempt.fields?.add("requests", gets)
      attempt.fields?.add("misses", misses)
    }
    if let cache = store.setup.blockCacheBytes(within: limit(of: read, store), fileBytes: slot.fileBytes) {
      attempt.fields?.add("block_cache_bytes", cache)
    }
    attempt.fields?.add("disk_bytes_read", diskBytesRead - readBefore)
    if read.readsDisk {
      let bytes = Double(outcome.parts[0].diskBytesRead) / Double(outcome.parts.reduce(0) { $0 + $1.operations })
      attempt.fields?.add("disk_bytes_read_per_op", figure: bytes)
      attempt.text += "   \(Metric.diskReads.text(bytes)) read/op"
    }
    if !read.inProcesses, !read.test.getsEachKeyOnce {
      attempt.fields?.add("file_pmd_mapped_bytes", slot.hugePageBytes)
    }
    // The following tests expect a store that is not shared.
    if read.inProcesses { try slot.reopen(adding: []) }
    guard let written = outcome.written else { return attempt }
    attempt.fields?.add("written_beside", Int(written.records))
    attempt.fields?.add("commits_per_s", figure: written.commitsPerSecond)
    attempt.text += "   \(readable(written.commitsPerSecond)) commits/s"
    return attempt
  }

  private func limit(of read: EngineRead, _ store: Store) -> Int? {
    read.memoryShare?.bytes ?? store.setup.server.memory
  }

  private func prepareAndRun(_ read: EngineRead, _ store: Store, _ zipf: Zipf?) throws -> ReadOutcome {
    let (setup, slot) = (store.setup, store.slot)
    let limit = limit(of: read, store)
    let group = try limit.map { try MemoryGroup(name: "engine", bytes: $0) }
    defer { withExtendedLifetime(group) {} }
    try group?.join()
    // A memory limit also evicts the store, because a cached page counts against the cgroup that first read it.
    let evicts = read.isCold || group != nil
    let run = { try self.run(read, store, zipf) }
    if read.test.getsEachKeyOnce { return ReadOutcome(parts: try slot.whileClosed(evicts: evicts, run)) }
    if read.reopens { try slot.reopen(adding: read.inProcesses ? setup.base.sharing?.writer ?? [] : []) }
    try evicts ? slot.evict(adding: setup.options(within: limit, fileBytes: slot.fileBytes)) : slot.restore()
    if let limit, read.warmsUp { try slot.fill(memory: limit) }
    guard read.withWriter else { return ReadOutcome(parts: try run()) }
    // Overwrites store the same value again, so they do not change the checksum.
    let (parts, work) = try slot.withWriter(rate: read.commitRate, run)
    return ReadOutcome(parts: parts, written: work)
  }

  private func run(_ read: EngineRead, _ store: Store, _ zipf: Zipf?) throws -> [BenchDrivers.Measurement] {
    // The same seed for every engine and repetition.
    let (seed, setup) = (stableHash(read.test.name), store.setup)
    if read.test.getsEachKeyOnce {
      let extra = setup.options(within: limit(of: read, store), fileBytes: store.slot.fileBytes)
      return try inProcesses([ReaderJob(setup, adding: extra, directory: store.directory, read: read, seed: seed)])
    }
    guard read.inProcesses else { return try store.slot.read(read, seed: seed, zipf: zipf) {} }
    var one = EngineRead(test: read.test, threads: 1, thin: read.thin, reopens: true)
    return try inProcesses(
      (0..<read.threads).map {
        (one.process, one.processes) = ($0, read.threads)
        return ReaderJob(
          setup, adding: setup.base.sharing?.reader ?? [], directory: store.directory, read: one,
          seed: ReadPlan.seed(seed, ofReader: $0))
      })
  }

  // MARK: Results

  private func fields(_ store: Store, test: String, unit: String, _ read: EngineRead? = nil) throws -> JSONLine {
    let conditions = [
      "thin": read.map { "\($0.thin)" }, "reopened": read?.reopens == true ? "yes" : nil,
      "timing": read?.timesEveryRead(n: n) == true ? "every read" : nil,
    ]
    var line = try session.fields(suite: "engine", store.setup, conditions: conditions)
    line.add("test", test)
    line.addRecords()
    line.add("data_bytes", Record.totalBytes)
    if read?.test.requests != nil { line.addRequests() }
    if let share = read?.memoryShare {
      line.add("memory_share", figure: share.value)
      line.add("memory", share.bytes)
    }
    line.add("threads", read?.threads ?? 1)
    if let read, read.inProcesses { line.add("processes", read.threads) }
    if let read, read.namesThin { line.add("thin", read.thin) }
    if let rate = read?.commitRate { line.add("commit_rate", rate) }
    line.add("cache", read?.isCold == true ? "cold" : "warm")
    let variant = details + (read?.details ?? [])
    if !variant.isEmpty { line.add("variant", variant.joined(separator: ", ")) }
    line.add("unit", unit)
    line.add("config", store.slot.configuration)
    if let handicap = store.slot.handicap { line.add("handicap", handicap) }
    return line
  }

  /// `body` returns the measurement of each thread. All measurements of the same `work` must have one checksum.
  ///
  /// `poolsThreads` derives the rate from the mean time of all operations. In a store that is not warm, a thread that
  /// finds the pages which another has read would otherwise dominate the sum of the rates.
  private func observe(
    _ store: Store, work: String, unit: String, poolsThreads: Bool = false,
    _ body: () throws -> [BenchDrivers.Measurement]
  ) throws -> Trial.Attempt {
    // Reader processes belong to the measurement, so their CPU time does not count as a disturbance.
    let before = Usage.start(server: CPUTime.ofChildren())
    let parts = try body()
    let usage = Usage(server: CPUTime.ofChildren()).since(before)
    let latencies = parts.reduce(into: makeLatencies()) { $0.add($1.latencies) }
    let (operations, time) = (parts.reduce(0) { $0 + $1.operations }, parts.reduce(0) { $0 + $1.nanoseconds })
    let rate =
      poolsThreads
      ? Double(parts.count { $0.operations > 0 }) * Double(operations) * 1e9 / Double(time)
      : parts.reduce(0) { $0 + $1.rate }
    let checksum = parts.reduce(0) { $0 &+ $1.checksum }
    try checksums.check(checksum, of: work, by: store.setup.label)
    var line = JSONLine()
    line.add("ops_per_s", figure: rate)
    line.add("errors", 0)
    line.add(latencies)
    line.add(checksum: checksum)
    line.add("client_cpu", figure: usage.clientShare)
    line.add("foreign_cpu", figure: usage.foreign)
    let text =
      padded(readable(rate), 10) + " \(unit)/s   " + latencies.summary
      + (store.slot.handicap.map { "   (\($0))" } ?? "")
    return Trial.Attempt(fields: line, text: text, disturbance: usage.disturbance)
  }
}

/// The first checksum of each piece of work.
struct Checksums {
  private var known: [String: (label: String, checksum: UInt64)] = [:]

  mutating func check(_ checksum: UInt64, of work: String, by label: String) throws {
    guard let first = known[work] else { return known[work] = (label, checksum) }
    guard first.checksum != checksum else { return }
    throw BenchError("checksum of \(work) differs: \(first.label) and \(label) read different records")
  }
}
