// The kinds of work that Raft hands out, one by one. `Ready` bundles them as etcd-raft does. A program with asynchronous storage
// writes may take them directly instead, which saves it the nested messages and their allocations.

/// What to store, and to report with `Raft.didStore` when it and all earlier writes are durable.
package struct LogWrite {
  /// Empty: unchanged.
  package let hardState: HardState
  /// They replace all entries from the first one's index on.
  package let entries: [Entry]
  package let receipt: WriteReceipt
}

/// Names the last entry at the time of a write, and the term of that time.
///
/// A receipt that returns in a later term is ignored. The entry may have been replaced meanwhile, and then replaced by its equal,
/// with those writes still in flight. Every write attests all unstable entries again, so that none stays in memory for ever.
package struct WriteReceipt {
  let term: UInt64
  /// Nil if no entry was unstable.
  let last: EntryID?
  /// Replaces the log and the state machine.
  let snapshot: Snapshot?
}

/// To report with `Raft.didApply`.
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
  /// Whether one of the four `take` methods has something. Mutating for the same reason as `standing()`.
  package mutating func hasWork() -> Bool { isWorkPending }

  @inline(__always) var isWorkPending: Bool {
    hasWrite || !messages.isEmpty || log.hasNextCommitted(allowUnstable: appliesUnstable) || !readStates.isEmpty
      || reads.needsRound || !readsToForward.isEmpty
  }

  @inline(__always) private var hasWrite: Bool {
    (!currentHardState.isEmpty && currentHardState != previousHardState) || log.unstable.hasNext
      || !messagesAfterAppend.isEmpty
  }

  /// Writing and applying are one step of the program: nothing is applied that isn't written.
  private var appliesUnstable: Bool { !options.asyncStorageWrites }

  /// Messages that may leave at once. Call this first: it begins the pending ReadIndex round.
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
    // The usual case needs none of the rules for other terms.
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
