// Roles that hold several permissions for the same key range.
//
// etcd stores a repeated grant again when another range starts at the same key, and a stored table may have all copies of such an import.
// A grant or revoke in the log changes only the first copy. That must stay so, because all releases must apply a log
// alike. The member that receives the request therefore proposes additional revokes.
import NeedletailMessages

extension UserTable {
  /// The same access with one permission per range. `sorted` is in the order of `comes`.
  package static func mergingDuplicates(_ sorted: [Permission]) -> [Permission] {
    var merged: [Permission] = []
    for permission in sorted {
      guard let last = merged.last, last.key == permission.key, last.rangeEnd == permission.rangeEnd else {
        merged.append(permission)
        continue
      }
      if last.kind != permission.kind { merged[merged.count - 1].kind = .readwrite }
    }
    return merged
  }

  /// The revoke requests to apply before a command, so that no copy keeps access that the command removes.
  /// Empty for a malformed command, which fails when it is applied.
  package func revokesNeeded(before tag: CommandTag, _ body: UnsafeRawBufferPointer) -> [RoleRevokePermissionRequest] {
    switch tag {
    case .roleRevokePermission:
      guard let revoke = try? RoleRevokePermissionRequest(body) else { return [] }
      return extraCopies(revoke).map { _ in revoke }
    case .roleGrantPermission:
      guard let grant = try? RoleGrantPermissionRequest(body), let granted = grant.permission,
        (try? UserTable.hasKnownKind(body)) == true, granted.kind != .readwrite
      else { return [] }
      let revoke = RoleRevokePermissionRequest(role: grant.name, key: granted.key, rangeEnd: granted.rangeEnd)
      let copies = extraCopies(revoke)
      return copies.allSatisfy { $0.kind == granted.kind } ? [] : copies.map { _ in revoke }
    default: return []
    }
  }

  /// The role's permissions for this range, without the first.
  private func extraCopies(_ range: RoleRevokePermissionRequest) -> ArraySlice<Permission> {
    let permissions = roles[Name(range.role.utf8)]?.permissions ?? []
    return permissions.filter { $0.key == range.key && $0.rangeEnd == range.rangeEnd }.dropFirst()
  }
}
