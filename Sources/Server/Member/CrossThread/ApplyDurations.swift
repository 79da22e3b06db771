// How long commands took to apply, by operation and outcome.
import NeedletailMVCC

/// The names of the cases follow etcd's `op` labels.
package enum AppliedOperation: UInt8, CaseIterable, Sendable {
  case put, deleteRange, txn, compaction, leaseGrant, leaseRevoke, leaseCheckpoint, alarm, clusterMemberAttrSet
  case authenticate, authEnable, authDisable
  case authUserAdd, authUserDelete, authUserChangePassword, authUserGrantRole, authUserRevokeRole
  case authRoleAdd, authRoleDelete, authRoleGrantPermission, authRoleRevokePermission
  case v2Put, v2Post, v2Delete, v2Sync

  package var labels: (op: String, version: String) {
    let name = "\(self)"
    return name.hasPrefix("v2")
      ? (name.dropFirst(2).uppercased(), "v2") : (name.prefix(1).uppercased() + name.dropFirst(), "v3")
  }

  /// Nil for membership changes, which etcd does not time.
  init?(_ command: Command) {
    switch command.tag {
    case .put: self = .put
    case .deleteRange: self = .deleteRange
    case .txn: self = .txn
    case .compact: self = .compaction
    case .leaseGrant: self = .leaseGrant
    case .leaseRevoke: self = .leaseRevoke
    case .leaseCheckpoint: self = .leaseCheckpoint
    case .alarm, .noSpace: self = .alarm
    case .memberAttributes: self = .clusterMemberAttrSet
    case .authenticate: self = .authenticate
    case .authEnable: self = .authEnable
    case .authDisable: self = .authDisable
    case .userAdd: self = .authUserAdd
    case .userDelete: self = .authUserDelete
    case .userChangePassword: self = .authUserChangePassword
    case .userGrantRole: self = .authUserGrantRole
    case .userRevokeRole: self = .authUserRevokeRole
    case .roleAdd: self = .authRoleAdd
    case .roleDelete: self = .authRoleDelete
    case .roleGrantPermission: self = .authRoleGrantPermission
    case .roleRevokePermission: self = .authRoleRevokePermission
    case .v2: self.init(v2: command.request)
    case .configChange, .configChangeV2, .called: return nil
    }
  }

  @inline(never)
  private init?(v2 request: UnsafeRawBufferPointer) {
    switch (try? V2Command(parsing: request))?.action {
    case .set, .create, .update, .compareAndSwap: self = .v2Put
    case .createInOrder: self = .v2Post
    case .delete, .compareAndDelete: self = .v2Delete
    case .sync: self = .v2Sync
    case nil: return nil
    }
  }
}

/// A trivial handle on one histogram for each operation and outcome. Its owner frees it.
/// Sendable: see `LatencyHistogram`.
package struct ApplyDurations: @unchecked Sendable {
  private let words: UnsafeMutablePointer<UInt64>

  init() {
    let count = 2 * AppliedOperation.allCases.count
    words = .allocate(capacity: count * LatencyHistogram.wordCount)
    for i in 0..<count { LatencyHistogram.initialize(words + i * LatencyHistogram.wordCount, .apply) }
  }

  func free() { words.deallocate() }

  package subscript(operation: AppliedOperation, succeeded succeeded: Bool) -> LatencyHistogram {
    LatencyHistogram(words + (2 * Int(operation.rawValue) + (succeeded ? 1 : 0)) * LatencyHistogram.wordCount)
  }
}
