// Written by `make messages` from proto/: a change belongs there.

/// Whether users are asked for, as the store has it (docs/internals/format-mvcc.md).
package struct AuthRecord: Equatable, Sendable {
  package var isEnabled = false
  /// It rises with each change of users, roles and permissions.
  package var revision: UInt64 = 0
  /// The one that last ended their being asked for: tokens that were given before count no more.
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

/// A user has logged in, as the log has it: of the token only its digest.
package struct LoginRecord: Equatable, Sendable {
  package var name: [UInt8] = []
  /// SHA-256 of the token.
  package var digest: [UInt8] = []
  /// Of the user whose password was right.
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
  /// bcrypt's text; empty: the user can't log in.
  package var password: [UInt8] = []
  /// In the order of their bytes.
  package var roles: [[UInt8]] = []
  /// The user never has a password.
  package var hasNoPassword = false
  /// The revision of users that made it: a later user of the same name is another.
  package var created: UInt64 = 0
  /// The one that made it or gave it its password: what was proven before counts no more.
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
  /// In the order of their keys.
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
