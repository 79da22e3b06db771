// Converts the users and roles of an etcd snapshot.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSnapshot

extension UserTable {
  /// The table is empty if the snapshot has no users or roles. Both systems use bcrypt, so passwords stay valid.
  init(_ snapshot: EtcdSnapshot) throws(SnapshotError) {
    self.init()
    try snapshot.forEach("auth") { (name, value) throws(SnapshotError) in
      if name.elementsEqual("authEnabled".utf8) { isEnabled = value.elementsEqual([1]) }
      if name.elementsEqual("authRevision".utf8), value.count == 8 {
        revision = min(max(1, UInt64(bigEndian: value.loadUnaligned(as: UInt64.self))), StoreCheck.numberMax)
      }
    }
    try snapshot.forEach("authRoles") { (name, value) throws(SnapshotError) in
      roles[try UserTable.name(name)] = try UserTable.decoded { () throws(ProtoError) in try UserTable.role(value) }
    }
    try snapshot.forEach("authUsers") { (name, value) throws(SnapshotError) in
      var user = try UserTable.decoded { () throws(ProtoError) in try UserTable.user(value) }
      (user.created, user.validFrom) = (revision, revision)
      users[try UserTable.name(name)] = user
    }
  }

  var allRows: Set<Row> { Set([.state] + users.keys.map { .user($0) } + roles.keys.map { .role($0) }) }

  private static func name(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) -> Name {
    guard !bytes.isEmpty, bytes.count <= nameMax else {
      throw .library("the etcd snapshot has a user or role whose name has \(bytes.count) bytes, not 1 to \(nameMax)")
    }
    return Name(bytes)
  }

  private static func decoded<Found>(_ body: () throws(ProtoError) -> Found) throws(SnapshotError) -> Found {
    do throws(ProtoError) { return try body() } catch {
      throw .library("the etcd snapshot has a malformed user or role: \(error)")
    }
  }

  private static func user(_ message: UnsafeRawBufferPointer) throws(ProtoError) -> UserRecord {
    var user = UserRecord()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 2: user.password = [UInt8](try reader.bytes(tag))
      case 3: user.roles.append([UInt8](try reader.bytes(tag)))
      case 4: user.hasNoPassword = try UserAddOptions(try reader.bytes(tag)).noPassword
      default: try reader.skip(tag)
      }
    }
    user.roles.sort { $0.lexicographicallyPrecedes($1) }
    return user
  }

  private static func role(_ message: UnsafeRawBufferPointer) throws(ProtoError) -> RoleRecord {
    var role = RoleRecord()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      guard tag.field == 2 else {
        try reader.skip(tag)
        continue
      }
      let bytes = try reader.bytes(tag)
      let permission = try Permission(bytes)
      // A permission of an unknown type, or for an empty range, grants nothing.
      if try hasKnownKind(permission: bytes), isRange(permission.key, permission.rangeEnd) {
        role.permissions.append(permission)
      }
    }
    role.permissions = mergingDuplicates(role.permissions.sorted(by: comes))
    return role
  }
}
