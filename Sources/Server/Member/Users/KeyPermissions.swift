// A user's key permissions, in a form that is fast to query.
import Glibc
import NeedletailMessages

/// A set of merged key intervals.
package struct KeyIntervals: Equatable, Sendable {
  /// The intervals' inclusive starts and exclusive ends, alternating and sorted. The last interval may have no end.
  package private(set) var bounds: [[UInt8]] = []

  init(_ permissions: some Sequence<Permission>) {
    var open: (begin: [UInt8], end: [UInt8]?)?
    for next in permissions.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      let end = KeyIntervals.end(of: next)
      guard let last = open else {
        open = (next.key, end)
        continue
      }
      if let lastEnd = last.end, lastEnd.lexicographicallyPrecedes(next.key) {
        bounds += [last.begin, lastEnd]
        open = (next.key, end)
      } else if let lastEnd = last.end, end.map({ lastEnd.lexicographicallyPrecedes($0) }) ?? true {
        open?.end = end
      }
    }
    if let open { bounds += [open.begin] + (open.end.map { [$0] } ?? []) }
  }

  /// The exclusive end of the permission's range. Nil if it is unbounded.
  private static func end(of permission: Permission) -> [UInt8]? {
    if permission.rangeEnd.isEmpty { return permission.key + [0] }
    return permission.rangeEnd == [0] ? nil : permission.rangeEnd
  }

  package var isEverything: Bool { bounds.count == 1 && (bounds[0].isEmpty || bounds[0] == [0]) }

  /// Whether the set contains all keys of a request's range. For an inverted range, one interval must contain both
  /// ends.
  package func contains(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> Bool {
    let place = place(of: key)
    guard place & 1 == 1 else { return false }
    if rangeEnd.isEmpty || place == bounds.count { return true }
    if rangeEnd.count == 1, rangeEnd[0] == 0 { return false }
    if KeyIntervals.order(rangeEnd, key) <= 0 { return self.place(of: rangeEnd) == place }
    return bounds[place].withUnsafeBytes { KeyIntervals.order(rangeEnd, $0) } <= 0
  }

  /// The number of bounds that are at most `key`. It is odd if the key is inside an interval.
  private func place(of key: UnsafeRawBufferPointer) -> Int {
    var (low, high) = (0, bounds.count)
    while low < high {
      let middle = (low + high) / 2
      if bounds[middle].withUnsafeBytes({ KeyIntervals.order($0, key) }) <= 0 {
        low = middle + 1
      } else {
        high = middle
      }
    }
    return low
  }

  private static func order(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
    let common = min(a.count, b.count)
    if common > 0, let x = a.baseAddress, let y = b.baseAddress {
      let difference = memcmp(x, y, common)
      if difference != 0 { return Int(difference) }
    }
    return a.count - b.count
  }
}

/// The permissions of one user. Immutable.
package final class KeyPermissions: Sendable {
  /// Whether the user has the root role.
  package let isRoot: Bool
  package let reads: KeyIntervals
  package let writes: KeyIntervals
  let roles: [UserTable.Name]

  init(_ user: UserRecord, _ roles: [UserTable.Name: RoleRecord]) {
    isRoot = user.roles.contains(UserTable.root)
    let permissions = isRoot ? [] : user.roles.flatMap { roles[$0]?.permissions ?? [] }
    reads = KeyIntervals(permissions.filter { $0.kind != .write })
    writes = KeyIntervals(permissions.filter { $0.kind != .read })
    self.roles = user.roles
  }
}

/// A caller and its permissions according to one user table.
package struct CallerPermissions: Sendable {
  package let caller: Caller
  /// Nil if the user does not exist.
  package let rights: KeyPermissions?
  /// The user's permissions may have changed since the token was issued, so the client must authenticate again.
  package var isOld: Bool
}

/// Caches the permissions of the users in one table. Each user's are computed on first use.
package struct PermissionCache {
  package let table: UserTable
  private var rights: [UserTable.Name: KeyPermissions] = [:]

  package init(_ table: UserTable) { self.table = table }

  /// Throws if the caller's credentials are no longer valid.
  package mutating func standing(of caller: Caller) throws(StatusError) -> CallerPermissions {
    let user = table.users[caller.name]
    switch caller.proof {
    case .token:
      guard let user, user.validFrom <= caller.revision, table.validFrom <= caller.revision else {
        throw StatusError.invalidAuthToken
      }
    case .jwt: if let user, user.validFrom > caller.revision { throw StatusError.invalidAuthToken }
    // The user was created after the caller authenticated under the same name.
    case .certificate: if let user, user.created > caller.revision { throw StatusError.oldAuthRevision }
    }
    return CallerPermissions(
      caller: caller, rights: user.map { rights(of: caller.name, $0) },
      isOld: caller.proof == .jwt && caller.revision < table.revision)
  }

  private mutating func rights(of name: UserTable.Name, _ user: UserRecord) -> KeyPermissions {
    if let known = rights[name] { return known }
    let made = KeyPermissions(user, table.roles)
    rights[name] = made
    return made
  }
}
