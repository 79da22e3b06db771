// Requests for the list of leases. Clients see a grant or a revocation before the store reports it to the core, so a
// request waits for the report of those that were being applied when it arrived.
import NeedletailMessages

struct LeaseListings {
  /// The index of the last grant or revocation that was handed to the store.
  var lastChange: UInt64 = 0
  private var waiting: [(reply: ReplyAddress, deadline_ns: UInt64, index: UInt64)] = []
  private var scan = ExpiryScan()

  var isEmpty: Bool { waiting.isEmpty }
  var nextDeadline_ns: UInt64? { waiting.isEmpty ? nil : scan.due_ns }

  mutating func add(_ request: MemberRequest, _ effects: inout Effects) {
    guard waiting.count < Leases.waitingMax else { return effects.reject(request.reply, .tooManyRequests) }
    waiting.append((request.reply, request.deadline_ns, lastChange))
    scan.include(request.deadline_ns)
  }

  /// The requests that wait for no entry after `index`.
  mutating func take(through index: UInt64) -> [ReplyAddress] {
    guard let first = waiting.first, first.index <= index else { return [] }
    return waiting.remove { $0.index <= index }.map(\.reply)
  }

  mutating func expire(now_ns: UInt64, _ effects: inout Effects) {
    guard scan.begin(now_ns) else { return }
    for waiter in waiting.remove(where: { $0.deadline_ns <= now_ns }) { effects.reject(waiter.reply, .timedOut) }
    for waiter in waiting { scan.keep(waiter.deadline_ns, now_ns) }
  }
}
