// An engine's store in its folder, under one type whatever the engine is.
import Foundation

enum EngineName: String, CaseIterable, Codable {
  case backend, lmdb
  case lmdbWriteMap = "lmdb-writemap"
  case rocksdb
  case hash
  case c

  /// Those that keep data, each once: where none is named.
  static var usual: [EngineName] { allCases.filter { $0 != .hash && $0 != .c } }
}

extension Setup<EngineName> {
  /// A store of its own for each shape and number of records: one that stays is not another run's.
  func makeSlot(n: UInt64, directory: String, keeps: Bool) -> any EngineSlot {
    // The shape's own sizes are left out, so that stores kept by earlier releases are found.
    let ownKeyLength = Dataset(count: 1, shape: Record.shape).keyLength
    let isResized = (Record.keyLength, Record.valueLength) != (ownKeyLength, Record.shape.valueLength)
    let sizes = isResized ? "-k\(Record.keyLength)-v\(Record.valueLength)" : ""
    let folder = "\(directory)/\(label)/\(Record.shape.rawValue)-\(n)\(sizes)"
    return switch base {
    case .backend: Slot<BackendEngine>(n: n, folder: folder, options: words, keeps: keeps)
    case .c: Slot<CEngine>(n: n, folder: folder, options: words, keeps: keeps)
    case .lmdb: Slot<LMDBEngine>(n: n, folder: folder, options: words, keeps: keeps)
    case .lmdbWriteMap: Slot<LMDBWriteMapEngine>(n: n, folder: folder, options: words, keeps: keeps)
    case .rocksdb: Slot<RocksDBEngine>(n: n, folder: folder, options: words, keeps: keeps)
    case .hash: Slot<HashEngine>(n: n, folder: folder, options: words, keeps: false)
    }
  }
}

/// An engine's name, its folder and its loaded store, with the engine's type hidden: the timed loops below it are generic.
protocol EngineSlot: AnyObject {
  var configuration: String { get }
  var handicap: String? { get }
  var onlyReads: Bool { get }
  /// Loads afresh and keeps the store for the tests that follow.
  func load() throws -> Measurement
  func bulk() throws -> Measurement
  func write(_ test: WriteTest, seed: UInt64) throws -> Measurement
  /// Each thread calls `whenWarm` between its warm-up and its measurement.
  func read(_ read: EngineRead, seed: UInt64, zipf: Zipf?, whenWarm: @escaping () throws -> Void) throws
    -> [Measurement]
  /// Opens the loaded store with additional options. An open store is closed and synced first.
  func reopen(adding extra: [String]) throws
  /// Reopens the store with its files evicted from the page cache.
  func evict() throws
  /// Reads an evicted store back into memory.
  func restore() throws
  /// Runs `body` while a thread overwrites random records, in `rate` commits per second or at full speed.
  func besideWriter<R>(rate: Int?, _ body: () throws -> R) throws -> (result: R, work: BackgroundWriter.Work)
  var fileBytes: Int { get }
  var isOpen: Bool { get }
  func close()
}

final class Slot<Store: Engine>: EngineSlot {
  private let n: UInt64
  private let folder: String
  private let options: [String]
  /// What an earlier run loaded is opened as it is.
  private let keeps: Bool
  private var store: Store?
  private var isEvicted = false

  init(n: UInt64, folder: String, options: [String], keeps: Bool) {
    self.n = n
    self.folder = folder
    self.options = options
    self.keeps = keeps
  }

  var configuration: String { ([Store.configuration] + options + [handicap].compactMap { $0 }).joined(separator: "; ") }
  var handicap: String? { Store.handicap }
  var onlyReads: Bool { Store.onlyReads }

  var isOpen: Bool { store != nil }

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

  /// Files of the writing tests are a few times their data.
  private func warmMemory() { WarmMemory.touch(bytes: max(256 << 20, Int(n) * Record.length * 4)) }

