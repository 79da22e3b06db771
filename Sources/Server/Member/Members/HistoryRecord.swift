// A member's record of its history, kept outside the database and the WAL. docs/internals/format-mvcc.md specifies the
// format.
//
// A history is one sequence of committed entries. Bootstrap, restore and --force-new-cluster each begin one, and several can have
// the same cluster ID and member IDs. The record is not in the database, because a member needs it most when its
// database is lost.
import CNeedletail
import NeedletailRaft

package struct HistoryRecord: Equatable, Sendable {
  /// Random. 0 until the members have agreed on it.
  package internal(set) var id: UInt64 = 0
  /// The operator has begun this history with --force-new-cluster, so members of an earlier one cannot stop it.
  var isForced = false
  /// A peer has shown that this single member has replaced a member of a cluster. It does not start again.
  package internal(set) var isSuperseded = false
  /// The directory was restored from a snapshot. The database shows that only if the snapshot had a write.
  var isRestored = false
  /// The restore was given no list of members.
  package var isAloneByDefault = false
  /// The last comparison has shown that the data differs from a quorum's. A restart must not serve it meanwhile.
  var isDiverged = false
  /// The last known members, for a start without a member table. Empty if there is no other member.
  package internal(set) var members: [MemberRecord] = []

  package init() {}

  /// Whether `table` has removed all other members that the record lists. A start with --force-new-cluster has
  /// then crashed between saving the table and the record. A crash just after the removal of the last peer looks the
  /// same. That peer is then rejected, but does not exit by itself.
  func isOutdated(by table: MemberTable, of own: NodeID) -> Bool {
    !members.isEmpty && members.allSatisfy { $0.member.id == own || table.removed.contains($0.member.id) }
  }
}

extension HistoryRecord {
  private static var magic: UInt64 { 0x314F_5453_4948_544E }  // NTHISTO1

  var bytes: [UInt8] {
    var out: [UInt8] = []
    let flags = [isForced, isSuperseded, isRestored, isAloneByDefault, isDiverged].reversed()
      .reduce(UInt64(0)) { $0 << 1 | ($1 ? 1 : 0) }
    for number in [Self.magic, id, flags] { out.appendNumber(number) }
    for member in members { out.appendField(member.bytes) }
    out.appendNumber(Self.checksum(out[...]))
    return out
  }

  /// Nil if the bytes are corrupt.
  init?(bytes: [UInt8]) {
    var (reader, trailer) = (PeerReader(bytes.dropLast(8)), PeerReader(bytes.suffix(8)))
    guard (try? trailer.number()) == Self.checksum(bytes.dropLast(8)), (try? reader.number()) == Self.magic,
      let id = try? reader.number(), let flags = try? reader.number()
    else { return nil }
    (self.id, isForced, isSuperseded, isRestored) = (id, flags & 1 != 0, flags & 2 != 0, flags & 4 != 0)
    (isAloneByDefault, isDiverged) = (flags & 8 != 0, flags & 16 != 0)
    while !reader.isAtEnd {
      guard let member = (try? reader.field())?.withUnsafeBytes({ MemberRecord(bytes: $0) }) else { return nil }
      members.append(member)
    }
  }

  private static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt64 {
    UInt64(bytes.withUnsafeBytes { bytes in bytes.baseAddress.map { nt_crc32c(0, $0, bytes.count) } ?? 0 })
  }
}
