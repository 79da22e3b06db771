// Which acknowledged writes a copy of a stopped member's database may lack. The database ends at its last checkpoint.
import NeedletailSnapshot
import NeedletailWAL
import NeedletailSystem

package struct OfflineCopy {
  private let member: String
  private let file: IdentityFile

  /// Nil unless `database` is the file member/db or member/db.damaged of a data directory, or a link to it.
  package init?(of database: String) {
    guard let copy = Self(at: database) ?? resolvedPath(database).flatMap(Self.init(at:)) else { return nil }
    self = copy
  }

  private init?(at database: String) {
    let member = parentDirectory(of: database)
    guard let name = database.split(separator: "/").last, name == "db" || name == "db.damaged",
      let file = try? IdentityFile.load(member)
    else { return nil }
    (self.member, self.file) = (member, file)
  }

  /// Throws if the database is a replica's, from which no member can be restored.
  package func requireMember() throws(RecoveryError) {
    guard file.isReplica else { return }
    throw .badIdentity(path: member, why: "a replica stores no leases and no users: back up its upstream instead")
  }

  /// Throws if the database is the placeholder of a rescue.
  package func requireData(in source: some EntrySource) throws(RecoveryError) {
    if MemberTable.awaitsRescue(in: source) { throw .rescueUnfinished(path: member) }
  }

  private var device: ReadOnlyLogDevice { ReadOnlyLogDevice(member + "/wal") }

  /// Other members may then have acknowledged writes that this one has not received.
  package var hasPeers: Bool {
    HistoryFile(memberDirectory: member).load().map { !$0.members.isEmpty }
      ?? ((try? TermFile(device))?.hasHadPeers == true)
  }

  /// What a copy that ends with entry `applied` is known to lack, and the remedy. Nil if there is nothing.
  /// The entries cannot simply be applied, because some may never have been committed.
  package func shortfall(applied: UInt64) -> String? {
    guard HistoryFile(memberDirectory: member).load()?.isDiverged != true else {
      return "this member's data differs from that of a quorum. Back up another member."
    }
    let start = "the copy ends with log entry \(applied)."
    let last: UInt64
    do { last = try lastWrite(on: device) } catch {
      return "\(start) Later writes are missing from it, and the write-ahead log cannot be read: \(error)."
    }
    guard last > applied else { return nil }
    let remedy =
      hasPeers
      ? "use needletailctl snapshot save while the cluster has a quorum. If the quorum is lost for good, start this member "
        + "with --force-new-cluster, stop it, and repeat this command"
      : "start and stop the server, and repeat this command"
    return
      "\(start) It lacks entries of the write-ahead log, up to entry \(last), which may be acknowledged writes. "
      + "To include them, \(remedy)."
  }

  /// The index of the last entry that is not empty.
  private func lastWrite(on device: any LogDevice) throws(WALError) -> UInt64 {
    var (options, last) = (WALOptions(), UInt64(0))
    (options.storeID, options.mustExist) = (file.logID, file.parts.contains(.log))
    options.generationMin = try TermFile(device).generation
    _ = try WAL.inspect(device: device, options: options) { record in
      guard case .entry(let index, _, let payload) = record else { return }
      // An entry overwrites all earlier ones at or after its index.
      last = payload.isEmpty ? min(last, index - 1) : index
    }
    return last
  }
}
