// Batches linearizable reads for ReadIndex. In a cluster, a read must first confirm that the leader still led when the
// read arrived. Reads that arrive while a ReadIndex request is in flight share the next one.
//
// A ticket identifies a batch. A reactor joins the open ticket and stores it with the call. The consensus thread closes
// the ticket before it sends the request, so every read in the batch precedes the request. When the returned index is
// applied locally, that ticket and all earlier ones are granted.
//
// Threads other than reactors register a closure, which the consensus thread calls.
import NeedletailMessages
import NeedletailSystem
import Synchronization

/// Why a linearizable read that has arrived may be served from the store, or that it must wait.
package enum ReadPath {
  /// There is no other member.
  case onlyMember
  /// No member has applied an entry that this one lacks. The member then also knows its leader and every valid token, so no
  /// other request has a reason to wait either. The only voter of a cluster with learners has a lease without an end.
  case lease
  /// The read must wait for a ticket of the `ReadGate`.
  case round
}

package final class ReadGate: Sendable {
  /// The ticket that reads join now.
  private let ticket = Atomic<UInt64>(1)
  /// The highest ticket for which a ReadIndex request is wanted.
  private let wanted = Atomic<UInt64>(0)
  private let granted = Atomic<UInt64>(0)
  /// One bit for each reactor with waiting calls. Reactors 63 and above share the last bit.
  private let waiting = Atomic<UInt64>(0)
  /// The end of the read lease, by `bootNanoseconds`, and the entry that the store must have. For a leader that is its
  /// commit index.
  private let leaseEnd_ns = Atomic<UInt64>(0)
  private let floor = Atomic<UInt64>(0)
  private let hasClientRead = Atomic(false)
  /// The number of ReadIndex requests, and of the retries among them.
  package let rounds = Atomic<UInt64>(0)
  package let repeatedRounds = Atomic<UInt64>(0)
  let confirmations = TicketTimes()
  let grants = TicketTimes()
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

  /// The store must have reached the floor, because another member may have acknowledged a write that is not yet applied
  /// here. See `NodeStatus.readPath`.
  @inline(__always) func leaseCovers(applied: @autoclosure () -> UInt64, boot_ns: () -> UInt64) -> Bool {
    // In the other order, an old floor could be paired with a new lease.
    holdsLease(boot_ns: boot_ns()) && floor.load(ordering: .sequentiallyConsistent) <= applied()
  }

  @inline(__always) package func holdsLease(boot_ns: @autoclosure () -> UInt64) -> Bool {
    let end_ns = leaseEnd_ns.load(ordering: .sequentiallyConsistent)
    return end_ns != 0 && boot_ns() < end_ns
  }

  /// Joins the open ticket. No request is sent for it until `want` is called.
  package func join(_ reactor: Int) -> UInt64 {
    waiting.bitwiseOr(ReadGate.bit(reactor), ordering: .sequentiallyConsistent)
    return ticket.load(ordering: .sequentiallyConsistent)
  }

  /// Call before `want`, if a client's linearizable read has joined the ticket. See `HeldLease`.
  package func noteClientRead() {
    if !hasClientRead.load(ordering: .relaxed) { hasClientRead.store(true, ordering: .relaxed) }
  }

  /// Requests a ReadIndex round for the ticket. Returns true if the caller must wake the consensus thread.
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

  /// Registers the reactor for a wake-up when a ticket after `seen` is granted. Returns true if one already is.
  package func waitOn(_ reactor: Int, seen: UInt64) -> Bool {
    waiting.bitwiseOr(ReadGate.bit(reactor), ordering: .sequentiallyConsistent)
    return granted.load(ordering: .sequentiallyConsistent) > seen
  }

  /// Reads with tickets up to this one may be served from any snapshot that is pinned after this load.
  package var grantedTicket: UInt64 { granted.load(ordering: .acquiring) }

  /// Adds the time of the call's last wait, which has ended by `now_ns`. `wanted_ns`: when its reactor has
  /// called `want`, if that was late.
  package func endWait(of past: inout CallPast, wanted_ns: UInt64? = nil, now_ns: UInt64) {
    guard let wait = past.awaited.take() else { return }
    guard case .quorum = wait else { return past.add(wait, until: now_ns) }
    // A lease grants a ticket without a confirmation.
    let granted_ns = min(grants.time_ns(of: past.ticket) ?? now_ns, now_ns)
    let confirmed_ns = min(confirmations.time_ns(of: past.ticket) ?? granted_ns, granted_ns)
    past.add(.queue, until: min(wanted_ns ?? 0, confirmed_ns))
    past.add(.quorum, until: confirmed_ns)
    past.add(.apply, until: granted_ns)
    past.add(.queue, until: now_ns)
  }

  // MARK: Other threads

  /// Registers `body`. The consensus thread calls it with true once this member has applied all writes acknowledged
  /// before now, or with false on a timeout. Returns true if the caller must wake the consensus thread.
  package func join(now_ns: UInt64, _ body: @escaping @Sendable (_ isNewest: Bool) -> Void) -> Bool {
    let mine = others.withLock { list in
      // Set this before loading the ticket, so that a later grant of the ticket finds the waiter.
      hasOthers.store(true, ordering: .sequentiallyConsistent)
      let mine = ticket.load(ordering: .sequentiallyConsistent)
      list.append(Waiter(ticket: mine, since_ns: now_ns, body: body))
      return mine
    }
    return want(mine)
  }

  // MARK: The consensus thread

  func publishLease(until_ns: UInt64, floor index: UInt64) {
    guard until_ns != 0 else {
      if leaseEnd_ns.load(ordering: .relaxed) != 0 { leaseEnd_ns.store(0, ordering: .sequentiallyConsistent) }
      return
    }
    floor.store(index, ordering: .sequentiallyConsistent)
    leaseEnd_ns.store(until_ns, ordering: .sequentiallyConsistent)
  }

  package var isWanted: Bool { wanted.load(ordering: .sequentiallyConsistent) >= ticket.load(ordering: .relaxed) }

  func takeClientRead() -> Bool { hasClientRead.exchange(false, ordering: .relaxed) }

  /// Closes the open ticket and returns it. The next ReadIndex request covers all reads that joined it.
  package func close() -> UInt64 {
    let closed = ticket.load(ordering: .relaxed)
    ticket.store(closed + 1, ordering: .sequentiallyConsistent)
    return closed
  }

  /// Grants the tickets up to `ticket`. Returns the reactors to wake.
  package func grant(_ ticket: UInt64, reactors: Int) -> [UInt16] {
    granted.store(ticket, ordering: .sequentiallyConsistent)
    end(isNewest: true) { $0.ticket <= ticket }
    let bits = waiting.exchange(0, ordering: .sequentiallyConsistent)
    return (0..<UInt16(reactors)).filter { bits & ReadGate.bit(Int($0)) != 0 }
  }

  /// Fails the closures that were registered at or before `since_ns`.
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
