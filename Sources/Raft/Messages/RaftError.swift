// Raft's errors. An invalid message throws and changes nothing; it never traps.

package enum RaftError: Error, Equatable, Sendable {
  /// The options are invalid or inconsistent.
  case badOptions(String)
  /// The state in storage is invalid.
  case badState(String)
  /// There is no leader, a transfer is in progress, or too much is uncommitted. The proposal will never commit.
  case proposalDropped
  /// Too many reads are waiting for confirmation, or the context is too long.
  case readDropped
  /// A local message type arrived from another member.
  case localMessage
  /// A response from a peer that is not a member.
  case unknownPeer
  /// A message that no correct member sends. It changed nothing.
  case malformed(String)
  /// An invalid configuration change. Every member rejects it, so it is applied as a no-op.
  case badConfigChange(String)
  /// The log's storage failed.
  case storage(StorageError)
  /// A call that is out of order, or not allowed in this mode of storage writes.
  case misuse(String)
}

extension RaftError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .badOptions(let text), .badState(let text), .badConfigChange(let text), .misuse(let text): text
    case .proposalDropped: "raft proposal dropped"
    case .readDropped: "raft read dropped"
    case .localMessage: "raft: cannot step raft local message"
    case .unknownPeer: "raft: cannot step as peer not found"
    case .malformed(let text): "raft: malformed message: \(text)"
    case .storage(let error): error.description
    }
  }
}
