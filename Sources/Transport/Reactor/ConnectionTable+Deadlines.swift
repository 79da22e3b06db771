// The periodic sweep, which ends connections that have passed a deadline, and the stop, which ends all of them.
import CNeedletail
import Glibc

extension ConnectionTable {
  /// Starts a pass over all deadlines when one is due.
  mutating func beginSweep() {
    if _slowPath(group.memory.isSpent != isMemoryShort) { adapt() }
    guard now_ms >= nextSweep_ms else { return }
    // A little early: the clock is coarse, and a sweep that is not yet due when the timer expires would wait a whole period.
    nextSweep_ms = now_ms + (stopDeadline_ms == nil ? UInt64(SweepTimer.period_ms) - 10 : 20)
    sweepSlot = 0
    excusedCount = 0
    buffers.trim()
    balance()
    sweeping = true
  }

  /// The next connection of the pass whose handler must be told; ends the others itself.
  @usableFromInline
  package mutating func nextExpired() -> (ConnectionPointer, AbandonReason)? {
    guard sweeping else { return nil }
    var slot = sweepSlot
    defer { sweepSlot = slot }
    while let connection = occupied(from: &slot) {
      let flags = connection.pointee.flags
      let deadline = connection.pointee.deadline_ms
      if flags.contains(.dead) { continue }
      giveBack(connection)
      if flags.contains(.secure), isRevoked(connection) {
        kill(connection)
        continue
      }
      if _slowPath(flags.contains(.crowded)) { excuse(connection) }
      if deadline == 0 || now_ms < deadline {
        if hasLeft(connection) { return (connection, .left) }
        continue
      }
      if !flags.isDisjoint(with: [.lingering, .finishing]) {
        kill(connection)
        continue
      }
      counters.add(.abandoned)
      touch(connection)
      return (connection, flags.contains(.greeted) ? .stalled : .greetingTimeout)
    }
    sweeping = false
    return nil
  }

  /// Whether the peer waits for something, and has been gone for a while, as far as can be told: to end one's side of a
  /// connection and to close it look the same. gRPC's clients do only the latter.
  private mutating func hasLeft(_ connection: ConnectionPointer) -> Bool {
    let isWaiting = connection.pointee.deferredAnswers > 0 || connection.pointee.flags.contains(.resumed)
    let state = isWaiting && connection.pointee.backlog == 0 ? nt_peer_state(connection.pointee.socket) : 0
    if state == 2 { kill(connection) }
    guard state == 1 else {
      connection.pointee.left_ms = 0
      return false
    }
    if connection.pointee.left_ms == 0 { connection.pointee.left_ms = now_ms }
    if case .grpc = connection.pointee.payload { return true }
    return now_ms >= connection.pointee.left_ms + limits.leave_ms
  }

  /// Ends an abandoned connection soon: what was appended gets a moment to leave.
  @usableFromInline
  package mutating func abandon(_ connection: ConnectionPointer) {
    if connection.pointee.secure != nil { giveUpHandshake(connection) }
    connection.pointee.finish()
    connection.pointee.input.free()
    connection.pointee.inputStart = 0
    connection.pointee.flags.remove(.paused)
    connection.pointee.deadline_ms = now_ms + limits.linger_ms
    touch(connection)
  }

  /// From here on nobody is accepted; connections that are not over after the time given are cut off.
  mutating func beginStop(within_ms: Int32) {
    guard stopDeadline_ms == nil else { return }
    stopDeadline_ms = now_ms + UInt64(max(within_ms, 0))
    nextSweep_ms = now_ms
  }

  @usableFromInline var isStopping: Bool { stopDeadline_ms != nil }

  /// Lets a connection finish what was decoded and close, unless its handler sees to that.
  @usableFromInline
  mutating func stop(_ connection: ConnectionPointer, handlerEnds: Bool) {
    if !handlerEnds { connection.pointee.finish() }
    touch(connection)
  }

  /// True once, when the stop's time is over: what is said now has a moment to leave.
  @usableFromInline
  mutating func takeTimeIsUp() -> Bool {
    guard let deadline = stopDeadline_ms, !isTimeUp, now_ms >= deadline else { return false }
    isTimeUp = true
    stopDeadline_ms = now_ms + 100
    return true
  }

  /// After a stop: true when no connection is left, or when time is over.
  var hasStopped: Bool {
    guard let deadline = stopDeadline_ms else { return false }
    return count == 0 || (isTimeUp && now_ms >= deadline)
  }
}
