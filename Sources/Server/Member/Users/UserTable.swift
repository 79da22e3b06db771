// Users and roles as of the applied index. They are stored in the tree `auth` and committed with the data. The first
// change creates the tree:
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

  /// The name of the superuser and of its role.
  package static let root = Name("root".utf8)
  package static let treeName = "auth"

  /// Whether authentication is enabled.
  package var isEnabled = false
  /// The auth revision. It increases with each change of users, roles or permissions.
  package var revision: UInt64 = 1
  /// The auth revision at which authentication was last disabled. Earlier tokens are invalid.
  package var validFrom: UInt64 = 0
  package var users: [Name: UserRecord] = [:]
  package var roles: [Name: RoleRecord] = [:]

  package init() {}
}

// Storage.
extension UserTable {
  package enum Row: Hashable {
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

  /// Loads the table. It is empty if the database has none.
  package init(_ view: SnapshotView) throws(MVCCError) {
    try self.init(view.tree(named: UserTable.treeName).map(view.tree))
  }

  init(_ tree: TreeView?) throws(MVCCError) {
    try tree?.forEachRow(of: "users") { try take($0, $1) }
  }

  package mutating func take(_ row: [UInt8], _ value: UnsafeRawBufferPointer) throws {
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

  /// Writes the current values of `rows` to the database.
  package func save(_ rows: Set<Row>, _ batch: WriteBatch) throws(DatabaseError) {
    let tree = try batch.openTree(UserTable.treeName)
    // Sort the rows, so that a simulated run does not depend on hash order.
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
