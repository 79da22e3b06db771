// A replica's data directory. Both files of its `ReplicaRecord` hold one line of text:
//
//   D/member/access     "anonymous", or "user " and the name: the identity that the upstream accepted last
//   D/member/restored   in decimal, the revision that a restored upstream must reach
import Glibc
import NeedletailMVCC
import NeedletailMessages
import NeedletailWAL

package struct ReplicaFiles: Sendable {
  private let member: String
  private let identity: [UInt8]

  /// `user` is nil for an anonymous replica.
  package init(_ directory: DataDirectory, user: String?) {
    member = directory.path + "/member"
    identity = Array((user.map { "user \($0)\n" } ?? "anonymous\n").utf8)
  }

  package func load() throws(RecoveryError) -> ReplicaRecord {
    var record = ReplicaRecord()
    record.isAccepted = try isAccepted()
    guard let text = try read("restored") else { return record }
    guard let revision = UInt64(String(decoding: text.dropLast(), as: UTF8.self)), revision <= StoreCheck.numberMax
    else {
      throw .badIdentity(path: member + "/restored", why: "not a revision: \(OpenedReplica.remedy)")
    }
    record.restoredBelow = revision
    return record
  }

  /// Whether the upstream has accepted this identity last.
  package func isAccepted() throws(RecoveryError) -> Bool { try read("access") == identity }

  /// The record is durable on return.
  package func save(_ record: ReplicaRecord) throws(RecoveryError) {
    try write("restored", record.restoredBelow.map { Array("\($0)\n".utf8) })
    do { try write("access", record.isAccepted ? identity : nil) } catch {
      // A missing file only makes the next start wait for a probe.
      guard record.isAccepted else { throw error }
    }
  }

  private func read(_ name: String) throws(RecoveryError) -> [UInt8]? {
    try MemberFile.start(of: "\(member)/\(name)", identity.count + 32)
  }

  /// Nil removes the file.
  private func write(_ name: String, _ bytes: [UInt8]?) throws(RecoveryError) {
    guard try read(name) != bytes else { return }
    let path = "\(member)/\(name)"
    if let bytes { return try MemberFile.replace(path, with: bytes) }
    guard unlink(path) == 0 else { throw .system(operation: "remove", path: path, code: errno) }
    try MemberFile.syncName(of: path)
  }
}

/// A replica's store as of its last checkpoint.
package struct OpenedReplica: OpenedStore {
  package static let remedy = "delete the replica's data directory, and it copies its upstream again"

  package let store: Store
  package let applier: Applier
  package let position: ReplicaPosition
  package let history: RecentHistory

  /// The member list has only the replica itself, so that clients that synchronize their endpoints stay with it.
  package init(_ store: Store) throws(MVCCError) {
    var own = Member()
    own.id = store.identity.memberID
    (self.store, applier) = (store, Applier(store, MemberTable(initialMembers: [MemberRecord(own)])))
    (position, history) = (try applier.replicaPosition(), try RecentHistory(of: store))
  }

  package var applied: UInt64 { position.applied }
  package var revision: UInt64 { max(position.applied, Store.firstRevision) }
  package var rest: ProposalList { ProposalList() }
  package var replayed: UInt64 { 0 }
  package var log: WAL? { nil }
  package var hasHistoryID: Bool { false }
  package var isDiverged: Bool { false }
}
