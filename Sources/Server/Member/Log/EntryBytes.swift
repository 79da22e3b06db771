// Converts between Raft's entries and the bytes that the WAL and the state machine use. In those bytes, a membership
// change is an ordinary command.
import NeedletailMessages
import NeedletailRaft

extension Entry {
  /// Decodes an entry from its bytes in the WAL.
  package init(term: UInt64, index: UInt64, bytes: UnsafeRawBufferPointer) {
    let kind = Entry.kind(of: bytes)
    let data = kind == .normal ? bytes : UnsafeRawBufferPointer(rebasing: bytes[Command.headSize...])
    self.init(term: term, index: index, kind: kind, data: [UInt8](data))
  }

  private static func kind(of bytes: UnsafeRawBufferPointer) -> EntryKind {
    guard bytes.count >= Command.headSize else { return .normal }
    switch CommandTag(rawValue: bytes[1]) {
    case .configChange: return .configChange
    case .configChangeV2: return .configChangeV2
    default: return .normal
    }
  }

  /// Calls `body` with the entry's bytes for the WAL. They are valid only during the call.
  package func withBytes<R, E: Error>(_ body: (UnsafeRawBufferPointer) throws(E) -> R) throws(E) -> R {
    let tag: CommandTag
    switch kind {
    case .normal:
      let result: Result<R, E> = data.withUnsafeBytes { bytes in Result { () throws(E) in try body(bytes) } }
      return try result.get()
    case .configChange: tag = .configChange
    case .configChangeV2: tag = .configChangeV2
    }
    let bytes = [1, tag.rawValue] + data
    let result: Result<R, E> = bytes.withUnsafeBytes { bytes in Result { () throws(E) in try body(bytes) } }
    return try result.get()
  }

  /// The proposal ID, or nil if the entry has none.
  package var name: ProposalID? {
    guard isConfigChange else { return data.withUnsafeBytes { Command.name(of: $0) } }
    guard let change = try? ConfigChange.decode(self) else { return nil }
    return MemberChange(change)?.name
  }
}
