// A resumed session has the client's own certificate, but none of those above it. Their serial numbers travel in the ticket, so
// that a revoked intermediate ends resumed connections, too.
import CTLS

enum TicketSerials {
  /// Each behind two bytes of length. False where memory is refused.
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
