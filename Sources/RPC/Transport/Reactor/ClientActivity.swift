// What the log may say about a connection's client. All of these types are trivial.

/// The first bytes of a key or a name.
package struct Excerpt: CustomStringConvertible, Sendable {
  private var bytes: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0, 0, 0, 0, 0)
  /// Of the whole text.
  private var count = 0

  package init() {}

  package init(_ text: UnsafeRawBufferPointer) {
    count = text.count
    withUnsafeMutableBytes(of: &bytes) { $0.copyMemory(from: UnsafeRawBufferPointer(rebasing: text.prefix($0.count))) }
  }

  package var isEmpty: Bool { count == 0 }

  /// No client may forge a line or control a terminal.
  private static let escapes = Escapes(printableExcept: #"\"#)

  package var description: String {
    let text = withUnsafeBytes(of: bytes) { Self.escapes.text(of: $0.prefix(count)) }
    return count > MemoryLayout.size(ofValue: bytes) ? text + "…(\(count) bytes)" : text
  }
}

package struct ClientName: Sendable {
  package var address = PeerAddress()
  /// The user of the connection's last authenticated call.
  package var user = Excerpt()

  package init() {}
}

package struct Traffic: Sendable {
  package var receivedBytes = 0
  package var sentBytes = 0

  package var byteCount: Int { receivedBytes + sentBytes }
}

package struct ClientActivity: Sendable {
  /// Tells users apart without a comparison of their names.
  package fileprivate(set) var userHash = 0
  package internal(set) var name = ClientName()
  /// Of the last write or scan.
  package fileprivate(set) var key = Excerpt()
  /// The connection's traffic at the last two calls of `markTraffic`.
  fileprivate var marks = (older: Traffic(), newer: Traffic())
}

extension ReactorConnection {
  /// An inner connection's bytes count at the one that carries it, so that one gets the user and the key too.
  package mutating func noteUser(_ name: Excerpt, hash: Int) {
    (client.name.user, client.userHash) = (name, hash)
    outer?.pointee.noteUser(name, hash: hash)
  }

  package mutating func noteKey(_ key: Excerpt) {
    if let outer { outer.pointee.client.key = key } else { client.key = key }
  }

  package mutating func markTraffic() {
    client.marks = (client.marks.newer, Traffic(receivedBytes: receivedTotal, sentBytes: sentTotal))
  }

  /// Since the mark before the last one.
  package var recentTraffic: Traffic {
    let mark = client.marks.older
    return Traffic(receivedBytes: receivedTotal - mark.receivedBytes, sentBytes: sentTotal - mark.sentBytes)
  }
}
