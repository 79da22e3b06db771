import NeedletailRaft

/// The work that `RaftNode` leaves to its caller.
struct RaftNodeOutput {
  /// For other members.
  var messages: [Message] = []
  /// Entries to apply, in order. The caller reports progress with `RaftNode.applied`.
  var committed: [Entry] = []
  /// Reads that may be served once their index is applied.
  var reads: [ReadState] = []
  var logs: [LogRecord] = []

  var isEmpty: Bool { messages.isEmpty && committed.isEmpty && reads.isEmpty && logs.isEmpty }

  /// Queues a message. It replaces the last queued message to the same member if it subsumes that message.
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
