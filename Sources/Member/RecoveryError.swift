// Why what a run left behind can't be opened, or no data directory be made.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailWAL

package enum RecoveryError: Error, Equatable, Sendable {
  case database(DatabaseError)
  case log(WALError)
  case store(MVCCError)
  case snapshot(SnapshotError)
  case system(operation: String, path: String, code: Int32)
  /// Another server has the directory.
  case directoryInUse(path: String)
  /// A file of the directory that this program did not write, or of another version.
  case badIdentity(path: String, why: String)
  /// --wal-dir names another place than the one that the log is in.
  case logElsewhere(log: String, wanted: String)
  /// A restore never touches what is there.
  case directoryNotEmpty(path: String)
  /// The cluster is said to exist, and the directory has nothing of it.
  case nothingToJoin(path: String)
  /// The first start ended before the member table was durable, and the flags do not match the directory's identity.
  case bootstrapInterrupted(path: String)
  /// --force-new-cluster on a joining member that has no data yet.
  case neverJoined(path: String)
  /// --force-new-cluster on a member that was removed from its cluster.
  case memberWasRemoved(path: String)
  /// The directory's store was complete, and its tree is gone.
  case treeLost(path: String)
  /// The directory's store was complete, and its log is gone.
  case logLost(path: String)
  /// The log begins after what the tree has applied: entries between are lost.
  case logGap(applied: UInt64, found: UInt64)
  /// The log ends before what the tree has applied: its end is lost.
  case logEndsEarly(applied: UInt64, last: UInt64)
  /// The term file shows that the member has been in a cluster, but the database and the log name no other voter.
  case membersUnknown
  /// An entry of the log that this program cannot apply.
  case badEntry(index: UInt64, why: String)
}

extension RecoveryError {
  /// The tree is gone or damaged, and nothing is said of the log: another member's data can take its place.
  package var isOfTree: Bool {
    switch self {
    case .treeLost, .database(.corrupt), .database(.noValidMeta), .database(.notADatabase), .store(.corrupt): true
    default: false
    }
  }
}

extension RecoveryError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .database(let error): "database: \(error)"
    case .log(let error): "\(error)"
    case .store(.corrupt(let what)):
      "the database is corrupt, or was modified by another program: \(what). \(RecoveryError.remedy)"
    case .store(let error): "store: \(error)"
    case .snapshot(let error): "snapshot: \(error)"
    case .system(let operation, let path, let code): "\(operation) \(path): \(String(cString: strerror(code)))"
    case .directoryInUse(let path):
      "\(path) is in use by another needletail: stop it first, or choose another --data-dir"
    case .badIdentity(let path, let why): "\(path): \(why)"
    case .logElsewhere(let log, let wanted):
      "the write-ahead log is in \(log), not in \(wanted): stop the server, move the log's files to the new directory "
        + "and remove the old one, or start without --wal-dir"
    case .directoryNotEmpty(let path): "\(path) exists and is not empty: restore to another directory"
    case .nothingToJoin(let path):
      "cannot join a cluster: \(path) holds no store and --initial-cluster-state is existing, but --initial-cluster "
        + "names no other member. Check --data-dir, list the other members, or bootstrap an empty store with "
        + "--initial-cluster-state new"
    case .bootstrapInterrupted(let path):
      "the first start on \(path) was interrupted before it stored the cluster's members, and the current flags describe a "
        + "different cluster. Start with the same --name, --initial-cluster, --initial-cluster-token and --initial-cluster-state "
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
      "this member has been in a cluster, but its database and log no longer name the other members. If they are "
        + "running, remove this member and add it again with an empty data directory; if it is the only member, start "
        + "it once with --force-new-cluster"
    case .badEntry(let index, let why): "entry \(index) of the write-ahead log cannot be applied: \(why)"
    }
  }

  /// A restored member begins a new cluster, so a restore must never be advised for one member of several.
  package static let remedy =
    "Keep a copy of the data directory. If the other members of its cluster are running, remove this member and add it "
    + "again with an empty data directory. If it is the only member, restore a snapshot to a new directory: "
    + "needletailctl snapshot restore FILE --data-dir DIR"
}
