// Eviction of large range responses. A reactor has a fixed number of slots for each protocol. When all are in use, a
// client that has stopped reading loses its slot.
import NeedletailTransport

enum LargeRanges {
  /// The slots of the native protocol and of gRPC, and those of the JSON gateway. Each response holds a reader.
  static var slotsMax: Int { 48 }
  static var gatewaySlotsMax: Int { 16 }
  /// A response that has made no progress for this long may be evicted.
  private static var patience_ns: UInt64 { 300_000_000 }

  /// The response that has been stalled longest, if that exceeds `patience_ns`.
  static func victim<Response>(
    among responses: some Sequence<Response>, now_ns: UInt64, advanced_ns: (Response) -> UInt64
  ) -> Response? {
    guard let oldest = responses.min(by: { advanced_ns($0) < advanced_ns($1) }) else { return nil }
    return now_ns > advanced_ns(oldest) + patience_ns ? oldest : nil
  }
}

extension Calls {
  /// Closes the connection in the middle of a response that its client does not read.
  mutating func cutOff(_ connection: ConnectionPointer) {
    connection.pointee.breakOff()
    scheduleTouch(connection)
  }

  /// Has the connection flushed in the next turn (`ConnectionTable.touch`). Use it after changing a connection while
  /// serving another.
  mutating func scheduleTouch(_ connection: ConnectionPointer) { changed.append(address(of: connection)) }

  mutating func touchScheduled(_ table: inout ConnectionTable) {
    for address in changed {
      if let connection = table.find(slot: address.slot, generation: address.generation) { table.touch(connection) }
    }
    changed.removeAll()
  }
}
