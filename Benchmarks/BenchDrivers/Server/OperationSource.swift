// Generates one client thread's operations. They depend only on the seed, so every server gets the same ones.
//
// Finding a key in a table takes two cache misses in a row, which cost more than a server's get. Operations are
// therefore drawn ahead, and their records are prefetched in two steps while they wait.

struct OperationSource {
  private static let batch = 16

  /// The number of loaded records.
  let records: UInt64
  /// The inserts that `next` has returned.
  private(set) var inserted: UInt64 = 0
  private let template: ServerOperation
  /// Nil for a single test with uniform keys.
  private var chooser: YCSBClient?
  private let isMix: Bool
  private var requests: Requests.Cursor?
  private var rng: Rng
  /// Two batches of the next operations, as a ring that starts at `position`.
  private var ahead: InlineArray<32, ServerOperation>
  private var position = 0

  init(_ test: ServerTest, records: UInt64, seed: UInt64) {
    self.init(ServerOperation(test: test, id: 0), records: records, chooser: nil, isMix: false, seed: seed)
  }

  init(
    _ workload: ServerWorkload, _ records: YCSBRecords, _ popularity: YCSBPopularity, thread: Int, of threads: Int,
    seed: UInt64
  ) {
    var mix = workload.mix ?? YCSBWorkload(name: "", [.read: 1])
    mix.distribution = workload.distribution
    let isPlain = workload.mix == nil && workload.distribution == .uniform
    self.init(
      ServerOperation(test: workload.test ?? .get, id: 0, limit: workload.limit ?? 1), records: records.count,
      chooser: isPlain ? nil : YCSBClient(mix, records, popularity, number: thread, of: threads, seed: seed),
      isMix: workload.mix != nil,
      requests: workload.replaysRequests ? Record.requests?.cursor(reader: thread, of: threads) : nil,
      seed: thread == 0 ? seed : mix64(seed) &+ UInt64(thread))
  }

  private init(
    _ template: ServerOperation, records: UInt64, chooser: YCSBClient?, isMix: Bool, requests: Requests.Cursor? = nil,
    seed: UInt64
  ) {
    (self.template, self.records, self.chooser, self.isMix) = (template, records, chooser, isMix)
    (self.requests, rng) = (requests, Rng(seed: seed))
    ahead = InlineArray(repeating: template)
    for i in ahead.indices { ahead[i] = draw() }
  }

  @inline(__always)
  mutating func next() -> ServerOperation {
    let operation = ahead[position]
    position = (position + 1) % ahead.count
    if position % Self.batch == 0 { refill() }
    if operation.step == .insert { inserted += 1 }
    return operation
  }

  /// Replaces the batch that has just been used. Prefetches in a row overlap even if they miss the TLB. The bytes are
  /// prefetched only for the very next batch, because the system calls between two batches would evict them.
  private mutating func refill() {
    let used = (position + Self.batch) % ahead.count
    for i in position..<position + Self.batch { Record.prefetchBytes(of: ahead[i].id) }
    for i in used..<used + Self.batch { ahead[i] = draw() }
    for i in used..<used + Self.batch { Record.prefetchEntry(of: ahead[i].id) }
  }

  @inline(__always)
  private mutating func draw() -> ServerOperation {
    var operation = template
    guard let chosen = chooser?.next() else {
      operation.id = requests?.next() ?? rng.below(records)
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
