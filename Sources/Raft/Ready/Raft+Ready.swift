// Returns all pending work as one `Ready` batch, in the form that etcd-raft's scripts expect.

extension Raft {
  package var hasReady: Bool { softState != previousSoftState || isWorkPending }

  /// The work since the last batch. With synchronous storage writes, `advance` must be called before the next batch.
  package mutating func ready() throws(RaftError) -> Ready {
    if isAwaitingAdvance { throw .misuse("two accepted Ready structs without call to Advance") }
    var ready = Ready()
    // This comes first, so that no other work has been consumed if it throws.
    ready.committedEntries = try takeCommitted() ?? []
    ready.messages = takeMessages() ?? []
    ready.readStates = takeReadStates() ?? []
    if softState != previousSoftState { (ready.softState, previousSoftState) = (softState, softState) }
    let hasNewVote = vote != previousHardState.vote || term != previousHardState.term
    var responses: [Message] = []
    let write = takeWrite(responses: &responses)
    if let write {
      (ready.hardState, ready.entries) = (write.hardState, write.entries)
      ready.snapshot = write.receipt.snapshot ?? Snapshot()
    }
    ready.mustSync = !ready.entries.isEmpty || hasNewVote
    if options.asyncStorageWrites {
      addStorageMessages(&ready, write, responses)
    } else {
      addResponses(&ready, write, responses)
    }
    return ready
  }

  /// Reports that the application has processed the last batch.
  package mutating func advance() throws(RaftError) {
    if options.asyncStorageWrites { throw .misuse("Advance must not be called when using AsyncStorageWrites") }
    let steps = stepsOnAdvance
    stepsOnAdvance = []
    isAwaitingAdvance = false
    for step in steps { try? handle(step) }
  }

  /// With synchronous writes, everything is durable before the application sends. Responses to peers therefore go out
  /// with the other messages, and those to this member are stepped in `advance`.
  private mutating func addResponses(_ ready: inout Ready, _ write: LogWrite?, _ responses: [Message]) {
    ready.messages += responses.filter { $0.to != id }
    stepsOnAdvance += responses.filter { $0.to == id }
    if let write, let stored = storedMessage(write.receipt) { stepsOnAdvance.append(stored) }
    if !ready.committedEntries.isEmpty {
      stepsOnAdvance.append(appliedMessage(ready.committedEntries))
    }
    isAwaitingAdvance = true
  }

  private func addStorageMessages(_ ready: inout Ready, _ write: LogWrite?, _ responses: [Message]) {
    if let write {
      var m = Message(.storageAppend, to: Node.appendThread, from: id, entries: write.entries, responses: responses)
      (m.term, m.vote, m.commit) = (write.hardState.term, write.hardState.vote, write.hardState.commit)
      m.snapshot = write.receipt.snapshot
      if let stored = storedMessage(write.receipt) { m.responses.append(stored) }
      ready.messages.append(m)
    }
    if !ready.committedEntries.isEmpty {
      ready.messages.append(
        Message(
          .storageApply, to: Node.applyThread, from: id, entries: ready.committedEntries,
          responses: [appliedMessage(ready.committedEntries)]))
    }
  }

  private func appliedMessage(_ entries: [Entry]) -> Message {
    Message(.storageApplyResponse, to: id, from: Node.applyThread, entries: entries)
  }
}
