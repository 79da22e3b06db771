// The state that a server's reactors share: their mailboxes, loads and counters.

import Synchronization

/// A trivial handle. Create it before the reactor threads start. Free it after they have exited and no thread posts any
/// more.
@usableFromInline
package struct ReactorGroup: @unchecked Sendable {
  // Sendable: mailboxes are thread safe, loads atomic, and the arrays themselves never change.
  package let count: Int
  private let mailboxes: UnsafeMutablePointer<Mailbox>
  private let counterSets: UnsafeMutablePointer<ReactorCounters>
  /// The number of connections of each reactor, including those in transit to it.
  private let loads: UnsafeMutablePointer<Atomic<Int>>
  /// Thousandths of the time that each reactor was busy between its last two sweeps.
  private let busy: UnsafeMutablePointer<Atomic<Int>>
  package let memory: MemoryBudget
  /// Unmanaged, so that copying a `ReactorGroup` needs no reference counting.
  private let securing: Unmanaged<SecureListeners>?
  /// Nil if no listener uses TLS.
  package var secure: SecureListeners? { securing?.takeUnretainedValue() }
  private let addressCounts = Unmanaged.passRetained(AddressCounts())
  var addresses: AddressCounts { addressCounts.takeUnretainedValue() }

  /// `heldBytesMax` is the memory budget for incomplete requests and unread responses.
  package init(
    count: Int, heldBytesMax: Int = 256 << 20, secure: SecureListeners? = nil
  ) throws(ReactorError) {
    precondition(count >= 1 && count <= Int(UInt16.max))
    self.count = count
    securing = secure.map { .passRetained($0) }
    memory = MemoryBudget(bytesMax: heldBytesMax)
    mailboxes = .allocate(capacity: count)
    counterSets = .allocate(capacity: count)
    loads = .allocate(capacity: count)
    busy = .allocate(capacity: count)
    for i in 0..<count {
      (mailboxes + i).initialize(to: try Mailbox())
      (counterSets + i).initialize(to: ReactorCounters())
      (loads + i).initialize(to: Atomic(0))
      (busy + i).initialize(to: Atomic(0))
    }
  }

  package func mailbox(_ reactor: Int) -> Mailbox {
    precondition(reactor >= 0 && reactor < count)
    return mailboxes[reactor]
  }
  package func counters(_ reactor: Int) -> ReactorCounters {
    precondition(reactor >= 0 && reactor < count)
    return counterSets[reactor]
  }
  package func connections(_ reactor: Int) -> Int { loads[reactor].load(ordering: .relaxed) }

  /// Posts the response to a request. Any thread. A response that exceeds the maximum size or the memory budget is
  /// replaced by an error.
  package func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
    if leave(address, status: status, body: body) { mailbox(Int(address.reactor)).wake() }
  }

  /// Like `reply`, for a sender that has waited for memory. The response counts until its connection has it.
  package func replyCharged(to address: ReplyAddress, body: UnsafeRawBufferPointer) {
    guard body.count <= FrameLimits.responseBodyBytes else { return reply(to: address, status: 0, body: body) }
    memory.addInTransit(body.count)
    mailbox(Int(address.reactor)).reply(to: address, status: 0, body: body, chargedBytes: Int32(body.count))
  }

  /// Like `reply`, but does not wake the reactor. Returns true if the caller must wake its mailbox.
  package func leave(_ address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) -> Bool {
    let mailbox = mailbox(Int(address.reactor))
    let isTooLarge = body.count > FrameLimits.responseBodyBytes
    guard isTooLarge || !memory.admits(body.count) else {
      return mailbox.leave(address, status: status, body: body)
    }
    let rejection = isTooLarge ? StatusError.responseTooLarge(body.count) : .tooManyUnreadResponses
    var text = rejection.message
    return text.withUTF8 { mailbox.leave(address, status: rejection.code.rawValue, body: UnsafeRawBufferPointer($0)) }
  }

  /// Tells every reactor to stop within the given time.
  package func stop(within_ms: Int32) {
    for i in 0..<count { mailboxes[i].stop(within_ms: within_ms) }
  }

  /// Assigns a new connection to the reactor with the fewest connections, and counts it there. A fully busy reactor is
  /// treated as having four more. Nil if all reactors are at capacity, including the sockets in transit to them.
  func assign(acceptor: Int, capacity: Int) -> Int? {
    var best: Int?
    var least = Int.max
    for step in 0..<count {
      let candidate = (acceptor + step) % count
      let connections = loads[candidate].load(ordering: .relaxed)
      // Give the busy time little weight. It is updated only in each sweep, so a large weight would send a whole burst
      // of connections to one reactor.
      let weight = connections + busy[candidate].load(ordering: .relaxed) / 250
      if connections < capacity, weight < least { (best, least) = (candidate, weight) }
    }
    if let best { loads[best].wrappingAdd(1, ordering: .relaxed) }
    return best
  }
  func release(_ reactor: Int) { loads[reactor].wrappingSubtract(1, ordering: .relaxed) }

  /// Counts one more connection for the reactor, unless it has `limit` already.
  func reserve(_ reactor: Int, limit: Int) -> Bool {
    if loads[reactor].wrappingAdd(1, ordering: .relaxed).oldValue < limit { return true }
    release(reactor)
    return false
  }

  func publish(load: Int, of reactor: Int) { busy[reactor].store(load, ordering: .relaxed) }

  /// The least busy other reactor. The search starts after `reactor`, so that two busy reactors do not both choose the
  /// first idle one.
  func leastLoaded(besides reactor: Int) -> (reactor: Int, load: Int) {
    var least = (reactor: reactor, load: Int.max)
    for step in 1..<max(1, count) {
      let other = (reactor + step) % count
      let load = busy[other].load(ordering: .relaxed)
      if load < least.load { least = (other, load) }
    }
    return least
  }

  package func free() {
    for i in 0..<count {
      mailboxes[i].free()
      counterSets[i].free()
      (loads + i).deinitialize(count: 1)
    }
    memory.free()
    securing?.release()
    addressCounts.release()
    mailboxes.deallocate()
    counterSets.deallocate()
    loads.deallocate()
    busy.deallocate()
  }
}
