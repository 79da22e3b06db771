// Runs workload W. Within a repetition, the engines are interleaved test by test, so that a disturbance affects all of
// them. A checksum that differs between engines or repetitions is an error, because they did different work.
import Foundation

struct EngineSuite {
  let dataset: Dataset
  let reads: [EngineRead]
  let writes: [WriteTest]
  let engines: [Setup<EngineName>]
  let repetitions: Int
  let directory: String
  let output: Output
  let pace: RunEstimate
  /// Keep the stores in the directory, and reuse existing ones.
  var keepsStores = false
  /// Distinguishes the dataset from the others of its matrix.
  var details: [String] = []
  /// Repeat a measurement that other processes disturbed.
  var repeatsDisturbed = false
  /// The measurements that an interrupted run has completed.
  var done: Set<MeasurementID> = []

  private var n: UInt64 { dataset.count }
  private var checksums: [String: (engine: String, checksum: UInt64)] = [:]
  private var rates: [String: [String: [Double]]] = [:]
  private var order: [String] = []
  private var handicaps: [String: String] = [:]

  init(
    dataset: Dataset, reads: [EngineRead], writes: [WriteTest], engines: [Setup<EngineName>], repetitions: Int,
    directory: String, output: Output, pace: RunEstimate
  ) {
    self.dataset = dataset
    self.reads = reads
    self.writes = writes
    self.engines = engines
    self.repetitions = repetitions
    self.directory = directory
    self.output = output
    self.pace = pace
  }

  /// Stops after a complete repetition if the next one would exceed the time budget.
  mutating func run() throws {
    try engines.requireLibraries()
    try engines.checkCapacity(n: n, directory: keepsStores ? nil : directory)
    let zipf = reads.contains { $0.test == .zipf } ? Zipf(count: n, theta: ReadTest.zipfTheta) : nil
    let slots = engines.map { ($0, $0.makeSlot(n: n, directory: directory, keepsStores: keepsStores)) }
    defer { for (_, slot) in slots { slot.close() } }
    for repetition in 1...repetitions {
      guard repetition == 1 || pace.fitsBudget(for: Self.seconds(reads, writes, engines.count, n: n)) else {
        output.progress("time budget exhausted after \(repetition - 1) of \(repetitions) repetitions")
        break
      }
      for (setup, slot) in slots { try load(setup, slot, repetition) }
      for (setup, slot) in slots where writes.contains(.bulk) && !slot.isReadOnly {
        try measure(.bulk, setup, slot, repetition) { try slot.bulk() }
      }
      for read in reads {
        for (setup, slot) in slots where !(read.withWriter && slot.isReadOnly) {
          try measure(read, setup, slot, repetition, zipf)
        }
      }
      for test in writes where !test.isLoad {
        for (setup, slot) in slots where !slot.isReadOnly {
          try measure(test, setup, slot, repetition) { [directory] in
            // Sync all stores first, so that the device's counter does not include the other engines' dirty pages.
            if test.countsDeviceBytes { syncFiles(below: directory) }
            return try slot.write(test, seed: Self.seed(test.rawValue))
          }
        }
      }
    }
  }

  /// Loads the store in each repetition if `load` is measured. Otherwise loads it once, for the other tests.
  private mutating func load(_ setup: Setup<EngineName>, _ slot: any EngineSlot, _ repetition: Int) throws {
    let isMeasured =
      writes.contains(.load) && !slot.isReadOnly
      && !done.contains(located(WriteTest.load.place(setup.label, repetition)))
    guard isMeasured || !slot.isOpen && (!reads.isEmpty || writes.contains { $0 != .bulk }) else { return }
    output.progress("\(setup.label): \(readable(Double(n))) records to load   (\(pace.text))")
    if isMeasured {
      try measure(.load, setup, slot, repetition) { try slot.load() }
    } else {
      _ = try slot.load()
    }
  }

  private func located(_ place: MeasurementID) -> MeasurementID {
    var place = place
    place.variant = (details + [place.variant]).filter { !$0.isEmpty }.joined(separator: ", ")
    return place
  }

  private var titleWidth: Int { reads.map { located($0.place("", 1)).title.count + 9 }.reduce(27, max) }

  /// The same seed for every engine and repetition.
  private static func seed(_ test: String) -> UInt64 { test.utf8.reduce(7) { mix64($0 ^ UInt64($1)) } }

