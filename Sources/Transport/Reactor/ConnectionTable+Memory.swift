// What connections hold in memory: weighed after each batch, and held against the budget of them all (`MemoryBudget`).
import CNeedletail

extension ConnectionTable {
  var backlogLimit: Int {
    isMemoryShort ? min(limits.outputBacklog, MemoryBudget.allowance) : limits.outputBacklog
  }

  /// Has the budget of all connections know what this one holds, if that is more than anybody may.
  @inline(__always)
  mutating func weigh(_ connection: ConnectionPointer) {
    let largest =
      connection.pointee.output.capacity | connection.pointee.sending.capacity | connection.pointee.input.capacity
      | connection.pointee.heldBytes | connection.pointee.countedBytes
    if _slowPath(largest >= MemoryBudget.allowance) { count(connection) }
  }

  @inline(never)
  private mutating func count(_ connection: ConnectionPointer) {
    let received = connection.pointee.input.capacity + connection.pointee.heldBytes
    let held = received + connection.pointee.output.capacity + connection.pointee.sending.capacity
    let counted = held > MemoryBudget.allowance ? held : 0
    if counted != connection.pointee.countedBytes {
      group.memory.add(counted - connection.pointee.countedBytes)
      connection.pointee.countedBytes = counted
    }
    if group.memory.isSpent != isMemoryShort { adapt() }
    // HTTP/2 has windows for that, and says by the same way when answers may go on.
    if case .grpc = connection.pointee.payload { return }
    if received <= MemoryBudget.allowance {
      connection.pointee.flags.remove([.crowded, .excused])
    } else if isMemoryShort, !connection.pointee.flags.contains(.excused) {
      connection.pointee.flags.insert(.crowded)
    }
  }

  /// Where all wait for room with requests that are half there, a few at a time get it: each look some more. Whose peer sends no
  /// more ends, or is served, with what has come.
  mutating func excuse(_ connection: ConnectionPointer) {
    if nt_peer_state(connection.pointee.socket) == 0 {
      guard excusedCount < ConnectionTable.excusedPerSweep,
        group.memory.held < group.memory.bytesMax + MemoryBudget.reserve
      else { return }
      excusedCount += 1
    }
    connection.pointee.flags.remove(.crowded)
    connection.pointee.flags.insert(.excused)
    touch(connection)
  }

  private static var excusedPerSweep: Int { 4 }

  /// Lets go of what a connection's buffers have kept from a peak, once it has been quiet from one look to the next.
  mutating func giveBack(_ connection: ConnectionPointer) {
    let kept =
      connection.pointee.output.capacity | connection.pointee.sending.capacity | connection.pointee.input.capacity
    guard kept >= ConnectionTable.keptBytes, connection.pointee.backlog == 0, connection.pointee.input.isEmpty,
      connection.pointee.flags.isDisjoint(with: [.touched, .sendInFlight])
    else { return }
    guard connection.pointee.flags.contains(.idle) else { return connection.pointee.flags.formUnion(.idle) }
    connection.pointee.freeBuffers()
    weigh(connection)
  }

  private static var keptBytes: Int { 16 << 10 }

  /// The budget is spent, or has room again: what each connection may leave untaken. O(connections).
  @inline(never)
  mutating func adapt() {
    isMemoryShort.toggle()
    buffers.free()
    var slot = 0
    while let connection = occupied(from: &slot) {
      connection.pointee.limitBacklog(to: backlogLimit)
      guard !isMemoryShort, connection.pointee.flags.contains(.crowded) else { continue }
      connection.pointee.flags.remove([.crowded, .excused])
      touch(connection)
    }
  }
}
