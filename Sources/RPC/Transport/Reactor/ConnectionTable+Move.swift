// Moving a connection to another reactor, with its buffered input and its TLS state.
//
// A reply address names a reactor and a slot. A connection therefore moves only while it has no pending response and no
// kernel operation in flight. The reactor does not hold back requests to reach that state. If the connection does not
// reach it before the next sweep, the move is dropped.
import Glibc

extension ConnectionTable {
  /// The cost of one receive and one send, expressed in bytes. A connection's share of the load is estimated from this
  /// cost and the bytes that it transfers.
  private static var arrivalWork: Int { 8 << 10 }
  /// How long a connection is not chosen again after its move was cancelled.
  private static var stay_ms: UInt64 { 5_000 }

  @inline(__always)
  func countWork(_ connection: ConnectionPointer, consumed: Int) {
    connection.pointee.work &+= Self.arrivalWork &+ consumed &+ connection.pointee.output.count
    if _slowPath(limits.balancing == .always), consumed > 0, group.count > 1 {
      connection.pointee.flags.insert(.wantsMove)
    }
  }

  /// Once in each sweep: publishes this reactor's load, and marks the connections that are to move.
  mutating func balance() {
    guard group.count > 1, limits.balancing != .never, !isStopping else { return }
    let (load, gap) = migration.chooseTarget(in: group, from: index, limits.balancing)
    markForMove(load: load, gap: gap)
  }

  /// Marks connections whose estimated shares of `load` narrow the `gap` to the target. Earlier marks expire.
  private mutating func markForMove(load: Int, gap: Int) {
    var (gap, work, slot) = (gap, 1, 0)
    if gap > 0 { slots.forEach { work &+= $0.pointee.work } }
    while let connection = occupied(from: &slot) {
      if connection.pointee.flags.contains(.moving) { touch(connection) }
      connection.pointee.flags.remove([.wantsMove, .moving])
      // Round the share up. Otherwise a large load from many small connections would give each a share of 0.
      let share = (connection.pointee.work * load + work - 1) / work
      connection.pointee.work = 0
      guard gap > 0, now_ms >= connection.pointee.noMoveUntil_ms, Balancer.takes(share, from: &gap) else { continue }
      connection.pointee.flags.insert(.wantsMove)
    }
  }

  /// Marks a chosen connection as `moving` if it has no work pending. Called at the end of a batch. The io_uring
  /// transport then cancels the connection's receive.
  @inline(never)
  func considerMove(_ connection: ConnectionPointer) {
    let busy: ConnectionFlags = [
      .paused, .resumed, .working, .producing, .held, .drainWanted, .drained, .crowded, .peerFinished, .ending, .broken,
      .overLimit, .exempt,
    ]
    let isStill =
      connection.pointee.flags.isDisjoint(with: busy) && connection.pointee.flags.contains(.greeted)
      && connection.pointee.deferredResponses == 0 && connection.pointee.parkedCalls == 0
      && connection.pointee.innerCount == 0 && !isStopping
    if isStill { connection.pointee.flags.insert(.moving) } else { connection.pointee.flags.remove(.moving) }
  }

  /// Call for a `moving` connection with no kernel operation in flight. True if it leaves after this batch.
  mutating func offerMove(_ connection: ConnectionPointer) -> Bool {
    guard connection.pointee.backlog == 0, !connection.pointee.flags.contains(.touched) else { return false }
    migration.addLeaving(connection)
    return true
  }

  /// The next connection that is ready to leave, with a place reserved for it at the other reactor.
  @usableFromInline
  mutating func takeLeaving() -> ConnectionPointer? {
    while let connection = migration.takeLeaving(slots) {
      if group.reserve(migration.target, limit: limits.connections) { return connection }
      cancelMove(connection)
    }
    return nil
  }

  /// Cancels the move after `takeLeaving`, if the handler cannot detach the connection.
  @usableFromInline
  mutating func keep(_ connection: ConnectionPointer) {
    group.release(migration.target)
    cancelMove(connection)
  }

  private mutating func cancelMove(_ connection: ConnectionPointer) {
    connection.pointee.flags.remove([.wantsMove, .moving])
    connection.pointee.noMoveUntil_ms = now_ms + Self.stay_ms
    // Resume the connection, so that the next turn starts at once and restarts its receive.
    resume(connection)
  }

  /// Call after `takeLeaving`. Transfers the connection's buffers, socket and memory charge to the other reactor.
  mutating func depart(_ connection: ConnectionPointer) {
    connection.pointee.flags.remove([.wantsMove, .moving])
    let record = connection.pointee
    vacate(connection)
    counters.add(.moved)
    group.mailbox(migration.target).move(record)
  }

  /// Takes over a moved connection. If no slot is free after all, closes it and returns nil.
  mutating func arrive(_ mail: UnsafeMutablePointer<Mail>) -> ConnectionPointer? {
    var record = mail.movedRecord
    guard !slots.isFull else {
      if isLimited(record.source) { group.addresses.release(record.source) }
      group.memory.add(-record.chargedBytes)
      group.release(index)
      counters.add(.closed)
      record.discard()
      return nil
    }
    (record.slot, record.generation) = slots.occupy()
    let connection = slots[record.slot]
    connection.initialize(to: record)
    connection.pointee.limitBacklog(to: backlogLimit)
    if record.secure != nil { plaintext.allocate() }
    touch(connection)
    return connection
  }
}

extension ReactorConnection {
  /// Closes a connection that no reactor owns, as happens during shutdown. The handler's few bytes of state are leaked.
  mutating func discard() {
    close(descriptor)
    freeBuffers()
    secure?.release()
  }
}
