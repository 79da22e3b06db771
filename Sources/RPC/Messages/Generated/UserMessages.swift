// Written by `make generate` from proto/: a change belongs there.

/// The authentication state in the store (docs/internals/format-mvcc.md).
package struct AuthRecord: Equatable, Sendable {
  package var isEnabled = false
  /// The auth revision. It increases with each change of users, roles or permissions.
  package var revision: UInt64 = 0
  /// The auth revision that last disabled authentication. Tokens that were issued before it are invalid.
  package var validFrom: UInt64 = 0

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: isEnabled = try reader.bool(tag)
      case 2: revision = try reader.uint64(tag)
      case 3: validFrom = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension AuthRecord: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: isEnabled)
    size += ProtoWriter.size(field: revision)
    size += ProtoWriter.size(field: validFrom)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, isEnabled)
    writer.field(2, revision)
    writer.field(3, validFrom)
  }
}

/// The log entry of a login. It contains only the digest of the token.
package struct LoginRecord: Equatable, Sendable {
  package var name: [UInt8] = []
  /// The SHA-256 digest of the token.
  package var digest: [UInt8] = []
  /// The `validFrom` of the user whose password was verified.
  package var validFrom: UInt64 = 0

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = [UInt8](try reader.bytes(tag))
      case 2: digest = [UInt8](try reader.bytes(tag))
      case 3: validFrom = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension LoginRecord: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: digest)
    size += ProtoWriter.size(field: validFrom)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, digest)
    writer.field(3, validFrom)
  }
}

/// A user in the store.
package struct UserRecord: Equatable, Sendable {
  /// The bcrypt hash of the password, as text. If it is empty, the user cannot log in.
  package var password: [UInt8] = []
  /// The user's roles, sorted bytewise.
  package var roles: [[UInt8]] = []
  /// The user never has a password.
  package var hasNoPassword = false
  /// The auth revision that created the user. It distinguishes the user from a later one with the same name.
  package var created: UInt64 = 0
  /// The auth revision that created the user or last set the password. Earlier authentications are invalid.
  package var validFrom: UInt64 = 0

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: password = [UInt8](try reader.bytes(tag))
      case 2: roles.append([UInt8](try reader.bytes(tag)))
      case 3: hasNoPassword = try reader.bool(tag)
      case 4: created = try reader.uint64(tag)
      case 5: validFrom = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension UserRecord: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: password)
    size += ProtoWriter.size(field: roles)
    size += ProtoWriter.size(field: hasNoPassword)
    size += ProtoWriter.size(field: created)
    size += ProtoWriter.size(field: validFrom)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, password)
    writer.field(2, roles)
    writer.field(3, hasNoPassword)
    writer.field(4, created)
    writer.field(5, validFrom)
  }
}

/// A role in the store.
package struct RoleRecord: Equatable, Sendable {
  /// The role's permissions, in key order.
  package var permissions: [Permission] = []

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: permissions.append(try Permission(reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension RoleRecord: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: permissions)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, permissions)
  }
}
