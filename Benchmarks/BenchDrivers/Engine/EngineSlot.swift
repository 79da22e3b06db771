// An engine's store and its directory, behind a protocol that hides the engine's type.
import CNeedletail
import Foundation

/// An engine's directory and loaded store. The engine's type is erased here; the timed loops behind it are generic.
package protocol EngineSlot: AnyObject {
  var configuration: String { get }
  var handicap: String? { get }
  var isReadOnly: Bool { get }
  /// The test `load` opens a kept store if there is one.
  func write(_ test: WriteTest) throws -> Measurement
  /// Calls `whenWarm` between the warm-up and the measurement.
  func read(_ read: EngineRead, seed: UInt64, zipf: Zipf?, whenWarm: @escaping () throws -> Void) throws
    -> [Measurement]
  /// Opens the loaded store with additional options. An open store is closed and synced first.
  func reopen(adding extra: [String]) throws
  /// Reopens the store with its files evicted from the page cache, and with additional options.
  func evict(adding extra: [String]) throws
  /// Gets records until a memory limit is full, as it is in a program that has run for a while.
  func fill(memory: Int) throws
  /// Reads an evicted store back into memory, without the options of `evict`.
  func restore() throws
  /// Closes the store while `body` runs, so that another process can open it. Its files are evicted, or else cached.
  func whileClosed<R>(evicts: Bool, _ body: () throws -> R) throws -> R
  /// Runs `body` while a thread overwrites random records, in `rate` commits per second or at full speed.
  func withWriter<R>(rate: Int?, _ body: () throws -> R) throws -> (result: R, work: BackgroundWriter.Work)
  var fileBytes: Int { get }
  /// `fileBytes` without free pages.
  var usedBytes: Int { get throws }
  /// The bytes of the store that this process maps with huge pages.
  var hugePageBytes: Int { get }
  var isOpen: Bool { get }
  func close()
}

final class Slot<Store: Engine>: EngineSlot {
  private let n = Record.count
  private let folder: String
  private let options: [String]
  /// The options that the user gave.
  private let words: [String]
  /// Reuse a store that an earlier run loaded.
  private let keepsStores: Bool
  private var store: Store?
  private var isEvicted = false
  private var hasExtraOptions = false
  /// No test has read the store since it was opened.
  private var isUnread = true

  init(folder: String, options: [String], words: [String], keepsStores: Bool) {
    (self.folder, self.options, self.words, self.keepsStores) = (folder, options, words, keepsStores)
  }

  var configuration: String { ([Store.configuration] + words + [handicap].compactMap { $0 }).joined(separator: "; ") }
  var handicap: String? { Store.handicap }
  var isReadOnly: Bool { Store.isReadOnly }

  var isOpen: Bool { store != nil }
  var hugePageBytes: Int {
    Footprint(withHugePagesOf: getpid(), below: URL(fileURLWithPath: folder).resolvingSymlinksInPath().path).hugePages
  }

  private func fresh(_ name: String) throws -> Store {
    let path = folder + "/" + name
    try? FileManager.default.removeItem(atPath: path)
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    return try Store(directory: path, count: n, options: options)
  }

  private func opened() throws -> Store {
    guard let store else { throw BenchError("no store was loaded") }
    return store
  }

  /// The files of the write tests are a few times the size of their data. The factor is lower for large ones.
  private func warmMemory() {
    let data = Int(n) * Record.length
    WarmMemory.touch(bytes: max(min(256 << 20, Int(n) << 14), min(4 * data, 1 << 30), 2 * data))
  }

  func write(_ test: WriteTest) throws -> Measurement {
    switch test.store {
    case .new: try load(test)
    case .temporary: try writeTemporary(test)
    case .loaded: try overwrite(test)
    }
  }

  private func load(_ test: WriteTest) throws -> Measurement {
    close()
    // The marker file is written after a complete load. It records the options, because some affect the store's layout.
    let (loaded, layoutOptions) = (folder + "/loaded", options.joined(separator: " "))
    if keepsStores, (try? String(contentsOfFile: loaded, encoding: .utf8)) == layoutOptions {
      store = try Store(directory: folder + "/random", count: n, options: options)
      return Measurement()
    }
    try? FileManager.default.removeItem(atPath: loaded)
    let store = try fresh("random")
    warmMemory()
    self.store = store
    let result = try test.run(store)
    try store.settle()
    if keepsStores, !FileManager.default.createFile(atPath: loaded, contents: Data(layoutOptions.utf8)) {
      throw BenchError("cannot write \(loaded)")
    }
    return result
  }

  private func writeTemporary(_ test: WriteTest) throws -> Measurement {
    let sorted = try fresh("sorted")
    defer {
      sorted.close()
      try? FileManager.default.removeItem(atPath: folder + "/sorted")
    }
    warmMemory()
    return try test.run(sorted)
  }

  private func overwrite(_ test: WriteTest) throws -> Measurement {
    let store = try opened()
    warmMemory()
    let device = test.countsDeviceBytes ? Device(of: folder) : nil
    let before = device?.writtenBytes
    var result = try test.run(store)
    if let before, let after = device?.writtenBytes { result.deviceBytes = after - before }
    try store.settle()
    return result
  }

  func reopen(adding extra: [String]) throws {
    if isOpen {
      close()
      // Sync the files now, so that the kernel does not write their dirty pages during a later measurement.
      syncFiles(below: folder)
    }
    store = try Store(directory: folder + "/random", count: n, options: options + extra)
    hasExtraOptions = !extra.isEmpty
  }

  func evict(adding extra: [String]) throws { try whileClosed(evicts: true, adding: extra) {} }

