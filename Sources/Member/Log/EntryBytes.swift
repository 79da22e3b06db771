// Raft's entries as the log and the state machine have them: plain bytes, in which a change of the membership is a command
// among others.
import NeedletailMessages
import NeedletailRaft

extension Entry {
  /// What stands in the log.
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

  /// What is to stand there. The bytes are valid during the call.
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

  /// Who proposed it; nil where that is not said.
  package var name: ProposalName? {
    guard isConfigChange else { return data.withUnsafeBytes { Command.name(of: $0) } }
    guard let change = try? ConfigChange.decode(self) else { return nil }
    return MemberChange(change)?.name
  }
}
