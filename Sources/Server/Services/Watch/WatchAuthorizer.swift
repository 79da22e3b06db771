// Authorization of watches: when a watch is created, and again for all watches when users or roles change, or when
// the member finds that its data differs.
import NeedletailMember
import NeedletailMessages

struct WatchAuthorizer {
  private let status: NodeStatus
  /// Cached permissions, as of `permissionsVersion`.
  private var rights = PermissionCache(UserTable())
  private var permissionsVersion: UInt64 = 0

  init(_ status: NodeStatus) { self.status = status }

  /// The reason to deny the watch, or nil if it is allowed. etcd's clients compare this text.
  mutating func rejection(of interest: WatchInterest, to asker: WatchCaller, isNew: Bool = true) -> String? {
    guard !status.isDiverged.load(ordering: .acquiring) else { return Self.text(of: .corrupt) }
    guard status.users.isEnabled.load(ordering: .acquiring) else { return nil }
    let version = status.users.version.load(ordering: .acquiring)
    if version != permissionsVersion {
      rights = PermissionCache(status.users.table)
      permissionsVersion = version
    }
    do throws(StatusError) {
      if let failure = asker.failure { throw failure }
      var standing: CallerPermissions?
      if let caller = asker.caller { standing = try rights.standing(of: caller) }
      // An existing watch needs no new login while its user keeps the permission.
      if !isNew { standing?.isOld = false }
      try interest.keys.authorize(RequestAuthorizer(standing, .later))
      return nil
    } catch {
      return Self.text(of: error)
    }
  }

  private static func text(of error: StatusError) -> String {
    "rpc error: code = \(error.code.name) desc = \(error.message)"
  }
}

extension WatchedKeys {
  fileprivate func authorize(_ authorizer: RequestAuthorizer) throws(StatusError) {
    if isSingle { return try authorizer.read(begin, UnsafeRawBufferPointer(start: nil, count: 0)) }
    if let end { return try authorizer.read(begin, end) }
    let rejection: StatusError? = withUnsafeBytes(of: UInt8(0)) { end in
      do throws(StatusError) { try authorizer.read(begin, end) } catch { return error }
      return nil
    }
    if let rejection { throw rejection }
  }
}
