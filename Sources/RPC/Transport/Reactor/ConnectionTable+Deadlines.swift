// The periodic sweep, which closes connections whose deadline has expired, and shutdown, which closes all of them.
import CNeedletail
import Glibc

extension ConnectionTable {
  /// Starts a sweep if one is due.
  mutating func beginSweep() {
    if _slowPath(group.memory.isExhausted != isMemoryShort) { adapt() }
    guard sweep.begin(now_ms: now_ms, period_ms: limits.sweep_ms, isStopping: isStopping) else { return }
    if isMemoryShort { rotateExemptions() }
    buffers.trim()
    balance()
  }

  /// Continues the sweep and returns the next connection to report to the handler. Other expired connections are closed
  /// here.
  @usableFromInline
  package mutating func nextExpired() -> (ConnectionPointer, AbandonReason)? {
    guard sweep.isRunning else { return nil }
    while let connection = sweep.next(in: slots) {
      let flags = connection.pointee.flags
      let deadline = connection.pointee.deadline_ms
      if flags.contains(.dead) { continue }
      giveBack(connection)
      if flags.contains(.secure), isRevoked(connection) {
        kill(connection)
        continue
      }
      if _slowPath(flags.contains(.crowded)) { exemptIfPeerFinished(connection) }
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
    return nil
  }

  /// Whether a peer with a pending request is presumed to have disconnected. A half-close looks the same as a close, so
  /// the peer gets a grace period of `leave_ms`. gRPC clients get none, because they never half-close.
  private mutating func hasLeft(_ connection: ConnectionPointer) -> Bool {
    let isWaiting = connection.pointee.deferredResponses > 0 || connection.pointee.flags.contains(.resumed)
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

  /// Starts closing an abandoned connection. Its pending output gets `linger_ms` to be sent.
  @usableFromInline
  package mutating func abandon(_ connection: ConnectionPointer) {
    if connection.pointee.secure != nil { expireHandshake(connection) }
    connection.pointee.finish()
    connection.pointee.input.free()
    connection.pointee.inputStart = 0
    connection.pointee.flags.remove(.paused)
    connection.pointee.deadline_ms = now_ms + limits.linger_ms
    touch(connection)
  }

  /// Starts the shutdown. New connections are rejected, and those still open after `within_ms` are closed forcibly.
  mutating func beginStop(within_ms: Int32) {
    guard !isStopping else { return }
    stopDeadline.begin(now_ms: now_ms, within_ms: within_ms)
    sweep.makeDue(now_ms: now_ms)
  }

  @usableFromInline var isStopping: Bool { stopDeadline.isStopping }

  /// Lets a connection complete its decoded requests and close, unless the handler closes it itself.
  @usableFromInline
  mutating func stop(_ connection: ConnectionPointer, handlerEnds: Bool) {
    if !handlerEnds { connection.pointee.finish() }
    touch(connection)
  }

  /// Returns true once, when the shutdown's grace period expires. The deadline is then extended briefly for a final
  /// flush.
  @usableFromInline
  mutating func takeGracePeriodExpired() -> Bool { stopDeadline.takeGracePeriodExpired(now_ms: now_ms) }

  /// Whether the shutdown is complete: no connection is left, or the deadline of the final flush has passed.
  var hasStopped: Bool { isStopping && (count == 0 || stopDeadline.hasExpired(now_ms: now_ms)) }
}
