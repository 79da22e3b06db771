// The handshake between two members, and why one rejects the other.

/// What a member may send to a peer. Release 0.2.0 speaks `first`.
package enum PeerVersion: UInt8, Comparable, Sendable {
  case first = 1
  /// Forwarded requests carry their caller, and forwarded requests and proposals their remaining time.
  case envelopes = 2

  package static let supported = first.rawValue...envelopes.rawValue

  package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

package struct PeerHello: Equatable, Sendable {
  /// Messages that must not wait behind entries have a connection of their own.
  package enum Channel: UInt8, CaseIterable, Sendable {
    case control = 0
    case data = 1
    /// Asks who the members are, and closes.
    case probe = 2
  }

  package var clusterID: UInt64
  package var from: UInt64
  /// 0: any member.
  package var to: UInt64
  package var channel = Channel.control
  /// Of the sender's process, and of its data directory.
  package var incarnation: UInt64 = 0
  package var diskID: UInt64 = 0
  /// etcd's message with all members, from a dialer and in the response to a probe.
  var members: [UInt8] = []
  /// This field and the next follow the members, where release 0.2.0 ignores them.
  var versions = PeerVersion.first.rawValue...PeerVersion.first.rawValue
  /// A hash of the data that an initial member began with; 0 if unknown. Logs cannot show that two members were restored from
  /// different snapshots, because every restored log begins at the same entry.
  var origin: UInt64 = 0

  package init(clusterID: UInt64, from: UInt64, to: UInt64) {
    (self.clusterID, self.from, self.to) = (clusterID, from, to)
  }

  func write(to out: inout [UInt8]) {
    out.append(channel.rawValue)
    for number in [clusterID, from, to, incarnation, diskID] { out.appendNumber(number) }
    out.appendField(members)
    guard versions.upperBound > PeerVersion.first.rawValue else { return }
    out += [versions.lowerBound, versions.upperBound]
    out.appendNumber(origin)
  }

  /// Further bytes belong to later releases.
  init(_ reader: inout PeerReader) throws(PeerError) {
    let rawChannel = try reader.byte()
    guard let channel = Channel(rawValue: rawChannel) else { throw PeerError("unknown connection kind \(rawChannel)") }
    self.channel = channel
    (clusterID, from, to) = (try reader.number(), try reader.number(), try reader.number())
    (incarnation, diskID) = (try reader.number(), try reader.number())
    members = Array(try reader.field())
    guard !reader.isAtEnd else { return }
    let (lowest, highest) = (try reader.byte(), try reader.byte())
    guard 0 < lowest, lowest <= highest else { throw PeerError("invalid version range \(lowest) to \(highest)") }
    (versions, origin) = (lowest...highest, try reader.number())
  }
}

package struct PeerRejection: Equatable, Sendable {
  /// A code that the receiver does not know counts as `other`.
  enum Code: UInt8 {
    case other = 0
    case otherCluster = 1
    /// The member was removed: it stops for good.
    case removed = 2
    /// Its data directory is not the one that it had.
    case wiped = 3
    /// Another process runs on a copy of its data directory, at the member's URL.
    case copied = 4
    /// See `PeerHello.origin`.
    case otherOrigin = 5
  }

  let code: Code
  package let text: String

  init(_ code: Code, _ text: String) { (self.code, self.text) = (code, text) }

  /// For a reason that the driver has found.
  package init(_ text: String) { self.init(.other, text) }

  func write(to out: inout [UInt8]) {
    out.append(code.rawValue)
    out.appendField(Array(text.utf8))
  }

  init(_ reader: inout PeerReader) throws(PeerError) {
    (code, text) = (Code(rawValue: try reader.byte()) ?? .other, try reader.text())
  }
}
