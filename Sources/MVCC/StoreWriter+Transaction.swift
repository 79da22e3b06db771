// Transactions on the write batch: everything that can be refused is refused first, then it runs as one revision whose
// changes are numbered in order, each operation seeing those before it.
import NeedletailBackend
import NeedletailBytes

extension StoreWriter {
  /// Appends a TxnResponse body to `out`. An error leaves the batch untouched, with one exception: where its own changes make the
  /// answer too large (before version 3 of the rules, where anything does), `answerTooLarge` or `sortTooLarge` is thrown when all is
  /// done, and the changes stand: the store does not depend on what is answered.
  package func transaction(
    _ batch: WriteBatch, _ transaction: Transaction, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try alarms.check(needsSpace: transaction.putCost > 0)
    let path = try judge(batch, transaction)
    counts.addPhase(reads: path.lookups)
    var run = TransactionRun(mark: out.count, path: path)
    try change { () throws(MVCCError) in try execute(batch, transaction, &run, into: &out) }
    if let refusal = run.refusal {
      out.truncate(to: run.mark)
      throw refusal
    }
    // The revision is known only now.
    var room: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0, 0, 0)
    withUnsafeMutableBytes(of: &room) { bytes in
      guard let scratch = bytes.baseAddress else { return }
      let size = store.header.write(scratch, revision: revision, term: term) - scratch
      TransactionAnswer.insert(size, at: run.mark, in: &out) { $0.copyMemory(from: scratch, byteCount: size) }
    }
  }

  /// Which branches it takes; or why it is refused, while nothing has changed.
  private func judge(_ batch: WriteBatch, _ transaction: Transaction) throws(MVCCError) -> TransactionPath {
    let isBounded = rules >= .version3
    return try ReadBudget.with(isBounded ? store.reads.appliedRecords : .max) { (budget) throws(MVCCError) in
      let before = try state(batch, budget)
      var path = try TransactionPath(transaction, in: before, store)
      try transaction.check(&path, in: before, store)
      try checkPrevious(transaction.chosenDeletes(&path), try state(batch))
      guard isBounded, try transaction.choosesReads(&path) else { return path }
      var scratch = OutBuffer()
      defer { scratch.free() }
      var rehearsal = TransactionReading(
        store: store, state: before, path: path, mark: 0, bound: store.wholeAnswerLimit, isRehearsal: true)
      try rehearsal.run(transaction, into: &scratch)
      return path
    }
  }

  /// Of the whole answer. What was rehearsed, the deleted pairs and some more that its own puts add have room.
  private var answerLimit: Int {
    rules >= .version3 ? min(store.answerLimit, 3 * store.wholeAnswerLimit) : store.answerLimit
  }

  private struct TransactionRun {
    /// Where the answer begins.
    let mark: Int
    var path: TransactionPath
    /// There will be no answer: the rest of the operations run without leaving bytes.
    var refusal: MVCCError?
  }

  private func execute(
    _ batch: WriteBatch, _ transaction: Transaction, _ run: inout TransactionRun, into out: inout OutBuffer
  ) throws(MVCCError) {
    let holds = run.path.next()
    TransactionAnswer.appendBranch(holds, to: &out)
    for operation in holds ? transaction.success : transaction.failure {
      let start = out.count
      let part: TransactionAnswer.Part
      switch operation {
      case .range(let query):
        part = .range
        if isAnswered { counts.ranges &+= 1 }
        if isAnswered, run.refusal == nil { run.refusal = try read(batch, query, into: &out) }
      case .put(let command):
        part = .put
        try put(batch, command, scope: .part, into: &out)
      case .deleteRange(let command):
        part = .deleteRange
        try deleteRange(batch, command, scope: .part, into: &out)
      case .transaction(let nested):
        part = .transaction
        TransactionAnswer.appendEmptyHeader(to: &out)
        try execute(batch, nested, &run, into: &out)
      case .none: throw .corrupt("empty operation in a transaction")
      }
      if run.refusal == nil, out.count - run.mark > answerLimit { run.refusal = .answerTooLarge(limit: answerLimit) }
      if run.refusal != nil { out.truncate(to: start) } else { TransactionAnswer.wrap(part, from: start, in: &out) }
    }
  }

  /// Appends a range's answer, or returns why there is none.
  private func read(
    _ batch: WriteBatch, _ query: RangeQuery, into out: inout OutBuffer
  ) throws(MVCCError) -> MVCCError? {
    do throws(MVCCError) {
      try store.rangePart(try state(batch), query, answerLimit, into: &out)
      return nil
    } catch .answerTooLarge(let limit) {
      return .answerTooLarge(limit: limit)
    } catch .sortTooLarge(let limit) {
      return .sortTooLarge(limit: limit)
    }
  }

  /// Refuses deletions that ask for more deleted pairs than an answer holds: once they are done, nobody could read them again.
  func checkPrevious(_ commands: [DeleteRangeCommand], _ state: StoreState) throws(MVCCError) {
    guard rules >= .version2 else { return }
    let limit = rules >= .version3 ? store.wholeAnswerLimit : store.answerLimit
    var size = 0
    for command in commands where command.prevKV {
      let range = KeyRange(key: command.key, rangeEnd: command.rangeEnd)
      // One pair always fits: it came in a request.
      guard range.kind != .single, !range.isEmpty else { continue }
      var scan = LatestScan(state, range)
      var entry = ScanEntry()
      while try scan.next(&entry) {
        size += try RangeReader.size(of: entry, keysOnly: false)
        guard size <= limit else { throw .deletedTooLarge(limit: limit) }
      }
    }
  }
}
