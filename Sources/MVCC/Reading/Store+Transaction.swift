// The read side of transactions. A read-only transaction runs on the read path, on a pinned snapshot. Any other has a
// dry run first, which measures its scans and its response while it can still be rejected.
import NeedletailBackend
import NeedletailSystem

extension Store {
  package enum TransactionExecution {
    /// On a thread that other requests wait for. `scanLimitExceeded`, or `responseTooLarge` with `inlineLimit`, means that
    /// the transaction must move to another thread.
    case inline(bytesMax: Int)
    case apart(bytesMax: Int = .max, ContinuationCheck)
  }

  /// Appends a TxnResponse body. The transaction must be validated and `isReadOnly`. On error, `out` is unchanged.
  @discardableResult
  package func readTransaction(
    _ view: SnapshotView, _ transaction: Transaction, term: UInt64, _ place: TransactionExecution = .apart({ true }),
    into out: inout OutBuffer
  ) throws(MVCCError) -> OperationCounts {
    let mark = out.count
    let (bound, recordsMax, goesOn): (Int, Int, ContinuationCheck?) =
      switch place {
      case .inline(let bytesMax): (min(inlineLimit, bufferedResponseLimit, bytesMax), reads.inlineRecords, nil)
      case .apart(let bytesMax, let goesOn): (min(bufferedResponseLimit, bytesMax), reads.transactionRecords, goesOn)
      }
    do throws(MVCCError) {
      return try ReadBudget.with(recordsMax, goesOn: goesOn) { (budget) throws(MVCCError) in
        let state = state(view, budget)
        if goesOn == nil, transaction.hasScans {
          // Two rank lookups for each range would slow down short transactions.
          budget.stop(after: 256) { (try? self.records(scannedBy: transaction, state)) ?? 0 > recordsMax }
        }
        if state.current.isCold { state.request(transaction, valueBytes: 16 * MemoryLimit.loadBytes) }
        var path = try TransactionPath(transaction, in: state, self)
        try transaction.check(&path, in: state, self)
        let start = out.reserve(ResponseHeaderEncoder.maxSize)
        out.advance(header.write(start, revision: state.revision, term: term) - start)
        var reading = TransactionReader(store: self, state: state, path: path, mark: mark, bound: bound, view: view)
        try reading.run(transaction, into: &out)
        return OperationCounts(reads: path.lookups + reading.ranges)
      }
    } catch {
      out.truncate(to: mark)
      throw error
    }
  }

  /// About the most records that the transaction's own ranges can scan.
  private func records(scannedBy transaction: Transaction, _ state: StoreState) throws(MVCCError) -> Int {
    func records(_ query: RangeQuery) throws(MVCCError) -> Int {
      guard !query.rangeEnd.isEmpty, !query.countOnly else { return 0 }
      let range = KeyRange(key: query.key, rangeEnd: query.rangeEnd)
      let reader = RangeReader(store: self, state: state, range: range, revision: state.revision, bound: 0)
      return min(Int(try reader.count()), query.scannedMax)
    }
    var (compared, most) = (0, 0)
    for comparison in transaction.comparisons {
      compared += try records(RangeQuery(key: comparison.key, rangeEnd: comparison.rangeEnd))
    }
    for branch in [transaction.success, transaction.failure] {
      var sum = 0
      for case .range(let query) in branch { sum += try records(query) }
      most = max(most, sum)
    }
    return compared + most
  }
}

extension Transaction {
  fileprivate var hasScans: Bool {
    func isScan(_ operation: Operation) -> Bool {
      if case .range(let query) = operation { !query.rangeEnd.isEmpty } else { false }
    }
    return comparisons.contains { !$0.rangeEnd.isEmpty } || success.contains(where: isScan)
      || failure.contains(where: isScan)
  }
}

/// Executes the reads of a transaction along the chosen branches.
struct TransactionReader {
  let store: Store
  let state: StoreState
  var path: TransactionPath
  /// The response's offset in the output, and its size limit.
  let mark: Int
  let bound: Int
  /// The snapshot of `state`, if plain gets may be looked up in groups. A command has none.
  var view: SnapshotView?
  /// A dry run skips writes.
  var isDryRun = false
  /// Ranges executed so far.
  var ranges = 0

  mutating func run(_ transaction: Transaction, into out: inout OutBuffer) throws(MVCCError) {
    let holds = path.next()
    TransactionResponseEncoder.appendBranch(holds, to: &out)
    var operations = (holds ? transaction.success : transaction.failure)[...]
    while true {
      try runGets(&operations, into: &out)
      guard let operation = operations.popFirst() else { return }
      let start = out.count
      switch operation {
      case .range(let query):
        try store.rangePart(state, query, bound, into: &out)
        ranges += 1
        TransactionResponseEncoder.wrap(.range, from: start, in: &out)
      case .transaction(let nested):
        TransactionResponseEncoder.appendEmptyHeader(to: &out)
        try run(nested, into: &out)
        TransactionResponseEncoder.wrap(.transaction, from: start, in: &out)
        // Each nesting level moves the inner bytes once more.
        state.budget.spend(bytes: out.count - start)
      case .put, .deleteRange, .none:
        guard isDryRun else { throw .corrupt("a write in a read-only transaction") }
        // Account for a put's previous pair. `checkPrevious` covers those of deletions.
        if case .put(let command) = operation, command.prevKV {
          try store.rangePart(state, RangeQuery(key: command.key), bound, into: &out)
        }
      }
      guard out.count - mark <= bound else { throw .responseTooLarge(limit: bound) }
    }
  }

  /// Runs and removes the leading plain gets. A group that fails is left for single gets, which report the error.
  private mutating func runGets(_ operations: inout ArraySlice<Transaction.Operation>, into out: inout OutBuffer)
    throws(MVCCError)
  {
    guard let view else { return }
    var keys = InlineArray<16, UnsafeRawBufferPointer>(repeating: .init(start: nil, count: 0))
    while true {
      var count = 0
      for operation in operations.prefix(keys.count) {
        guard case .range(let query) = operation, query.isPlainGet, query.revision == 0,
          query.key.count <= store.keyLimit
        else { break }
        keys[count] = query.key
        count += 1
      }
      guard count > 1 else { return }
      let start = out.count
      let isRead = keys.span.extracting(first: count).withUnsafeBufferPointer {
        store.appendParts(view, $0, end: mark + bound, to: &out)
      }
      guard isRead else {
        self.view = nil
        return out.truncate(to: start)
      }
      state.budget.spend(2 * count - 1)
      try state.budget.take()
      ranges += count
      operations.removeFirst(count)
    }
  }
}
