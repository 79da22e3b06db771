// Written by `make generate` from proto/: a change belongs there.

/// A permission that a role grants on a key or a range of keys.
public struct Permission: Equatable, Sendable {
  /// The type of access granted: read, write, or both.
  public var kind: Kind
  /// The key that the permission applies to, or the first key of the range.
  public var key: [UInt8]
  /// The exclusive end of the range. If it is empty, the permission applies only to `key`. If it is a single zero byte,
  /// the permission applies to all keys greater than or equal to `key`.
  public var rangeEnd: [UInt8]

  /// Creates a permission. By default, the kind is `read`, and the key and range end are empty.
  @inlinable
  public init(_ kind: Kind = Kind.read, key: [UInt8] = [], rangeEnd: [UInt8] = []) {
    self.kind = kind
    self.key = key
    self.rangeEnd = rangeEnd
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: kind = Kind(rawValue: try reader.enumeration(tag)) ?? .read
      case 2: key = [UInt8](try reader.bytes(tag))
      case 3: rangeEnd = [UInt8](try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension Permission: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: kind.rawValue)
    size += ProtoWriter.size(field: key)
    size += ProtoWriter.size(field: rangeEnd)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, kind.rawValue)
    writer.field(2, key)
    writer.field(3, rangeEnd)
  }
}

extension Permission {
  /// The type of access that a permission grants: read, write, or both.
  public enum Kind: Int32, Sendable {
    case read = 0
    case write = 1
    case readwrite = 2
  }
}

package struct UserAddOptions: Equatable, Sendable {
  /// The user cannot log in. A certificate identifies the user instead.
  package var noPassword: Bool

  @inlinable
  package init(noPassword: Bool = false) {
    self.noPassword = noPassword
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: noPassword = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension UserAddOptions: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: noPassword)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, noPassword)
  }
}

package struct AuthenticateRequest: Equatable, Sendable {
  package var name: String
  package var password: String

  @inlinable
  package init(name: String = "", password: String = "") {
    self.name = name
    self.password = password
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = try reader.string(tag)
      case 2: password = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension AuthenticateRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: password)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, password)
  }
}

package struct AuthenticateResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  /// The token that the user's later requests carry.
  package var token = ""

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: token = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension AuthenticateResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: token)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, token)
  }
}

/// The response to an Auth.AuthStatus request.
package struct AuthStatusResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  /// Whether authentication is enabled.
  package var enabled = false
  /// The auth revision. It increases with each change of users, roles or permissions.
  package var authRevision: UInt64 = 0

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: enabled = try reader.bool(tag)
      case 3: authRevision = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension AuthStatusResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: enabled)
    size += ProtoWriter.size(field: authRevision)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, enabled)
    writer.field(3, authRevision)
  }
}

package struct UserAddRequest: Equatable, Sendable {
  package var name = ""
  package var password = ""
  package var options: UserAddOptions?
  /// Only the server sets this field. It ignores a value that a client sends.
  package var hashedPassword = ""

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = try reader.string(tag)
      case 2: password = try reader.string(tag)
      case 3: options = try UserAddOptions(reader.bytes(tag))
      case 4: hashedPassword = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension UserAddRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: password)
    size += ProtoWriter.size(field: options)
    size += ProtoWriter.size(field: hashedPassword)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, password)
    writer.field(3, options)
    writer.field(4, hashedPassword)
  }
}

package struct UserChangePasswordRequest: Equatable, Sendable {
  package var name = ""
  package var password = ""
  /// A base64-encoded bcrypt hash. Used only if `password` is empty.
  package var hashedPassword = ""

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = try reader.string(tag)
      case 2: password = try reader.string(tag)
      case 3: hashedPassword = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension UserChangePasswordRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: password)
    size += ProtoWriter.size(field: hashedPassword)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, password)
    writer.field(3, hashedPassword)
  }
}

/// A request that contains only a user or role name: UserGet, UserDelete, RoleAdd, RoleGet or RoleDelete.
package struct AuthNameRequest: Equatable, Sendable {
  package var name: String

  @inlinable
  package init(_ name: String = "") {
    self.name = name
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension AuthNameRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: name)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
  }
}

/// An AuthUserGrantRoleRequest or AuthUserRevokeRoleRequest.
package struct UserRoleRequest: Equatable, Sendable {
  package var user: String
  package var role: String

  @inlinable
  package init(user: String = "", role: String = "") {
    self.user = user
    self.role = role
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: user = try reader.string(tag)
      case 2: role = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension UserRoleRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: user)
    size += ProtoWriter.size(field: role)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, user)
    writer.field(2, role)
  }
}

package struct RoleGrantPermissionRequest: Equatable, Sendable {
  package var name = ""
  package var permission: Permission?

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = try reader.string(tag)
      case 2: permission = try Permission(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension RoleGrantPermissionRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: permission)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, permission)
  }
}

package struct RoleRevokePermissionRequest: Equatable, Sendable {
  package var role: String
  package var key: [UInt8]
  package var rangeEnd: [UInt8]

  @inlinable
  package init(role: String = "", key: [UInt8] = [], rangeEnd: [UInt8] = []) {
    self.role = role
    self.key = key
    self.rangeEnd = rangeEnd
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: role = try reader.string(tag)
      case 2: key = [UInt8](try reader.bytes(tag))
      case 3: rangeEnd = [UInt8](try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension RoleRevokePermissionRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: role)
    size += ProtoWriter.size(field: key)
    size += ProtoWriter.size(field: rangeEnd)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, role)
    writer.field(2, key)
    writer.field(3, rangeEnd)
  }
}

/// A response that contains a list of names: UserGet, UserList or RoleList.
package struct AuthNamesResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  /// The names of the user's roles, of all users, or of all roles.
  package var names: [String] = []

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: names.append(try reader.string(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension AuthNamesResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: names)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, names)
  }
}

package struct RoleGetResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  package var permissions: [Permission] = []

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: permissions.append(try Permission(reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension RoleGetResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: permissions)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, permissions)
  }
}

/// Identifies the user of all later requests on a connection.
package struct CredentialRequest: Equatable, Sendable {
  /// The token that Auth.Authenticate returned. An empty token means no user.
  package var token: String

  @inlinable
  package init(_ token: String = "") {
    self.token = token
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: token = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension CredentialRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: token)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, token)
  }
}
