// Limits the records that one request may scan. Responses have a byte limit; this limit is for requests that scan much
// and return little: filters, counts at past revisions and comparisons over ranges. It counts work instead of time, so
// that every member rejects the same commands.
import NeedletailBackend

/// A record is a key-value pair, a tombstone or a log row. Each costs about 0.1 µs to scan.
package struct ReadLimits: Sendable {
  /// For a read on a thread that other requests wait for. A larger read continues in slices or on another thread.
  package var inlineRecords = 1 << 15
  /// For one slice of a long read, before it yields to other requests: about a millisecond.
  package var sliceRecords = 20_000
  /// For a read-only transaction.
  package var transactionRecords = 10_000_000
  /// For a command on the apply path, which blocks every other write.
  package var appliedRecords = 250_000
  /// The size limit of a response that is built in memory: a TxnResponse, or the previous pairs of a deletion.
  package var bufferedResponseBytes = 64 << 20

  package init() {}
}

/// Polled by long operations. Returns false if the request was canceled.
package typealias ContinuationCheck = () -> Bool

/// A request's remaining scan budget. This is a trivial handle: all scans of a request decrement the same counter.
struct ReadBudget {
  private struct Allowance {
    /// Records left until the next call of `more`.
    var left: Int
    /// The rest of the budget, which `more` hands out.
    var rest = 0
    var goesOn: ContinuationCheck?
    var pace: DiskTimeSlice?
    var isHopeless: (() -> Bool)?
  }

  private let allowance: UnsafeMutablePointer<Allowance>?
  private let recordsMax: Int
  /// Records between cancellation checks: a few milliseconds.
  private static var recordsPerCancellationCheck: Int { 1 << 15 }

  /// For threads that may block.
  static var unlimited: ReadBudget { ReadBudget(allowance: nil, recordsMax: .max) }

  /// Runs `body` with a budget. If `goesOn` returns false, the budget throws `givenUp`.
  static func with<R>(
    _ recordsMax: Int, goesOn: ContinuationCheck? = nil, _ body: (ReadBudget) throws(MVCCError) -> R
  ) throws(MVCCError) -> R {
    let first = goesOn == nil ? recordsMax : min(recordsMax, recordsPerCancellationCheck)
    var allowance = Allowance(left: first, rest: recordsMax - first, goesOn: goesOn)
    return try withUnsafeMutablePointer(to: &allowance) { (allowance) throws(MVCCError) in
      try body(ReadBudget(allowance: allowance, recordsMax: recordsMax))
    }
  }

  /// Allocates a budget that lives until `free`.
  static func make() -> ReadBudget {
    let allowance = UnsafeMutablePointer<Allowance>.allocate(capacity: 1)
    allowance.initialize(to: Allowance(left: 0))
    return ReadBudget(allowance: allowance, recordsMax: .max)
  }

  func free() {
    allowance?.deinitialize(count: 1)
    allowance?.deallocate()
  }

  /// Charges one record. Call it before the scan changes any state, so that it can resume after the error and a refill.
  @inline(__always)
  func take() throws(MVCCError) {
    guard let allowance else { return }
    if _slowPath(allowance.pointee.left <= 0) { try more(allowance) }
    allowance.pointee.left &-= 1
  }

  @inline(never)
  private func more(_ allowance: UnsafeMutablePointer<Allowance>) throws(MVCCError) {
    while allowance.pointee.left <= 0 {
      guard allowance.pointee.rest > 0 else { throw .scanLimitExceeded(limit: recordsMax) }
      if allowance.pointee.isHopeless.take()?() == true { throw .scanLimitExceeded(limit: recordsMax) }
      if let goesOn = allowance.pointee.goesOn, !goesOn() { throw .givenUp }
      if allowance.pointee.pace?.isOver() == true { throw .scanLimitExceeded(limit: recordsMax) }
      let next = min(
        allowance.pointee.rest,
        allowance.pointee.pace == nil ? ReadBudget.recordsPerCancellationCheck : DiskTimeSlice.records)
      allowance.pointee.left += next
      allowance.pointee.rest -= next
    }
  }

  /// Asks once, after that many records, whether the rest will exceed the budget. It then runs out at once.
  func stop(after records: Int, ifHopeless isHopeless: @escaping () -> Bool) {
    guard let allowance, allowance.pointee.left > records else { return }
    allowance.pointee.rest += allowance.pointee.left - records
    (allowance.pointee.left, allowance.pointee.isHopeless) = (records, isHopeless)
  }

  /// Charges additional work for the current record.
  func spend(_ records: Int) {
    if let allowance { allowance.pointee.left &-= records }
  }

  /// Charges for bytes that were copied or compared. One KiB costs as much as one record.
  func spend(bytes: Int) { spend(bytes >> 10) }

  /// With `yieldsToDisk`, the budget also runs out when the reader has waited for the disk. Never set it for a command,
  /// whose result must not depend on time.
  func refill(_ records: Int, yieldsToDisk: Bool = false) {
    let first = yieldsToDisk ? min(records, DiskTimeSlice.records) : records
    allowance?.pointee.left = first
    allowance?.pointee.rest = records - first
    allowance?.pointee.pace = yieldsToDisk ? DiskTimeSlice() : nil
  }
}
