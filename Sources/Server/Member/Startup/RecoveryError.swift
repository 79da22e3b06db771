// The reasons why a data directory cannot be opened or created.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailWAL
import NeedletailSystem

package enum RecoveryError: Error, Equatable, Sendable {
  case database(DatabaseError)
  case log(WALError)
  case store(MVCCError)
  case snapshot(SnapshotError)
  case system(operation: String, path: String, code: Int32)
  /// Another server has locked the directory.
  case directoryInUse(path: String)
  /// A file in the directory was not written by Needletail, or has an unsupported version.
  case badIdentity(path: String, why: String)
  /// --wal-dir differs from the directory that holds the WAL.
  case logElsewhere(log: String, wanted: String)
  /// A separate WAL belongs to the data directory `owner`, which may have been moved.
  case logOfAnother(log: String, owner: String, exists: Bool)
  /// A restore never overwrites existing data.
  case directoryNotEmpty(path: String)
  /// --initial-cluster-state is `existing`, but the directory is empty and the flags name no other member.
  case nothingToJoin(path: String)
  /// The first start ended before the member table was durable, and the flags do not match the directory's identity.
  case bootstrapInterrupted(path: String)
  /// --force-new-cluster on a joining member that has no data yet.
  case neverJoined(path: String)
  /// --force-new-cluster on a member that was removed from its cluster.
  case memberWasRemoved(path: String)
  /// The directory held a complete store, and its database file is missing.
  case treeLost(path: String)
  /// The directory held a complete store, and its WAL is missing.
  case logLost(path: String)
  /// The WAL begins after the database's applied index, so the entries in between are lost.
  case logGap(applied: UInt64, found: UInt64)
  /// The WAL ends before the database's applied index, so its tail is lost.
  case logEndsEarly(applied: UInt64, last: UInt64)
  /// The term file shows that the member has been in a cluster, but the database and the log name no other voter.
  case membersUnknown
  /// See `HistoryRecord.isSuperseded`.
  case superseded(path: String)
  /// --force-new-cluster on a member whose database is a placeholder.
  case rescueUnfinished(path: String)
  /// A log entry that this release cannot apply.
  case badEntry(index: UInt64, why: String)
}

extension RecoveryError {
  /// Whether the database, as opposed to the WAL, is missing or corrupt. Another member's data can replace it.
  package var isDatabaseFailure: Bool {
    switch self {
    case .treeLost, .database(.corrupt), .database(.noValidMeta), .database(.notADatabase): true
    case .store(.corrupt), .store(.storage(.corrupt)): true
    default: false
    }
  }
}

