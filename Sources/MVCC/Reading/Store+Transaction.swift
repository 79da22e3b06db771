// The read side of transactions. A read-only transaction runs on the read path, on a pinned snapshot. Any other has a
// dry run first, which measures its scans and its response while it can still be rejected.
import NeedletailBackend
import NeedletailSystem

extension Store {
  package enum TransactionExecution {
    /// On a thread that other requests wait for. `scanLimitExceeded`, or `responseTooLarge` with `inlineLimit`, means that
    /// the transaction must move to another thread.
    case inline(bytesMax: Int)
    case apart(ContinuationCheck)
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
      case .apart(let goesOn): (bufferedResponseLimit, reads.transactionRecords, goesOn)
      }
    do throws(MVCCError) {
      return try ReadBudget.with(recordsMax, goesOn: goesOn) { (budget) throws(MVCCError) in
        let state = state(view, budget)
        if state.current.isCold { state.request(transaction, valueBytes: 16 * MemoryLimit.loadBytes) }
        var path = try TransactionPath(transaction, in: state, self)
        try transaction.check(&path, in: state, self)
        let start = out.reserve(ResponseHeaderEncoder.maxSize)
        out.advance(header.write(start, revision: state.revision, term: term) - start)
        var reading = TransactionReader(store: self, state: state, path: path, mark: mark, bound: bound)
        try reading.run(transaction, into: &out)
        return OperationCounts(reads: path.lookups + reading.ranges)
      }
    } catch {
      out.truncate(to: mark)
      throw error
    }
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
  /// A dry run skips writes.
  var isDryRun = false
  /// Ranges executed so far.
  var ranges = 0

  mutating func run(_ transaction: Transaction, into out: inout OutBuffer) throws(MVCCError) {
    let holds = path.next()
    TransactionResponseEncoder.appendBranch(holds, to: &out)
    for operation in holds ? transaction.success : transaction.failure {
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
}
