// The cursors that need work around each move: those of a cold scan whose length was stated, and those of a compressed tree.

import CNeedletailAPI
import NeedletailBackend

extension CursorPointer {
  @inline(never) func performUnusual(
    _ operation: Int, target: UnsafeRawBufferPointer, group: Int?, isStale: Bool, in transaction: TransactionPointer,
    value: UnsafeMutablePointer<nt_bytes>?
  ) throws(Failure) -> Bool {
    if pointee.scan != .absent { try followScan(operation, target: target, readsValues: value != nil, in: transaction) }
    guard let decoder = pointee.decoder else {
      return try perform(operation, target: target, group: group, isStale: isStale, in: transaction, stored: value)
    }
    // A fast step would return the codes, and so would `value` after an error.
    defer { pointee.canStep = false }
    var stored = nt_bytes()
    let isOnEntry = try withUnsafeMutablePointer(to: &stored) { (stored) throws(Failure) in
      try perform(
        operation, target: target, group: group, isStale: isStale, in: transaction, stored: value == nil ? nil : stored)
    }
    guard isOnEntry, let value else { return isOnEntry }
    value.pointee = try engine { () throws(DatabaseError) in
      nt_bytes(try decoder.pointee.decode(.init(start: stored.data, count: stored.size), into: &pointee.decoded))
    }
    return true
  }

  /// Nil for a plain tree.
  @inline(__always) func use(_ decoder: CompressedPointer?) {
    guard _slowPath(decoder != pointee.decoder) else { return }
    if decoder == nil { pointee.decoded.trim() }
    (pointee.decoder, pointee.isUnusual) = (decoder, decoder != nil || pointee.scan != .absent)
  }

  @inline(never) func becomeUsual() {
    use(nil)
    endScan()
  }

  // MARK: Scans of a stated length

  @inline(__always) func expect(_ count: Int) {
    if _slowPath(pointee.isUnusual) { endScan() }
    guard count > 0, pointee.entries.isCold else { return }
    (pointee.scan, pointee.expectedCount, pointee.canStep, pointee.isUnusual) = (.expected, count, false, true)
  }

  @inline(__always) private func endScan() {
    if pointee.scan != .absent { pointee.entries.forgetRequest() }
    (pointee.scan, pointee.isUnusual) = (.absent, pointee.decoder != nil)
  }

  /// Begins, continues or ends the stated scan before a move.
  @inline(never) private func followScan(
    _ operation: Int, target: UnsafeRawBufferPointer, readsValues: Bool, in transaction: TransactionPointer
  ) throws(Failure) {
    let descends = operation == NT_PREV || operation == NT_LAST
    let isStep = operation == NT_NEXT || operation == NT_PREV
    let scan: CursorHandle.Scan = descends ? .backwards : .forwards
    guard operation != NT_CURRENT, !isStep || pointee.scan != scan else { return }
    guard pointee.scan == .expected else { return endScan() }
    var (lower, upper, count) = (target, UnsafeRawBufferPointer?.none, pointee.expectedCount)
    if isStep, pointee.position == .atKey {
      // Upwards, the range includes the current entry.
      if descends { upper = pointee.key } else { (lower, count) = (pointee.key, Swift.min(count, .max - 1) + 1) }
    } else if isStep, pointee.position == (descends ? .beforeFirst : .afterLast) {
      return endScan()
    } else {
      // The requests are counted from a fresh seek, which does not continue the leaf's scan.
      try renew(in: transaction)
    }
    pointee.entries.request(from: lower, to: upper, descends: descends, limit: count, readsValues: readsValues)
    pointee.scan = scan
  }
}
