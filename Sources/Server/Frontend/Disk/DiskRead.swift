// A read on its way from a reactor to a disk thread and back.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTransport

/// Unchecked Sendable: a disk thread sets only `isTooLarge`, which the reactor reads after the handoff.
final class DiskRead: DiskRequest, @unchecked Sendable {
  enum Work {
    /// Load the pages of a call. `request` is its message, after a header of that size if it is a native frame.
    case load(RPC, request: [UInt8], header: Int)
    case loadV2(V2Query)
    case step(RangeStep)
  }

  let work: Work
  /// What the frontend needs to continue.
  let call: WaitingCall
  /// Identifies the call on its connection.
  let id: UInt32
  /// If set, these pages are loaded instead of the work, together with those of other gets.
  let pages: PageSpan?
  /// When this wait began.
  var since_ns: UInt64 = 0
  private(set) var expiry: (at_ns: UInt64, isDeadline: Bool) = (.max, false)
  /// Set if the call has ended while it waited.
  var failure: StatusError?
  private var isTooLarge = false

  init(_ work: Work, _ call: WaitingCall, id: UInt32, pages: PageSpan? = nil) {
    (self.work, self.call, self.id, self.pages) = (work, call, id, pages)
  }

  func expire(at_ns: UInt64, deadline_ns: UInt64 = .max) { expiry = (min(at_ns, deadline_ns), deadline_ns <= at_ns) }

  var hasWaitedBefore: Bool { call.past.diskWaits > 0 }

  /// The call after this wait. One whose pages do not fit in memory has no waits left.
  var resumedCall: WaitingCall {
    var call = call
    // A thread may still run a read that has failed.
    call.past.diskWaits = failure == nil && isTooLarge ? DiskLimits.waitsPerRead : call.past.diskWaits + 1
    return call
  }

  var client: UInt32 { call.slot }
  var weight: Int { pages.map { min(1 + $0.count / 8, 4 * DiskLimits.threadWeight) } ?? DiskLimits.threadWeight }
  var step: RangeStep? { if case .step(let step) = work { step } else { nil } }

  var byteCount: Int {
    switch work {
    case .load(_, let request, _): request.count + (call.token?.count ?? 0)
    // An HTTP connection has one call at a time, and slots bound the steps.
    case .loadV2, .step: 0
    }
  }

  /// Empty unless the call is native.
  var frame: [UInt8] { if case .load(_, let request, 1...) = work { request } else { [] } }

  /// Waits for the disk. Without a reader nothing is loaded, and the call runs out of attempts.
  func run(_ server: KVServer, _ reader: ReaderHandle?) {
    switch work {
    case .step(let step): step.run()
    case .loadV2(let query): load(reader) { server.load(query, $0) }
    case .load(let rpc, let request, let header):
      load(reader) { view in request.withUnsafeBytes { server.load(rpc, .init(rebasing: $0[header...]), view) } }
    }
  }

  private func load(_ reader: ReaderHandle?, _ body: (SnapshotView) -> Bool) {
    guard let view = reader?.pin() else { return }
    view.expectMisses()
    isTooLarge = !body(view)
    reader?.unpin()
  }
}
