// What one commit of the state machine has done, besides producing responses.
import NeedletailMVCC
import NeedletailRaft

package struct AppliedCommit {
  /// What few commits do. Puts and deletions have none of it, and so skip it with one test.
  package final class Consequences {
    package internal(set) var hasCompacted = false
    /// Whether the commit contained an alarm command.
    package internal(set) var hasChangedAlarms = false
    package internal(set) var hasChangedMembers = false
    /// The membership entries, in log order, for Raft. `change` is nil if the entry was rejected.
    package internal(set) var memberChanges: [(index: UInt64, change: ConfigChange?)] = []
    package internal(set) var hasChangedUsers = false
    package internal(set) var logins: [Login] = []
    package internal(set) var leaseEvents: [LeaseEvent] = []
    /// The changes to keys of the v2 API.
    package internal(set) var v2Events: [V2Event] = []
  }

  /// The number of entries applied.
  package internal(set) var count = 0
  /// The store's revision before and after the commit.
  package internal(set) var revisions: (after: UInt64, through: UInt64) = (0, 0)
  /// The last write that needed space. 0 if there is none, or if an alarm command followed it.
  package internal(set) var growthIndex: UInt64 = 0
  package private(set) var consequences: Consequences?

  /// Returns `consequences`, which it creates if necessary.
  mutating func addConsequences() -> Consequences {
    let found = consequences ?? Consequences()
    consequences = found
    return found
  }
}
