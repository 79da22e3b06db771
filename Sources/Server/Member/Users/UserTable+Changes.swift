// Applies changes of users and roles. The checks are etcd's, in etcd's order.
import NeedletailMVCC
import NeedletailMessages

extension UserTable {
  /// The maximum length of a name. Names are tree keys, and appear in tokens and log entries.
  package static let nameMax = 255
  /// The maximum number of permissions per role.
  private static let permissionsMax = 16_384

  /// Applies a committed change and returns the changed rows. An error is the same on every member, and leaves the
  /// table unchanged.
  mutating func apply(_ command: Command) throws(StatusError) -> Set<Row> {
    let request = command.request
    do {
      switch command.tag {
      case .authEnable: return try enable()
      case .authDisable: return disable()
      case .userAdd: return try add(UserAddRequest(request))
      case .userDelete: return try deleteUser(Name(AuthNameRequest(request).name.utf8))
      case .userChangePassword: return try changePassword(UserChangePasswordRequest(request))
      case .userGrantRole: return try grant(UserRoleRequest(request))
      case .userRevokeRole: return try revoke(UserRoleRequest(request))
      case .roleAdd: return try addRole(Name(AuthNameRequest(request).name.utf8))
      case .roleDelete: return try deleteRole(Name(AuthNameRequest(request).name.utf8))
      case .roleGrantPermission: return try grantPermission(request)
      case .roleRevokePermission: return try revokePermission(RoleRevokePermissionRequest(request))
      default: throw StatusError(.internal, "needletail: not a user or role change")
      }
    } catch let error as StatusError {
      throw error
    } catch {
      throw StatusError(.invalidArgument, "needletail: malformed user or role change: \(error)")
    }
  }

  private mutating func rise(_ rows: Row...) -> Set<Row> {
    revision += 1
    return Set(rows + [.state])
  }

  private mutating func enable() throws(StatusError) -> Set<Row> {
    guard !isEnabled else { return [] }
    guard let root = users[UserTable.root] else { throw StatusError.noRootUser }
    guard root.roles.contains(UserTable.root) else { throw StatusError.noRootRole }
    isEnabled = true
    return [.state]
  }

  private mutating func disable() -> Set<Row> {
    guard isEnabled else { return [] }
    isEnabled = false
    validFrom = revision + 1
    return rise()
  }

  // MARK: Users

  /// Applies a login. The password was verified before the proposal, and must not have changed since.
  func logIn(_ login: LoginRecord) throws(StatusError) -> Login {
    guard isEnabled else { throw StatusError.authenticationNotEnabled }
    guard let user = users[login.name], !user.password.isEmpty, user.validFrom == login.validFrom else {
      throw StatusError.authenticationFailed
    }
    return Login(digest: login.digest, caller: Caller(.token, login.name, revision: revision))
  }

  private mutating func add(_ request: UserAddRequest) throws(StatusError) -> Set<Row> {
    let name = Name(request.name.utf8)
    guard !name.isEmpty else { throw StatusError.emptyUserName }
    try UserTable.checkLength(name)
    guard users[name] == nil else { throw StatusError.userExists }
    var user = UserRecord()
    user.hasNoPassword = request.options?.noPassword ?? false
    if !user.hasNoPassword { user.password = Name(request.hashedPassword.utf8) }
    user.created = revision + 1
    user.validFrom = revision + 1
    users[name] = user
    return rise(.user(name))
  }

  private mutating func deleteUser(_ name: Name) throws(StatusError) -> Set<Row> {
    guard !isEnabled || name != UserTable.root else { throw StatusError.invalidAuthManagement }
    guard users.removeValue(forKey: name) != nil else { throw StatusError.userNotFound }
    return rise(.user(name))
  }

  private mutating func changePassword(_ request: UserChangePasswordRequest) throws(StatusError) -> Set<Row> {
    let name = Name(request.name.utf8)
    guard var user = users[name] else { throw StatusError.userNotFound }
    if !user.hasNoPassword { user.password = Name(request.hashedPassword.utf8) }
    user.validFrom = revision + 1
    users[name] = user
    return rise(.user(name))
  }

  private mutating func grant(_ request: UserRoleRequest) throws(StatusError) -> Set<Row> {
    let (name, role) = (Name(request.user.utf8), Name(request.role.utf8))
    guard var user = users[name] else { throw StatusError.userNotFound }
    guard role == UserTable.root || roles[role] != nil else { throw StatusError.roleNotFound }
    guard !user.roles.contains(role) else { return [] }
    user.roles.append(role)
    user.roles.sort { $0.lexicographicallyPrecedes($1) }
    users[name] = user
    return rise(.user(name))
  }

