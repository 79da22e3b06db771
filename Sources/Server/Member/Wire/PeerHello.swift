// The handshake between two members, and why one rejects the other.
import NeedletailMessages

/// What a member announces of its history. See `History`.
struct HistoryClaim: Equatable, Sendable {
  /// 0 if unknown.
  var id: UInt64 = 0
  /// While the history is unknown: the term of the last entry that the member has applied.
  var term: UInt64 = 0
}

/// The accepting side repeats its hello when `history` changes.
package struct PeerHello: Equatable, Sendable {
  /// The versions of the protocol that this release speaks. They must overlap with those of the previous release.
  static var supportedVersions: ClosedRange<UInt8> { 4...4 }

  /// Messages that must not wait behind entries have their own connection.
  package enum Channel: UInt8, CaseIterable, Sendable {
    case control = 0
    case data = 1
    /// Requests the member list, and closes.
    case probe = 2
  }

  package var clusterID: UInt64
  package var from: UInt64
  /// 0 means any member.
  package var to: UInt64
  package var channel = Channel.control
  /// The IDs of the sender's process and of its data directory.
  package var incarnation: UInt64 = 0
  package var diskID: UInt64 = 0
  /// etcd's message with the member list. A dialer sends it, and so does the response to a probe.
  var members: [UInt8] = []
  var versions = Self.supportedVersions
  /// A hash of the data that an initial member began with; 0 if unknown. Logs cannot show that two members were restored from
  /// different snapshots, because every restored log begins at the same entry.
  var origin: UInt64 = 0
  var history = HistoryClaim()
  /// The disk ID of each of `members`.
  var disks: [UInt64] = []

  package init(clusterID: UInt64, from: UInt64, to: UInt64) {
    (self.clusterID, self.from, self.to) = (clusterID, from, to)
  }

  /// Empty if the hello lists no members.
  var listed: [MemberRecord] {
    get {
      let list = members.withUnsafeBytes { try? MemberResponse($0) }?.members ?? []
      return list.enumerated().map { MemberRecord($1, diskID: $0 < disks.count ? disks[$0] : 0) }
    }
    set {
      var list = MemberResponse()
      list.members = newValue.map(\.member)
      (members, disks) = (list.encoded(), newValue.map(\.diskID))
    }
  }

  func write(to out: inout [UInt8]) {
    out.append(channel.rawValue)
    for number in [clusterID, from, to, incarnation, diskID] { out.appendNumber(number) }
    out.appendField(members)
    out += [versions.lowerBound, versions.upperBound]
    out.appendNumber(origin)
    for number in [history.id, history.term, UInt64(disks.count)] + disks { out.appendNumber(number) }
  }

  /// Ignores trailing bytes, so that later releases can add fields. A hello of version 1 or 2 ends early. It is read, so that
  /// its rejection can name the remedy, and because a probe need not have a version.
  init(_ reader: inout PeerReader) throws(PeerError) {
    let rawChannel = try reader.byte()
    guard let channel = Channel(rawValue: rawChannel) else { throw PeerError("unknown connection kind \(rawChannel)") }
    self.channel = channel
    (clusterID, from, to) = (try reader.number(), try reader.number(), try reader.number())
    (incarnation, diskID) = (try reader.number(), try reader.number())
    members = Array(try reader.field())
    versions = 1...1
    guard !reader.isAtEnd else { return }
    let (lowest, highest) = (try reader.byte(), try reader.byte())
    guard 0 < lowest, lowest <= highest else { throw PeerError("invalid version range \(lowest) to \(highest)") }
    (versions, origin) = (lowest...highest, try reader.number())
    guard !reader.isAtEnd else { return }
    history = HistoryClaim(id: try reader.number(), term: try reader.number())
    for _ in 0..<(try reader.number()) { disks.append(try reader.number()) }
  }
}

package struct PeerRejection: Equatable, Sendable {
  /// A code that the receiver does not know counts as `other`.
  enum Code: UInt8 {
    case other = 0
    case otherCluster = 1
    /// The member was removed, and stops permanently.
    case removed = 2
    /// The member's data directory was wiped or replaced.
    case wiped = 3
    /// Another process runs on a copy of its data directory, at the member's URL.
    case copied = 4
    /// See `PeerHello.origin`.
    case otherOrigin = 5
    case otherHistory = 6

    /// Whether a member exits on this rejection, provided that it comes from its own history.
    var isFatal: Bool { self == .removed || self == .wiped || self == .copied }
  }

  let code: Code
  package let text: String
  var sender: PeerHello?

  init(_ code: Code, _ text: String) { (self.code, self.text) = (code, text) }

  /// A rejection for a reason that the driver has found.
  package init(_ text: String) { self.init(.other, text) }

  func write(to out: inout [UInt8]) {
    out.append(code.rawValue)
    out.appendField(Array(text.utf8))
    sender?.write(to: &out)
  }

  init(_ reader: inout PeerReader) throws(PeerError) {
    (code, text) = (Code(rawValue: try reader.byte()) ?? .other, try reader.text())
    if !reader.isAtEnd { sender = try PeerHello(&reader) }
  }
}
