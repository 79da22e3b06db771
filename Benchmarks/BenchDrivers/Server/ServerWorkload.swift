// Which requests a load sends to a server, and for which records.

package struct ServerWorkload {
  package enum Kind {
    case single(ServerTest)
    case mix(YCSBWorkload)
  }

  package var kind: Kind
  /// The number of keys per `range`.
  package var limit: Int?
  package var distribution = Distribution.uniform

  package init(_ test: ServerTest) { kind = .single(test) }
  package init(_ mix: YCSBWorkload) { (kind, distribution) = (.mix(mix), mix.distribution) }

  /// `get`, `range`, `ycsb-a`.
  package init?(name: String) {
    if let test = ServerTest.allCases.first(where: { $0.rawValue == name }) {
      self.init(test)
    } else {
      guard let mix = YCSBWorkload.core.first(where: { "ycsb-" + $0.name == name }) else { return nil }
      self.init(mix)
    }
  }

  package static let names = ServerTest.allCases.map(\.rawValue) + YCSBWorkload.core.map { "ycsb-" + $0.name }

  package var name: String {
    switch kind {
    case .single(let test): test.rawValue
    case .mix(let mix): "ycsb-" + mix.name
    }
  }

  package var test: ServerTest? { if case .single(let test) = kind { test } else { nil } }
  package var mix: YCSBWorkload? { if case .mix(let mix) = kind { mix } else { nil } }

  package var writes: Bool { test == .put || mix?.writes == true }
  /// For a mix with scans, the longest of YCSB's default lengths.
  var keysPerRequest: Int { test == .multiget ? ServerOperation.multigetKeys : limit ?? (mix?.scans == true ? 100 : 1) }
  package var needsOrderedKeys: Bool { test?.row.needsOrderedKeys == true || mix?.scans == true }

  /// The settings that the name does not imply.
  package var details: [String] {
    (limit.map { ["limit \($0)"] } ?? [])
      + (distribution == mix?.distribution ?? .uniform ? [] : [distribution.rawValue])
  }

  package var title: String { ([name] + details).joined(separator: ", ") }
}

/// Generates one client thread's operations. They depend only on the seed, so every server gets the same ones.
struct OperationSource {
  /// The number of loaded records.
  let records: UInt64
  private let template: ServerOperation
  /// Nil for a single test with uniform keys.
  private var chooser: YCSBClient?
  private let isMix: Bool
  private var rng: Rng

  init(_ test: ServerTest, records: UInt64, seed: UInt64) {
    (self.records, template, isMix) = (records, ServerOperation(test: test, id: 0), false)
    rng = Rng(seed: seed)
  }

  init(
    _ workload: ServerWorkload, _ records: YCSBRecords, _ popularity: YCSBPopularity, thread: Int, of threads: Int,
    seed: UInt64
  ) {
    (self.records, isMix) = (records.count, workload.mix != nil)
    template = ServerOperation(test: workload.test ?? .get, id: 0, limit: workload.limit ?? 1)
    rng = Rng(seed: thread == 0 ? seed : mix64(seed) &+ UInt64(thread))
    guard isMix || workload.distribution != .uniform else { return }
    var mix = workload.mix ?? YCSBWorkload(name: "", [.read: 1])
    mix.distribution = workload.distribution
    chooser = YCSBClient(mix, records, popularity, number: thread, of: threads, seed: seed)
  }

  var inserted: UInt64 { chooser?.inserted ?? 0 }

  @inline(__always)
  mutating func next() -> ServerOperation {
    var operation = template
    guard let chosen = chooser?.next() else {
      operation.id = rng.below(records)
      return operation
    }
    operation.id = chosen.id
    return isMix ? ServerOperation(chosen) : operation
  }
}

extension ServerOperation {
  init(_ operation: YCSBOperation) {
    switch operation.step {
    case .read: self.init(test: .get, id: operation.id)
    case .update, .insert: self.init(test: .put, id: operation.id)
    case .scan: self.init(test: .range, id: operation.id, limit: operation.length)
    case .readModifyWrite: self.init(test: .get, id: operation.id, writesBack: true)
    }
    step = operation.step
  }
}