  private mutating func revoke(_ request: UserRoleRequest) throws(StatusError) -> Set<Row> {
    let (name, role) = (Name(request.user.utf8), Name(request.role.utf8))
    guard !isEnabled || name != UserTable.root || role != UserTable.root else {
      throw StatusError.invalidAuthManagement
    }
    guard var user = users[name] else { throw StatusError.userNotFound }
    guard let place = user.roles.firstIndex(of: role) else { throw StatusError.roleNotGranted }
    user.roles.remove(at: place)
    users[name] = user
    return rise(.user(name))
  }

  // MARK: Roles

  private mutating func addRole(_ name: Name) throws(StatusError) -> Set<Row> {
    guard !name.isEmpty else { throw StatusError.emptyRoleName }
    try UserTable.checkLength(name)
    guard roles[name] == nil else { throw StatusError.roleExists }
    roles[name] = RoleRecord()
    return rise(.role(name))
  }

  /// Also revokes the role from every user.
  private mutating func deleteRole(_ name: Name) throws(StatusError) -> Set<Row> {
    guard !isEnabled || name != UserTable.root else { throw StatusError.invalidAuthManagement }
    guard roles.removeValue(forKey: name) != nil else { throw StatusError.roleNotFound }
    var rows = rise(.role(name))
    for (user, record) in users where record.roles.contains(name) {
      users[user]?.roles.removeAll { $0 == name }
      rows.insert(.user(user))
    }
    return rows
  }

  private mutating func grantPermission(_ body: UnsafeRawBufferPointer) throws -> Set<Row> {
    let request = try RoleGrantPermissionRequest(body)
    guard let given = request.permission else { throw StatusError.permissionNotGiven }
    guard UserTable.isRange(given.key, given.rangeEnd), try UserTable.hasKnownKind(body) else {
      throw StatusError.invalidAuthManagement
    }
    let name = Name(request.name.utf8)
    guard var role = roles[name] else { throw StatusError.roleNotFound }
    let place = role.permissions.firstIndex { !UserTable.comes($0, before: given) } ?? role.permissions.count
    if place < role.permissions.count, role.permissions[place].key == given.key,
      role.permissions[place].rangeEnd == given.rangeEnd
    {
      role.permissions[place] = given
    } else {
      guard role.permissions.count < UserTable.permissionsMax else {
        throw StatusError(
          .resourceExhausted, "needletail: a role may have at most \(UserTable.permissionsMax) permissions")
      }
      role.permissions.insert(given, at: place)
    }
    roles[name] = role
    return rise(.role(name))
  }

  private mutating func revokePermission(_ request: RoleRevokePermissionRequest) throws(StatusError) -> Set<Row> {
    let name = Name(request.role.utf8)
    guard var role = roles[name] else { throw StatusError.roleNotFound }
    let place = role.permissions.firstIndex { $0.key == request.key && $0.rangeEnd == request.rangeEnd }
    guard let place else { throw StatusError.permissionNotGranted }
    role.permissions.remove(at: place)
    roles[name] = role
    return rise(.role(name))
  }

  // MARK: Stateless checks

  private static func checkLength(_ name: Name) throws(StatusError) {
    guard name.count <= nameMax else {
      throw StatusError(.invalidArgument, "needletail: the name is longer than \(nameMax) bytes")
    }
  }

  /// Whether the range can contain a key.
  package static func isRange(_ key: [UInt8], _ end: [UInt8]) -> Bool {
    !key.isEmpty && (end.isEmpty || end == [0] || key.lexicographicallyPrecedes(end))
  }

  package static func comes(_ a: Permission, before b: Permission) -> Bool {
    a.key == b.key ? a.rangeEnd.lexicographicallyPrecedes(b.rangeEnd) : a.key.lexicographicallyPrecedes(b.key)
  }

  /// Checks the raw bytes, because decoding turns an unknown permission type into a known one.
  package static func hasKnownKind(_ body: UnsafeRawBufferPointer) throws(ProtoError) -> Bool {
    var isKnown = true
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      if tag.field == 2 { isKnown = try hasKnownKind(permission: reader.bytes(tag)) } else { try reader.skip(tag) }
    }
    return isKnown
  }

  package static func hasKnownKind(permission: UnsafeRawBufferPointer) throws(ProtoError) -> Bool {
    var kind: Int32 = 0
    var reader = ProtoReader(permission)
    while let tag = try reader.nextTag() {
      if tag.field == 1 { kind = try reader.enumeration(tag) } else { try reader.skip(tag) }
    }
    return Permission.Kind(rawValue: kind) != nil
  }
}
