// How much one request may look at. Answers have their bounds in bytes; this is for what looks at much and says little: filters,
// counts of the past, conditions over ranges. Counted is work and not time, so that what applying refuses every member refuses.
import NeedletailBackend

/// A record is a pair, a deletion or a change: each costs about 0.1 µs to look at.
package struct ReadLimits: Sendable {
  /// Where others wait. What needs more goes on in slices, or on a thread of its own.
  package var inlineRecords = 1 << 15
  /// Before others have their turn, of what goes on in slices: about a millisecond.
  package var sliceRecords = 20_000
  /// For a transaction that only reads.
  package var transactionRecords = 10_000_000
  /// For a command that is applied: every write waits for it.
  package var appliedRecords = 250_000
  /// Bytes of an answer that is built whole: that of a transaction, and the pairs that a deletion returns.
  package var wholeAnswerBytes = 64 << 20

  package init() {}
}

/// Asked now and then by what takes long: false where nobody waits for it any more.
package typealias GoesOn = () -> Bool

/// What is left of a request's allowance. A trivial handle: all scans of a request count down one number.
struct ReadBudget {
  private struct Allowance {
    /// Until `more` is asked.
    var left: Int
    /// Beyond that.
    var rest = 0
    var goesOn: GoesOn?
    var pace: DiskPace?
  }

  private let allowance: UnsafeMutablePointer<Allowance>?
  private let recordsMax: Int
  /// Some milliseconds.
  private static var recordsPerQuestion: Int { 1 << 15 }

  /// For threads that may take their time.
  static var unlimited: ReadBudget { ReadBudget(allowance: nil, recordsMax: .max) }

  /// With `goesOn` it ends also when that says no, with `givenUp`.
  static func with<R>(
    _ recordsMax: Int, goesOn: GoesOn? = nil, _ body: (ReadBudget) throws(MVCCError) -> R
  ) throws(MVCCError) -> R {
    let first = goesOn == nil ? recordsMax : min(recordsMax, recordsPerQuestion)
    var allowance = Allowance(left: first, rest: recordsMax - first, goesOn: goesOn)
    return try withUnsafeMutablePointer(to: &allowance) { (allowance) throws(MVCCError) in
      try body(ReadBudget(allowance: allowance, recordsMax: recordsMax))
    }
  }

  /// One whose number lives until `free`.
  static func make() -> ReadBudget {
    let allowance = UnsafeMutablePointer<Allowance>.allocate(capacity: 1)
    allowance.initialize(to: Allowance(left: 0))
    return ReadBudget(allowance: allowance, recordsMax: .max)
  }

  func free() {
    allowance?.deinitialize(count: 1)
    allowance?.deallocate()
  }

  /// Before the next record is looked at, and before anything has moved: who catches the error may go on with more.
  @inline(__always)
  func take() throws(MVCCError) {
    guard let allowance else { return }
    if _slowPath(allowance.pointee.left <= 0) { try more(allowance) }
    allowance.pointee.left &-= 1
  }

  @inline(never)
  private func more(_ allowance: UnsafeMutablePointer<Allowance>) throws(MVCCError) {
    while allowance.pointee.left <= 0 {
      guard allowance.pointee.rest > 0 else { throw .tooMuchToRead(limit: recordsMax) }
      if let goesOn = allowance.pointee.goesOn, !goesOn() { throw .givenUp }
      if allowance.pointee.pace?.isOver() == true { throw .tooMuchToRead(limit: recordsMax) }
      let next = min(
        allowance.pointee.rest, allowance.pointee.pace == nil ? ReadBudget.recordsPerQuestion : DiskPace.records)
      allowance.pointee.left += next
      allowance.pointee.rest -= next
    }
  }

  /// For what a record has cost besides.
  func spend(_ records: Int) {
    if let allowance { allowance.pointee.left &-= records }
  }

  /// The same for bytes that were moved or compared: a KiB takes as long as a record.
  func spend(bytes: Int) { spend(bytes >> 10) }

  /// `yieldsToDisk`: the budget also ends when the reader has waited for the disk. Never for a command, whose result must not depend
  /// on time.
  func refill(_ records: Int, yieldsToDisk: Bool = false) {
    let first = yieldsToDisk ? min(records, DiskPace.records) : records
    allowance?.pointee.left = first
    allowance?.pointee.rest = records - first
    allowance?.pointee.pace = yieldsToDisk ? DiskPace() : nil
  }
}
