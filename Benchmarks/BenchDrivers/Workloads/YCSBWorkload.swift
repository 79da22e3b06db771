// YCSB's core workloads: the operations, their proportions, and the popularity of records. Proportions and
// distributions are those of YCSB's files workloada … workloadf.

package enum YCSBStep: String, CaseIterable {
  case read, update, insert, scan
  /// A read, then an update of the same record.
  case readModifyWrite = "read-modify-write"

  package var writes: Bool { self != .read && self != .scan }

  /// Its position in `allCases`.
  package var index: Int {
    switch self {
    case .read: 0
    case .update: 1
    case .insert: 2
    case .scan: 3
    case .readModifyWrite: 4
    }
  }
}

package enum Distribution: String, CaseIterable {
  case uniform, zipfian, latest
  /// A hundred scattered records, which stay in the page cache however large the store is.
  case hot
}

package struct YCSBWorkload {
  package static let core = [
    YCSBWorkload(name: "a", [.read: 0.5, .update: 0.5]), YCSBWorkload(name: "b", [.read: 0.95, .update: 0.05]),
    YCSBWorkload(name: "c", [.read: 1]), YCSBWorkload(name: "d", [.read: 0.95, .insert: 0.05], .latest),
    YCSBWorkload(name: "e", [.scan: 0.95, .insert: 0.05]),
    YCSBWorkload(name: "f", [.read: 0.5, .readModifyWrite: 0.5]),
  ]

  package let name: String
  /// Shares that add up to 1, the largest first.
  fileprivate let steps: [(step: YCSBStep, share: Double)]
  package var distribution: Distribution
  package var scanLengths = YCSBLengths(1...100)

  package init(name: String, _ weights: [YCSBStep: Double], _ distribution: Distribution = .zipfian) {
    (self.name, self.distribution) = (name, distribution)
    let sum = weights.values.reduce(0, +)
    steps = YCSBStep.allCases.map { ($0, (weights[$0] ?? 0) / sum) }.filter { $0.1 > 0 }.sorted { $0.1 > $1.1 }
  }

  private func has(_ step: YCSBStep) -> Bool { steps.contains { $0.step == step } }

  package var inserts: Bool { has(.insert) }
  package var scans: Bool { has(.scan) }
  package var writes: Bool { inserts || has(.update) || has(.readModifyWrite) }

  private var shares: [String] { steps.map { "\(JSONLine.figure($0.share * 100)) % \($0.step.rawValue)" } }
  package var summary: String { "\(name): " + shares.joined(separator: ", ") }

  /// Everything that defines the workload, which a file's name does not.
  package var mix: String {
    (shares + [distribution.rawValue] + (scans ? ["scans of \(scanLengths.name)"] : [])).joined(separator: ", ")
  }
}

/// The lengths of scans or of fields.
package struct YCSBLengths {
  private let range: ClosedRange<Int>
  /// Nil for uniform lengths.
  private let zipf: Zipf?

  package init(_ range: ClosedRange<Int>, isZipfian: Bool = false) {
    (self.range, zipf) = (range, isZipfian ? Zipf(count: UInt64(range.count), theta: 0.99) : nil)
  }

  package var name: String { (zipf == nil ? "" : "zipfian ") + "\(range.lowerBound) to \(range.upperBound)" }

  package func draw(_ rng: inout Rng) -> Int {
    range.lowerBound + Int(zipf?.rank(&rng) ?? rng.below(UInt64(range.count)))
  }
}

struct YCSBOperation {
  var step: YCSBStep
  /// The record, as `Record` numbers them.
  var id: UInt64
  /// The number of records per scan.
  var length = 1
}

/// Maps record numbers to IDs. Records are numbered in insertion order, which differs from key order.
package struct YCSBRecords {
  /// The number of records before the workload.
  package var count: UInt64
  private let scatter: Permutation?
  /// The number of records that earlier measurements inserted. They are not read, and new inserts are numbered after
  /// them.
  fileprivate var skipped: UInt64 = 0

  /// `most` is an upper bound on the number of records after all inserts.
  package init(count: UInt64, most: UInt64) { (self.count, scatter) = (count, Permutation(count: most)) }

  /// For records that are numbered in key order, which is how a matrix loads them.
  package init(count: UInt64, inserted: UInt64) { (self.count, scatter, skipped) = (count, nil, inserted) }

  func id(_ number: UInt64) -> UInt64 { scatter?(number) ?? number }
}

/// The skewed distributions of record popularity.
package struct YCSBPopularity {
  /// Ranks of ten billion items, hashed onto the existing records, as in YCSB's scrambled generator.
  fileprivate let scrambled = Zipf(count: 10_000_000_000, theta: 0.99, zeta: 26.469_028_201_783_02)
  /// Rank 0 is the newest record.
  fileprivate let latest: Zipf

  package init(records: UInt64) { latest = Zipf(count: records, theta: 0.99) }
}

/// Generates one client's operations. They depend only on the seed, not on timing: a client reads only records that
/// existed before, and those that it inserted itself.
package struct YCSBClient {
  private let workload: YCSBWorkload
  private let records: YCSBRecords
  private let popularity: YCSBPopularity
  private let number: UInt64
  private let clients: UInt64
  package private(set) var inserted: UInt64 = 0
  private var rng: Rng

  package init(
    _ workload: YCSBWorkload, _ records: YCSBRecords, _ popularity: YCSBPopularity, number: Int, of clients: Int,
    seed: UInt64
  ) {
    self.workload = workload
    self.records = records
    self.popularity = popularity
    self.number = UInt64(number)
    self.clients = UInt64(clients)
    rng = Rng(seed: mix64(seed) &+ UInt64(number))
  }

  mutating func next() -> YCSBOperation {
    var draw = rng.fraction()
    let step =
      workload.steps.first {
        draw -= $0.share
        return draw < 0
      }?.step ?? workload.steps[0].step
    guard step == .insert else {
      let length = step == .scan ? workload.scanLengths.draw(&rng) : 1
      return YCSBOperation(step: step, id: records.id(popular()), length: length)
    }
    inserted += 1
    return YCSBOperation(step: step, id: records.id(own(inserted - 1)))
  }

  /// The record number of this client's insert `index`. The clients' numbers are interleaved, so that inserts need no
  /// coordination.
  private func own(_ index: UInt64) -> UInt64 { records.count + records.skipped + index * clients + number }

  private mutating func popular() -> UInt64 {
    switch workload.distribution {
    case .uniform: return rng.below(records.count)
    case .zipfian: return mix64(popularity.scrambled.rank(&rng)) % records.count
    case .hot: return mix64(rng.below(100)) % records.count
    case .latest:
      let age = popularity.latest.rank(&rng)
      return age < inserted ? own(inserted - 1 - age) : records.count - 1 - (age - inserted)
    }
  }
}
