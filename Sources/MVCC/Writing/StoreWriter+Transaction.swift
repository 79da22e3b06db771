// Applies a transaction to the write batch. All validation comes first. The transaction then runs as one revision with
// consecutive sub-revisions, and each operation sees the changes before it.
import NeedletailBackend
import NeedletailSystem

extension StoreWriter {
  /// Appends a TxnResponse body to `out`. An error leaves the batch untouched, with one exception. If the transaction's
  /// own changes make the response too large (before version 3 rules, if anything does), `responseTooLarge` or
  /// `sortTooLarge` is thrown at the end and the changes remain. The store's state does not depend on the response.
  package func transaction(
    _ batch: WriteBatch, _ transaction: Transaction, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try alarms.check(needsSpace: transaction.putCost > 0)
    let path = try evaluate(batch, transaction)
    counts.addPhase(reads: path.lookups)
    var run = TransactionRun(mark: out.count, path: path)
    try change { () throws(MVCCError) in try execute(batch, transaction, &run, into: &out) }
    if let rejection = run.rejection {
      out.truncate(to: run.mark)
      throw rejection
    }
    // The header is inserted last, because the revision depends on whether anything changed.
    var room: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0, 0, 0)
    withUnsafeMutableBytes(of: &room) { bytes in
      guard let scratch = bytes.baseAddress else { return }
      let size = store.header.write(scratch, revision: revision, term: term) - scratch
      TransactionResponseEncoder.insert(size, at: run.mark, in: &out) { $0.copyMemory(from: scratch, byteCount: size) }
    }
  }

  /// Chooses the transaction's branches, or rejects it before anything has changed.
  private func evaluate(_ batch: WriteBatch, _ transaction: Transaction) throws(MVCCError) -> TransactionPath {
    let isBounded = rules >= .version3
    return try ReadBudget.with(isBounded ? store.reads.appliedRecords : .max) { (budget) throws(MVCCError) in
      let before = try state(batch, budget)
      var path = try TransactionPath(transaction, in: before, store)
      try transaction.check(&path, in: before, store)
      try checkPrevious(transaction.chosenDeletes(&path), try state(batch))
      guard isBounded, try transaction.choosesReads(&path) else { return path }
      var scratch = OutBuffer()
      defer { scratch.free() }
      var rehearsal = TransactionReader(
        store: store, state: before, path: path, mark: 0, bound: store.bufferedResponseLimit, isDryRun: true)
      try rehearsal.run(transaction, into: &scratch)
      return path
    }
  }

  /// The limit for the whole response. It covers the dry run's result, the deleted pairs, and a margin for the pairs
  /// that the transaction's own puts add.
  private var responseLimit: Int {
    rules >= .version3 ? min(store.responseLimit, 3 * store.bufferedResponseLimit) : store.responseLimit
  }

  private struct TransactionRun {
    /// The response's offset in the output.
    let mark: Int
    var path: TransactionPath
    /// The error that replaces the response. Once it is set, the remaining operations run without output.
    var rejection: MVCCError?
  }

  private func execute(
    _ batch: WriteBatch, _ transaction: Transaction, _ run: inout TransactionRun, into out: inout OutBuffer
  ) throws(MVCCError) {
    let holds = run.path.next()
    TransactionResponseEncoder.appendBranch(holds, to: &out)
    for operation in holds ? transaction.success : transaction.failure {
      let start = out.count
      let part: TransactionResponseEncoder.Part
      switch operation {
      case .range(let query):
        part = .range
        if needsResponse { counts.ranges &+= 1 }
        if needsResponse, run.rejection == nil { run.rejection = try read(batch, query, into: &out) }
      case .put(let command):
        part = .put
        try put(batch, command, replacing: try locate(batch, command.key), scope: .part, into: &out)
      case .deleteRange(let command):
        part = .deleteRange
        try deleteRange(batch, command, scope: .part, into: &out)
      case .transaction(let nested):
        part = .transaction
        TransactionResponseEncoder.appendEmptyHeader(to: &out)
        try execute(batch, nested, &run, into: &out)
      case .none: throw .corrupt("empty operation in a transaction")
      }
      if run.rejection == nil, out.count - run.mark > responseLimit {
        run.rejection = .responseTooLarge(limit: responseLimit)
      }
      if run.rejection != nil {
        out.truncate(to: start)
      } else {
        TransactionResponseEncoder.wrap(part, from: start, in: &out)
      }
    }
  }

  /// Appends a range's response, or returns the size error that prevents it.
  private func read(
    _ batch: WriteBatch, _ query: RangeQuery, into out: inout OutBuffer
  ) throws(MVCCError) -> MVCCError? {
    do throws(MVCCError) {
      try store.rangePart(try state(batch), query, responseLimit, into: &out)
      return nil
    } catch .responseTooLarge(let limit) {
      return .responseTooLarge(limit: limit)
    } catch .sortTooLarge(let limit) {
      return .sortTooLarge(limit: limit)
    }
  }

  /// Rejects deletions whose previous pairs would not fit in a response, because the client would lose those pairs.
  func checkPrevious(_ commands: [DeleteRangeCommand], _ state: StoreState) throws(MVCCError) {
    guard rules >= .version2 else { return }
    let limit = rules >= .version3 ? store.bufferedResponseLimit : store.responseLimit
    var size = 0
    for command in commands where command.prevKV {
      let range = KeyRange(key: command.key, rangeEnd: command.rangeEnd)
      // A single pair always fits, because it arrived in a request.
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
