// Timeouts of proposals that are committed and wait for space in the database. They are still applied later.
import NeedletailMessages

/// Used by the thread that has the proposals.
package struct RequestTimeout: Sendable {
  private let status: NodeStatus
  private let sink: any ResponseSink

  package init(_ status: NodeStatus, sink: any ResponseSink) { (self.status, self.sink) = (status, sink) }

  /// Rejects expired proposals and clears their reply addresses, so that each gets only one response.
  package func rejectExpired(in list: ProposalList, now_ns: UInt64) {
    for proposal in list where proposal.pointee.since_ns + status.requestTimeout_ns <= now_ns {
      guard let address = proposal.pointee.reply.take() else { continue }
      status.record(.proposalFailed)
      sink.reject(address, .timedOut)
    }
  }

  package func rejectAll(in list: ProposalList) { rejectExpired(in: list, now_ns: .max) }
}
