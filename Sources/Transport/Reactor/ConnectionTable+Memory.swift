// Memory accounting: after each batch, a connection's buffers are charged to the shared `MemoryBudget`.
import CNeedletail

extension ConnectionTable {
  var backlogLimit: Int {
    isMemoryShort ? min(limits.outputBacklog, MemoryBudget.allowance) : limits.outputBacklog
  }

  /// Updates the connection's charge to the memory budget. Connections within the allowance are not charged.
  @inline(__always)
  mutating func updateMemoryCharge(_ connection: ConnectionPointer) {
    let largest =
      connection.pointee.output.capacity | connection.pointee.sending.capacity | connection.pointee.input.capacity
      | connection.pointee.heldBytes | connection.pointee.chargedBytes
    if _slowPath(largest >= MemoryBudget.allowance) { count(connection) }
  }

  @inline(never)
  private mutating func count(_ connection: ConnectionPointer) {
    let received = connection.pointee.input.capacity + connection.pointee.heldBytes
    let held = received + connection.pointee.output.capacity + connection.pointee.sending.capacity
    let counted = held > MemoryBudget.allowance ? held : 0
    if counted != connection.pointee.chargedBytes {
      group.memory.add(counted - connection.pointee.chargedBytes)
      connection.pointee.chargedBytes = counted
    }
    if group.memory.isExhausted != isMemoryShort { adapt() }
    // HTTP/2 throttles both requests and responses through its own flow control.
    if case .grpc = connection.pointee.payload { return }
    if received <= MemoryBudget.allowance {
      connection.pointee.flags.remove([.crowded, .exempt])
    } else if isMemoryShort, !connection.pointee.flags.contains(.exempt) {
      connection.pointee.flags.insert(.crowded)
    }
  }

  /// Lets a throttled connection finish its partial request, so that connections cannot all wait for each other's
  /// memory. Each sweep exempts only a few. A connection whose peer has stopped sending is always exempted, so that it
  /// is served or closed.
  mutating func exemptFromThrottling(_ connection: ConnectionPointer) {
    if nt_peer_state(connection.pointee.socket) == 0 {
      guard group.memory.held < group.memory.bytesMax + MemoryBudget.reserve, sweep.takeExemption() else { return }
    }
    connection.pointee.flags.remove(.crowded)
    connection.pointee.flags.insert(.exempt)
    touch(connection)
  }

  /// Frees a connection's large buffers once it has been idle from one sweep to the next.
  mutating func giveBack(_ connection: ConnectionPointer) {
    let kept =
      connection.pointee.output.capacity | connection.pointee.sending.capacity | connection.pointee.input.capacity
    guard kept >= ConnectionTable.keptBytes, connection.pointee.backlog == 0, connection.pointee.input.isEmpty,
      connection.pointee.flags.isDisjoint(with: [.touched, .sendInFlight])
    else { return }
    guard connection.pointee.flags.contains(.idle) else { return connection.pointee.flags.formUnion(.idle) }
    connection.pointee.freeBuffers()
    updateMemoryCharge(connection)
  }

  private static var keptBytes: Int { 16 << 10 }

  /// Updates every connection's backlog limit when the budget becomes exhausted or recovers. O(connections).
  @inline(never)
  mutating func adapt() {
    isMemoryShort.toggle()
    buffers.free()
    var slot = 0
    while let connection = occupied(from: &slot) {
      connection.pointee.limitBacklog(to: backlogLimit)
      guard !isMemoryShort, connection.pointee.flags.contains(.crowded) else { continue }
      connection.pointee.flags.remove([.crowded, .exempt])
      touch(connection)
    }
  }
}
