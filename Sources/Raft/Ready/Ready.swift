// A batch of work for the application.

/// With synchronous storage writes, the application does the following in order. It stores the hard state, the snapshot
/// and the entries, durably if `mustSync`. It sends the messages, applies the committed entries, and calls `advance`.
/// With asynchronous writes, the messages to `Node.appendThread` and `Node.applyThread` carry that work and its
/// responses.
package struct Ready: Equatable, Sendable {
  /// Nil if unchanged.
  package var softState: SoftState?
  /// Empty if unchanged.
  package var hardState = HardState()
  package var readStates: [ReadState] = []
  /// Entries to store. They replace all stored entries from the first one's index on.
  package var entries: [Entry] = []
  /// If not empty, it replaces the stored log and the state machine.
  package var snapshot = Snapshot()
  /// Entries to apply to the state machine.
  package var committedEntries: [Entry] = []
  package var messages: [Message] = []
  /// The hard state and the entries must be durable before the messages are sent.
  package var mustSync = false

  package init() {}
}
