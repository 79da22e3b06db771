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

  /// Reports corruption that background work has met in `place`, and returns true, if the server should keep running.
  /// Without a source for a new copy, an exit would repair nothing and would make the intact keys unreadable too.
  func tolerates(_ error: MVCCError, in place: String) -> Bool {
    guard !context.store.isReplica, !canBeRescued else { return false }
    let reporter = CorruptionReporter(context.store.database, figures: context.status.scrub, logger: context.logger)
    switch error {
    case .storage(.corrupt(let page, let reason)): reporter.report(page: page, of: place, reason.rawValue)
    case .corrupt(let what): reporter.report(page: nil, of: place, what)
    default: return false
    }
    return true
  }

  /// Whether a peer may have a copy. A member that was added and has never started has no name and no data.
  private var canBeRescued: Bool {
    let id = context.store.identity.memberID
    return context.status.members.table.records.contains { $0.member.id != id && !$0.member.name.isEmpty }
  }

  private func remedy(for error: any Error) -> String {
    switch error {
    case DatabaseError.corrupt where context.store.isReplica, MVCCError.storage(.corrupt) where context.store.isReplica,
      MVCCError.corrupt where context.store.isReplica:
      return ": \(OpenedReplica.remedy)"
    case DatabaseError.corrupt, MVCCError.storage(.corrupt):
      // A replay need not reach the corrupt page, so the next start could not tell that it needs a rescue.
      guard canBeRescued, (try? files.moveDatabaseAside()) != nil else { fallthrough }
      return
        ". The database was moved to \(files.damagedPath). Start this member again: it fetches a copy from another member"
    case MVCCError.corrupt: return ". \(RecoveryError.remedy)"
    default: return ""
    }
  }
}
