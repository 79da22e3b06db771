// Read-only queries that decide whether, and how much, the benchmark may write to a target.

protocol TargetInspector: Sendable {
  func hasKeys(under prefix: String) throws -> Bool
  /// Never fails: a target that reports nothing has an unknown quota.
  func space() -> TargetSpace
}

struct TargetSpace {
  enum Quota {
    case bytes(Int)
    case unlimited
    case unknown
  }

  var quota = Quota.unknown
  /// The bytes that count towards the quota now.
  var usedBytes = 0
  /// Whether overwritten and deleted values still count towards the quota.
  var keepsHistory = true
  var hasNoSpaceAlarm = false
}
