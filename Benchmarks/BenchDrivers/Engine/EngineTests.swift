// The tests of engines, one row each. Flags, help, plans and results derive from these rows. The tests run in this order:
// loads, reads, other writes.

/// A test's name in RocksDB's and LevelDB's db_bench, and how the test differs from that one.
typealias DBBenchAlias = (name: String, remark: String)

package struct ReadTest {
  package static let all = [
    get,
    ReadTest(name: "getfresh", loop: .freshGets),
    // This get has no cache misses, so memory latency does not hide the cost of the transaction.
    ReadTest(name: "getsame", loop: .freshGets, keys: .same, isUsual: false) { 5 * get.rounds($0) },
    ReadTest(name: "multiget", loop: .multigets(16), alias: ("multireadrandom", ", 16 keys at a time")),
    ReadTest(name: "multiget256", loop: .multigets(256), isUsual: false),
    ReadTest(name: "zipf", loop: .gets, keys: .zipf),
    ReadTest(name: "miss", loop: .gets, keys: .missing, alias: ("readmissing", "")),
    ReadTest(name: "seek", loop: .seeks, isUsual: false),
    ReadTest(name: "scan100", loop: .scans(100), unit: "records", alias: ("seekrandom", ", with 100 nexts")) {
      Int(min(max($0 / 500, 64), 2_000))
    },
    ReadTest(name: "scan10k", loop: .scans(10_000), unit: "records", isUsual: false) { _ in 20 },
    full,
    ReadTest(name: "count", loop: .counts, unit: "counts") { _ in 64 },
    ReadTest(name: "getfirst", loop: .gets, keys: .onceShuffled, isUsual: false),
    ReadTest(name: "getseq", loop: .gets, keys: .onceInOrder, isUsual: false),
  ]
  package static let get = ReadTest(name: "get", loop: .gets, alias: ("readrandom", ""))
  static let full = ReadTest(name: "full", loop: .fullScans, unit: "records", alias: ("readseq", "")) { _ in 3 }

  package let name: String
  let loop: ReadLoop
  package var keys = KeyChoice.uniform
  package var unit = "keys"
  /// Whether it runs without being named.
  var isUsual = true
  var alias: DBBenchAlias?
  /// The rounds per thread, given the number of records. A round is a block of gets or scans, a full scan, or a count.
  var rounds: @Sendable (UInt64) -> Int = { Int(min(max($0, 64_000), 1_000_000)) / ReadLoop.transactionLength }

  /// The user's requests, if they replace the test's keys.
  package var requests: Requests? { name == Self.get.name ? Record.requests : nil }

  /// Every get is the first of its key. The test runs in a new process, without a warm-up.
  package var getsEachKeyOnce: Bool { keys == .onceShuffled || keys == .onceInOrder }

  /// Whether an operation in memory is so short that reading the clock would distort its rate.
  package var isBrief: Bool { unit == "keys" }
}

