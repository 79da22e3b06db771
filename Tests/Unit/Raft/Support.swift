import Foundation
@_exported import TestSupport
import Testing

@testable import NeedletailRaft

/// A member of `voters` whose log has entries of the given terms, from 1 on.
func makeRaft(
  _ id: NodeID = 1, voters: [NodeID] = [1, 2, 3], learners: [NodeID] = [], terms: [UInt64] = [], term: UInt64? = nil,
  _ configure: (inout RaftOptions) -> Void = { _ in }
) throws -> (raft: Raft, storage: MemoryStorage) {
  let storage = MemoryStorage()
  storage.members = ConfigState(voters: voters, learners: learners)
  try storage.append(terms.enumerated().map { Entry(term: $1, index: UInt64($0 + 1)) })
  if let term = term ?? terms.last { storage.set(HardState(term: term)) }
  var options = RaftOptions(id: id, storage: storage)
  options.messageSizeMax = Limits.unlimited
  configure(&options)
  return (try Raft(options), storage)
}

/// Processes `Ready` at once. Returns the outgoing messages and the applied entries.
@discardableResult
func settle(_ raft: inout Raft, _ storage: MemoryStorage) throws -> (
  messages: [Message], applied: [Entry], reads: [ReadState]
) {
  var messages: [Message] = []
  var applied: [Entry] = []
  var reads: [ReadState] = []
  while raft.hasReady {
    let ready = try raft.ready()
    if !ready.hardState.isEmpty { storage.set(ready.hardState) }
    if !ready.snapshot.isEmpty { try storage.apply(ready.snapshot) }
    try storage.append(ready.entries)
    for entry in ready.committedEntries {
      applied.append(entry)
      if let change = try ConfigChange.decode(entry) { storage.members = try raft.apply(change) }
    }
    messages += ready.messages
    reads += ready.readStates
    try raft.advance()
  }
  return (messages, applied, reads)
}

/// Makes `raft` leader with the votes of `voters`, and lets the term's first entry commit.
func elect(_ raft: inout Raft, _ storage: MemoryStorage, votes voters: [NodeID] = [2, 3], commits: Bool = true) throws {
  try raft.campaign()
  try settle(&raft, storage)
  for voter in voters where raft.role != .leader {
    try raft.step(Message(.voteResponse, to: raft.id, from: voter, term: raft.term))
  }
  try settle(&raft, storage)
  #expect(raft.role == .leader)
  if !commits { return }
  for voter in voters {
    try raft.step(Message(.appendResponse, to: raft.id, from: voter, term: raft.term, index: raft.lastIndex))
  }
  try settle(&raft, storage)
  #expect(raft.committed == raft.lastIndex)
}
