import NeedletailRaft

/// What is to be done outside.
struct RaftNodeOutput {
  /// For other members.
  var messages: [Message] = []
  /// To apply, in order. `RaftNode.applied` is told of each.
  var committed: [Entry] = []
  /// Reads that may be answered when their index is applied.
  var reads: [ReadState] = []
  var logs: [LogRecord] = []

  var isEmpty: Bool { messages.isEmpty && committed.isEmpty && reads.isEmpty && logs.isEmpty }

  /// Takes the place of the last message to that member, where that says nothing else.
  mutating func send(_ message: consuming Message) {
    let to = message.to
    guard let last = messages.lastIndex(where: { $0.to == to }), message.contains(messages[last]) else {
      return messages.append(message)
    }
    messages[last] = message
  }
}

extension Message {
  fileprivate func contains(_ earlier: Message) -> Bool {
    guard type == earlier.type, term == earlier.term, !reject, !earlier.reject,
      earlier.context.isEmpty || context == earlier.context
    else { return false }
    return switch type {
    case .append: earlier.entries.isEmpty && index == earlier.index
    case .appendResponse: index >= earlier.index
    default: false
    }
  }
}
