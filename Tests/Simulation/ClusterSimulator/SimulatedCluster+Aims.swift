// Faults and requests that wait for a change of state, and hit the member that makes it. These moments are short, so
// at random times they would almost always be missed.

import NeedletailClient
import NeedletailMember
import NeedletailRaft
import NeedletailSimulator

struct Aim {
  enum Moment: CaseIterable {
    case campaigned, won, beganTransfer, foundExpiredLease, askedLeader, confirmedReads, committedChange, promised,
      granted

    fileprivate var faults: [Fault] {
      switch self {
      case .campaigned: [.stallDisk, .stallDisk, .powerCut, .crashBetweenEffects, .isolate, .pause]
      case .won, .foundExpiredLease: [.stallDisk, .powerCut, .kill, .crashBetweenEffects, .isolate, .pause]
      case .beganTransfer: [.isolate, .delay, .freeze, .kill]
      case .askedLeader: [.bounce]
      case .committedChange: [.pause, .stallDisk, .isolate]
      case .confirmedReads: [.isolate, .delay, .freeze, .suspend]
      case .promised, .granted: [.suspend, .suspend, .skew]
      }
    }
  }

  fileprivate let moment: Moment
  fileprivate let number: Int
  fileprivate var random: SimulatedRandom
}

extension SimulatedCluster {
  // MARK: Faults

  /// Replaces an earlier fault that waits for the same moment.
  func aim(_ number: Int, _ random: inout SimulatedRandom) throws {
    let moment = random.pick(profile.moments)
    aims.removeAll { $0.moment == moment }
    aims.append(Aim(moment: moment, number: number, random: random.fork()))
    let needsElection = moment == .campaigned || moment == .won
    if moment == .beganTransfer || (needsElection && random.chance(perMille: 500)) { try moveLeader(&random) }
    if moment == .committedChange { try reconfigure(&random) }
  }

  /// The fault follows the current step, and precedes the member's next.
  private func reach(_ moment: Aim.Moment, _ member: SimulatedMember) {
    guard let place = aims.firstIndex(where: { $0.moment == moment }) else { return }
    let aim = aims.remove(at: place)
    later(0) { cluster in
      guard cluster.isHostile else { return }
      var random = aim.random
      let fault = random.pick(moment.faults)
      cluster.note("fault \(aim.number): \(fault), as \(member) has \(moment)")
      cluster.faults[.aimedFault] += 1
      try cluster.inject(fault, at: member, &random)
    }
  }

  // MARK: Moments

  /// Call after each turn. `role` is the member's before the turn.
  func noteMoments(_ member: SimulatedMember, _ process: SimulatedProcess, after role: Role) {
    guard hasWorkload, disaster == nil else { return }
    let new = process.node.standing.role
    if new != role, new == .candidate || new == .leader { reach(new == .leader ? .won : .campaigned, member) }
    if new == .leader, process.node.standing.isChangingMembers {
      // Members disagree about the voters until all have applied the change.
      if random.chance(perMille: 50) { readEverywhere() }
      if process.node.holdsCommitted { reach(.committedChange, member) }
    }
    if let lease = process.runner.core.expiredLeases.first {
      reach(.foundExpiredLease, member)
      // The requests arrive before the turn that proposes the revocation.
      if random.chance(perMille: 200) { later(0) { try $0.replace(lease, at: member) } }
    }
    for effect in process.runner.effects.list {
      switch effect {
      case .peer(.send(_, .raft(let message))): noteMoments(sending: message, member)
      case .peer(.send(_, .leaseReply)): reach(.promised, member)
      case .peer(.send(_, .leaseOffer(let offer))) where offer.grant != nil: reach(.granted, member)
      case .peer(.send(_, .readQuery)): reach(.askedLeader, member)
      case .grantReads where new == .leader: reach(.confirmedReads, member)
      // The round may be the one that precedes an expiry.
      case .record(.readRound) where new == .leader: replaceOverdueLease(at: member)
      default: break
      }
    }
  }

  private func noteMoments(sending message: Message, _ member: SimulatedMember) {
    switch message.type {
    case .timeoutNow: reach(.beganTransfer, member)
    case .readIndex: reach(.askedLeader, member)
    case .append where profile.hasCheckpoints:
      guard case .checkpoint(let checkpoints)? = message.entries.last.map(AppliedRun.Subject.init) else { return }
      renewSometimes(during: checkpoints, at: member)
    default: break
    }
  }

  /// Call when the first entry of a term is acknowledged. A deposed leader and its followers may not know it yet.
  func readEverywhere() { for member in members { read(at: member) } }

  /// Sends a linearizable read that no history records. The checks of `+Reads` need none. A learner that rejects such
  /// reads gets a health check instead.
  func read(at member: SimulatedMember) {
    guard hasWorkload else { return }
    later(0) { cluster in
      guard member.isAwake, cluster.phase != .quiet else { return }
      guard member.process?.admission(of: .read) != .reject(.notForLearners) else {
        return try cluster.guarded(member) { $0.inbox.afterReadIndex { _ in } }
      }
      try cluster.send(SimulatedRequest(RangeRequest(.key(SimulatedClient.keys[0]))), to: member)
    }
  }
}
