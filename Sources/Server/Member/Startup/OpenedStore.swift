// What a member and a replica have in common after their start: a store and its applier.
import NeedletailMVCC
import NeedletailWAL

package protocol OpenedStore {
  var store: Store { get }
  var applier: Applier { get }
  /// The highest entry that readers can see, and the store's revision.
  var applied: UInt64 { get }
  var revision: UInt64 { get }
  /// Committed entries that wait for space in the database.
  var rest: ProposalList { get }
  /// The number of entries that were replayed.
  var replayed: UInt64 { get }
  /// Nil for a replica.
  var log: WAL? { get }
  var hasHistoryID: Bool { get }
  /// See `HistoryRecord.isDiverged`.
  var isDiverged: Bool { get }
}
