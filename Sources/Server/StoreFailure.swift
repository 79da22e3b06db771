// Stops the server when its store cannot be changed any more, and prepares the repair of a corrupt database.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices

struct StoreFailure: Sendable {
  let context: ServiceContext
  let files: SnapshotInstall

  /// `work` names the operation that failed.
  func stop(_ work: String, _ error: any Error) { context.latch.fail("\(work): \(error)\(remedy(for: error))") }

  private func remedy(for error: any Error) -> String {
    switch error {
    case DatabaseError.corrupt where context.store.isReplica, MVCCError.storage(.corrupt) where context.store.isReplica,
      MVCCError.corrupt where context.store.isReplica:
      return ": \(OpenedReplica.remedy)"
    case DatabaseError.corrupt, MVCCError.storage(.corrupt):
      // A replay need not reach the corrupt page, so the next start could not tell that it needs a rescue.
      guard context.status.members.table.records.count > 1, (try? files.moveDatabaseAside()) != nil else { fallthrough }
      return
        ". The database was moved to \(files.damagedPath). Start this member again: it fetches a copy from another member"
    case MVCCError.corrupt: return ". \(RecoveryError.remedy)"
    default: return ""
    }
  }
}
