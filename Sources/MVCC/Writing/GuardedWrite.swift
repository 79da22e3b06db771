// The fast path for the transaction that Kubernetes sends for every write. It allocates nothing, and the comparison shares
// its descent with the edit.
import NeedletailBackend
import NeedletailSystem

/// One comparison, one put or deletion if it holds, and optionally a plain get if it does not, all on the same key.
package struct GuardedWrite {
  package enum Action {
    case put(PutCommand)
    case delete(DeleteRangeCommand)
  }

  let comparison: Comparison
  package let action: Action
  let getsOnFailure: Bool

  package var key: UnsafeRawBufferPointer { comparison.key }

  /// Nil unless the parts have this form. The result is a valid transaction if its key is not too long.
  package init?(if comparison: Comparison, then action: Action, elseGet get: UnsafeRawBufferPointer?) {
    @inline(__always) func isSame(_ key: UnsafeRawBufferPointer) -> Bool { compareBytes(key, comparison.key) == 0 }
    let isPlain =
      switch action {
      case .put(let put): isSame(put.key) && !put.ignoreValue && !put.ignoreLease
      case .delete(let deletion): isSame(deletion.key) && deletion.rangeEnd.isEmpty
      }
    guard isPlain, !comparison.key.isEmpty, comparison.rangeEnd.isEmpty, get.map(isSame) != false else { return nil }
    (self.comparison, self.action, getsOnFailure) = (comparison, action, get != nil)
  }

  /// The same request in the general form.
  var transaction: Transaction {
    var transaction = Transaction()
    transaction.comparisons = [comparison]
    switch action {
    case .put(let command): transaction.success = [.put(command)]
    case .delete(let command): transaction.success = [.deleteRange(command)]
    }
    if getsOnFailure { transaction.failure = [.range(RangeQuery(key: key))] }
    return transaction
  }
}

extension StoreWriter {
  /// Has the same effect, response and counts as the general `transaction`, under all rules.
  package func transaction(
    _ batch: WriteBatch, _ write: GuardedWrite, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    let isPut = if case .put = write.action { true } else { false }
    try alarms.check(needsSpace: isPut)
    let (latest, place) = isPut ? try locate(batch, write.key) : (try find(batch, store.current, write.key), nil)
    // Only the general path enforces limits. 256 bytes cover the response's headers.
    guard write.key.count + (latest?.count ?? 0) + 256 <= store.bufferedResponseLimit, store.reads.appliedRecords > 2
    else { return try transaction(batch, write.transaction, term: term, into: &out) }
    let holds = try write.comparison.holds(forRecord: latest)
    if holds, case .put(let put) = write.action, put.lease != 0, try lease(batch, put.lease) == nil {
      throw .leaseNotFound
    }

    counts.addPhase(reads: 1)
    let (start, changes) = (out.reserve(ResponseHeaderEncoder.maxSize), holds && (isPut || latest != nil))
    out.advance(store.header.write(start, revision: changes ? revision + 1 : revision, term: term) - start)
    TransactionResponseEncoder.appendBranch(holds, to: &out)
    guard holds else {
      guard write.getsOnFailure, needsResponse else { return }
      counts.ranges &+= 1
      return try store.appendPart(write.key, latest, revision, to: &out)
    }
    let part = out.count
    try change { () throws(MVCCError) in
      switch write.action {
      case .put(let command): try put(batch, command, replacing: (latest, place), scope: .part, into: &out)
      case .delete(let command): try deleteRange(batch, command, scope: .part, into: &out)
      }
    }
    TransactionResponseEncoder.wrap(isPut ? .put : .deleteRange, from: part, in: &out)
  }
}