  func fill(memory: Int) throws {
    var reader = try opened().makeReader()
    Record.touchesEveryPage = true
    // A store that fits never fills the limit. By then each of its pages has had several gets.
    let rounds = min(2 * Int(n), 2 * memory / Record.length) / ReadLoop.transactionLength + 1
    let end = Footprint(of: getpid()).diskBytesRead + memory + memory / 2
    for round in 0..<rounds where Footprint(of: getpid()).diskBytesRead < end {
      var plan = ReadPlan(n: n, rounds: 1, seed: mix64(UInt64(round)))
      plan.requests.skipped = (round - rounds) * ReadLoop.transactionLength
      _ = try reader.measure(.get, plan)
    }
  }

  func restore() throws {
    guard isEvicted else { return }
    if hasExtraOptions { try reopen(adding: []) }
    try readAll()
  }

  private func readAll() throws {
    var reader = try opened().makeReader()
    Record.touchesEveryPage = true
    _ = try reader.measure(.full, ReadPlan(n: n, rounds: 1, seed: 0))
    isEvicted = false
  }

  func whileClosed<R>(evicts: Bool, _ body: () throws -> R) throws -> R {
    try whileClosed(evicts: evicts, adding: [], body)
  }

  private func whileClosed<R>(evicts: Bool, adding extra: [String], _ body: () throws -> R) throws -> R {
    if isReadOnly { return try body() }
    if !evicts { try readAll() }
    close()
    syncFiles(below: folder, evicts: evicts)
    // Otherwise the engine would reuse freed heap memory, which does not count towards a memory limit.
    if evicts { nt_trim_memory() }
    isEvicted = evicts
    let result = try body()
    try reopen(adding: extra)
    return result
  }

  func read(_ read: EngineRead, seed: UInt64, zipf: Zipf?, whenWarm: @escaping () throws -> Void) throws
    -> [Measurement]
  {
    let store = try opened()
    let (n, test, threads) = (n, read.test, read.threads)
    Record.touchesEveryPage = read.readsDisk || !read.warmsUp
    if isUnread, !isEvicted, !read.reopens, read.warmsUp {
      var reader = try store.makeReader()
      try Self.getEveryKey(&reader, n: n)
      isUnread = false
    }
    let (warm, start) = (StartBarrier(threads), StartBarrier(threads))
    var readBefore = 0
    // Every thread must call this, also after an error, or the others would wait forever.
    func waitForStart(_ thread: Int) throws {
      warm.wait()
      defer { start.wait() }
      guard thread == 0 else { return }
      try whenWarm()
      // Opening the store has read ahead, by as much as a whole small file. A writer may be replacing its mappings.
      if read.isCold, !read.withWriter { evictOpenFiles(below: self.folder) }
      if read.readsDisk { readBefore = Footprint(of: getpid()).diskBytesRead }
    }
    var parts = try onThreads(threads) { thread in
      let plan = read.plan(n: n, seed: seed, zipf: zipf, thread: thread)
      var reader: Store.Reader
      do { reader = try Self.makeReader(store, for: read, plan, warmUpSeed: ~seed) } catch {
        try waitForStart(thread)
        throw error
      }
      try waitForStart(thread)
      return try reader.measure(test, plan)
    }
    if read.readsDisk { parts[0].diskBytesRead = Footprint(of: getpid()).diskBytesRead - readBefore }
    return parts
  }

  /// The warm-up does a twentieth of the work with another seed, which fills the CPU's caches.
  private static func makeReader(_ store: Store, for read: EngineRead, _ plan: ReadPlan, warmUpSeed: UInt64) throws
    -> Store.Reader
  {
    var reader = try store.makeReader()
    guard read.warmsUp else { return reader }
    if read.reopens { try getEveryKey(&reader, n: plan.n) }
    var warmUp = ReadPlan(n: plan.n, rounds: max(1, plan.rounds / 20), seed: warmUpSeed, zipf: plan.zipf)
    // The end of a requests file precedes its start.
    warmUp.requests = (plan.requests.reader, plan.requests.readers, -warmUp.rounds * ReadLoop.transactionLength)
    _ = try reader.measure(read.test, warmUp)
    return reader
  }

  /// Warms up a newly opened store by getting every key. This maps its pages, and lets Needletail verify them.
  private static func getEveryKey(_ reader: inout Store.Reader, n: UInt64) throws {
    let key = try KeyBlock(capacity: 1)
    defer { withExtendedLifetime(key) {} }
    for id in 0..<n {
      guard try reader.transaction({ try $0.get(key.key(id)) }) != nil else {
        throw BenchError("record \(id) is missing: the store contains other records")
      }
    }
  }

  func withWriter<R>(rate: Int?, _ body: () throws -> R) throws -> (result: R, work: BackgroundWriter.Work) {
    let store = try opened()
    let writer = try BackgroundWriter(n: n, rate: rate) { try store.write($0, durable: false) }
    let result = Result { try body() }
    let work = try writer.stop()
    return (try result.get(), work)
  }

  /// The disk space that is allocated to the store's files, without what RocksDB reserves beyond their ends.
  var fileBytes: Int {
    guard let walk = FileManager.default.enumerator(atPath: folder + "/random") else { return 0 }
    var total = 0
    for case let name as String in walk {
      var status = stat()
      if stat(folder + "/random/" + name, &status) == 0 { total += min(status.st_size, Int(status.st_blocks) * 512) }
    }
    return total
  }

  var usedBytes: Int { get throws { try opened().usedBytes ?? fileBytes } }

  func close() {
    store?.close()
    (store, isUnread) = (nil, true)
  }
}
