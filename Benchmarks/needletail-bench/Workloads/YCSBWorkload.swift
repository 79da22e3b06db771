// YCSB's core workloads: what is asked for, how often, and which records are popular. Proportions and distributions are those of the
// files workloada … workloadf that YCSB comes with.

enum YCSBStep: String, CaseIterable {
  case read, update, insert, scan
  /// A read, then an update of the same record.
  case readModifyWrite = "read-modify-write"
}

enum Distribution: String, CaseIterable {
  case uniform, zipfian, latest
}

struct YCSBWorkload {
  static let core = [
    YCSBWorkload(name: "a", [.read: 0.5, .update: 0.5]), YCSBWorkload(name: "b", [.read: 0.95, .update: 0.05]),
    YCSBWorkload(name: "c", [.read: 1]), YCSBWorkload(name: "d", [.read: 0.95, .insert: 0.05], .latest),
    YCSBWorkload(name: "e", [.scan: 0.95, .insert: 0.05]),
    YCSBWorkload(name: "f", [.read: 0.5, .readModifyWrite: 0.5]),
  ]

  let name: String
  /// Shares that add up to 1, the largest first.
  fileprivate let steps: [(step: YCSBStep, share: Double)]
  var distribution: Distribution
  var scanMax: UInt64 = 100

  init(name: String, _ weights: [YCSBStep: Double], _ distribution: Distribution = .zipfian) {
    (self.name, self.distribution) = (name, distribution)
    let sum = weights.values.reduce(0, +)
    steps = YCSBStep.allCases.map { ($0, (weights[$0] ?? 0) / sum) }.filter { $0.1 > 0 }.sorted { $0.1 > $1.1 }
  }

  private func has(_ step: YCSBStep) -> Bool { steps.contains { $0.step == step } }

  var inserts: Bool { has(.insert) }
  var scans: Bool { has(.scan) }
  var writes: Bool { inserts || has(.update) || has(.readModifyWrite) }

  /// For the table that ends a run.
  var summary: String {
    "\(name): " + steps.map { "\(JSONLine.figure($0.share * 100)) % \($0.step.rawValue)" }.joined(separator: ", ")
  }
}

struct YCSBOperation {
  var step: YCSBStep
  /// The record, as `Record` numbers them.
  var id: UInt64
  /// Records of a scan.
  var length = 1
}

/// Where records lie. They are numbered in the order they were inserted, which is not that of their keys.
struct YCSBRecords {
  /// There before the workload.
  var count: UInt64
  private let scatter: Permutation?
  /// Inserted by earlier measurements, and not read again.
  fileprivate var skipped: UInt64 = 0

  /// `most`: with all that will be inserted.
  init(count: UInt64, most: UInt64) { (self.count, scatter) = (count, Permutation(count: most)) }

  /// Numbered in the order of their keys, as a matrix loads them.
  init(count: UInt64, inserted: UInt64) { (self.count, scatter, skipped) = (count, nil, inserted) }

  func id(_ number: UInt64) -> UInt64 { scatter?(number) ?? number }
}

/// How popular records are.
struct YCSBPopularity {
  /// Ranks of ten billion items, hashed onto the records there are, as YCSB's scrambled generator does.
  fileprivate let scrambled = Zipf(count: 10_000_000_000, theta: 0.99, zeta: 26.469_028_201_783_02)
  /// Rank 0 is the newest record.
  fileprivate let latest: Zipf

  init(records: UInt64) { latest = Zipf(count: records, theta: 0.99) }
}

/// What one client does. It depends on the seed and on nothing that happens: clients ask for records that were there before, and for
/// those they inserted themselves.
struct YCSBClient {
  private let workload: YCSBWorkload
  private let records: YCSBRecords
  private let popularity: YCSBPopularity
  private let number: UInt64
  private let clients: UInt64
  private(set) var inserted: UInt64 = 0
  private var rng: Rng

  init(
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
    var draw = Double(rng.next() >> 11) * 0x1p-53
    let step =
      workload.steps.first {
        draw -= $0.share
        return draw < 0
      }?.step ?? workload.steps[0].step
    guard step == .insert else {
      let length = step == .scan ? Int(1 + rng.below(workload.scanMax)) : 1
      return YCSBOperation(step: step, id: records.id(popular()), length: length)
    }
    inserted += 1
    return YCSBOperation(step: step, id: records.id(own(inserted - 1)))
  }

  /// Clients take turns, so that none needs to know of the others.
  private func own(_ index: UInt64) -> UInt64 { records.count + records.skipped + index * clients + number }

  private mutating func popular() -> UInt64 {
    switch workload.distribution {
    case .uniform: return rng.below(records.count)
    case .zipfian: return mix64(popularity.scrambled.rank(&rng)) % records.count
    case .latest:
      let age = popularity.latest.rank(&rng)
      return age < inserted ? own(inserted - 1 - age) : records.count - 1 - (age - inserted)
    }
  }
}
