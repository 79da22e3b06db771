// What a transaction reads: one that changes nothing runs where reads do, on a pinned snapshot. Any other is rehearsed before it
// runs: that tells what it would look at and answer while it can still be refused.
import NeedletailBackend
import NeedletailBytes

extension Store {
  package enum TransactionPlace {
    /// Where others wait for it: `tooMuchToRead` and `answerTooLarge` with `inlineLimit` mean that it belongs on a thread of its own.
    case inline(bytesMax: Int)
    case apart(GoesOn)
  }

  /// Appends a TxnResponse body. For transactions that `isReadOnly`, and were found valid. On an error nothing is left
  /// behind in `out`.
  @discardableResult
  package func readTransaction(
    _ view: SnapshotView, _ transaction: Transaction, term: UInt64, _ place: TransactionPlace = .apart({ true }),
    into out: inout OutBuffer
  ) throws(MVCCError) -> OperationCounts {
    let mark = out.count
    let (bound, recordsMax, goesOn): (Int, Int, GoesOn?) =
      switch place {
      case .inline(let bytesMax): (min(inlineLimit, wholeAnswerLimit, bytesMax), reads.inlineRecords, nil)
      case .apart(let goesOn): (wholeAnswerLimit, reads.transactionRecords, goesOn)
      }
    do throws(MVCCError) {
      return try ReadBudget.with(recordsMax, goesOn: goesOn) { (budget) throws(MVCCError) in
        let state = state(view, budget)
        var path = try TransactionPath(transaction, in: state, self)
        try transaction.check(&path, in: state, self)
        let start = out.reserve(AnswerHeader.maxSize)
        out.advance(header.write(start, revision: state.revision, term: term) - start)
        var reading = TransactionReading(store: self, state: state, path: path, mark: mark, bound: bound)
        try reading.run(transaction, into: &out)
        return OperationCounts(reads: path.lookups + reading.ranges)
      }
    } catch {
      out.truncate(to: mark)
      throw error
    }
  }
}

/// The reads of a transaction, along the branches that were chosen.
struct TransactionReading {
  let store: Store
  let state: StoreState
  var path: TransactionPath
  /// Where the answer begins, and its bound.
  let mark: Int
  let bound: Int
  /// Changes are passed over.
  var isRehearsal = false
  /// Ranges executed so far.
  var ranges = 0

  mutating func run(_ transaction: Transaction, into out: inout OutBuffer) throws(MVCCError) {
    let holds = path.next()
    TransactionAnswer.appendBranch(holds, to: &out)
    for operation in holds ? transaction.success : transaction.failure {
      let start = out.count
      switch operation {
      case .range(let query):
        try store.rangePart(state, query, bound, into: &out)
        ranges += 1
        TransactionAnswer.wrap(.range, from: start, in: &out)
      case .transaction(let nested):
        TransactionAnswer.appendEmptyHeader(to: &out)
        try run(nested, into: &out)
        TransactionAnswer.wrap(.transaction, from: start, in: &out)
        // Each level moves what lies within once more.
        state.budget.spend(bytes: out.count - start)
      case .put, .deleteRange, .none:
        guard isRehearsal else { throw .corrupt("a write in a read-only transaction") }
        // Its previous pair. Deleted ones are judged apart.
        if case .put(let command) = operation, command.prevKV {
          try store.rangePart(state, RangeQuery(key: command.key), bound, into: &out)
        }
      }
      guard out.count - mark <= bound else { throw .answerTooLarge(limit: bound) }
    }
  }
}
