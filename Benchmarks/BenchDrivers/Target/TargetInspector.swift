// Read-only queries that decide whether, and how much, the benchmark may write to a target.

protocol TargetInspector: Sendable {
  /// The first `limit` keys, in order.
  func keys(under prefix: String, limit: Int) throws -> [[UInt8]]
  /// Never fails: a target that reports nothing has an unknown quota.
  func space() -> TargetSpace
}

extension RunningServer {
  var inspector: any TargetInspector { name.isRedis ? RedisInspector(server: self) : EtcdInspector(server: self) }

  package func keys(under prefix: String, limit: Int) throws -> [[UInt8]] {
    do { return try inspector.keys(under: prefix, limit: limit) } catch {
      throw BenchError(
        "cannot read the prefix \(prefix): \(error); check the target's address, protocol and credentials")
    }
  }
}

package struct TargetSpace {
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