  func load() throws -> Measurement {
    close()
    // Made when all is there. Some options shape the store, so it tells them.
    let (loaded, shaping) = (folder + "/loaded", options.joined(separator: " "))
    if keeps, (try? String(contentsOfFile: loaded, encoding: .utf8)) == shaping {
      store = try Store(directory: folder + "/random", count: n, options: options)
      return Measurement()
    }
    try? FileManager.default.removeItem(atPath: loaded)
    let store = try fresh("random")
    warmMemory()
    self.store = store
    let result = try WriteTest.load.run(store, n: n, seed: 0)
    try store.settle()
    if keeps, !FileManager.default.createFile(atPath: loaded, contents: Data(shaping.utf8)) {
      throw BenchError("cannot write \(loaded)")
    }
    return result
  }

  func bulk() throws -> Measurement {
    let sorted = try fresh("sorted")
    defer {
      sorted.close()
      try? FileManager.default.removeItem(atPath: folder + "/sorted")
    }
    warmMemory()
    return try WriteTest.bulk.run(sorted, n: n, seed: 0)
  }

  func write(_ test: WriteTest, seed: UInt64) throws -> Measurement {
    let store = try opened()
    warmMemory()
    let device = test.countsDeviceBytes ? Device(of: folder) : nil
    let before = device?.writtenBytes
    var result = try test.run(store, n: n, seed: seed)
    if let before, let after = device?.writtenBytes { result.deviceBytes = after - before }
    try store.settle()
    return result
  }

  func reopen(adding extra: [String]) throws {
    if isOpen {
      close()
      // Otherwise the kernel would write these pages during a later measurement.
      syncFiles(below: folder)
    }
    store = try Store(directory: folder + "/random", count: n, options: options + extra)
  }

  func evict() throws {
    close()
    syncFiles(below: folder, evicts: true)
    store = try Store(directory: folder + "/random", count: n, options: options)
    isEvicted = true
  }

  func restore() throws {
    if isEvicted { _ = try read(EngineRead(test: .full, threads: 1), seed: 0, zipf: nil) {} }
    isEvicted = false
  }

  func read(_ read: EngineRead, seed: UInt64, zipf: Zipf?, whenWarm: @escaping () throws -> Void) throws
    -> [Measurement]
  {
    let store = try opened()
    let (n, test, threads) = (n, read.test, read.threads)
    let line = StartingLine(threads)
    return try onThreads(threads) { thread in
      var reader: Store.Reader
      do { reader = try store.makeReader() } catch {
        line.wait()
        throw error
      }
      // A twentieth of the work with other choices brings caches and tables to the state they stay in.
      let rounds = max(2, test.rounds(n) / read.thin)
      let warm = ReadPlan(n: n, rounds: max(1, rounds / 20), seed: ~seed, zipf: zipf)
      let warming = Result {
        if read.isCold { return }
        if read.reopens { try Self.getEveryKey(&reader, n: n) }
        _ = try reader.measure(test, warm)
      }
      line.wait()
      try warming.get()
      try whenWarm()
      let plan = ReadPlan(n: n, rounds: rounds, seed: ReadPlan.seed(seed, ofReader: thread), zipf: zipf)
      return try reader.measure(test, plan)
    }
  }

  /// A store that was just opened has an empty mapping. Needletail also has yet to verify its pages and to learn its hints.
  private static func getEveryKey(_ reader: inout Store.Reader, n: UInt64) throws {
    let key = KeyBlock(capacity: 1)
    for id in 0..<n {
      key.set(0, number: 2 * id)
      guard try reader.transaction({ try $0.get(key.key(0)) }) != nil else {
        throw BenchError("record \(id) is missing")
      }
    }
  }

  func besideWriter<R>(rate: Int?, _ body: () throws -> R) throws -> (result: R, work: BackgroundWriter.Work) {
    let store = try opened()
    let writer = BackgroundWriter(n: n, rate: rate) { try store.write($0, durable: false) }
    let result = Result { try body() }
    let work = try writer.stop()
    return (try result.get(), work)
  }

  /// Blocks the store's files occupy.
  var fileBytes: Int {
    guard let walk = FileManager.default.enumerator(atPath: folder + "/random") else { return 0 }
    var total = 0
    for case let name as String in walk {
      var status = stat()
      if stat(folder + "/random/" + name, &status) == 0 { total += Int(status.st_blocks) * 512 }
    }
    return total
  }

  func close() {
    store?.close()
    store = nil
  }
}
