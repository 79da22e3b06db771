// Memory accounting: after each batch, a connection's buffers are charged to the shared `MemoryBudget`.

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
    if !isThrottleable(connection) {
      let wasExempt = connection.pointee.flags.contains(.exempt)
      connection.pointee.flags.remove([.crowded, .exempt])
      if wasExempt { grantExemptions() }
    } else if isMemoryShort, !connection.pointee.flags.contains(.exempt) {
      connection.pointee.flags.insert(.crowded)
    }
  }

  private func isThrottleable(_ connection: ConnectionPointer) -> Bool {
    // HTTP/2 throttles both requests and responses through its own flow control.
    if case .grpc = connection.pointee.payload { return false }
    return connection.pointee.input.capacity + connection.pointee.heldBytes > MemoryBudget.allowance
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

  /// Updates every connection's limits when the budget becomes exhausted or recovers. O(connections).
  @inline(never)
  mutating func adapt() {
    isMemoryShort.toggle()
    buffers.free()
    var slot = 0
    while let connection = occupied(from: &slot) {
      connection.pointee.limitBacklog(to: backlogLimit)
      let flags = connection.pointee.flags
      // Touching a buried connection would bury it again.
      if flags.contains(.dead) { continue }
      if isMemoryShort {
        // One more receive could double the connection's buffer.
        if !flags.contains(.moving), isThrottleable(connection) { throttle(connection) }
      } else {
        connection.pointee.flags.remove([.crowded, .exempt])
        if flags.contains(.crowded) { touch(connection) }
        resumeWaitingCalls(connection)
      }
    }
  }

  /// The calls of an HTTP/2 connection wait for memory in its session, which only the handler can serve.
  private mutating func resumeWaitingCalls(_ connection: ConnectionPointer) {
    guard case .grpc = connection.pointee.payload, connection.pointee.heldBytes > 0,
      !connection.pointee.flags.contains(.moving)
    else { return }
    connection.pointee.scheduleWork()
    touch(connection)
  }
}
