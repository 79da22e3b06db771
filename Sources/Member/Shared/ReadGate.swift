// What a read asks before it is answered, where other members may know more than this one: whether its leader still led when
// the read came in. Reads that come while a question is on its way wait for the next one, and share it.
//
// A reactor joins the ticket that is open, and remembers it with the call. The consensus thread closes the ticket, and only then
// asks: so everything that joined it came before the question. When the answer's entry is applied here, the ticket and all
// before it are granted.
//
// Others than reactors leave a closure, which the consensus thread calls.
import NeedletailThreads
import Synchronization

package final class ReadGate: Sendable {
  /// This member alone decides: what readers see is all that there is.
  package let isOpen = Atomic<Bool>(true)
  /// The ticket that reads join now.
  private let ticket = Atomic<UInt64>(1)
  /// The last one that anybody wants asked for.
  private let wanted = Atomic<UInt64>(0)
  private let granted = Atomic<UInt64>(0)
  /// Reactors with calls that wait, a bit each; all beyond the 63rd share one.
  private let waiting = Atomic<UInt64>(0)
  /// Until when nobody else can lead, by `bootNanoseconds`, and what this leader has committed.
  private let leaseEnd_ns = Atomic<UInt64>(0)
  private let committed = Atomic<UInt64>(0)
  /// Questions to the leader, and those among them that took the place of one without an answer.
  package let rounds = Atomic<UInt64>(0)
  package let repeatedRounds = Atomic<UInt64>(0)
  private let others = Guarded<[Waiter]>([])
  private let hasOthers = Atomic(false)

  private struct Waiter {
    let ticket: UInt64
    let since_ns: UInt64
    let body: @Sendable (_ isNewest: Bool) -> Void
  }

  package init() {}

  private static func bit(_ reactor: Int) -> UInt64 { 1 << UInt64(min(reactor, 63)) }

  // MARK: Reactors

  /// Whether reads that have come may be served at once from a store that has `applied`. A follower may have answered a write that is
  /// committed here and not applied yet.
  package func holdsLease(applied: UInt64, boot_ns: @autoclosure () -> UInt64) -> Bool {
    let end_ns = leaseEnd_ns.load(ordering: .sequentiallyConsistent)
    return end_ns != 0 && boot_ns() < end_ns && applied >= committed.load(ordering: .sequentiallyConsistent)
  }

  /// Joins a ticket. Nobody asks for it before somebody wants it.
  package func join(_ reactor: Int) -> UInt64 {
    waiting.bitwiseOr(ReadGate.bit(reactor), ordering: .sequentiallyConsistent)
    return ticket.load(ordering: .sequentiallyConsistent)
  }

  /// True: the consensus thread is to be woken.
  package func want(_ mine: UInt64) -> Bool {
    var seen = wanted.load(ordering: .relaxed)
    while seen < mine {
      let (exchanged, original) = wanted.compareExchange(
        expected: seen, desired: mine, ordering: .sequentiallyConsistent)
      if exchanged { return true }
      seen = original
    }
    return false
  }

  /// Calls of the reactor wait for tickets beyond `seen`: it is to hear of them, too. True: there is news already.
  package func waitOn(_ reactor: Int, seen: UInt64) -> Bool {
    waiting.bitwiseOr(ReadGate.bit(reactor), ordering: .sequentiallyConsistent)
    return granted.load(ordering: .sequentiallyConsistent) > seen
  }

  /// Tickets up to here may be read with, on a view that is pinned from now on.
  package var grantedTicket: UInt64 { granted.load(ordering: .acquiring) }

  // MARK: Other threads

  /// Has the consensus thread call `body` when this member has all that was acknowledged before now; with false where nobody says so in
  /// time. True: it is to be woken.
  package func join(now_ns: UInt64, _ body: @escaping @Sendable (_ isNewest: Bool) -> Void) -> Bool {
    let mine = others.withLock { list in
      // Before the look at the ticket: whoever grants it later finds this one.
      hasOthers.store(true, ordering: .sequentiallyConsistent)
      let mine = ticket.load(ordering: .sequentiallyConsistent)
      list.append(Waiter(ticket: mine, since_ns: now_ns, body: body))
      return mine
    }
    return want(mine)
  }

  // MARK: The consensus thread

  func showLease(until_ns: UInt64, committed index: UInt64) {
    guard until_ns != 0 else {
      if leaseEnd_ns.load(ordering: .relaxed) != 0 { leaseEnd_ns.store(0, ordering: .sequentiallyConsistent) }
      return
    }
    committed.store(index, ordering: .sequentiallyConsistent)
    leaseEnd_ns.store(until_ns, ordering: .sequentiallyConsistent)
  }

  package var isWanted: Bool { wanted.load(ordering: .sequentiallyConsistent) >= ticket.load(ordering: .relaxed) }

  /// Closes the ticket: the question that follows is for all that joined it.
  package func close() -> UInt64 {
    let closed = ticket.load(ordering: .relaxed)
    ticket.store(closed + 1, ordering: .sequentiallyConsistent)
    return closed
  }

  /// Gives the reactors that are to hear of it.
  package func grant(_ ticket: UInt64, reactors: Int) -> [UInt16] {
    granted.store(ticket, ordering: .sequentiallyConsistent)
    end(isNewest: true) { $0.ticket <= ticket }
    let bits = waiting.exchange(0, ordering: .sequentiallyConsistent)
    return (0..<UInt16(reactors)).filter { bits & ReadGate.bit(Int($0)) != 0 }
  }

  /// Gives up those among others that have waited since then.
  package func expire(since_ns: UInt64) { end(isNewest: false) { $0.since_ns <= since_ns } }

  private func end(isNewest: Bool, _ isOver: (Waiter) -> Bool) {
    guard hasOthers.load(ordering: .sequentiallyConsistent) else { return }
    let over = others.withLock { list in
      let over = list.filter(isOver)
      list.removeAll(where: isOver)
      if list.isEmpty { hasOthers.store(false, ordering: .sequentiallyConsistent) }
      return over
    }
    for waiter in over { waiter.body(isNewest) }
  }
}