  private mutating func measure(
    _ test: WriteTest, _ setup: Setup<EngineName>, _ slot: any EngineSlot, _ repetition: Int,
    _ body: () throws -> Measurement
  ) throws {
    let place = located(test.place(setup.label, repetition))
    if done.contains(place) { return }
    try slot.restore()
    let measured = try undisturbed(expected: test.seconds(n)) { ([try body()], nil) }
    try report(place, unit: test.unit, setup, slot, measured, fileBytes: test == .load ? slot.fileBytes : nil)
  }

  private mutating func measure(
    _ read: EngineRead, _ setup: Setup<EngineName>, _ slot: any EngineSlot, _ repetition: Int, _ zipf: Zipf?
  ) throws {
    let place = located(read.place(setup.label, repetition))
    if done.contains(place) { return }
    let measured = try undisturbed(expected: read.seconds(n)) {
      // A memory limit also evicts the store below, because a cached page counts against the cgroup that first read it.
      let group = try setup.server.memory.map { try MemoryGroup(name: "engine", bytes: $0) }
      defer { withExtendedLifetime(group) {} }
      try group?.join()
      if read.reopens { try slot.reopen(adding: read.inProcesses ? setup.base.sharing?.writer ?? [] : []) }
      try read.isCold || group != nil ? slot.evict() : slot.restore()
      func parts() throws -> [Measurement] {
        if read.inProcesses { return try inProcesses(jobs(read, setup)) }
        return try slot.read(read, seed: Self.seed(read.test.rawValue), zipf: zipf) {}
      }
      guard read.withWriter else { return (try parts(), nil) }
      // Overwrites store the same value again, so they do not change the checksum.
      let (result, work) = try slot.withWriter(rate: read.commitRate, parts)
      return (result, work)
    }
    // The following tests expect a store that is not shared.
    if read.inProcesses { try slot.reopen(adding: []) }
    try report(place, unit: read.test.unit, setup, slot, measured, read: read)
  }

  private func jobs(_ read: EngineRead, _ setup: Setup<EngineName>) -> [ReaderJob] {
    (0..<read.threads).map { index in
      ReaderJob(
        label: setup.label, engine: setup.base, options: setup.words, directory: directory, n: n, shape: dataset.shape,
        keySize: dataset.keySize, valueSize: dataset.valueSize, test: read.test, thin: read.thin,
        seed: ReadPlan.seed(Self.seed(read.test.rawValue), ofReader: index))
    }
  }

  private struct Measured {
    var parts: [Measurement]
    var written: BackgroundWriter.Work?
    var usage: Usage
    var diskBytesRead: Int
    var tries = 1
  }

  /// Returns the least disturbed of up to three attempts, regardless of their results.
  private func undisturbed(
    expected: Double, _ body: () throws -> (parts: [Measurement], written: BackgroundWriter.Work?)
  ) throws -> Measured {
    // Reader processes belong to the measurement, so their CPU time does not count as a disturbance.
    func usage() -> Usage { Usage(server: CPUTime.ofChildren()) }
    func once() throws -> Measured {
      let (before, read) = (usage(), Footprint(of: getpid()).diskBytesRead)
      let (parts, written) = try body()
      return Measured(
        parts: parts, written: written, usage: usage().since(before),
        diskBytesRead: Footprint(of: getpid()).diskBytesRead - read)
    }
    let start = pace.elapsed
    var best = try once()
    while repeatsDisturbed, best.usage.isDisturbed, best.tries < 3, pace.fitsBudget(besides: expected) {
      var again = try once()
      again.tries = best.tries + 1
      if again.usage.foreign < best.usage.foreign { best = again } else { best.tries += 1 }
    }
    pace.finish(expected, took: (pace.elapsed - start) / Double(best.tries))
    return best
  }

