// The identity of a request's caller, and its encoding in the log.

/// An authenticated user.
package struct Caller: Hashable, Sendable {
  package enum Proof: UInt8, Sendable {
    /// A simple token, which the server stores.
    case token = 1
    /// The common name of a certificate.
    case certificate = 2
    /// A self-contained JSON Web Token.
    case jwt = 3
  }

  package var proof: Proof
  package var name: UserTable.Name
  /// The auth revision at which the user authenticated.
  package var revision: UInt64

  package init(_ proof: Proof, _ name: UserTable.Name, revision: UInt64) {
    self.proof = proof
    self.name = name
    self.revision = revision
  }
}

/// A token and its owner.
package struct Login: Equatable, Sendable {
  /// SHA-256 of the token.
  package let digest: [UInt8]
  package let caller: Caller
}

/// The identity on whose behalf a command was proposed.
package enum Proposer: Equatable, Sendable {
  /// An unauthenticated client.
  case nobody
  /// A member, for an internal command.
  case server
  case user(Caller)
}

// The log format of a command with its proposer: tag 28, and after the header
//
//   offset  size
//   0       1     the caller's proof; 0 = a member, for an internal command
//   1       1     the command's tag
//   2       2     length of the name, little-endian
//   4       8     the caller's revision, little-endian
//   12      n     the name
//   rest          the command's request
extension Proposer {
  private static let headSize = 12

  /// Encodes the proposer and the command as the body of a `called` command.
  package func signed(_ tag: CommandTag, _ request: UnsafeRawBufferPointer) -> [UInt8] {
    var (proof, name, revision): (UInt8, UserTable.Name, UInt64) = (0, [], 0)
    if case .user(let caller) = self { (proof, name, revision) = (caller.proof.rawValue, caller.name, caller.revision) }
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Proposer.headSize + name.count + request.count)
    bytes += [proof, tag.rawValue, UInt8(truncatingIfNeeded: name.count), UInt8(truncatingIfNeeded: name.count >> 8)]
    withUnsafeBytes(of: revision.littleEndian) { bytes.append(contentsOf: $0) }
    bytes += name
    bytes.append(contentsOf: request)
    return bytes
  }

  /// Decodes the output of `signed`. Nil if the bytes are malformed.
  static func read(
    _ bytes: UnsafeRawBufferPointer
  ) -> (Proposer, CommandTag, UnsafeRawBufferPointer)? {
    guard bytes.count >= headSize, let tag = CommandTag(rawValue: bytes[1]), tag != .called else { return nil }
    let end = headSize + Int(UInt16(littleEndian: bytes.loadUnaligned(fromByteOffset: 2, as: UInt16.self)))
    guard end <= bytes.count else { return nil }
    let request = UnsafeRawBufferPointer(rebasing: bytes[end...])
    if bytes[0] == 0 { return (.server, tag, request) }
    guard let proof = Caller.Proof(rawValue: bytes[0]) else { return nil }
    let revision = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: 4, as: UInt64.self))
    return (.user(Caller(proof, Array(bytes[headSize..<end]), revision: revision)), tag, request)
  }
}

extension Proposer {
  package init(_ caller: Caller?) { self = caller.map(Proposer.user) ?? .nobody }
}
