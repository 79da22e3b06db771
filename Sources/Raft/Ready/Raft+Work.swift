// Hands out each kind of pending work separately. `Ready` bundles them as etcd-raft does. An application with
// asynchronous storage writes may take them directly instead, which avoids the nested messages and their allocations.

/// State to store. Pass its receipt to `Raft.didStore` once this write and all earlier ones are durable.
package struct LogWrite {
  /// Empty if unchanged.
  package let hardState: HardState
  /// These replace all stored entries from the first one's index on.
  package let entries: [Entry]
  package let receipt: WriteReceipt
}

/// Identifies a write by the log's last entry and the member's term at the time of the write.
///
/// A receipt that returns in a later term does not mark entries as stable. The entry may have been replaced and then
/// restored, with those writes still in flight. Every receipt covers all unstable entries, so that none stays in memory
/// forever.
package struct WriteReceipt {
  let term: UInt64
  /// Nil if no entry was unstable.
  let last: EntryID?
  /// Replaces the log and the state machine.
  let snapshot: Snapshot?
}

/// Pass it to `Raft.didApply` once the entries are applied.
package struct ApplyReceipt {
  package let lastIndex: UInt64
  let encodedSize: UInt64
  let payloadSize: UInt64

  package init?(_ entries: [Entry]) {
    guard let lastIndex = entries.last?.index else { return nil }
    (self.lastIndex, encodedSize, payloadSize) = (lastIndex, entries.encodedSize, entries.payloadSize)
  }
}

extension Raft {
  /// Whether any of the four `take` methods has work. Mutating for the same reason as `standing()`.
  package mutating func hasWork() -> Bool { isWorkPending }

  @inline(__always) var isWorkPending: Bool {
    hasWrite || !messages.isEmpty || log.hasNextCommitted(allowUnstable: appliesUnstable) || !readStates.isEmpty
      || reads.needsRound || !readsToForward.isEmpty
  }

  @inline(__always) private var hasWrite: Bool {
    (!currentHardState.isEmpty && currentHardState != previousHardState) || log.unstable.hasNext
      || !messagesAfterAppend.isEmpty
  }

  /// With synchronous writes, the application stores a batch before it applies it, so unstable entries may be handed
  /// out.
  private var appliesUnstable: Bool { !options.asyncStorageWrites }

  /// The messages that can be sent immediately. Call this first, because it starts the pending ReadIndex round.
  package mutating func takeMessages() -> [Message]? {
    flushReads()
    guard !messages.isEmpty else { return nil }
    defer { messages = [] }
    return messages
  }

  package mutating func takeReadStates() -> [ReadState]? {
    guard !readStates.isEmpty else { return nil }
    defer { readStates = [] }
    return readStates
  }

  /// The next entries to apply.
  package mutating func takeCommitted() throws(RaftError) -> [Entry]? {
    guard log.hasNextCommitted(allowUnstable: appliesUnstable) else { return nil }
    let entries: [Entry]
    do { entries = try log.nextCommitted(allowUnstable: appliesUnstable) } catch { throw .storage(error) }
    guard let lastIndex = entries.last?.index else { return nil }
    log.acceptApplying(to: lastIndex, size: entries.encodedSize, allowUnstable: appliesUnstable)
    return entries
  }

  /// Appends to `responses` the votes and acknowledgements that wait for the write. Those for this member go to
  /// `step(fromStorage:)` before the receipt, while their entries' terms are still in memory.
  package mutating func takeWrite(responses: inout [Message]) -> LogWrite? {
    guard hasWrite else { return nil }
    let receipt = WriteReceipt(
      term: term, last: log.unstable.entries.isEmpty ? nil : log.lastID, snapshot: log.unstable.nextSnapshot)
    let hardState = currentHardState == previousHardState ? HardState() : currentHardState
    if !hardState.isEmpty { previousHardState = hardState }
    let entries = log.unstable.nextEntries
    log.acceptUnstable()
    if responses.isEmpty {
      swap(&responses, &messagesAfterAppend)
    } else {
      responses += messagesAfterAppend
      messagesAfterAppend.removeAll(keepingCapacity: true)
    }
    return LogWrite(hardState: hardState, entries: entries, receipt: receipt)
  }

  package mutating func didStore(_ receipt: WriteReceipt) {
    // The common case needs none of the handling of other terms.
    if receipt.term == term, case .none = receipt.snapshot, let last = receipt.last { return log.stable(to: last) }
    if let message = storedMessage(receipt) { try? handle(message) }
  }

  func storedMessage(_ receipt: WriteReceipt) -> Message? {
    guard receipt.last != nil || receipt.snapshot != nil else { return nil }
    return Message(
      .storageAppendResponse, to: id, from: Node.appendThread, term: receipt.term, logTerm: receipt.last?.term ?? 0,
      index: receipt.last?.index ?? 0, snapshot: receipt.snapshot)
  }

  package mutating func didApply(_ receipt: ApplyReceipt) {
    applied(to: receipt.lastIndex, size: receipt.encodedSize)
    uncommittedSize -= min(uncommittedSize, receipt.payloadSize)
  }
}