  private mutating func report(
    _ place: MeasurementID, unit: String, _ setup: Setup<EngineName>, _ slot: any EngineSlot, _ measured: Measured,
    fileBytes: Int? = nil, read: EngineRead? = nil
  ) throws {
    var latencies = makeLatencies()
    for part in measured.parts { latencies.add(part.latencies) }
    let rate = measured.parts.reduce(0) { $0 + $1.rate }
    let checksum = measured.parts.reduce(0) { $0 &+ $1.checksum }
    let threads = place.shape.first ?? 1

    var line = JSONLine()
    line.add("suite", "engine")
    line.add("engine", setup.base.rawValue)
    line.add("label", setup.label)
    line.add("flags", setup.words.joined(separator: " "))
    line.add("test", place.test)
    line.add("shape", Record.shape.rawValue)
    line.add("n", Int(n))
    line.add("key_bytes", Record.keyLength)
    line.add("value_bytes", Record.valueLength)
    line.add("threads", threads)
    if read?.inProcesses == true { line.add("processes", threads) }
    if let rate = read?.commitRate { line.add("commit_rate", rate) }
    line.add("cache", read?.isCold == true ? "cold" : "warm")
    if !place.variant.isEmpty { line.add("variant", place.variant) }
    if let memory = setup.server.memory { line.add("memory", memory) }
    if read != nil { line.add("disk_bytes_read", measured.diskBytesRead) }
    if read?.inProcesses == false { line.add("file_pmd_mapped_bytes", slot.hugePageBytes) }
    line.add("rep", place.repetition)
    line.add("tries", measured.tries)
    line.add("ops_per_s", figure: rate)
    line.add("errors", 0)
    line.add("unit", unit)
    if let write = WriteTest(rawValue: place.test) { line.add("batch_records", write.batch) }
    line.add(latencies, microseconds: false)
    line.add("checksum", hex: checksum)
    if let fileBytes { line.add("file_bytes", fileBytes) }
    if let written = measured.written {
      line.add("written_beside", Int(written.records))
      line.add("commits_per_s", figure: written.commitsPerSecond)
    }
    let deviceBytes = measured.parts.first?.deviceBytes
    if let deviceBytes { line.add("device_bytes", deviceBytes) }
    line.add("client_cpu", figure: measured.usage.clientShare)
    line.add("foreign_cpu", figure: measured.usage.foreign)
    line.add("config", slot.configuration)
    try output.result(line)

    let id = place.title
    output.progress(
      padded(pace.text, 10) + padded("  \(place.repetition)/\(repetitions) \(id) ", -titleWidth)
        + padded(setup.label + " ", -14)
        + padded(readable(rate), 10) + " \(unit)/s   " + latencies.summary
        + (deviceBytes.map { "   \(readable(Double($0)))B written to disk" } ?? "")
        + (measured.written.map { "   \(readable($0.commitsPerSecond)) commits/s" } ?? "")
        + (slot.handicap.map { "   (\($0))" } ?? "")
        + (measured.tries > 1 ? "   (least disturbed of \(measured.tries))" : ""))
    if rates[id] == nil { order.append(id) }
    rates[id, default: [:]][setup.label, default: []].append(rate)
    handicaps[setup.label] = slot.handicap
    // Readers must find the same values in threads and in processes, with and without a writer.
    let work = read.map { "\($0.test) \($0.threads) \($0.thin)" } ?? id
    guard let known = checksums[work] else {
      checksums[work] = (setup.label, checksum)
      return
    }
    if known.checksum != checksum {
      throw BenchError(
        "checksum of \(id) differs: \(known.engine) \(known.checksum), \(setup.label) \(checksum) (repetition \(place.repetition))"
      )
    }
  }

  /// Prints the medians and their ratios to LMDB, or to the first engine if LMDB did not run.
  func printTable() {
    guard let base = (engines.first { $0.label == "lmdb" } ?? engines.first)?.label else { return }
    let labels = engines.map(\.label)
    let done = rates.values.flatMap(\.values).map(\.count).max() ?? 0
    output.progress("")
    output.progress(
      "\(Record.shape.rawValue), n = \(n), median of \(done), operations/s and ratio to \(base)")
    let ratios = Ratios(to: base, rates)
    let rows = order.map { id in
      [id]
        + labels.map { label in
          rates[id]?[label].map { "\(readable(median($0)))  \(ratios.cell(id, label))" } ?? "–"
        }
    }
    let head = [""] + labels.map { $0 + (handicaps[$0] == nil ? "" : "*") }
    for row in aligned([head] + rows) { output.progress(row) }
    if !ratios.legend.isEmpty { output.progress(ratios.legend) }
    for (label, handicap) in handicaps.sorted(by: { $0.key < $1.key }) { output.progress("* \(label): \(handicap)") }
    printTransactionCosts()
  }

  /// Prints the rates of `getsame` as times. Their differences show the cost of each kind of read transaction.
  private func printTransactionCosts() {
    let rows = reads.filter { $0.test == .getsame }.map { read in
      let id = located(read.place("", 1)).title
      let times = engines.map { rates[id]?[$0.label].map { readable(Double(read.threads) * 1e9 / median($0)) } ?? "–" }
      return [id] + times
    }
    if rows.isEmpty { return }
    output.progress("")
    for row in aligned([["ns per transaction with one get"] + engines.map(\.label)] + rows) { output.progress(row) }
  }
}
