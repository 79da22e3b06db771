// Stores the serial numbers of a peer's chain in the session ticket. A resumed session has only the client's leaf
// certificate, and revoking an intermediate must close resumed connections too.
import CTLS

enum TicketSerials {
  /// Stores each serial number with a two-byte length prefix. False if allocation fails.
  static func keep(_ serials: [[UInt8]], in ssl: OpaquePointer) -> Bool {
    guard let session = SSL_get_session(ssl) else { return false }
    var bytes: [UInt8] = []
    for serial in serials {
      bytes += [UInt8(truncatingIfNeeded: serial.count >> 8), UInt8(truncatingIfNeeded: serial.count)] + serial
    }
    return SSL_SESSION_set1_ticket_appdata(session, bytes, bytes.count) == 1
  }

  static func of(_ ssl: OpaquePointer) -> [[UInt8]] {
    var start: UnsafeMutableRawPointer?
    var count = 0
    guard let session = SSL_get_session(ssl), SSL_SESSION_get0_ticket_appdata(session, &start, &count) == 1 else {
      return []
    }
    var rest = UnsafeRawBufferPointer(start: start, count: count)[...]
    var serials: [[UInt8]] = []
    while let high = rest.popFirst(), let low = rest.popFirst() {
      let length = Int(high) << 8 | Int(low)
      serials.append(Array(rest.prefix(length)))
      rest = rest.dropFirst(length)
    }
    return serials
  }
}