package struct WriteTest {
  package static let all = [
    load,
    WriteTest(
      name: "bulk", loop: WriteLoop.bulk, store: .temporary, records: 10_000, seconds: (0.2, 2e-6),
      alias: ("fillseq", ", sorted into an empty store")),
    WriteTest(
      name: "queue", loop: WriteLoop.queue, store: .temporary, records: 100, syncs: .never, seconds: (0.2, 2e-6),
      runs: .ifNamed),
    WriteTest(name: "ow1000", loop: WriteLoop.overwrite, syncs: .never, alias: ("overwrite", ", 1,000 per batch")),
    WriteTest(name: "ow1000sync", loop: WriteLoop.overwrite, runs: .inMatrix),
    WriteTest(name: "churn", loop: WriteLoop.churn, batches: 300, seconds: (10, 0)),
    WriteTest(name: "churnzipf", loop: WriteLoop.churn, keys: .zipf, batches: 300, seconds: (10, 0), runs: .inMatrix),
    WriteTest(name: "churnseq", loop: WriteLoop.churn, keys: .sequential, batches: 300, runs: .inMatrix),
    WriteTest(
      name: "commit1", loop: WriteLoop.overwrite, records: 1, batches: 1_000, syncs: .eachBatch, seconds: (6, 0),
      alias: ("fillsync", ", each synced")),
    WriteTest(
      name: "commit100", loop: WriteLoop.overwrite, records: 100, batches: 200, syncs: .eachBatch, seconds: (6, 0)),
  ]
  package static let load = WriteTest(
    name: "load", loop: WriteLoop.load, store: .new, seconds: (0.2, 10e-6), alias: ("fillrandom", ", 1,000 per batch"))

  package enum Store {
    /// An empty store, which the following tests use.
    case new
    /// An empty store, which is removed afterwards.
    case temporary
    case loaded
  }

  package enum Syncs {
    case never, atEnd, eachBatch
  }

  /// Where the test runs without being named.
  package enum Runs {
    case always, inMatrix, ifNamed
  }

  package let name: String
  let loop: @Sendable (WriteLoop) -> () throws -> Void
  package var store = Store.loaded
  package var keys = KeyChoice.uniform
  /// The records per batch, and the batches of an overwrite, for values of up to 16 KiB.
  package var records = 1_000
  var batches = 100
  package var syncs = Syncs.atEnd
  /// The estimated duration.
  package var seconds = (fixed: 1.5, perRecord: 0.0)
  package var runs = Runs.always
  var alias: DBBenchAlias?

  package func duration(_ n: UInt64) -> Double { seconds.fixed + Double(n) * seconds.perRecord }

  /// The unit of the rate.
  package var unit: String { syncs == .eachBatch ? "transactions" : "records" }

  /// Whether the test syncs all its overwrites within the timed part, so that the device's byte counter is reported.
  package var countsDeviceBytes: Bool { store == .loaded && syncs == .atEnd }
}

package enum EngineTests {
  package static let names = WriteTest.all.map(\.name) + ReadTest.all.map(\.name)
  private static let aliases = Array(zip(names, WriteTest.all.map(\.alias) + ReadTest.all.map(\.alias)))

  /// The tests that run without being named.
  package static func usual(inMatrix: Bool) -> [String] {
    WriteTest.all.filter { $0.runs == .always || inMatrix && $0.runs == .inMatrix }.map(\.name)
      + ReadTest.all.filter(\.isUsual).map(\.name)
  }

  package static func isRead(_ name: String) -> Bool { ReadTest.all.contains { $0.name == name } }

  /// Translates a name of db_bench.
  package static func resolve(_ name: String) -> String { aliases.first { $0.1?.name == name }?.0 ?? name }

  package static var help: String {
    let usual = usual(inMatrix: false)
    let others = aliases.compactMap { name, alias in alias.map { "\($0.name) is \(name)\($0.remark)" } }
    return "Tests: \(usual.joined(separator: ", ")). These run only if --tests names them: "
      + names.filter { !usual.contains($0) }.joined(separator: ", ")
      + ". These names of RocksDB's db_bench are also accepted: \(others.joined(separator: "; "))."
  }
}

/// Which records a test reads or overwrites.
package enum KeyChoice {
  case uniform, zipf, sequential, same
  /// Keys between those of uniformly chosen records.
  case missing
  case onceShuffled, onceInOrder

  /// The distribution of `zipf`. Computing it takes O(n).
  package func popularity(n: UInt64) -> Zipf? { self == .zipf ? Zipf(count: n, theta: 0.99) : nil }

  /// Returns a generator of record IDs. One that returns each ID once omits the first `skipped`.
  func ids(n: UInt64, seed: UInt64, _ popularity: Zipf?, skipped: UInt64 = 0) -> () -> UInt64 {
    var rng = Rng(seed: seed)
    if let popularity { return { [scatter = Permutation(count: n)] in scatter(popularity.rank(&rng)) } }
    if self == .same { return { n / 2 } }
    var position = skipped
    if self == .onceInOrder { return { exchange(&position, with: position + 1) } }
    if self == .onceShuffled {
      // A single permutation is the order of the load, in which large values lie on the disk.
      return { [scatter = Permutation(count: n)] in scatter(n - 1 - scatter(exchange(&position, with: position + 1))) }
    }
    guard self == .sequential else { return { rng.below(n) } }
    var last = rng.below(n)
    return {
      last = (last + 1) % n
      return last
    }
  }
}