extension RecoveryError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .database(let error) where isDatabaseFailure, .store(.storage(let error)) where isDatabaseFailure:
      "database: \(error). \(RecoveryError.remedy)"
    case .database(let error): "database: \(error)"
    case .log(.corrupt(let place)):
      "\(WALError.corrupt(place)). `needletail wal check` shows what a repair would lose. \(RecoveryError.remedy)"
    case .log(let error) where error.losesSegment:
      "\(error). Restore the log's files if you can. \(RecoveryError.remedy)"
    case .log(let error): "\(error)"
    case .store(.corrupt(let what)):
      "the database is corrupt, or was modified by another program: \(what). \(RecoveryError.remedy)"
    case .store(let error): "store: \(error)"
    case .snapshot(let error): "snapshot: \(error)"
    case .system(let operation, let path, let code): "\(operation) \(path): \(systemMessage(code))"
    case .directoryInUse(let path):
      "\(path) is in use by another needletail: stop it first, or choose another --data-dir"
    case .badIdentity(let path, let why): "\(path): \(why)"
    case .logElsewhere(let log, let wanted):
      "the write-ahead log is in \(log), not in \(wanted): stop the server, move the log's files to the new directory "
        + "and remove the old one, or start without --wal-dir"
    case .logOfAnother(let log, let owner, let exists):
      "the write-ahead log in \(log) belongs to the data directory \(owner)"
        + (exists
          ? ", and a copy must not write to it. To copy a member's data, save and restore a snapshot. If that directory is "
            + "the copy, remove it, and start this one once with --wal-dir \(log)"
          : ". If you have moved that directory here, start the server once with --wal-dir \(log)")
    case .directoryNotEmpty(let path): "\(path) exists and is not empty: restore to another directory"
    case .nothingToJoin(let path):
      "cannot join a cluster: \(path) holds no store and --initial-cluster-state is existing, but --initial-cluster "
        + "names no other member. Check --data-dir, or list the other members. If this member has lost its data, remove it "
        + "from its cluster and add it again. Use --initial-cluster-state new only to create a new, empty cluster"
    case .bootstrapInterrupted:
      "\(problem). Start with the same --name, --initial-cluster, --initial-cluster-token and --initial-cluster-state "
        + "as the first time. Otherwise remove the member from its cluster and add it again with an empty data directory"
    case .neverJoined(let path):
      "\(path) has not received the cluster's data yet, so --force-new-cluster would serve an empty store. Use the flag on "
        + "another member, or restore a snapshot"
    case .memberWasRemoved(let path):
      "\(path) belongs to a member that was removed from its cluster, and may lack later writes. Use --force-new-cluster on "
        + "another member, or save its data with `needletail db backup` and restore that snapshot"
    case .treeLost(let path):
      "\(path) is missing or holds no database, but this directory held a store: starting would serve an empty store. "
        + "Restore the file if you can. \(RecoveryError.remedy)"
    case .logLost(let path):
      "\(path) holds no write-ahead log, but this directory held a store: writes since the last checkpoint exist only "
        + "in the log. Restore the log's files if you can; `needletail db backup` saves the content of the database "
        + "file. \(RecoveryError.remedy)"
    case .logGap(let applied, let found):
      "the write-ahead log begins at entry \(found), but the database has applied only up to \(applied): entries "
        + "between are missing. \(RecoveryError.remedy)"
    case .logEndsEarly(let applied, let last):
      "the write-ahead log ends at entry \(last), but the database has applied entries up to \(applied): the log's "
        + "end is missing, as in a copy of a running server's files. Restore the log's files if you can. "
        + RecoveryError.remedy
    case .membersUnknown:
      "\(problem). If they are running, remove this member and add it again with an empty data directory; if it is the "
        + "only member, start it once with --force-new-cluster"
    case .superseded(let path):
      "\(path) was stopped when a member of a cluster contacted it. \(RecoveryError.supersededAdvice)"
    case .rescueUnfinished(let path):
      "\(path) has lost its database and has not received a peer's yet, so it holds no data. Use another member, or "
        + "restore a snapshot. If the database was corrupt, it was kept as member/db.damaged"
    case .badEntry(let index, let why):
      "entry \(index) of the write-ahead log cannot be applied: \(why). If a newer release wrote the entry, start that "
        + "release. Otherwise the data is corrupt. \(RecoveryError.remedy)"
    }
  }

  /// The description without the advice to the operator, for a member that repairs itself.
  package var problem: String {
    switch self {
    case .membersUnknown:
      return "this member has been in a cluster, but its database and log no longer name the other members"
    case .bootstrapInterrupted(let path):
      return "the first start on \(path) was interrupted before it stored the cluster's members, and the current flags "
        + "describe a different cluster"
    default:
      let text = description
      return text.hasSuffix(Self.remedy) ? String(text.dropLast(Self.remedy.count + 1)) : text
    }
  }

  static let supersededAdvice =
    "That member's cluster has this member's ID, but this data directory has never been in a cluster: the original was lost or "
    + "replaced. To rejoin, remove this member from that cluster and add it again with an empty data directory; "
    + "`needletail db backup` saves the writes that it has accepted. To keep this data instead, stop the other members and "
    + "start this one once with --force-new-cluster"

  /// A restored member begins a new cluster, so a restore must never be advised for one member of several.
  package static let remedy =
    "Keep a copy of the data directory. If the other members of its cluster are running, remove this member and add it "
    + "again with an empty data directory. If it is the only member, restore a snapshot to a new directory: "
    + "needletailctl snapshot restore FILE --data-dir DIR"
}

extension WALError {
  fileprivate var losesSegment: Bool {
    switch self {
    case .missingSegment, .foreignSegment: true
    default: false
    }
  }
}

extension RecoveryError: SystemFailure {
  package init(_ error: SystemError) { self = .system(operation: error.operation, path: error.path, code: error.code) }
}

/// A file of a data directory.
package typealias MemberFile = File<RecoveryError>
