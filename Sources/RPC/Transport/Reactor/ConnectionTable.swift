// The connections of one reactor: an array of records indexed by slot, and the lists of connections that need work.
//
// Both transports use this table. They move the bytes, and the table decides when a connection pauses, closes and is
// freed.

import CNeedletail
import Glibc
import NeedletailSystem

@usableFromInline
package struct ConnectionTable {
  let limits: ReactorLimits
  let counters: ReactorCounters
  let group: ReactorGroup
  let index: Int

  @usableFromInline var slots: ConnectionSlots
  private var lists: WorkLists
  var sweep = Sweep()
  var stopDeadline = StopDeadline()
  var migration: Migration
  private var notices = NoticeLimiter()

  /// Whether the shared memory budget was exhausted when this reactor last checked.
  var isMemoryShort = false
  /// Where the search for a connection to exempt from throttling continues.
  var nextExemptSlot = 0
  var buffers = BufferPool()
  var plaintext = PlaintextArena()

  /// A coarse clock, read once per batch.
  private(set) var now_ms: UInt64 = 0
  /// The latest time at which the loop's next turn must start.
  @usableFromInline package var wakeBy_ns = UInt64.max

  @inlinable package var count: Int { slots.count }
  var capacity: Int { slots.capacity }
  var resumedCount: Int { lists.resumedCount }

  init(limits: ReactorLimits, group: ReactorGroup, index: Int) {
    OutBuffer.prepareForAllocationFailure()
    self.limits = limits
    self.group = group
    self.index = index
    counters = group.counters(index)
    let capacity = limits.connections + limits.rejections
    slots = ConnectionSlots(capacity: capacity)
    lists = WorkLists(capacity: capacity)
    migration = Migration(capacity: capacity)
    now_ms = coarseMilliseconds()
  }

  /// How long the loop may sleep. Mutating, because the caller would otherwise copy the whole table.
  @inline(__always) mutating func sleep_ms() -> Int32 {
    if resumedCount > 0 { return 0 }
    // A closed connection has freed the budget, and the next batch resumes the calls that waited for it.
    if _slowPath(isMemoryShort), !group.memory.isExhausted { return 0 }
    let most = ClockOffset.timeout(ms: isStopping ? Sweep.stoppingPeriod_ms : limits.sweep_ms)
    guard wakeBy_ns != .max else { return most }
    let now = monotonicNanoseconds()
    return wakeBy_ns <= now ? 0 : min(most, Int32(clamping: (wakeBy_ns - now) / 1_000_000 + 1))
  }

  /// The transport calls this when its wait has ended.
  mutating func beginBatch() {
    now_ms = coarseMilliseconds()
    lists.checkInvariants(capacity: capacity)
    plaintext.beginBatch()
    beginSweep()
  }

  // MARK: - Connection lifecycle

  /// Creates the record for an accepted socket. Closes the socket and returns nil during shutdown, if the address is at
  /// its limit, or if the slots reserved for rejections are full too.
  mutating func open(_ accepted: AcceptedSocket) -> ConnectionPointer? {
    let descriptor = accepted.descriptor
    let address = PeerAddress(of: descriptor)
    guard !slots.isFull, !isStopping, admit(address.source) else {
      reject(descriptor)
      group.release(index)
      return nil
    }
    let isOverLimit = count >= limits.connections
    let (slot, generation) = slots.occupy()
    let connection = slots[slot]
    connection.initialize(
      to: ReactorConnection(descriptor: descriptor, slot: slot, generation: generation, limits: limits))
    (connection.pointee.source, connection.pointee.client.name.address) = (address.source, address)
    connection.pointee.deadline_ms = now_ms + limits.greeting_ms
    if isMemoryShort { connection.pointee.limitBacklog(to: backlogLimit) }
    if isOverLimit {
      connection.pointee.flags.insert(.overLimit)
      // Shorten the deadline. The slots beyond the limit are few, and other clients need them to receive a rejection or
      // to reach an HTTP endpoint.
      connection.pointee.deadline_ms = now_ms + min(limits.greeting_ms, limits.linger_ms)
      counters.add(.refused)
      post(.connectionLimit(limits.connections))
    }
    counters.add(.accepted)
    nt_tune_stream(descriptor)
    if accepted.security != 0 { secure(connection, accepted.security) }
    return connection
  }

  mutating func vacate(_ connection: ConnectionPointer) {
    slots.vacate(connection)
    group.release(index)
  }

  func isLimited(_ source: UInt64) -> Bool { limits.connectionsPerAddress > 0 && source != 0 }

  /// Counts a connection against its address's limit. Returns false if the address is at the limit. The client then
  /// gets no error response, because one address could otherwise fill the slots reserved for rejections too.
  mutating func admit(_ source: UInt64) -> Bool {
    guard isLimited(source), !group.addresses.admit(source, limit: limits.connectionsPerAddress) else { return true }
    post(.connectionLimit(limits.connectionsPerAddress))
    return false
  }

  /// Closes a socket that cannot be admitted.
  mutating func reject(_ descriptor: Int32) {
    close(descriptor)
    counters.add(.refused)
    if !isStopping { post(.connectionLimit(limits.connections)) }
  }

  /// The connection in the slot, if its generation still matches.
  package func find(slot: UInt32, generation: UInt32) -> ConnectionPointer? {
    slots.find(slot: slot, generation: generation)
  }

  /// Finds the connection of a deferred response, and counts the response as delivered.
  @usableFromInline
  package mutating func responded(_ reply: UnsafeMutablePointer<Mail>) -> ConnectionPointer? {
    let address = reply.pointee.address
    if _slowPath(reply.pointee.number != 0) { group.memory.addInTransit(-Int(reply.pointee.number)) }
    guard let connection = find(slot: address.slot, generation: address.generation) else { return nil }
    if _slowPath(address.isPatient) {
      connection.pointee.endParkedCall()
    } else {
      connection.pointee.deferredResponses -= 1
    }
    touch(connection)
    return connection
  }

  /// Frees a dead connection's record. No kernel operation may still refer to it.
  @usableFromInline
  package mutating func release(_ connection: ConnectionPointer) {
    assert(connection.pointee.flags.contains(.dead))
    if isLimited(connection.pointee.source) { group.addresses.release(connection.pointee.source) }
    if connection.pointee.innerCount > 0 { killInnerConnections(of: connection) }
    connection.pointee.outer?.pointee.innerCount -= 1
    if !connection.pointee.flags.contains(.inner) {
      close(connection.pointee.descriptor)
      counters.add(.closed)
    }
    if connection.pointee.chargedBytes > 0 { group.memory.add(-connection.pointee.chargedBytes) }
    connection.pointee.freeBuffers()
    if connection.pointee.secure != nil { releaseTLS(connection) }
    vacate(connection)
  }

  // MARK: - Lists

  /// A connection is read while nothing throttles its requests, and also while it lingers and discards its input.
  @inline(__always)
  func wantsInput(_ connection: ConnectionPointer) -> Bool {
    let flags = connection.pointee.flags
    return flags.isDisjoint(with: [.paused, .peerFinished, .finishing, .resumed, .crowded])
      || (flags.contains(.lingering) && !flags.contains(.peerFinished))
      || (flags.contains(.working) && flags.isDisjoint(with: [.paused, .peerFinished, .finishing]))
  }

  /// Schedules the connection for the transport's flush at the end of the batch.
  @inline(__always)
  @usableFromInline package mutating func touch(_ connection: ConnectionPointer) { lists.addTouched(connection) }

  mutating func takeTouched() -> ConnectionPointer? {
    while let connection = lists.takeTouched(slots) {
      guard _slowPath(connection.pointee.flags.contains(.inner)) else { return connection }
      passToOuter(connection)
    }
    return nil
  }

  mutating func resume(_ connection: ConnectionPointer) { lists.addResumed(connection) }

  mutating func takeResumed() -> ConnectionPointer? { lists.takeResumed(slots) }

  /// Marks the connection as dead. The transport calls `bury` once no kernel operation refers to it.
  mutating func kill(_ connection: ConnectionPointer) {
    guard !connection.pointee.flags.contains(.dead) else { return }
    connection.pointee.enter(.dead)
    touch(connection)
  }

  /// Kills a broken connection. After a failed allocation for a request, or for a response that was not rolled back,
  /// the buffer's contents cannot be trusted.
  @inline(__always)
  mutating func killIfBroken(_ connection: ConnectionPointer) {
    let isRejected = connection.pointee.output.isRejected || connection.pointee.input.isRejected
    if _slowPath(isRejected || connection.pointee.flags.contains(.broken)) { kill(connection) }
  }

  mutating func bury(_ connection: ConnectionPointer) { lists.addDead(connection) }

  @usableFromInline
  package mutating func takeDead() -> ConnectionPointer? { lists.takeDead(slots) }

  // MARK: - Input

  @inline(__always)
  func countReceived(_ count: Int, on connection: ConnectionPointer) {
    counters.add(.receivedBytes, count)
    connection.pointee.receivedTotal &+= count
  }

  /// The bytes to decode: the chunk itself, or the buffered input with the chunk appended.
  @usableFromInline
  mutating func begin(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    prepareOutput(connection)
    // Received bytes count as progress, unless the client has unread responses.
    if _slowPath(connection.pointee.deadline_ms != 0), !chunk.isEmpty, connection.pointee.backlog == 0 {
      connection.pointee.waitingMark = -1
    }
    if _fastPath(connection.pointee.input.isEmpty) { return chunk }
    return join(connection, chunk)
  }

  @inline(never)
  private func join(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    if connection.pointee.inputStart > 0, chunk.count > 0 {
      connection.pointee.input.removeFirst(connection.pointee.inputStart)
      connection.pointee.inputStart = 0
    }
    connection.pointee.input.append(chunk)
    if _slowPath(connection.pointee.input.isRejected) { return UnsafeRawBufferPointer(start: nil, count: 0) }
    return UnsafeRawBufferPointer(rebasing: connection.pointee.input.bytes[connection.pointee.inputStart...])
  }

  /// Buffers the unconsumed bytes, pauses a connection that is at its limits, and schedules the flush. Returns true if
  /// the peer's stream has ended within a request.
  @usableFromInline
  mutating func end(
    _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer, consumed: Int
  ) -> Bool {
    assert(consumed >= 0 && consumed <= bytes.count)
    if _slowPath(consumed != bytes.count || !connection.pointee.input.isEmpty) {
      keep(connection, bytes, consumed)
    }
    // Pause before the send: only a paused connection later resumes the requests that the handler did not consume.
    if _slowPath(!connection.pointee.mayRespond) { pause(connection) }
    touch(connection)
    countWork(connection, consumed: consumed)
    sendIfLarge(connection)
    updateMemoryCharge(connection)
    if _slowPath(connection.pointee.flags.contains(.peerFinished)) { return ended(connection) }
    return false
  }

  @inline(never)
  private func keep(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer, _ consumed: Int) {
    if connection.pointee.input.isEmpty {
      if !connection.pointee.isFinishing {
        connection.pointee.input.append(UnsafeRawBufferPointer(rebasing: bytes[consumed...]))
      }
      return
    }
    connection.pointee.inputStart += consumed
    if connection.pointee.inputStart == connection.pointee.input.count || connection.pointee.isFinishing {
      connection.pointee.inputStart = 0
      connection.pointee.input.removeAll()
      if connection.pointee.input.capacity > 64 << 10 { connection.pointee.input.free() }
    } else if consumed > 0, connection.pointee.flags.contains(.exempt) {
      shrinkInput(connection)
    }
  }

  @inline(never)
  private func pause(_ connection: ConnectionPointer) {
    if connection.pointee.flags.contains(.paused) { return }
    if connection.pointee.isFinishing && !connection.pointee.isProducing { return }
    connection.pointee.flags.insert(.paused)
    counters.add(.pauses)
  }

  /// After the peer's EOF: whether an incomplete request remains although everything decodable has been decoded.
  private func ended(_ connection: ConnectionPointer) -> Bool {
    if !connection.pointee.flags.isDisjoint(with: [.paused, .finishing, .resumed]) { return false }
    return connection.pointee.isUnfinished || connection.pointee.input.count > connection.pointee.inputStart
  }

  // MARK: - Output

  /// Updates the connection's state and deadline after the transport has sent what it could. The transport then adjusts
  /// its epoll interest or its io_uring receive.
  mutating func settle(_ connection: ConnectionPointer) {
    updateMemoryCharge(connection)
    let flags = connection.pointee.flags
    if flags.contains(.dead) { return }
    if _slowPath(flags.contains(.drainWanted)) { noteDrained(connection) }
    if flags.contains(.paused) { resumeIfDrained(connection) }
    if _slowPath(flags.contains(.working)) { resume(connection) }
    if _slowPath(flags.contains(.wantsMove)) { considerMove(connection) }
    let over = flags.contains(.finishing) || (flags.contains(.peerFinished) && !hasInput(connection))
    if over && connection.pointee.isQuiet {
      if flags.contains(.peerFinished) {
        kill(connection)
      } else if !flags.contains(.lingering) {
        connection.pointee.enter(.lingering)
        shutdown(connection.pointee.descriptor, Int32(SHUT_WR))
        connection.pointee.deadline_ms = now_ms + (isStopping ? 100 : limits.linger_ms)
      }
      return
    }
    guard flags.contains(.greeted) || flags.contains(.finishing) else { return }
    // A closing connection's deadline is never extended, even if bytes still trickle.
    if flags.contains(.finishing) && connection.pointee.deadline_ms != 0 { return }
    let isCut = !connection.pointee.input.isEmpty && !flags.contains(.paused)
    let waiting = connection.pointee.backlog > 0 || isCut || flags.contains(.unfinished)
    guard waiting else { return connection.pointee.deadline_ms = 0 }
    // Being touched is not progress: the number of pending bytes must change.
    let mark = connection.pointee.backlog &+ connection.pointee.input.count
    if connection.pointee.deadline_ms == 0 || mark != connection.pointee.waitingMark {
      connection.pointee.deadline_ms = now_ms + limits.stall_ms
      connection.pointee.waitingMark = mark
    }
  }

  @inline(never)
  private mutating func noteDrained(_ connection: ConnectionPointer) {
    guard connection.pointee.backlog <= limits.drainMark else { return }
    connection.pointee.flags.remove(.drainWanted)
    lists.addDrained(connection)
  }

  /// The next connection whose handler requested notice that its output has drained. Call before any record is
  /// released.
  @usableFromInline
  package mutating func takeDrained() -> ConnectionPointer? { lists.takeDrained(slots) }

  func hasInput(_ connection: ConnectionPointer) -> Bool {
    !connection.pointee.flags.isDisjoint(with: [.paused, .resumed])
  }

  private mutating func resumeIfDrained(_ connection: ConnectionPointer) {
    // A streamed response continues while the connection is closing, as fast as the output drains.
    let isEnding = connection.pointee.isFinishing && !connection.pointee.isProducing
    let flags = connection.pointee.flags
    let backlogMax = flags.contains(.drainsFully) ? 0 : connection.pointee.backlogLimitOfConnection / 2
    // Deferred responses may be waiting for a streamed one, so they must not block it.
    let hasFewDeferred =
      flags.contains(.producing) || connection.pointee.deferredResponses <= limits.deferredResponses / 2
    guard
      isEnding
        || (flags.isDisjoint(with: [.held, .awaitsChunk]) && connection.pointee.backlog <= backlogMax && hasFewDeferred)
    else {
      return
    }
    connection.pointee.flags.remove([.paused, .drainsFully])
    guard !isEnding else { return }
    // HTTP/2 interleaves calls, so read between the chunks of a long response, which pauses the connection again.
    if case .grpc = connection.pointee.payload, connection.pointee.input.isEmpty { connection.pointee.scheduleWork() }
    resume(connection)
  }

  // MARK: - All connections

  /// The first connection at or after `slot`. Advances `slot` past it.
  @usableFromInline
  package func occupied(from slot: inout Int) -> ConnectionPointer? { slots.occupied(from: &slot) }

  /// Closes the remaining connections after the loop has exited, and frees the table.
  mutating func free(_ closed: (ConnectionPointer) -> Void) -> Int {
    var (cutOff, slot) = (0, 0)
    while let connection = occupied(from: &slot) {
      if !connection.pointee.isQuiet { cutOff += 1 }
      connection.pointee.die()
      closed(connection)
      release(connection)
    }
    slots.free()
    lists.free()
    migration.free()
    plaintext.free()
    buffers.free()
    return cutOff
  }

  // MARK: - Notices

  mutating func post(_ notice: ReactorNotice) { notices.post(notice, now_ms: now_ms) }

  @usableFromInline
  package mutating func takeNotice() -> ReactorNotice? { notices.take() }
}
