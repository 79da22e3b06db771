// Which events, effects and lifecycle transitions of the core a run has reached.

import NeedletailMember

package struct CoreCoverage: Sendable, Equatable {
  private enum Event: Int, CaseIterable {
    case start, resign, stop, proposals, readsWanted, request, abandoned, authorized, served, logReady, applied,
      applyStalled, checkpointed, quotaExcess, chunkWritten, verified, installed, historySaved, timer, flush
    case connected, dialFailed, received, heard, closed, sendFailed
  }

  private enum Effect: Int, CaseIterable {
    case publish, respond, charge, release, grantReads, authorize, record, log, resigned
    case peerRequest, leaseKeys, leaseList
    case dial, accept, send, finish, close
    case apply, checkpoint, writeChunk, verify, install, discard, saveHistory
    case stopped, failed, superseded, removed
  }

  /// Bit sets, with one bit per kind.
  private var (events, effects, transitions) = (UInt64(0), UInt64(0), UInt128(0))

  package init() {}

  package mutating func add(_ other: CoreCoverage) {
    (events, effects, transitions) = (events | other.events, effects | other.effects, transitions | other.transitions)
  }

  package var missingSteps: [String] {
    Event.allCases.filter { events >> $0.rawValue & 1 == 0 }.map { "event \($0)" }
      + Effect.allCases.filter { effects >> $0.rawValue & 1 == 0 }.map { "effect \($0)" }
  }

  package var missingTransitions: [String] {
    MemberState.allCases.flatMap { from in
      from.successors.filter { transitions & Self.bit(from, $0) == 0 }.map { "\(from) to \($0)" }
    }
  }

  private static func bit(_ from: MemberState, _ to: MemberState) -> UInt128 {
    1 << (Int(from.rawValue) * MemberState.allCases.count + Int(to.rawValue))
  }

  mutating func add(from: MemberState, to: MemberState) { transitions |= Self.bit(from, to) }

  mutating func add(_ event: MemberEvent) {
    let kind: Event? =
      switch event {
      case .start: .start
      case .resign: .resign
      case .stop: .stop
      case .proposals: .proposals
      case .readsWanted: .readsWanted
      case .request: .request
      case .abandoned: .abandoned
      case .authorized: .authorized
      case .served: .served
      case .logReady: .logReady
      case .applied: .applied
      case .applyStalled, .spaceWanted: .applyStalled
      case .checkpointed: .checkpointed
      case .quotaExcess: .quotaExcess
      // Random runs fail if the members' data ever differs, so only scripts have this event.
      case .diverged: nil
      case .chunkWritten: .chunkWritten
      case .verified: .verified
      case .installed: .installed
      case .historySaved: .historySaved
      case .timer: .timer
      case .flush: .flush
      case .peer(.connected): .connected
      case .peer(.dialFailed): .dialFailed
      case .peer(.received): .received
      case .peer(.heard): .heard
      case .peer(.closed): .closed
      case .peer(.sendFailed): .sendFailed
      }
    if let kind { events |= 1 << kind.rawValue }
  }

  /// Returns a number for its kind.
  mutating func add(_ effect: MemberEffect) -> Int {
    let kind: Effect =
      switch effect {
      case .publish: .publish
      case .respond: .respond
      case .charge: .charge
      case .release: .release
      case .grantReads: .grantReads
      case .authorize: .authorize
      case .record: .record
      case .log: .log
      case .resigned: .resigned
      case .serve(.peerRequest): .peerRequest
      case .serve(.leaseKeys): .leaseKeys
      case .serve(.leaseList): .leaseList
      case .peer(.dial): .dial
      case .peer(.accept): .accept
      case .peer(.send): .send
      case .peer(.finish): .finish
      case .peer(.close): .close
      case .storage(.apply): .apply
      case .storage(.checkpoint): .checkpoint
      case .storage(.writeChunk): .writeChunk
      case .storage(.verify): .verify
      case .storage(.install): .install
      case .storage(.discard): .discard
      case .storage(.saveHistory): .saveHistory
      case .exit(.superseded): .superseded
      case .exit(.stopped): .stopped
      case .exit(.failed): .failed
      case .exit(.removed): .removed
      }
    effects |= 1 << kind.rawValue
    return kind.rawValue
  }
}
