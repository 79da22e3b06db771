// Messages between members, to and from the local storage threads, and from a member to itself.

/// The raw values are etcd's.
package enum MessageType: UInt8, CaseIterable, Sendable {
  case hup = 0
  case beat
  case propose
  case append
  case appendResponse
  case vote
  case voteResponse
  case snapshot
  case heartbeat
  case heartbeatResponse
  case unreachable
  case snapshotStatus
  case checkQuorum
  case transferLeader
  case timeoutNow
  case readIndex
  case readIndexResponse
  case preVote
  case preVoteResponse
  case storageAppend
  case storageAppendResponse
  case storageApply
  case storageApplyResponse
  case forgetLeader

  /// Local messages come from the application or its storage threads, never from another member.
  package var isLocal: Bool {
    switch self {
    case .hup, .beat, .unreachable, .snapshotStatus, .checkQuorum, .forgetLeader, .storageAppend,
      .storageAppendResponse, .storageApply, .storageApplyResponse:
      true
    default: false
    }
  }

  /// Responses are accepted only from known members.
  package var isResponse: Bool {
    switch self {
    case .appendResponse, .voteResponse, .heartbeatResponse, .unreachable, .readIndexResponse, .preVoteResponse,
      .storageAppendResponse, .storageApplyResponse:
      true
    default: false
    }
  }

  /// Requests that followers forward to the leader. They carry no term.
  var isForwarded: Bool { self == .propose || self == .readIndex }

  /// The response type for a vote or pre-vote request.
  var voteResponse: MessageType { self == .preVote ? .preVoteResponse : .voteResponse }
}

package struct Message: Equatable, Sendable {
  package var type: MessageType
  package var to: NodeID
  package var from: NodeID
  /// Zero for local and forwarded messages.
  package var term: UInt64
  /// The term of the entry at `index`.
  package var logTerm: UInt64
  package var index: UInt64
  package var entries: [Entry]
  package var commit: UInt64
  /// The vote to store, in a message to the append thread.
  package var vote: NodeID
  package var snapshot: Snapshot?
  package var reject: Bool
  /// In a rejected append, the index at which the logs may still match.
  package var rejectHint: UInt64
  /// Echoed unchanged in the response.
  package var context: [UInt8]
  /// The messages that a storage thread delivers once it has finished this message's work.
  package var responses: [Message]

  package init(
    _ type: MessageType, to: NodeID = Node.none, from: NodeID = Node.none, term: UInt64 = 0, logTerm: UInt64 = 0,
    index: UInt64 = 0, entries: [Entry] = [], commit: UInt64 = 0, vote: NodeID = Node.none, snapshot: Snapshot? = nil,
    reject: Bool = false, rejectHint: UInt64 = 0, context: [UInt8] = [], responses: [Message] = []
  ) {
    self.type = type
    self.to = to
    self.from = from
    self.term = term
    self.logTerm = logTerm
    self.index = index
    self.entries = entries
    self.commit = commit
    self.vote = vote
    self.snapshot = snapshot
    self.reject = reject
    self.rejectHint = rejectHint
    self.context = context
    self.responses = responses
  }
}
