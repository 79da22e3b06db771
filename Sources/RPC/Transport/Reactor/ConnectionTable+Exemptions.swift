// While the memory budget is exhausted, connections with large partial requests are throttled. They would wait for each
// other's memory forever, so a few at a time are exempt until their requests are complete.
import CNeedletail
import Glibc

extension ConnectionTable {
  private static var exemptionsMax: Int { 4 }

  /// Passes the exemptions on, so that slow clients do not block the others. Each former holder keeps its memory, so
  /// beyond the reserve an exemption ends only with its request or its connection.
  @inline(never)
  mutating func rotateExemptions() {
    if group.memory.held < group.memory.bytesMax + MemoryBudget.reserve {
      var slot = 0
      while let connection = occupied(from: &slot) {
        if isExempt(connection) { throttle(connection) }
      }
    }
    grantExemptions()
  }

  /// Grants the unused exemptions, round robin. O(connections).
  mutating func grantExemptions() {
    var unused = Self.exemptionsMax
    slots.forEach { if isExempt($0) { unused -= 1 } }
    for range in [nextExemptSlot..<capacity, 0..<nextExemptSlot] {
      var slot = range.lowerBound
      while unused > 0, let connection = occupied(from: &slot), slot <= range.upperBound {
        guard canUseExemption(connection) else { continue }
        exempt(connection)
        (unused, nextExemptSlot) = (unused - 1, slot)
      }
    }
  }

  /// A connection whose peer has stopped sending does not wait for its turn. Reading it frees its memory.
  mutating func exemptIfPeerFinished(_ connection: ConnectionPointer) {
    if nt_peer_state(connection.pointee.socket) != 0 { exempt(connection) }
  }

  /// An exemption ends when the large buffer is freed. A client that pipelines its requests may never empty that buffer.
  func shrinkInput(_ connection: ConnectionPointer) {
    let rest = connection.pointee.input.bytes[connection.pointee.inputStart...]
    guard rest.count <= MemoryBudget.allowance else { return }
    var smaller = OutBuffer.fallible
    smaller.append(UnsafeRawBufferPointer(rebasing: rest))
    connection.pointee.input.free()
    (connection.pointee.input, connection.pointee.inputStart) = (smaller, 0)
  }

  mutating func throttle(_ connection: ConnectionPointer) {
    connection.pointee.flags.remove(.exempt)
    connection.pointee.flags.insert(.crowded)
    touch(connection)
  }

  private mutating func exempt(_ connection: ConnectionPointer) {
    connection.pointee.flags.remove(.crowded)
    connection.pointee.flags.insert(.exempt)
    touch(connection)
  }

  private func isExempt(_ connection: ConnectionPointer) -> Bool {
    connection.pointee.flags.intersection([.exempt, .dead]) == .exempt
  }

  /// Whether only the throttling keeps the connection from making progress.
  private func canUseExemption(_ connection: ConnectionPointer) -> Bool {
    let flags = connection.pointee.flags
    guard flags.contains(.crowded), flags.isDisjoint(with: [.paused, .dead]) else { return false }
    if flags.contains(.inner) { return flags.contains(.readable) }
    var byte: UInt8 = 0
    return recv(connection.pointee.descriptor, &byte, 1, Int32(MSG_PEEK | MSG_DONTWAIT)) > 0
  }
}
