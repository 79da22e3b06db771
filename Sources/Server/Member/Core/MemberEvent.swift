// The events that a driver can deliver to the core.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

/// Names a peer connection. The driver assigns it and does not reuse it.
package struct ConnectionID: Hashable, Sendable {
  package let rawValue: UInt32

  package init(_ rawValue: UInt32) { self.rawValue = rawValue }
}

/// One of the two connections that a member dials to a peer.
package struct PeerLine: Equatable, Sendable {
  package let peer: NodeID
  package let channel: PeerHello.Channel
}

/// Names one attempt to fetch and install a snapshot. Completions of an earlier attempt are ignored.
package struct TransferID: Equatable, Sendable {
  var rawValue: UInt64
}

/// Sendable: the holder of an event owns its proposals.
package enum MemberEvent: @unchecked Sendable {
  case start
  /// Transfer leadership before a stop. Requests are still served.
  case resign
  case stop

  case proposals(ProposalList)
  /// Reads have joined this ticket of the `ReadGate`, which is now closed. Health checks are not `isForClient`.
  case readsWanted(ticket: UInt64, isForClient: Bool)
  case request(MemberRequest)
  case abandoned(AbandonedCalls.Notice)
  /// The result of the effect `authorize`. Results come in the order of the effects.
  case authorized(MemberRequest, StatusError?)
  /// Another thread has the response to a peer's request.
  case served(ReplyAddress, status: UInt32, [UInt8])

  case peer(PeerEvent)

  /// Writes of the log may have completed.
  case logReady
  case applied(ApplyReport)
  /// The database's disk has become full, or has space again.
  case applyStalled(Bool)
  /// A compaction or a deletion lacks disk space, but entries are still applied.
  case spaceWanted
  case checkpointed(index: UInt64)
  /// The result of `QuotaExcess.update` has changed.
  case quotaExcess(index: UInt64)
  /// `NodeStatus.isDiverged` has changed.
  case diverged(Bool)

  case chunkWritten(TransferID, failure: String?)
  /// The snapshot file is verified. The result is its last entry.
  case verified(TransferID, Result<EntryID, PeerError>)
  /// The install has ended. The store is durable and has this summary, whether or not it was replaced.
  case installed(StoreSummary)
  case historySaved(failure: String?)

  /// `nextDeadline_ns` has passed.
  case timer
  /// Ends a turn. Raft runs once for all events of a turn, so that their entries share a write.
  case flush
}

package enum PeerEvent: Sendable {
  /// `line` is nil for a connection that was accepted.
  case connected(ConnectionID, PeerLine?)
  case dialFailed(PeerLine, why: String)
  case received(ConnectionID, PeerMessage)
  /// Bytes have arrived, but no whole frame.
  case heard(ConnectionID)
  /// The driver has closed the connection. It does not report those that the core has closed.
  case closed(ConnectionID, why: String?)
  /// Too much is queued on the connection.
  case sendFailed(Message)
}

/// The changes applied since the last report.
package struct ApplyReport: Sendable {
  package enum Change: Sendable {
    case members(MemberTable, changes: [ConfigChange])
    case leases([LeaseEvent])
    case auth(isEnabled: Bool)
  }

  var index: UInt64
  var term: UInt64
  var revision: UInt64
  var changes: [Change] = []
}

/// The core's view of a store. It is read at startup and after an install, and reports keep it current.
package struct StoreSummary: Sendable {
  package let applied: EntryID
  let revision: UInt64
  let members: MemberTable
  let isAuthEnabled: Bool
  let leases: LeaseTable
}
