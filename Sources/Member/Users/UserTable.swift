// Users and roles, as the log has made them up to what is applied. They lie beside the data and change with it, in the tree
// `auth`, which is there once anything was changed:
//
//   name            value
//   0               needletail.AuthRecord
//   1, user's name  needletail.UserRecord
//   2, role's name  needletail.RoleRecord
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages

package struct UserTable: Equatable, Sendable {
  /// Compared byte by byte.
  package typealias Name = [UInt8]

  /// The user and the role that may do everything.
  package static let root = Name("root".utf8)
  package static let treeName = "auth"

  /// Whether calls need a user.
  package var isEnabled = false
  /// It rises with each change of users, roles and permissions.
  package var revision: UInt64 = 1
  /// The one that last ended their being asked for: tokens of before count no more.
  package var validFrom: UInt64 = 0
  package var users: [Name: UserRecord] = [:]
  package var roles: [Name: RoleRecord] = [:]

  package init() {}
}

// Rows.
extension UserTable {
  enum Row: Hashable {
    case state
    case user(Name)
    case role(Name)

    var name: [UInt8] {
      switch self {
      case .state: [0]
      case .user(let name): [1] + name
      case .role(let name): [2] + name
      }
    }
  }

  /// What the tree has; nobody where there is none.
  package init(_ view: SnapshotView) throws(MVCCError) {
    try self.init(view.tree(named: UserTable.treeName).map(view.tree))
  }

  init(_ tree: TreeView?) throws(MVCCError) {
    guard let tree else { return }
    do {
      var cursor = tree.cursor()
      var isValid = try cursor.first()
      while isValid {
        try take([UInt8](try cursor.key), try cursor.value)
        isValid = try cursor.next()
      }
    } catch let error as MVCCError {
      throw error
    } catch let error as DatabaseError {
      throw .storage(error)
    } catch {
      throw .corrupt("users: \(error)")
    }
  }

  mutating func take(_ row: [UInt8], _ value: UnsafeRawBufferPointer) throws {
    let name = Name(row.dropFirst())
    switch row.first {
    case 0 where name.isEmpty:
      let state = try AuthRecord(value)
      guard state.revision > 0, state.revision <= StoreCheck.numberMax else {
        throw MVCCError.corrupt("invalid auth revision \(state.revision)")
      }
      (isEnabled, revision, validFrom) = (state.isEnabled, state.revision, state.validFrom)
    case 1 where !name.isEmpty: users[name] = try UserRecord(value)
    case 2 where !name.isEmpty: roles[name] = try RoleRecord(value)
    default: throw MVCCError.corrupt("unknown row in the user table")
    }
  }

  /// Has the tree hold some rows as they are here.
  func save(_ rows: Set<Row>, _ batch: WriteBatch) throws(DatabaseError) {
    let tree = try batch.openTree(UserTable.treeName)
    // In one order, so that a simulated run does not depend on hashing.
    for row in rows.sorted(by: { $0.name.lexicographicallyPrecedes($1.name) }) {
      let value: [UInt8]?
      switch row {
      case .state:
        var state = AuthRecord()
        (state.isEnabled, state.revision, state.validFrom) = (isEnabled, revision, validFrom)
        value = state.encoded()
      case .user(let name): value = users[name]?.encoded()
      case .role(let name): value = roles[name]?.encoded()
      }
      try UserTable.save(row.name, value, in: tree, batch)
    }
  }

  private static func save(
    _ name: [UInt8], _ value: [UInt8]?, in tree: TreeID, _ batch: WriteBatch
  ) throws(DatabaseError) {
    let result: Result<Void, DatabaseError> = name.withUnsafeBytes { name in
      Result { () throws(DatabaseError) in
        guard let value else { return _ = try batch.delete(tree, name) }
        let result: Result<Void, DatabaseError> = value.withUnsafeBytes { value in
          Result { () throws(DatabaseError) in try batch.put(tree, name, value) }
        }
        try result.get()
      }
    }
    try result.get()
  }
}
